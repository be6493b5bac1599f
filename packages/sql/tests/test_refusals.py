"""Refused queries. `^` marks where each refusal must point."""

from __future__ import annotations

import pytest
from sample_tables import DESCRIPTIONS

from cgs_sql.translation import respond

COUNT = "SELECT COUNT(*) FROM"
WARDS = "SELECT ward, COUNT(*) AS n FROM patients GROUP BY ward"
EXPOSED = f"{COUNT} sales s WHERE EXISTS (SELECT 1 FROM ^ads a WHERE"
REFUSALS = {
    "^": "single SELECT",
    "DROP TABLE ^patients": "single SELECT",
    f"{COUNT} patients; ^SELECT 1": "single SELECT",
    f"{COUNT} patients\nWHERE ward = ^'eyes": "does not end",
    f"{COUNT} patients\nWHERE age > 1 ^ward": "syntax error",
    "SELECT ^* FROM patients": "cannot list rows",
    "SELECT ^person, COUNT(*) FROM claims GROUP BY 1": "cannot list people",
    "SELECT ^MAX(age) FROM patients": "bands",
    "SELECT ^median(age) FROM patients": "quantiles",
    "SELECT ^SUM(DISTINCT age) FROM patients": "only in COUNT",
    "SELECT ^COUNT(DISTINCT kind) FROM claims": "GROUP BY person",
    "SELECT ^SUM(price) // SUM(quantity) FROM sales": "between aggregates",
    "SELECT quantity, SUM(price) * ^quantity FROM sales GROUP BY 1": "Move it into the aggregate",
    "SELECT ward, ^SUM(COUNT(*)) OVER (ORDER BY ward) FROM patients GROUP BY 1": "Only a total",
    "SELECT ward, ^SUM(COUNT(*)) OVER () FROM patients GROUP BY 1 HAVING COUNT(*) > 9": "outer SELECT",
    "SELECT ward, COUNT(*) / (^SELECT COUNT(*) FROM deaths) FROM patients GROUP BY 1": "same rows",
    "SELECT AVG(n) FROM (SELECT COUNT(*) AS n FROM claims ^GROUP BY kind)": "aggregate them again",
    "SELECT ^SUM(amount) FROM claims JOIN stays USING (person)": "multiplies rows",
    "SELECT ^COUNT(*) FROM claims LEFT JOIN stays USING (person)": "multiplies rows",
    "SELECT ^AVG(age) FROM patients JOIN claims USING (person)": "repeats this value",
    f"{WARDS}\n^LIMIT 0": "at least 1",
    "SELECT kind, COUNT(*) FROM claims GROUP BY 1\n"
    "HAVING COUNT(*) > (SELECT ^COUNT(DISTINCT person) FROM claims) / 20": "several groups",
    f"{WARDS} HAVING ^ward <> 'eyes' AND n > (SELECT COUNT(*) FROM patients) / 100": "total too",
    f"{WARDS} HAVING ^ROUND(AVG(age), -1) = 40": "BETWEEN",
    "SELECT ^CAST(AVG(age) / 10 AS INT) * 10 FROM patients": "whole number",
    "SELECT CASE WHEN ^SUM(change) > 0 THEN COUNT(*) / SUM(change) ELSE 0 END FROM stays": "can be negative",
    "SELECT ^CASE WHEN SUM(clicks) > 0 THEN 1 / (SUM(clicks) + COUNT(*)) END FROM ads": "between aggregates",
    "WITH claims AS (SELECT * FROM ads) SELECT COUNT(*) FROM ^main.claims JOIN claims c USING (person)": "no table has",
    f"{COUNT} (SELECT * FROM claims ^LIMIT 3)": "only the outermost",
    "SELECT ^dayofweek(day), COUNT(*) FROM claims GROUP BY 1": "`isodow(day)`",
    f"{COUNT} `shop.sales` WHERE EXTRACT(DAYOFWEEK FROM ^sold) BETWEEN 2 AND 6": "`isodow(sold)`",
    f"{COUNT} claims WHERE ^weekday(day) = 0": "`% 7 + 1` for 1 on Sunday",
    f"{COUNT} claims WHERE ^date_part('dow', day) = 1": "`isodow(day)`",
    f"{COUNT} `stays` WHERE ^LEAST(change, 5) = 5": "instead of backticks",
    f"{COUNT} stays WHERE ^DATEDIFF(month, start, stop) > 1": "with `DATE_DIFF('MONTH', start, stop)`",
    "SELECT ^DATETRUNC(week, start), COUNT(*) FROM stays GROUP BY 1": "Sunday by default",
    f"{COUNT} stays WHERE ISNULL(change, 0) = ^GREATEST(change, 5)": "with `COALESCE(change, 0)`",
    "SELECT ^age, COUNT(*) FROM patients GROUP BY ward": "not in GROUP BY",
    f"{COUNT} patients WHERE ^ward": "quoted value",
    f"{COUNT} deaths WHERE cause = 'C34' OR ^cause LIKE 'C%'": "would for unlisted text",
    f"{COUNT} deaths WHERE cause IN ('C34', 'I21') OR ^cause BETWEEN 'C50' AND 'C59'": "would for unlisted text",
    f"{COUNT} deaths WHERE cause = 'C34' OR ^regexp_matches(cause, 'C[0-9]+')": "would for unlisted",
    f"{COUNT} deaths WHERE score > 1 OR ^length(cause) = 9": "would for unlisted text",
    "SELECT count_if(cause = 'C34' OR ^cause LIKE 'C%'), count_if(cause LIKE 'I%') FROM deaths": "would for unlisted",
    f"SELECT ward, n / ^SUM(n) OVER () FROM ({WARDS} ORDER BY n LIMIT 2)": "a limit removes",
    f"{WARDS} ORDER BY n / (^SELECT COUNT(*) FROM deaths)": "Divide by a total",
    f"{WARDS} HAVING ^ROUND(COUNT(*), -3) >= 1000": "whole number",
    f"{WARDS} HAVING ^ROUND(AVG(age) / 100, 1) = 0.4": "equality",
    f"{WARDS} ORDER BY ^ROUND(AVG(age), -1), n LIMIT 1": "ties",
    f"{WARDS} ORDER BY ^ROUND(AVG(age), 1), n LIMIT 1": "ties",
    "SELECT ward, ^ROUND(AVG(age), 1) AS a FROM patients GROUP BY 1 ORDER BY a, ward LIMIT 1": "ties",
    "SELECT ward, ^ROUND(AVG(age), 1) FROM patients GROUP BY 1 ORDER BY 2, 1 LIMIT 1": "ties",
    f"{WARDS} ORDER BY ^NULLIF(SUM(age), 0) LIMIT 1": "only in a divisor",
    f"^SELECT {'abs(' * 28}COUNT(*){')' * 28} FROM patients": "too complex",
    "SELECT COALESCE(SUM(age), ^1e) FROM patients": "digits",
    f"{COUNT} claims WHERE person NOT IN (SELECT person FROM ^archive.claims)": "without a schema",
    "SELECT SUM(n), COUNT(*) FROM (SELECT COUNT(*) AS n FROM claims ^GROUP BY kind)": "aggregate them again",
    "SELECT SUM(n) FROM (SELECT COUNT(*) AS n FROM claims ^GROUP BY kind) WHERE n > 5": "aggregate them again",
    f"^{WARDS} UNION ALL SELECT 'all', COUNT(*) FROM patients": "labelled row of totals",
    "SELECT AVG(DATEDIFF(^week, start, stop)) FROM stays": "Databases differ",
    "SELECT AVG(DATE_DIFF(^d, start, DAY)) FROM stays": "Databases differ",
    f"{COUNT} (SELECT person, ^any_value(kind) FROM claims GROUP BY 1)": "arg_min",
    f"{COUNT} ads WHERE ^upper(person) = person": "already normalised",
    "SELECT ^SUM(x) FROM (SELECT person, AVG(amount / 1e9) AS x FROM claims GROUP BY 1)": "final figure",
    "SELECT ^trunc(amount) // 100, COUNT(*) FROM claims GROUP BY 1": "floor(x / 10)",
    "SELECT ^DATE_TRUNC(start, WEEK), COUNT(*) FROM stays GROUP BY 1": "Use the unit",
    f"{COUNT} patients WHERE ^tier = 3": "01, 02, 10",
    f"{COUNT} deaths WHERE ^cause ILIKE '%the%'": "code list",
    f"{COUNT} deaths WHERE upper(cause) = ^'OTHER'": "No listed value",
    f"{COUNT} patients GROUP BY ^ROLLUP (ward)": "plain GROUP BY",
    f"{COUNT} patients USING SAMPLE ^10": "not supported",
    f"{COUNT} ^read_csv('a.csv')": "not supported",
    f"{COUNT} ^patient": "Use one of patients",
    f"{COUNT} patients WHERE ^wadr = 'eyes'": "patients.ward",
    f"{COUNT} patients WHERE ward = ^'Eyes'": "heart, eyes",
    f"{COUNT} patients WHERE ^email = 'a@mail.example'": "type person",
    f"{COUNT} patients ^WHERE age = NULL": "IS NULL",
    f"{COUNT} patients WHERE ^age = $age": "not defined",
    f"{COUNT} patients\nWHERE ward = 'eyes'\n  AND ^age = 200": "only has values",
    f"{COUNT} sales WHERE ^date_diff('minute', sold, sold) = 1": "'hour'",
    f"{COUNT} ^generate_series(1, 12) t(m)": "once for each date",
    f"{COUNT} ^range(12)": "once for each date",
    f"{COUNT} patients WHERE ^year(age($day, born)) > 17": "born <= $born_by",
    f"{COUNT} claims WHERE ^date_trunc('month', day) = $day": "day >= $day AND day < $until",
    "SELECT a.kind, b.kind, COUNT(DISTINCT a.person) FROM claims a JOIN claims b\n"
    "ON a.person = b.person AND ^a.kind < b.kind GROUP BY ALL": "Remove this condition",
    "SELECT day, ^floor(amount), COUNT(*) FROM claims GROUP BY ALL": "claims.amount each 1`",
    f"{COUNT} patients, ^deaths": "not joined on the person",
    f"{COUNT} patients p JOIN ^deaths d ON p.person = d.person OR age > 5": "not joined on the person",
    f"{COUNT} patients JOIN ads USING (person) FULL ^JOIN deaths USING (person)": "UNION",
    f"{COUNT} patients p WHERE person IN (SELECT p.person FROM ^claims)": "not joined on the person",
    f"{COUNT} patients WHERE age > (SELECT AVG(age) FROM ^patients)": "not joined on the person",
    f"{COUNT} (SELECT kind FROM claims ^GROUP BY kind)": "different people",
    f"{COUNT} (SELECT c.person FROM patients LEFT JOIN claims c USING (person) ^GROUP BY 1)": "can be NULL",
    f"{COUNT} (SELECT ^row_number() OVER (PARTITION BY person ORDER BY stop) FROM stays)": "Order by start",
    f"{COUNT} sales WHERE ^sold BETWEEN '2025-01-01' AND '2025-01-31'": "midnight",
    f"{EXPOSED} person = person)": "not joined on the person",
    f"{EXPOSED} a.person = s.person AND sold BETWEEN seen AND seen + INTERVAL 7 DAY)": "date_diff",
    f"{EXPOSED} a.person = s.person AND clicks = quantity)": "window of days",
    f"{COUNT} (SELECT person, kind FROM ^claims GROUP BY ALL HAVING COUNT(*) > 1)": "same values",
    f"^{COUNT} patients WHERE {' AND '.join(['age > 1'] * 2000)}": "too complex",
}


