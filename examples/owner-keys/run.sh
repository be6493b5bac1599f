#!/usr/bin/env bash
# Runs steps.sh in a new directory, and stops the node and the servers however the steps end.
set -eu
here=$(cd "$(dirname "$0")" && pwd)

fail() {
    printf '%s\n' "$@" >&2
    exit 1
}

for program in cgs curl openssl python3; do
    command -v $program > /dev/null || fail "$program is not on your PATH. See $here/README.md."
done
# Midnight Commander is also called mc.
command -v vault > /dev/null && command -v minio > /dev/null && mc --version 2> /dev/null | grep -q MinIO ||
    fail "This example needs vault, minio and MinIO's client mc on your PATH. To install them with micromamba, run:" \
        '  micromamba create --yes --prefix ./servers --channel conda-forge vault minio-server minio-client' \
        '  export PATH="$PWD/servers/bin:$PATH"'
python3 -c 'from cgs import CleanRoom' 2> /dev/null ||
    fail "This example needs the Python SDK. To install it in your virtual environment, run:" \
        "  pip install $(cd "$here/../.." && pwd)/packages/python"
for port in 18080 18081 18200 18201 18443 19000; do
    ! (: < /dev/tcp/127.0.0.1/$port) 2> /dev/null || fail "Port $port is in use. Stop the program that listens on it."
done

# The example must not use your own profile, vault or storage.
unset ${!CGS_@} ${!VAULT_@} ${!AWS_@} ${!MINIO_@} ${!MC_@}

stop_servers() {
    trap '' INT TERM HUP
    # MinIO ignores SIGTERM while it restarts, so the signal is repeated.
    for signal in TERM TERM TERM TERM TERM KILL; do
        kill -s $signal $(jobs -pr) 2> /dev/null || break
        sleep 1
    done
    wait
    echo "The servers have stopped. Their logs and all other files are in $PWD."
}

cd "$(mktemp -d)"
trap stop_servers EXIT
trap 'exit 129' HUP
trap 'exit 130' INT
trap 'exit 143' TERM
cp "$here/readmissions.py" .
. "$here/steps.sh"
