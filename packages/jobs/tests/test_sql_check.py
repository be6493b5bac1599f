"""The check of SQL against shared columns, and the synthetic rows of `cgs job try`."""

import json
import subprocess
import sys
from pathlib import Path

import duckdb
import pytest

from cgs_jobs.authoring.columns import Column
from cgs_jobs.authoring.sql_check import check_sql
from cgs_jobs.authoring.synthetic import ROWS, write_tables
from cgs_jobs.model import Script


def columns(text):
    return [Column(*pair.split(":")) for pair in text.split()]


TABLES = {
    "patients": columns("person:text ward:text age:smallint born:date"),
    "claims": columns("person:integer amount:decimal(10,2) seen:timestamp"),
}
PARAMETERS = {"n": 18, "day": "2024-01-01", "ward": "it's"}
JOIN = "FROM patients p JOIN claims c ON"
KEYS = "patients.person (text) with claims.person (integer)"


def check(text, kind="sql", version=None, **tables):
    findings = check_sql(Script(kind, text, PARAMETERS), TABLES | tables, version)
    return [f"{problem.line}: {problem.message}" for problem in findings.problems], findings.notes


@pytest.mark.parametrize(
    "text",
    [
        f"{JOIN} p.person = c.person::VARCHAR AND age = amount AND born = date_trunc('day', seen) AND born < seen",
        f"{JOIN} CAST(p.person AS BIGINT) = c.person OR TRY_CAST(ward AS INT) = c.person",
        "SELECT p.person::BIGINT AS k FROM patients p, claims c WHERE k = c.person",
        f"CREATE MACRO k(x) AS x::BIGINT; CREATE VIEW v AS SELECT ward {JOIN} k(p.person) = c.person; FROM v",
        "SELECT $n FROM patients WHERE age > $n AND born > $day AND ward = $ward AND person = 7 AND age = '7' LIMIT $n",
        f"{JOIN} age = amount WHERE p.person = age AND ward = born AND c.person = '0x10'",
        "WITH w AS (FROM patients WHERE person = age) FROM w JOIN claims ON age = amount",
        "FROM patients WHERE person = age AND ($ward = 'it''s' OR age = $ward)",
        "SET threads = 1; BEGIN; CREATE TEMP TABLE t(a) AS SELECT error('no rows')::INT FROM range(1e12::BIGINT);"
        "ALTER TABLE t ADD b TEXT; INSERT INTO t SELECT age, ward FROM patients; COMMIT;"
        "COPY t (a) TO 'outputs/t.csv' (HEADER); COPY (SELECT b FROM t) TO 'outputs/b.csv'; DROP TABLE t; -- end",
        "WITH RECURSIVE r(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r) SELECT ';' FROM r JOIN patients ON n = age",
        "PIVOT patients ON ward IN ('a', 'b') USING count(*)",
    ],
)
def test_valid_sql_passes_without_a_note(text):
    assert check(text) == ([], [])


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (
            "SELECT 'ééééééé', $ward,\nsum(amont)\nFROM claims",
            "2: no input has a column named amont. Did you mean claims",
        ),
        ("SELECT c.zip FROM claims c", "claims has person, amount, seen"),
        ("FROM patients\nJOIN claims USING (persn)", "2: no input has a column named persn. Did you mean"),
        ("SELECT 1;\nFROM patient", "2: there is no table named patient. Did you mean patients?"),
        ("SELECT id FROM claims", '"id" not found'),
        ("SELECT sum(ward) FROM patients", "sum(VARCHAR)"),
        ("FROM patients WHERE ward > $n", "Cannot compare"),
        ("FROM patients WHERE age > $old", "the parameter old=RANGE"),
        ("FROM patients WHERE born > '31/01/2024'", "patients.born (date)"),
        ("FROM patients WHERE age = $ward", "patients.age (smallint)"),
        (
            "CREATE TABLE t AS SELECT age FROM patients;\nCOPY (SELECT ward FROM t) TO 'x.csv'",
            '2: Referenced column "ward"',
        ),
        ("COPY claim TO 'x.csv'", "no table named claim"),
        (f"SELECT 'ééééééé', $ward\n{JOIN}\np.person = c.person", f"3: the join compares {KEYS}"),
        ("FROM patients\nLEFT JOIN claims USING (person)", f"2: the join compares {KEYS}"),
        ("FROM patients\nNATURAL JOIN claims", f"2: the join compares {KEYS}"),
        ("FROM patients p, claims c WHERE p.person = c.person", "CAST(claims.person AS VARCHAR)"),
        ("FROM patients p, claims c WHERE p.person = c.person", "TRY_CAST(patients.person AS BIGINT)"),
        (f"{JOIN} p.person IS NOT DISTINCT FROM c.person OR age = 1", KEYS),
        (f"{JOIN} (p.person, age) = (c.person, amount)", KEYS),
        (f"{JOIN} trim(p.person) = c.person", "an expression (text)"),
        (f"{JOIN} born = seen", "patients.born (date) with claims.seen (timestamp)"),
        ("FROM claims JOIN (SELECT born AS b FROM patients) ON seen = b", "claims.seen (timestamp)"),
        ("FROM patients a, patients b WHERE a.ward = b.born", "patients.ward (text) with patients.born (date)"),
        ("FROM claims JOIN (VALUES ('007')) v(code) ON person = code", "007 matches 7"),
        ("WITH p AS (FROM patients), c AS (FROM claims) FROM p, c WHERE p.person = c.person", KEYS),
        (f"CREATE VIEW v AS SELECT ward {JOIN} p.person = c.person", KEYS),
        ("FROM patients p WHERE EXISTS (FROM claims c WHERE p.person = c.person)", KEYS),
        ("FROM patients WHERE person IN (SELECT person FROM claims)", "patients.person is text and claims"),
        ("FROM patients FULL JOIN claims USING (person)", "claims.person is integer"),
    ],
)
def test_faulty_sql_is_refused_with_its_line_and_the_fix(text, expected):
    [problem], _ = check(text)
    assert expected in problem


