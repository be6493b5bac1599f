set -e
. ./approve.sh

# Every score tells Birch something about Ada's test set, so the job allows a single run.
cgs --profile birch job propose trial score.py --input ada/holdout --code-input birch/model --runs 1
approve ada trial score
approve birch trial score

run=$(cgs --profile birch job run trial score --wait)
for owner in ada birch; do
    approve $owner trial "$run" --to $owner-review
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
