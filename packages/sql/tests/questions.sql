-- Overlap
SELECT COUNT(DISTINCT person) AS patients, COUNT(DISTINCT c.person) AS with_claims,
       ROUND(100.0 * COUNT(DISTINCT c.person) / COUNT(DISTINCT p.person), 1) AS percent
FROM patients p LEFT JOIN claims c USING (person);

-- Anti join
SELECT p.age // 10 * 10 AS decade, COUNT(*) FROM patients p
LEFT JOIN claims c ON c.email = p.email AND c.kind = 'drug'
LEFT JOIN deaths d ON d.person = p.person
WHERE c.person IS NULL AND (d.died IS NULL OR d.died > '2025-03-01') GROUP BY decade ORDER BY decade;

-- Age at the first event
WITH cohort AS (SELECT person, MIN(day) AS index_date FROM claims WHERE kind LIKE 'd%' GROUP BY person)
SELECT CASE WHEN date_part('year', age(index_date, born)) < 18 THEN 'child' ELSE 'adult' END AS age_group,
       AVG(CASE WHEN died <= index_date + INTERVAL 30 DAY THEN 1.0 ELSE 0 END) AS mortality
FROM cohort JOIN patients USING (person) LEFT JOIN deaths USING (person) GROUP BY 1;

-- Readmission
SELECT reason, AVG(stop - start) AS length_of_stay,
       COUNT(*) FILTER (WHERE EXISTS (SELECT 1 FROM stays b WHERE b.person = a.person
                                      AND b.start > a.stop AND b.start <= a.stop + 30)) / COUNT(*) AS readmitted
FROM stays a WHERE EXTRACT(YEAR FROM start) = 2025 GROUP BY ALL;

-- Open periods
SELECT date_trunc('month', c.day) AS month, COUNT(DISTINCT c.person)
FROM claims c, stays s WHERE s.person = c.person AND c.day BETWEEN s.start AND COALESCE(s.stop, '9999-12-31')
GROUP BY 1 ORDER BY 1;

-- Frequency
WITH exposure AS (SELECT person, campaign, COUNT(*) AS n FROM ads GROUP BY person, campaign)
SELECT campaign, LEAST(n, 3) AS frequency, COUNT(*) AS reach, AVG((person IN (SELECT person FROM sales))::INT) AS buyers
FROM exposure GROUP BY 1, 2;

-- Conversion
SELECT a.campaign, COUNT(DISTINCT a.person) AS reached, COUNT(DISTINCT s.person) AS converted
FROM ads a LEFT JOIN sales s ON s.person = a.person AND s.sold >= a.seen AND date_diff('day', a.seen, s.sold) <= 7
GROUP BY a.campaign;

-- Last touch
SELECT (SELECT arg_max(a.campaign, a.seen) FROM ads a
        WHERE a.person = s.person AND date_diff('day', a.seen, s.sold) BETWEEN 1 AND 7) AS campaign,
       SUM(s.price * s.quantity) AS revenue
FROM sales s
GROUP BY ALL;

-- First purchase
WITH ranked AS (SELECT *, ROW_NUMBER() OVER (PARTITION BY person ORDER BY sold) AS n FROM sales)
SELECT item, dayname(sold) AS weekday, AVG(price) FROM ranked WHERE n = 1 GROUP BY 1, 2;

-- Retention
WITH cohorts AS (SELECT person, date_trunc('month', MIN(sold)) AS cohort FROM sales GROUP BY 1),
     active AS (SELECT DISTINCT person, date_trunc('month', sold) AS month FROM sales)
SELECT cohort, date_diff('month', cohort, month) AS months_later, COUNT(DISTINCT person)
FROM cohorts JOIN active USING (person) GROUP BY 1, 2;

-- New and returning customers
SELECT CASE WHEN sold > first_sale THEN 'returning' ELSE 'new' END AS customer, SUM(price) / COUNT(DISTINCT person)
FROM (SELECT *, MIN(sold) OVER (PARTITION BY person) AS first_sale FROM sales) GROUP BY 1;

-- Lift
WITH spend AS (SELECT person, SUM(price) AS total FROM sales GROUP BY person HAVING COUNT(DISTINCT item) >= 2)
SELECT e.person IS NOT NULL AS exposed, AVG(COALESCE(total, 0)) AS spend
FROM patients LEFT JOIN (SELECT DISTINCT person FROM ads) e USING (person) LEFT JOIN spend USING (person) GROUP BY 1;

-- Either table
SELECT COUNT(*) FROM (SELECT person FROM ads UNION SELECT person FROM sales WHERE hour(sold) < 12);

-- Two grouped tables
SELECT kind, reason, COUNT(DISTINCT person) FROM claims JOIN stays USING (person) GROUP BY ALL ORDER BY ALL;

-- Monthly active people
SELECT month, COUNT(*) FROM (SELECT person, strftime(day, '%Y-%m') AS month FROM claims GROUP BY ALL) GROUP BY 1;

-- Hours from the first to the last ad
SELECT SUM(date_diff('hour', DATE '2025-01-01', a + INTERVAL 1 DAY)), SUM(date_diff('hour', a, b))
FROM (SELECT person, MIN(seen) AS a, MAX(seen) AS b FROM ads GROUP BY 1) WHERE date_diff('hour', a, b) >= 24;