@pytest.mark.parametrize("other", ["seen", "born"])
def test_instant_is_compared_with_local_time_only_in_a_stated_zone(other):
    tables = "SELECT count(*) FROM clicks, claims, patients WHERE"
    [problem], _ = check(f"{tables} clicked < {other}", clicks=columns("clicked:timestamptz"))
    form = "(clicks.clicked AT TIME ZONE 'Europe/Berlin')"
    assert form in problem
    assert check(f"{tables} {form} < {other}", clicks=columns("clicked:timestamptz")) == ([], [])


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("SELECT x FROM patients JOIN raw USING (y)", "columns of raw"),
        ("CREATE VIEW v AS FROM raw;\nCREATE TABLE t AS FROM v; WITH w AS (FROM t) SELECT x FROM w", "lines 1, 2"),
        ("SELECT x FROM 'inputs/raw.csv'", "reads a file"),
        ("CREATE TABLE t (a INT); COPY t FROM 'inputs/raw.csv'; FROM t", "reads a file"),
        ("CREATE TABLE t AS PIVOT patients ON ward USING count(*); SELECT heart FROM t", "PIVOT"),
        ("CREATE OR REPLACE VIEW claims AS FROM raw; SELECT x FROM claims", "line 1 onwards"),
        ("SELECT 1;\nATTACH 'x.db'; FROM x.t", "line 2 onwards"),
        ("SET VARIABLE c = (SELECT 'age'); SELECT COLUMNS(getvariable('c')) FROM patients", "onwards"),
        ("SELECT zip FROM (SELECT unnest(address) FROM homes)", "nested"),
        ("SELECT x FROM odd", "columns of odd"),
    ],
)
def test_sql_that_depends_on_something_unknown_gets_a_note(text, reason):
    problems, [note] = check(text, raw=None, homes=columns("address:nested"), odd=[Column("", "text")])
    assert not problems and reason in note


@pytest.mark.parametrize(
    "text",
    [
        "FROM generate_series(DATE '2024-01-01', DATE '2024-02-01', INTERVAL 1 DAY) g(d) "
        "LEFT JOIN patients ON born = d",
        "FROM patients JOIN (SELECT date_trunc('month', seen) AS seen FROM claims) ON born = seen",
        "CREATE TABLE m AS SELECT date_trunc('month', seen) AS seen FROM claims; FROM patients, m WHERE born = seen",
        "FROM patients JOIN (VALUES ('2024-01-01')) h(d) ON born = h.d",
    ],
)
def test_date_that_is_joined_with_the_scripts_own_values_gets_a_note(text):
    problems, [note] = check(text)
    assert not problems and "The join at line 1" in note


