#!/bin/bash
# Two parties bring tables, agree on an analysis, ask, and read the answer: all commands, beside `cgs dev --answers`.
set -eu
ada() { cgs --profile ada "$@"; }
birch() { cgs --profile birch "$@"; }

# Tables, as spreadsheets save them. Each person of ada has two claims at birch.
{
    echo 'E-Mail;Station;Geburtstag;Notiz'
    for number in $(seq 1 600); do
        ward=$([ $((number % 3)) = 0 ] && echo Lunge || echo Herz)
        printf 'p%d@people.example;%s;%02d.03.%d;Nr. %d\r\n' "$number" "$ward" $((number % 28 + 1)) $((1940 + number % 50)) "$number"
    done
} >patients.csv
{
    echo 'email,day,amount'
    for number in $(seq 1 1200); do
        printf 'P%d@people.example,2025-%02d-11,%d\n' $((number % 600 + 1)) $((number % 12 + 1)) $((number % 400))
    done
} >claims.csv

for table in patients claims; do
    party=$([ $table = patients ] && echo ada || echo birch)
    $party data keygen $table.key
    $party data describe $table.csv --data $party/$table >$table.json
    $party data encrypt $table.csv --table $table.json --key $table.key --to "$CGS_DATA_DIR/$table.age"
    $party data sign trial $table.json --key $table.key
done

cat >cost.json <<'JSON'
{"analysis": {
  "language": "people_1",
  "text": "people in patients and claims\nwith patients.Geburtstag $born to 1989-12-31\nby patients.Station\nsum total claims.amount 0 to 1000",
  "parameters": {"born": {"type": "date", "least": "1940-01-01", "most": "1980-01-01"}},
  "smallestGroup": 10,
  "amounts": {"privacy of people": "2"}
}}
JSON
ada user-document create trial.cost --contract trial --file cost.json
ada user-document propose trial.cost
for party in ada birch; do
    $party user-document show trial.cost
    $party user-document vote trial.cost --accept
done

birch ask trial cost born=1940-01-01
question=$(birch question list trial --output json | python3 -c 'import json, sys; print(json.load(sys.stdin)[0]["id"])')
# The same again is the same question.
birch ask trial cost born=1940-01-01 | grep "$question was asked before"
birch ask trial cost born=1940-01-01 --wait --output json >answer.json &
ada ask trial cost born=1940-01-01 --wait
ada result approve trial "$question"
wait $!

ada consent withdraw trial --document trial.patients
birch ask trial cost born=1940-01-01 2>&1 | grep 'consent to the table patients is withdrawn'

# One member's large labels make the list of documents unreadable. Others can still ask and review, with the same warnings.
python3 -c 'import json; print(json.dumps({"contractId": "trial", "data": 1, "labels": {"a": "x" * 1_000_000}}))' >large.json
for number in $(seq 1 18); do
    curl --silent --fail --noproxy '*' -X PUT -H content-type:application/json --data @large.json "$CGS_AGENT_URL/userdocuments/large$number"
done
birch ask trial cost born=1940-01-01 2>&1 | grep 'consent to the table patients is withdrawn'
birch user-document show trial.cost | grep 'In each row, claims.amount is cut'
