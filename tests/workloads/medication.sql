-- The readmission rate for each medication that at least 20 patients take.
SELECT medication, avg(readmitted) AS rate
FROM patients JOIN prescriptions USING (person)
GROUP BY ALL
HAVING count(DISTINCT person) >= 20;
