#!/bin/bash
# Runs inside `cgs dev --jobs`: takes `train.py` from imported tables to a verified statement.
set -eu
. "$(dirname "$0")/../../examples/approve.sh"

cgs --profile ada data provide trial patients.csv --table --share-columns --replace --to "$CGS_DATA_DIR"
cgs --profile birch data provide trial claims.csv --table --share-columns --replace --to "$CGS_DATA_DIR"
cgs --profile birch data list trial

cgs --profile birch job try train.py --contract trial --set min_age=50

cgs --profile birch job propose trial train.py --parameter min_age=40..70 --runs 3

cgs --profile ada job show trial train

approve ada trial train
approve birch trial train

run=$(cgs --profile birch job run trial train --set min_age=50 --wait)

approve ada trial "$run"
approve birch trial "$run"

cgs --profile birch result open trial "$run" --to result

cgs --profile birch job statement trial "$run" coefficients.csv --file statement.json

cgs receipt verify statement.json --script train.py --output-file result/outputs/coefficients.csv

# A faulty query, a failing run and a refresh.
birch() { cgs --profile birch "$@"; }
echo 'SELECT sum(refils) FROM claims' > sum.sql
! birch job propose trial sum.sql || exit 1
echo 'SELECT count(*) FROM claims JOIN patients ON claims.person = patients.ward' > sum.sql
! birch job propose trial sum.sql || exit 1
echo 'SELECT sum(CAST(plan AS INTEGER)) FROM claims' > sum.sql
! birch job try sum.sql --contract trial --input birch/claims=sample-claims.csv 2> tried.txt || exit 1
birch job propose trial sum.sql --runs 2
approve birch trial sum
cgs --profile ada review trial "$(birch job run trial sum --wait)" > failed.txt
birch job propose trial sum.sql --error-details
tail -n 1 sample-claims.csv >> claims.csv
birch data provide trial claims.csv
birch job list trial
! birch job run trial sum || exit 1
