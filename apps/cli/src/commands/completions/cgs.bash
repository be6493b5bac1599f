_cgs() {
    local program=${1/#\~\//$HOME/} reply line
    COMPREPLY=()
    if reply=$("$program" complete -- "${COMP_WORDS[@]:1:COMP_CWORD-1}" "$2" 2>/dev/null </dev/null); then
        while IFS= read -r line; do
            [[ -n $line ]] && COMPREPLY+=("${line%%$'\t'*}")
        done <<<"$reply"
        # bash replaces the part after the last = only.
        [[ ${COMP_WORDS[COMP_CWORD]} == *=* || $2 == *=* ]] && COMPREPLY=("${COMPREPLY[@]#--*=}")
    else
        compopt -o default 2>/dev/null
    fi
    return 0
}
complete -o nosort -F _cgs cgs 2>/dev/null || complete -F _cgs cgs
