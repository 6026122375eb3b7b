
# Extends the generated completion with values after `=`, which bash treats as a separate word, and
# with host and group names, which it gets from the running daemon.
_vip_elector() {
    local cur="$2" prev="$3" command="" names="" word name
    if [[ "${COMP_WORDS[COMP_CWORD]}" == "=" ]]; then
        cur=""
        prev="${COMP_WORDS[COMP_CWORD-1]}"
    elif [[ "$prev" == "=" ]]; then
        prev="${COMP_WORDS[COMP_CWORD-2]}"
    else
        # Boolean flags take a value only after `=`, so the next word is not their value.
        case "$prev" in
            @switches@) prev="" ;;
        esac
    fi
    case "$prev" in
        join|import) COMPREPLY=(); [[ "$cur" == -* ]] || return 0 ;;
    esac
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        case "$word" in
            status|history|switchover|failover|drain|resume|pause|unpause|retire) command="$word" ;;
        esac
    done
    case "$command $prev" in
        *" --to"|"switchover switchover"|"drain drain"|"resume resume"|"retire retire") names=hosts ;;
        *" --daemon"|*" --trigger-key"|"status status") names=groups ;;
        "history --json"|"history --wide"|"history "[!-]*|"failover --force"|"failover "[!-]*) names=groups ;;
        "pause "[!-]*|"unpause --force"|"unpause "[!-]*) names=groups ;;
        "status --check"|"status --json"|"status --list"|"status --watch"|"status --wide"|"status "[!-]*|"switchover "[!-]*) names=groups ;;
    esac
    if [[ -z "$names" || "$cur" == -* ]]; then
        _vip__elector "$1" "$cur" "$prev"
        return
    fi
    COMPREPLY=()
    compopt +o default +o bashdefault 2>/dev/null
    # Avoid compgen, which would expand a `$` in a name.
    while IFS= read -r name; do
        [[ "$name" == "$cur"* ]] && COMPREPLY+=("$(printf '%q' "$name")")
    done < <("$1" --complete "$names" 2>/dev/null)
}

if [[ "${BASH_VERSINFO[0]}" -ge 4 ]]; then
    complete -F _vip_elector -o bashdefault -o default vip-elector
fi
