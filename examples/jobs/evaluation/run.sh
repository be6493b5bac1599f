#!/bin/sh
set -e
here=$(cd "$(dirname "$0")" && pwd)
cd "$(mktemp -d)"
python3 "$here/../tables.py"
cp "$here/score.py" "$here/steps.sh" "$here/../../approve.sh" .
cgs dev --jobs --data ada/holdout=holdout.csv --data birch/model=model.json -- sh steps.sh
