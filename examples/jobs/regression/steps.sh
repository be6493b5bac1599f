set -e

# Each owner shares the names and types of its table's columns.
cgs --profile ada data provide trial patients.csv --table --share-columns --replace --to "$CGS_DATA_DIR"
cgs --profile birch data provide trial claims.csv --table --share-columns --replace --to "$CGS_DATA_DIR"

# Birch tries the script on synthetic rows with those columns, and proposes it.
cgs --profile birch job try train.py --contract trial --set min_age=50
cgs --profile birch job propose trial train.py --parameter min_age=40..70

# Each owner reads the code and signs it.
cgs --profile ada job show trial train
cgs --profile ada job approve trial train
cgs --profile birch job approve trial train

run=$(cgs --profile birch job run trial train --set min_age=50 --wait)

# Each owner reads the output and the log, and approves the result.
for owner in ada birch; do
    cgs --profile $owner result review trial "$run" --to $owner-review
    cgs --profile $owner result approve trial "$run"
done

cgs --profile birch result open trial "$run" --to result
cat result/outputs/coefficients.csv
