-- HAVING
SELECT ward, COUNT(*) AS n FROM patients GROUP BY ward HAVING COUNT(*) >= 85

-- HAVING with an alias, a group and an aggregate that is not selected
SELECT kind, SUM(amount) AS cost FROM claims GROUP BY kind
HAVING (cost > 90000 OR AVG(amount) NOT BETWEEN 0 AND 250) AND kind <> 'dental' AND COUNT(DISTINCT person) > 5

-- the highest groups
SELECT campaign, COUNT(DISTINCT person) AS reach FROM ads GROUP BY 1 ORDER BY reach DESC, campaign LIMIT 2

-- the second page
SELECT age, COUNT(*) FROM patients GROUP BY age ORDER BY 2 DESC, 1 DESC NULLS FIRST LIMIT 10 OFFSET 10

-- the latest months
SELECT date_trunc('month', day) AS month, SUM(amount) FROM claims GROUP BY ALL ORDER BY month DESC FETCH FIRST 3 ROWS ONLY

-- alphabetical order with a limit
SELECT dayname(day) AS weekday, COUNT(*) FROM claims GROUP BY 1 ORDER BY 1 LIMIT 3

-- a limit without an order
SELECT ward, COUNT(*) FROM patients GROUP BY ward LIMIT 2

-- bands in the order of their lowest value
SELECT CASE WHEN age < 40 THEN 'young' ELSE 'old' END AS band, COUNT(*) FROM patients GROUP BY 1 ORDER BY MIN(age)

-- a quotient of sums
SELECT SUM(amount) FILTER (WHERE kind = 'drug') / SUM(amount) AS share FROM claims

-- a weighted mean
SELECT item, ROUND(SUM(price * quantity)::DECIMAL(18, 2) / NULLIF(SUM(quantity), 0), 2) AS unit_price FROM sales GROUP BY item

-- a guarded quotient
SELECT campaign, COUNT(*) AS n, CASE WHEN SUM(clicks) = 0 THEN 0 ELSE 100.0 * n / SUM(clicks) END AS cost
FROM ads GROUP BY campaign ORDER BY cost

-- a difference of means
SELECT ABS(AVG(age) FILTER (WHERE insured) - AVG(age) FILTER (WHERE NOT insured)) AS gap FROM patients

-- a division without an exact result
SELECT SUM(amount) / 7.0 AS daily FROM claims

-- two names for one figure
SELECT COUNT(*) AS patients, COUNT(DISTINCT person) AS people FROM patients

-- spread
SELECT ward, STDDEV(age) AS sd, AVG(age) AS mean_age, VAR_POP(age) AS spread FROM patients GROUP BY ward

-- spread of rows
SELECT kind, VARIANCE(amount), STDDEV_POP(amount) FILTER (WHERE amount > 100) FROM claims GROUP BY kind

-- spread of each person's total
SELECT STDDEV_SAMP(total) FROM (SELECT person, SUM(quantity) AS total FROM sales GROUP BY person)

-- a share of the total
SELECT ward, COUNT(*) AS n, 100.0 * COUNT(*) / SUM(COUNT(*)) OVER () AS percent FROM patients GROUP BY ward

-- a share within a group
SELECT item, quantity, SUM(price) / SUM(SUM(price)) OVER (PARTITION BY item) AS share FROM sales GROUP BY 1, 2

-- a share of a subquery
SELECT p.ward, COUNT(*) * 100.0 / (SELECT COUNT(*) FROM patients) AS percent FROM patients p GROUP BY p.ward

-- a match rate
SELECT COUNT(DISTINCT a.person) AS both, COUNT(DISTINCT a.person) / (SELECT COUNT(DISTINCT person) FROM ads) AS rate
FROM ads a JOIN sales s USING (person)

-- only subqueries
SELECT (SELECT COUNT(*) FROM claims) AS claims, (SELECT AVG(age) FROM patients WHERE insured) AS age

-- rows of totals
WITH exposed AS (SELECT COUNT(DISTINCT person) AS n FROM ads),
     buyers AS (SELECT COUNT(DISTINCT person) AS n, SUM(price) AS revenue FROM sales WHERE person IN (SELECT person FROM ads))
SELECT e.n AS exposed, b.n AS buyers, b.n / e.n AS rate, revenue FROM exposed e CROSS JOIN buyers b

-- a calculation with a grouped subquery
WITH totals AS (SELECT item AS product, SUM(price) AS price, COUNT(*) AS n FROM sales GROUP BY product),
     rates AS (SELECT *, price / n AS mean FROM totals WHERE n > 10)
SELECT * FROM rates WHERE product <> 'cap' ORDER BY mean DESC LIMIT 2

