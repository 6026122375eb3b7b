
# The names of hosts and groups, which the running daemon knows.
_vip-elector_hosts() {
    local -a names
    names=(${(f)"$(vip-elector --complete hosts 2>/dev/null)"})
    compadd -- $names
}

_vip-elector_groups() {
    local -a names
    names=(${(f)"$(vip-elector --complete groups 2>/dev/null)"})
    compadd -- $names
}

_vip-elector_names() {
    local -i place=${words[(i)(status|history|switchover|failover|drain|resume|retire)]}
    case ${words[place]} in
        status|history|failover) _vip-elector_groups ;;
        switchover) (( CURRENT == place + 1 )) && _vip-elector_hosts || _vip-elector_groups ;;
        drain|resume|retire) _vip-elector_hosts ;;
    esac
}

