#!/bin/sh
set -e
here=$(cd "$(dirname "$0")" && pwd)
cd "$(mktemp -d)"
python3 "$here/../joined-data/tables.py"
python3 "$here/stays.py"
cp "$here/readmissions.json" "$here/analyse.py" "$here/private_counts.py" "$here/steps.sh" "$here/../approve.sh" .
cgs dev --data ada/patients=patients.csv --data birch/claims=claims.csv \
    --budget "privacy of people: 2" --budget "delta: 0.000010" -- sh steps.sh
