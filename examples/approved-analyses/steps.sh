set -e
. ./approve.sh

# The data owners review the analysis and approve it once.
cgs --profile ada user-document create readmissions --contract trial --file readmissions.json
cgs --profile ada user-document propose readmissions
for party in ada birch; do
    approve $party trial readmissions
done

# Birch asks a question. The clean room reads it from the service, which proves that it came from Birch.
question='{"analysis": "readmissions", "parameters": {"youngest": 60}}'
cgs --profile birch secret put trial question --value "$question"
answer=$(python3 analyse.py)

# Ada reviews and approves the counts, and then Birch opens them.
approve ada trial "$answer" --file "$answer.enc" --to reviewed.json
cgs --profile birch result open trial "$answer" "$answer.enc" --to counts.json
cat counts.json && echo

# This parameter is outside the approved range, so the question is refused and nothing is charged.
question='{"analysis": "readmissions", "parameters": {"youngest": 89}}'
cgs --profile birch secret put trial question --value "$question" --replace
python3 analyse.py || echo "refused, as agreed"

# Either party can see which analyses ran, their parameters and the remaining budget.
cgs --profile ada contract spending trial
