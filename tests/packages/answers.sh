#!/bin/bash
# Runs inside `cgs dev --answers`: first the queries under the contract `sample`, and then checks of tables and
# queries under the empty contract `trial`.
set -eu
. "$(dirname "$0")/../../examples/approve.sh"
ada() { cgs --profile ada "$@"; }
birch() { cgs --profile birch "$@"; }
provide() { cgs --profile "$1" data provide trial "$2" --description "$3" --publish-values --to "$CGS_DATA_DIR" "${@:4}"; }

bash "$(dirname "$0")/first_query.sh"
echo 'END OF FIRST QUERY'
bash "$(dirname "$0")/analyses.sh"

# The sample has a table with the same name, in the same folder.
{
    echo 'email,day,amount'
    for number in $(seq 0 1199); do
        printf 'p%d@people.example,2025-%02d-11,%d\n' $((number % 600 + 1)) $((number % 12 + 1)) $((number % 400))
    done
} >claims.csv
birch table describe claims.csv >claims.json
provide birch claims.csv claims.json

# A table as a German spreadsheet saves it. Each of its people has two claims, under the same address in lower case.
{
    echo 'E-Mail;Station;Geburtstag;Notiz'
    for number in $(seq 1 600); do
        ward=$([ $((number % 3)) = 0 ] && echo Lunge || echo Herz)
        printf 'P%d@people.example;%s;%02d.03.%d;Nr. %d\r\n' "$number" "$ward" $((number % 28 + 1)) $((1940 + number % 50)) "$number"
    done
} >sheet.csv
ada table describe sheet.csv --data ada/stays >stays.json
provide ada sheet.csv stays.json

# The contract's first table decides between two person columns. The other column can be published, with a warning.
{
    echo 'patient_id,email'
    for number in $(seq 1 30); do echo "$number,p$number@people.example"; done
} | gzip >both.csv.gz
ada table describe both.csv.gz --contract trial | grep '"kind": "email"'
ada table describe both.csv.gz --person patient_id >both.json
provide ada both.csv.gz both.json 2>&1 | grep "cannot be joined with .* the contract's first table"

# The same rows as a partitioned export.
mkdir -p export/site=north && cp both.csv.gz export/site=north/part-0.csv.gz && touch export/_SUCCESS
cgs table describe export --person email --data ada/export >export.json
grep north export.json
provide ada export/ export.json --output json | python3 -c '
import json, sys
report = json.load(sys.stdin)["table"]["report"]
[site] = (column for column in report["columns"] if column["name"] == "site")
assert (report["rows"], site["missing"], site["folded"]) == (30, 0, 0), report'

cat >cost.json <<'JSON'
{"analysis": {
  "language": "people_3",
  "text": "people in stays and claims\nwith stays.Geburtstag $born to 1989-12-31\nby stays.Station\nsum total claims.amount 0 to 1000",
  "parameters": {"born": {"type": "date", "least": "1940-01-01", "most": "1980-01-01"}},
  "smallestGroup": 10,
  "amounts": {"privacy of people": "0.2"}
}}
JSON
ada user-document create trial.cost --contract trial --file cost.json
ada user-document propose trial.cost
for party in ada birch; do
    approve $party trial cost
done

birch query run trial cost born=1940-01-01
question=$(birch query list trial --output json | python3 -c '
import json, sys
print(*(question["id"] for question in json.load(sys.stdin) if question["analysis"] == "trial.cost"))')
# The same again is the same question.
birch query run trial cost born=1940-01-01 | grep "$question was already submitted"
birch query run trial cost born=1940-01-01 --wait --output json >answer.json &
ada query run trial cost born=1940-01-01 --wait
approve ada trial "$question"
wait $!
birch result open trial "$question" --export answer.xlsx
python3 -m zipfile --list answer.xlsx | grep xl/workbook.xml
birch result open trial "$question" --export answer.csv
grep '"stays.Station","people","people within"' answer.csv
birch result open trial "$question" --export answer.csv 2>&1 | grep 'already exists'
birch result open trial "$question" --export answer.txt 2>&1 | grep 'must end in .xlsx or .csv'

ada consent withdraw trial --document trial.stays
birch query run trial cost born=1940-01-01 >asked.txt 2>&1
grep 'consent for the table stays has been withdrawn' asked.txt
if grep 'will charge' asked.txt; then exit 1; fi

# One member's large labels make the list of documents unreadable. Others can still ask and review, with the same warnings.
python3 -c 'import json; print(json.dumps({"contractId": "trial", "data": 1, "labels": {"a": "x" * 1_000_000}}))' >large.json
for number in $(seq 1 18); do
    curl --silent --fail --noproxy '*' -X PUT -H content-type:application/json --data @large.json "$CGS_AGENT_URL/userdocuments/large$number"
done
birch query run trial cost born=1940-01-01 2>&1 | grep 'consent for the table stays has been withdrawn'
birch user-document show trial.cost | grep 'Values of claims.amount outside 0 to'
