#compdef cgs
_cgs() {
    local program=${~words[1]} reply line
    local -a candidates
    if reply=$("$program" complete -- "${(@Q)words[2,CURRENT]}" 2>/dev/null </dev/null); then
        for line in ${(f)reply}; do
            local word=${line%%$'\t'*} description=
            [[ $line == *$'\t'* ]] && description=:${line#*$'\t'}
            candidates+=("${${word//\\/\\\\}//:/\\:}$description")
        done
        (( $#candidates )) && _describe -V cgs candidates
    else
        _files
    fi
}
if [[ $funcstack[1] == _cgs ]]; then
    _cgs "$@"
else
    compdef _cgs cgs
fi
