# approve PROFILE ARGUMENT...: shows the item that `cgs review ARGUMENT...` selects, and approves exactly that by its
# digest. A person runs `cgs review` at a terminal instead, and is asked.
approve() (
    profile=$1
    shift
    shown=$(cgs --profile "$profile" review "$@" --output json) &&
        digest=$(python3 -c 'import json, sys; [item] = json.loads(sys.argv[1]); print(item["digest"])' "$shown") &&
        cgs --profile "$profile" review "$@" --approve --digest "$digest"
)