-- a share of a grouped subquery
WITH wards AS (SELECT ward, COUNT(*) AS n FROM patients GROUP BY 1), everybody AS (SELECT SUM(n) AS n FROM wards)
SELECT w.ward, w.n / e.n AS share FROM wards w, everybody e WHERE w.n > 85

-- a share with a grouped total
WITH everybody AS (SELECT COUNT(*) AS total FROM patients)
SELECT ward, COUNT(*) / MAX(total) AS share FROM patients CROSS JOIN everybody GROUP BY ward

-- lift
WITH arms AS (
  SELECT AVG(CASE WHEN insured THEN age END) AS treated, AVG(CASE WHEN NOT insured THEN age END) AS control FROM patients)
SELECT treated, control, (treated - control) / control AS lift FROM arms

-- constants in a CTE
WITH settings AS (SELECT 65 AS threshold) SELECT COUNT(*) FROM patients, settings WHERE age >= threshold

-- Booleans
SELECT insured, COUNT(*), SUM(insured::INT) AS covered, count_if(COALESCE(insured, false) = false) AS others FROM patients
WHERE insured = true OR insured IS NOT TRUE GROUP BY insured

-- a Boolean for each person
SELECT COUNT(*) FROM (SELECT person, bool_or(insured) AS ever FROM patients JOIN claims USING (person) GROUP BY 1) WHERE ever

-- numbers as Booleans, and quoted numbers
SELECT COUNT(*) FROM ads WHERE clicks AND clicks <> '2' OR clicks = true

-- numeric codes
SELECT COUNT(*) FILTER (WHERE tier IN (1, 10)) AS ends, count_if(tier <> 2) AS others FROM patients

-- calculations with numeric codes
SELECT AVG(tier), SUM(CAST(tier AS INT) * age) FROM patients WHERE tier BETWEEN 2 AND 20

-- a group that is not selected
SELECT COUNT(*) FROM patients GROUP BY ward

-- a constant, and a function of a group
SELECT 'all' AS source, CASE WHEN insured THEN 'yes' ELSE 'no' END AS covered, COUNT(*) FROM patients GROUP BY insured

-- DISTINCT with groups
SELECT DISTINCT ward, COUNT(*) FROM patients GROUP BY ward

-- a right join
SELECT p.ward, COUNT(c.person) FROM claims c RIGHT JOIN patients p ON c.person = p.person GROUP BY 1

-- a full join
SELECT COUNT(DISTINCT person) AS anybody, COUNT(DISTINCT a.person) AS exposed,
       COUNT(DISTINCT CASE WHEN a.person IS NULL THEN s.person END) AS only_buyers
FROM ads a FULL JOIN sales s USING (person)

-- a full join of single rows
SELECT d.person IS NOT NULL AS died, COUNT(COALESCE(p.person, d.person)) FROM patients p FULL OUTER JOIN deaths d ON p.person = d.person GROUP BY 1

-- a natural join with a schema
SELECT APPROX_COUNT_DISTINCT(person) FROM main.patients NATURAL JOIN public.deaths

-- a list of column names
SELECT orders, COUNT(*) AS people FROM (
  SELECT p.person, COUNT(s.item) FROM patients p LEFT JOIN sales s USING (person) GROUP BY p.person ORDER BY 2
) AS counts (who, orders) GROUP BY orders ORDER BY people DESC, orders DESC

-- a CTE that is not used
WITH unused AS (SELECT * FROM nowhere) SELECT COUNT(*) FROM patients

-- UNION ALL without repeats
SELECT COUNT(DISTINCT person) FROM (SELECT person FROM ads UNION ALL SELECT person FROM sales)

-- DISTINCT ON
SELECT item, COUNT(*) FROM (SELECT DISTINCT ON (person) * FROM sales ORDER BY person, sold DESC) GROUP BY item

-- FIRST_VALUE
SELECT first_item, COUNT(DISTINCT person) FROM (
  SELECT person, FIRST_VALUE(item) OVER (PARTITION BY person ORDER BY sold) AS first_item FROM sales) GROUP BY 1

-- functions of text
SELECT 'ICD ' || right(replace(trim(cause), 'I', 'i'), 2) AS code, AVG(length(split_part(cause, '3', 1))) FROM deaths
WHERE regexp_matches(cause, '^[CI]') AND NOT contains(cause, '5') AND cause NOT LIKE 'C!_' ESCAPE '!' GROUP BY 1

-- the lowest text
SELECT first_campaign, COUNT(*) FROM (SELECT person, MIN(campaign) AS first_campaign FROM ads GROUP BY 1) GROUP BY 1

