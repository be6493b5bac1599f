set -e
. ./approve.sh

# Each owner shares the names and types of its table's columns.
cgs --profile ada data provide trial patients.csv --table --share-columns --replace --to "$CGS_DATA_DIR"
cgs --profile birch data provide trial claims.csv --table --share-columns --replace --to "$CGS_DATA_DIR"

# Birch tries the script on synthetic rows with those columns, and proposes it.
cgs --profile birch job try train.py --contract trial --set min_age=50
cgs --profile birch job propose trial train.py --parameter min_age=40..70

# Each owner reads the code and signs it.
approve ada trial train
approve birch trial train

run=$(cgs --profile birch job run trial train --set min_age=50 --wait)

# Each owner reads the output and the log, and approves the result.
for owner in ada birch; do
    approve $owner trial "$run" --to $owner-review
done

cgs --profile birch result open trial "$run" --to result
cat result/outputs/coefficients.csv
