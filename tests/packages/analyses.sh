#!/bin/bash
# Checks and proposes analyses under the contract `sample`. `answers.sh` runs this after `first_query.sh`.
set -eu
. "$(dirname "$0")/../../examples/approve.sh"
ada() { cgs --profile ada "$@"; }

# expect CODE TEXT ARGUMENT...: runs cgs, and compares its exit code and a part of its output.
expect() {
    local said code=0
    said=$(ada "${@:3}" 2>&1) || code=$?
    if [[ $code != "$1" || $said != *"$2"* ]]; then
        printf 'cgs %s: expected %s and "%s", but got %s:\n%s\n' "${*:3}" "$1" "$2" "$code" "$said"
        exit 1
    fi
}

costs=(sample costs.sql --parameter youngest=18..70)
expect 1 "query propose ${costs[*]} --bound claimed=LEAST..MOST" query propose "${costs[@]}"
expect 2 'only for claimed' query try "${costs[@]}" --bound claimd=0..9
expect 2 'more than once' query try "${costs[@]}" --unit claimed=EUR --unit claimed=USD
expect 2 'does not use' query try "${costs[@]}" --parameter young=1..2
expect 2 'ASCII letters' query propose "${costs[@]}" --name claims.v2
printf 'SELECT COUNT(*) FROM patients\nWHERE wadr IS NULL\n' >typo.sql
expect 1 $'\n    WHERE wadr IS NULL\n          ^\n' query try sample typo.sql
printf 'people in patients\nby patients.wadr\n' >typo.txt
expect 1 'typo.txt:2:1: ' query propose sample typo.txt
expect 1 '"line": 2' query try sample typo.txt --output json
expect 2 'only to SQL' query try sample typo.txt --bound groups=1
expect 4 'NotFound' user-document show sample.typo

printf 'people in reminders and patients\nthen checkups 1 to 30 days after any reminders\nby first reminders.channel\n' >funnel.txt
expect 0 'proposed sample.funnel to ' query propose sample funnel.txt
expect 0 '"isNew": false' query propose sample funnel.txt --output json
expect 5 'does not cover one answer' query propose sample funnel.txt --rho 2
for party in ada birch; do
    approve $party sample funnel
done
ada query run sample funnel --wait

printf 'SELECT MAX(age) FROM patients\nWHERE wadr IS NULL\n' >two.sql
expect 1 $'or use AVG.\n\ntwo.sql:2:7: ' query try sample two.sql
echo 'SELECT ward, COUNT(*) AS n, n / SUM(COUNT(*)) OVER () AS share FROM patients GROUP BY 1 ORDER BY n DESC LIMIT 1' >top.sql
expect 0 'show groups by "N" descending, first 1' query propose sample top.sql
for party in ada birch; do
    approve $party sample top
done
for part in 'Share [1, 2]' '(of the groups shown)' 'lists 1 of the groups' '"Share" = "N" divided by total "N"'; do
    expect 0 "$part" query run sample top --wait
done

# A recipient reads the selected figure below the SQL, with the same notes in an export.
echo 'SELECT STDDEV(age) AS spread FROM patients WHERE person IN (SELECT person FROM checkups WHERE isodow(day) < 6)' >spread.sql
ada query propose sample spread.sql --bound mean_age=0..100
for party in ada birch; do
    approve $party sample spread
done
expect 0 'Centred square age' query run sample spread --wait
spread=$(ada query list sample | grep -o 'spread-[0-9a-f]\{12\}' | head -n 1)
approve ada sample "$spread"
cgs --profile birch result open sample spread >spread.txt
cgs --profile birch result open sample spread --export spread.csv --plain
grep '^  | SELECT STDDEV(age) AS spread' spread.txt
grep -x 'Spread \[[0-9, ]*\]' spread.txt
grep '"Spread","Spread low","Spread high","remark","note".$' spread.csv
for file in spread.txt spread.csv; do
    grep 'Dates of checkups.day outside' $file
done

# draft LANGUAGE GROUPING
draft() {
    printf '{"analysis": {"language": "%s", "text": "people in claims\\nby %s", "smallestGroup": 10,
        "amounts": {"privacy of people": "0.02"}}}' "$1" "$2" >draft.json
}
draft people_2 claims.kind
ada user-document create old --contract sample --file draft.json 2>&1 | grep 'no longer supported'
draft people_3 claims.knid
ada user-document create new --contract sample --file draft.json
expect 1 'new:2:1: ' user-document propose new
expect 0 'cannot run this query' user-document show new
draft people_3 'last claims.kind'
ada user-document create ties --contract sample --file draft.json
expect 0 $'\nnotes: ' user-document show ties
mkdir without-python
ln -s "$(command -v cgs)" without-python/cgs
PATH=$PWD/without-python expect 0 'was not checked' user-document propose ties
