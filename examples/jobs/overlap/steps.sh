set -e
. ./approve.sh

cgs job try overlap.sql --input ada/patients=sample-patients.csv --input birch/claims=sample-claims.csv --set min_group=20

# The approved range keeps the minimum group size at 20 or more.
cgs --profile birch job propose trial overlap.sql --input ada/patients --input birch/claims --parameter min_group=20..1000
approve ada trial overlap
approve birch trial overlap

if cgs --profile birch job run trial overlap --set min_group=1; then
    exit 1
fi
echo "a minimum group size of 1 was refused, as agreed"

run=$(cgs --profile birch job run trial overlap --set min_group=20 --wait)
for owner in ada birch; do
    approve $owner trial "$run" --to $owner-review
done
cgs --profile birch result open trial "$run" --to result
cat result/outputs/result.csv
