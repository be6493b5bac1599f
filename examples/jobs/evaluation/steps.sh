set -e

# Every score tells Birch something about Ada's test set, so the job allows a single run.
cgs --profile birch job propose trial score.py --input ada/holdout --code-input birch/model --runs 1
cgs --profile ada job show trial score
cgs --profile ada job approve trial score
cgs --profile birch job approve trial score

run=$(cgs --profile birch job run trial score --wait)
for owner in ada birch; do
    cgs --profile $owner result review trial "$run" --to $owner-review
    cgs --profile $owner result approve trial "$run"
done
cgs --profile birch result open trial "$run" --to result
cat result/outputs/score.json

# Birch can prove the score to a customer, who needs only the statement and the service certificate.
cgs --profile birch job statement trial "$run" score.json --file statement.json
cgs receipt verify statement.json

if cgs --profile birch job run trial score; then
    exit 1
fi
echo "the second run was refused, as agreed"
