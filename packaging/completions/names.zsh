
# These functions complete host and group names, which come from the running daemon.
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

