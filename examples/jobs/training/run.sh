#!/bin/sh
set -e
here=$(cd "$(dirname "$0")" && pwd)
cd "$(mktemp -d)"
python3 "$here/../tables.py"
cp -R "$here/project" "$here/steps.sh" "$here/../../approve.sh" .
cgs dev --jobs --environment ml --allow-private-outputs \
    --data ada/patients=patients.csv --data birch/claims=claims.csv -- sh steps.sh