@pytest.mark.parametrize("marked", REFUSALS, ids=range(len(REFUSALS)))
def test_refusal_has_position_and_alternative(marked: str) -> None:
    parameters = {"day": {"choices": ["2025-01-01"]}}
    refusal = respond({"tables": DESCRIPTIONS, "parameters": parameters, "sql": marked.replace("^", "")})["refused"]
    assert refusal["wayOut"]
    assert "others" not in refusal
    assert REFUSALS[marked] in f"{refusal['text']} {refusal['wayOut']}"
    lines = marked[: marked.index("^") + 1].split("\n")
    assert (refusal["line"], refusal["column"]) == (len(lines), len(lines[-1]))


def test_all_problems_are_reported_at_once() -> None:
    sql = """SELECT wadr, MAX(age), median(age) AS middle, COUNT(*) AS n
FROM patients
WHERE born < current_date AND ward = 'Eyes' AND age > 5
GROUP BY wadr
HAVING COUNT(DISTINCT tier) > 1
ORDER BY middle
LIMIT 0"""
    first = respond({"tables": DESCRIPTIONS, "sql": sql})["refused"]
    places = [(one["line"], one["column"]) for one in (first, *first["others"])]
    assert places == [(1, 14), (1, 24), (3, 7), (3, 38), (4, 10), (5, 8), (7, 1)]