def test_unknown_parts_hide_no_fault_elsewhere():
    for text in ("FROM raw JOIN patient USING (x)", "FROM raw; SELECT amont FROM claims", "SELECT zipp FROM homes"):
        assert check(text, raw=None, homes=columns("address:nested zip:text"))[0], text


def test_other_engines_are_held_only_to_names_and_keys():
    for text in (
        "SELECT datediff(DAY, born, born), sum(ward) FROM patients",
        "SELECT transform(array(age), x -> x + 1) FROM patients",
        "SELECT col1 FROM VALUES (1)",
        'SELECT `age`, "a\\";b" FROM patients WHERE age > :n',
        "SELECT x FROM patients LATERAL VIEW explode(array(1)) t AS x",
        "CREATE TEMPORARY VIEW v USING csv OPTIONS (path 'x'); SELECT x FROM v",
        "CACHE TABLE t AS SELECT 1; SELECT * FROM t",
        "SELECT * FROM parquet.`inputs/claims`; SELECT * FROM global_temp.t",
    ):
        assert check(text, "spark-sql")[0] == [], text
    for text, expected in (
        ("SET spark.sql.shuffle.partitions = 4; SELECT sum(`amont`) FROM claims WHERE amount > :n", "claims.amount"),
        ("SELECT * FROM patient", "patients?"),
        ("SELECT * FROM patients JOIN claims USING (person)", "AS STRING"),
        ("SELECT * FROM patients WHERE person IN (SELECT person FROM claims)", "CAST"),
    ):
        assert expected in check(text, "spark-sql")[0][0]
    assert check("SELECT newer(age) FROM patients", version="99.0")[0] == []


def test_names_and_types_stay_text_and_no_file_is_touched(tmp_path):
    name = f"a\"'; COPY (SELECT 1) TO '{tmp_path}/x'; --"
    hostile = [Column(name, "text"), Column("b", f"INT); COPY (SELECT 1) TO '{tmp_path}/y'; --")]
    text = f"FROM hostile; COPY claims TO '{tmp_path}/a'; EXPORT DATABASE '{tmp_path}/b'; ATTACH '{tmp_path}/c'"
    assert check(text, hostile=hostile)[0] == []
    assert not list(tmp_path.iterdir())
    write_tables({"hostile": hostile}, tmp_path)
    [file] = tmp_path.iterdir()
    assert duckdb.read_parquet(str(file)).columns == [name, "b"]


@pytest.mark.parametrize("costly", ["levenshtein(repeat('a', 999999), repeat('b', 999999))", "len(range(1e9::BIGINT))"])
def test_costly_binding_ends_with_a_note(costly):
    project = {"kind": "sql", "text": f"FROM range({costly})", "modules": None, "tables": {}, "parameters": {}}
    program = "from cgs_jobs import local_check; local_check.BIND_SECONDS = 1; local_check.check([])"
    sources = Path(__file__).parents[1] / "src"
    output = subprocess.check_output([sys.executable, "-c", program], input=json.dumps(project).encode(), cwd=sources)
    report = json.loads(output)
    assert report["problems"] == [] and "checked" in report["notes"][0]


def test_synthetic_rows_have_the_shared_types_and_survive_a_join_and_a_threshold(tmp_path):
    kinds = "boolean tinyint int float double decimal(2,2) decimal(38,10) timestamptz binary"
    every = [Column(f"{prefix}{n}_{prefix}", kind) for n, kind in enumerate(kinds.split()) for prefix in ("c", "id")]
    contents = []
    for _ in range(2):
        write_tables(TABLES | {"every": every}, tmp_path)
        contents.append({file.name: file.read_bytes() for file in tmp_path.iterdir()})
    assert contents[0] == contents[1]
    with duckdb.connect() as connection:
        for name, expected in (TABLES | {"every": every}).items():
            table = connection.read_parquet(str(tmp_path / f"{name}.table.parquet"))
            table.create_view(name)
            assert table.types == [duckdb.sqltype(column.sql_type) for column in expected]
            assert all(0.9 * ROWS < count < ROWS for count in table.aggregate("count(COLUMNS(*))").fetchall()[0])
        groups = f"SELECT ward {JOIN} p.person = c.person::VARCHAR WHERE age >= 60 GROUP BY ward"
        assert len(connection.execute(f"{groups} HAVING count(DISTINCT c.person) >= 20").fetchall()) >= 5


