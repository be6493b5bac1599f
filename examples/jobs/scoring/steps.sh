set -e
. ./approve.sh

# A real author would try the project with a public model of the same kind.
cgs job try project --main classify.py --environment ml --input ada/model=model --input birch/messages=messages.csv \
    --private-output scores.csv=birch:16KiB --to tried

# Birch cannot read Ada's model, so the job declares it as a code input.
cgs --profile birch job propose trial project --main classify.py --name scoring --environment ml \
    --code-input ada/model --input birch/messages --private-output scores.csv=birch:16KiB
approve ada trial scoring
approve birch trial scoring

run=$(cgs --profile birch job run trial scoring --wait)
for owner in ada birch; do
    approve $owner trial "$run" --to $owner-review
done
cgs --profile birch result open trial "$run" --to result
cat result/outputs/topics.csv
ls "$PWD"/result/outputs/*
