set -e
. ./approve.sh
python3 train.py

# Ada reviews and approves the result.
approve ada trial model.json --file model.json.enc --to reviewed.json
cat reviewed.json

# Birch opens the result and lists the events that the workload recorded.
cgs --profile birch result open trial model.json model.json.enc --to model.json
cgs --profile birch event list trial
