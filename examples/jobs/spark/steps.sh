set -e
. ./approve.sh

# Approves the job $1, runs it with the remaining options, and opens its output in the directory $1.
approve_and_run() {
    cgs --profile ada job show trial "$1"
    approve ada trial "$1"
    approve birch trial "$1"
    run=$(cgs --profile birch job run trial "$@" --wait)
    for owner in ada birch; do
        approve $owner trial "$run" --to "$owner-review-$1"
    done
    cgs --profile birch result open trial "$run" --to "$1"
}

cgs --profile birch job propose trial wards.sql --engine spark --workers 2 \
    --input ada/patients --input birch/claims --parameter min_group=20..1000
approve_and_run wards --set min_group=20

cgs --profile birch job propose trial ages.py --engine spark --workers 2 --input ada/patients --input birch/claims
approve_and_run ages

cat wards/outputs/result.csv ages/outputs/ages.csv
