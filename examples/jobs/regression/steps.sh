set -e

# Birch tries the script on samples, and proposes it.
cgs job try train.py --input ada/patients=sample-patients.csv --input birch/claims=sample-claims.csv --set min_age=50
cgs --profile birch job propose trial train.py --input ada/patients --input birch/claims --parameter min_age=40..70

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
