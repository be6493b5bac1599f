function __cgs_complete
    set -l before (commandline -opc)
    set -l word (commandline -ct)
    set -l program $before[1]
    set -e before[1]
    set -l reply ($program complete -- $before $word 2>/dev/null </dev/null)
    if test $status -eq 0
        printf '%s\n' $reply
    else
        __fish_complete_path $word
    end
end
complete -c cgs -f -k -a '(__cgs_complete)'