-- rounding
SELECT round(score, -1) AS tens, SUM(ceil(score / 3)), SUM(score % 3), SUM(score // 3) FROM deaths GROUP BY 1

-- casts and powers
SELECT SUM(CAST(amount AS INT)), AVG(power(amount, 2)), SUM(round(amount, 1)) FROM claims

-- a quotient in each row
SELECT AVG(price / quantity) FROM sales WHERE price / quantity > 20

-- other dialects
SELECT to_char(start, 'YYYY-MM') AS month, SUM(IFF(DATEDIFF('day', start, stop) > 7, NVL(change, 0), 0)) FROM stays
WHERE stop < DATEADD(day, 30, start) GROUP BY 1

-- the spellings of SQL Server
SELECT TOP 2 DATEPART(mm, start) AS top, COUNT_BIG(*) AS n, SUM(ISNULL(DATEDIFF(dd, start, stop), 0)) FROM dbo.stays
WHERE start > DATEFROMPARTS(2024, 11, 1) GROUP BY 1 ORDER BY n DESC

-- the spellings of BigQuery
SELECT DATE_TRUNC(start, QUARTER), FORMAT_DATE('%Y', stop), AVG(DATE_DIFF(stop, start, DAY)) FROM `project.data.stays`
WHERE REGEXP_CONTAINS(`reason`, '^e') AND change NOT IN UNNEST([1, 2]) AND start > DATE_SUB(DATE '2025-03-01', INTERVAL 90 DAY) GROUP BY 1, 2

-- lists, tuples and parentheses
(SELECT ward, substring(born::text, 1, 4), RATIO_TO_REPORT(COUNT(*)) OVER () FROM patients
 WHERE (ward, tier) IN (('heart', '01'), ('eyes', '10')) OR age = ANY([1, 2]) GROUP BY (ward, substring(born::text, 1, 4)) LIMIT ALL)

-- identifiers that are normalised, or placeholders
SELECT COUNT(DISTINCT a.email) FROM ads a JOIN sales s ON lower(trim(a.email)) = lower(s.email) WHERE a.email != '0'

-- ANY_VALUE, sign and trunc
SELECT sign(s), SUM(trunc(s / 3)) FROM (SELECT person, ANY_VALUE(score) AS s FROM deaths GROUP BY 1) GROUP BY 1

-- quotients without exact decimals
SELECT SUM(amount / 12), SUM(amount / 1e6), AVG(amount / 365.25 + 1) FROM claims WHERE amount / 3 * 3 >= 100

-- the mean of each person's mean
SELECT AVG(mean), SUM(monthly) FROM (SELECT person, AVG(amount / 7) AS mean, SUM(amount / 12) AS monthly FROM claims GROUP BY 1)

-- a number in a label
SELECT CASE WHEN n >= 5 THEN '5+' ELSE CONCAT('seen_', n) END, COUNT(*) FROM (SELECT person, SUM(clicks) AS n FROM ads GROUP BY 1) GROUP BY 1

-- a part of a date in a label
SELECT 'Q' || quarter(day), year(day)::text, COUNT(*) FROM claims GROUP BY ALL

-- a condition on a rounded figure
SELECT ward, ROUND(AVG(age) / 100, 1) AS a FROM patients GROUP BY 1 HAVING a BETWEEN 0.5 AND 0.5

-- numbered rows of totals
SELECT 1 AS step, 'all', COUNT(*) FROM patients UNION ALL SELECT 2, 'died', COUNT(*) FROM deaths ORDER BY 1

-- a histogram of small totals
SELECT n, COUNT(*) FROM (SELECT person, SUM(clicks) AS n FROM ads GROUP BY 1) GROUP BY 1

-- subtotals of people
SELECT campaign, SUM(n) AS n, SUM(clicks), COUNT(DISTINCT person) FROM (
  SELECT person, campaign, seen::DATE, COUNT(clicks) AS n, SUM(clicks) AS clicks FROM ads GROUP BY ALL) GROUP BY 1 ORDER BY n

-- subtotals of groups
SELECT ward, SUM(n) FROM (SELECT ward, tier, COUNT(*) AS n FROM patients GROUP BY 1, 2) GROUP BY 1

-- a correlation
SELECT CORR(price, quantity), COVAR_SAMP(price, quantity) FROM sales

-- groups without a selected figure
SELECT ward FROM patients GROUP BY 1 HAVING COUNT(*) NOT IN (1, 2, 3) ORDER BY COUNT(*) DESC LIMIT 2

-- a condition on a share of the total
WITH g AS (SELECT ward, COUNT(*) AS n FROM patients GROUP BY 1) SELECT * FROM g WHERE n > 0.15 * (SELECT SUM(n) FROM g)

-- casts and guards that change nothing
SELECT CAST(SUM(age) AS BIGINT) / COUNT(*), GREATEST(COUNT(age), COUNT(ward), 5),
       CASE WHEN COUNT(*) > 0 THEN COUNT(tier) / (COUNT(*) * 1.0) END FROM patients
