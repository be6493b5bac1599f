set -e
. ./approve.sh

# Birch, the insurer, proposes the project and asks for the model.
cgs --profile birch job propose trial project --main train.py --name training --environment ml \
    --input ada/patients --input birch/claims --private-output model.json=birch:200KiB

# Ada, the hospital, will never see the model, so she checks what the code writes to it.
approve ada trial training
approve birch trial training

run=$(cgs --profile birch job run trial training --wait)

# Both review the metrics and the chart. Birch can read nothing until Ada has approved.
for owner in ada birch; do
    approve $owner trial "$run" --to $owner-review
done

cgs --profile ada result open trial "$run" --to ada-result
cgs --profile birch result open trial "$run" --to result

# Birch can prove which code and which data produced the model.
cgs --profile birch job statement trial "$run" model.json --file statement.json
cgs receipt verify statement.json --script project --output-file result/outputs/model.json

cat result/outputs/metrics.json
ls "$PWD/ada-result/outputs" "$PWD/result/outputs"