@pytest.mark.parametrize("body", ["SELECT a + a AS a FROM t{0}", "SELECT x.* FROM t{0} x JOIN t{0} y USING (person)"])
def test_query_that_doubles_with_each_cte_is_refused(body: str) -> None:
    ctes = "".join(f", t{n + 1} AS ({body.format(n)})" for n in range(16))
    sql = f"WITH t0 AS (SELECT person, age AS a FROM patients){ctes} SELECT SUM(a) FROM t16"
    assert "too complex" in respond({"tables": DESCRIPTIONS, "sql": sql})["refused"]["text"]


@pytest.mark.parametrize(
    "marked",
    [
        "SELECT ward, AVG(age) - ^(SELECT AVG(age) FROM patients)^ FROM patients GROUP BY 1",
        f"SELECT ward, ^sum(n) over (order by ward)^ FROM ({WARDS})",
        "SELECT AVG(c) FROM (SELECT person, ^corr(price, quantity)^ AS c FROM sales GROUP BY 1)",
        "SELECT SUM(1 + ^(amount / 7)::numeric^) FROM claims",
        "SELECT ^to_char(day, 'Mon')^, COUNT(*) FROM claims GROUP BY 1",
        "SELECT ^IFF(age > 5, 1, 0)^, COUNT(*) FROM patients GROUP BY ward",
        "SELECT ^pow(age,2)^, COUNT(*) FROM patients GROUP BY ward",
        f"{COUNT} claims WHERE ^amount%7^ = 1 AND kind = 'drug'",
        f"{COUNT} claims WHERE day < ^now()^",
        f"{COUNT} (SELECT ^top 3^ * FROM claims)",
        f"{COUNT} (^select distinct on (kind) * from claims order by kind, day^)",
        f"{COUNT} patients ^using sample 10^",
        f"{COUNT} patients ^asof join claims using (person)^",
    ],
)
def test_refusal_quotes_the_sql_as_written(marked: str) -> None:
    refusal = respond({"tables": DESCRIPTIONS, "sql": marked.replace("^", "")})["refused"]
    assert f"`{marked.split('^')[1]}`" in refusal["text"]


def test_quotation_omits_comments_and_line_breaks() -> None:
    refusal = respond({"tables": DESCRIPTIONS, "sql": "SELECT max( -- why\n  age) FROM patients"})["refused"]
    assert refusal["text"].startswith("`max( age)` would")
