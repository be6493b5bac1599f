#!/bin/bash
# Takes one SQL query from its check to an opened answer, under the contract `sample`. `answers.sh` runs this first.
set -eu -o pipefail
. "$(dirname "$0")/../../examples/approve.sh"

cat > costs.sql <<'END'
SELECT p.ward, SUM(c.amount) AS claimed
FROM patients p JOIN claims c USING (person)
WHERE p.age >= $youngest
GROUP BY p.ward
END

cgs --profile birch query try sample costs.sql --parameter youngest=18..70 --bound claimed=0..3000

cgs --profile birch query propose sample costs.sql --parameter youngest=18..70 --bound claimed=0..3000 \
    --title "Costs by ward" --unit claimed=EUR

for party in ada birch; do
    approve $party sample costs
done

cgs --profile birch query run sample costs youngest=40

cgs --profile ada query run sample costs youngest=40 --wait

approve ada sample costs-147e15fe4f2e &> /dev/null

cgs --profile birch result open sample costs-147e15fe4f2e

cgs --profile birch contract show sample
