#!/bin/sh
set -e
here=$(cd "$(dirname "$0")" && pwd)
cd "$(mktemp -d)"
python3 "$here/../tables.py"
cp "$here/train.py" "$here/steps.sh" "$here/../../approve.sh" .
cgs dev --jobs --data ada/patients=patients.csv --data birch/claims=claims.csv -- sh steps.sh