SHAPED = {
    "homes": columns("ward:text home:text:HH-099999 zip:text:09999"),
    "visits": columns("home:text:9... visit:text:V999"),
}


@pytest.mark.parametrize(
    ("text", "count"),
    [
        ("FROM homes JOIN visits USING (home)", 1),
        ("FROM homes h, visits v WHERE h.home = v.home", 1),
        ("FROM homes WHERE home IN (SELECT home FROM visits)", 1),
        ("WITH v AS (SELECT home AS k, count(*) FROM visits GROUP BY home) FROM homes LEFT JOIN v ON home = k", 1),
        ("FROM homes h JOIN visits v ON TRY_CAST(h.home AS BIGINT) = v.home::BIGINT", 1),
        ("FROM homes h JOIN visits v ON h.zip::BIGINT = v.home::BIGINT", 0),
        ("FROM homes h JOIN visits v ON ltrim(h.home[4:], '0') = v.home", 0),
        ("FROM homes h JOIN visits v ON h.ward = v.home", 0),
        ("FROM visits a JOIN visits b ON a.home = b.visit", 0),
        ("FROM homes h JOIN visits v ON h.home = v.home OR h.ward = v.home", 0),
        ("FROM homes h JOIN visits v ON v.home IN (h.home, h.ward)", 0),
    ],
)
def test_d248_join_of_unconverted_keys_is_reported_with_their_shapes(text, count):
    findings = check_sql(Script("sql", text, {}), SHAPED)
    expected = [("homes.home", "HH-099999"), ("visits.home", "9...")]
    assert (findings.problems, [sorted(join["keys"]) for join in findings.joins]) == ([], [expected] * count)


@pytest.mark.parametrize(
    ("value", "is_refused"),
    [
        ("dayofweek(born)", True),
        ("WEEKDAY(born)", True),
        ("extract(dow FROM born)", True),
        ("date_part('dow', born)", True),
        ("isodow(born) AS dow", False),
        ("'dayofweek('", False),
        ("(WITH weekday(n) AS (SELECT 1) FROM weekday), (FROM (VALUES (1)) dow(n))", False),
    ],
)
def test_weekday_numbers_that_differ_between_databases_are_refused(value, is_refused):
    problems, _ = check(f"SELECT {value} FROM patients")
    assert ["Use isodow(day)" in problem for problem in problems] == [True] * is_refused


def test_d248_synthetic_keys_follow_their_shapes_and_match_after_a_conversion(tmp_path):
    keys = columns("a:text:HH-099999 b:integer:9... c:text:9... d:text:aaaa-aaaa e:text:999-99-9999 f:text:AA-999999")
    write_tables({"t": keys}, tmp_path, {"t": [key.name for key in keys]})
    with duckdb.connect() as connection:
        table = connection.read_parquet(str(tmp_path / "t.table.parquet"))
        assert table.aggregate("count(DISTINCT COLUMNS(*))").fetchall() == [(ROWS,) * 6]
        assert table.filter("b = 12").fetchall() == [("HH-000012", 12, "12", "0000-0012", "000-00-0012", "HH-000012")]


def test_synthetic_rows_have_no_nulls_in_complete_columns(tmp_path):
    shared = [Column("age", "integer"), Column("ward", "text"), Column("tags", "nested")]
    write_tables({"a": shared, "b": shared}, tmp_path, {"a": ["age", "unknown"]})
    with duckdb.connect() as connection:
        for name, expected in (("a", [True, False, False]), ("b", [False, False, False])):
            table = connection.read_parquet(str(tmp_path / f"{name}.table.parquet"))
            assert [count == ROWS for count in table.aggregate("count(COLUMNS(*))").fetchall()[0]] == expected
            assert str(table.types[2]) == "VARCHAR[]"
