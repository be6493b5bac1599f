-- Counts the people whom both parties know, by ward and insurance plan.
-- Groups with fewer than $min_group people are left out, and there are no totals from which to derive them.
SELECT patients.ward, claims.plan, count(DISTINCT person) AS people
FROM patients JOIN claims USING (person)
GROUP BY ALL
HAVING people >= $min_group
ORDER BY ALL;
