"""Accepted queries, their bounds and their text."""

from __future__ import annotations

import io
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from answers.database import Database
from answers.people_3.queries import KEY_BYTES, exact
from sample_tables import DESCRIPTIONS, MONEY, TABLES, table

from cgs_sql import sandbox, translation, verification
from cgs_sql.bounds import Bounds
from cgs_sql.lines import lines_of
from cgs_sql.refusal import RefusedError
from cgs_sql.translation import Translation, respond

PACKAGES = Path(__file__).parents[2]
FILES = [Path(__file__).with_name(name) for name in ("questions.sql", "everyday.sql")]
QUESTIONS = [sql for file in FILES for sql in file.read_text().split("\n\n")]


def response(sql: str, **fields: Any) -> dict[str, Any]:
    return respond({"tables": DESCRIPTIONS, "sql": sql, **fields})


@pytest.mark.parametrize("sql", QUESTIONS, ids=lambda sql: sql.splitlines()[0][3:])
def test_common_questions_equal_duckdb(sql: str) -> None:
    translated = Translation(sql, TABLES, {})
    assert any(record[-1] for record in verification.verify(translated.analysis, translated.uncut, {}))


def test_program_prints_the_translation_in_the_manual() -> None:
    page = (PACKAGES.parent / "docs/reference/sql.md").read_text()
    sql, text, after, show, last_touch = re.findall(r"```\w*\n(.*?)\n```", page, re.DOTALL)
    request = json.dumps({"tables": DESCRIPTIONS, "sql": sql, "bounds": {"cost": "0..20000"}})
    settings = {**os.environ, "PYTHONPATH": f"{PACKAGES}/sql/src:{PACKAGES}/answers/src"}
    printed = subprocess.check_output([sys.executable, "-m", "cgs_sql"], input=request, env=settings, text=True)
    assert json.loads(printed)["text"] == text
    assert response(after, bounds={"groups": "3", "cost": "0..20000", "claims": "20"})["text"].endswith(show)
    assert any(last_touch in question for question in QUESTIONS)


def test_bounds_are_requested_and_never_guessed() -> None:
    sql = "SELECT kind, COUNT(*) AS n, SUM(amount), AVG(amount) AS mean_cost FROM claims GROUP BY kind"
    bounds = {"groups": "2", "n": "9", "sum_amount": "0..900", "mean_cost": "0..99.50", "mean_cost.rows": "4"}
    for name in bounds:
        found = response(sql, bounds={**bounds, name: ""})
        assert found["text"] is None
        assert {bound["name"]: bound["value"] for bound in found["bounds"]} == {**bounds, name: None}
        for wrong in ("0", "5..1", "1\nby claims.day", "0..1 as x"):
            assert name in response(sql, bounds={**bounds, name: wrong})["refused"]["text"]
    assert response(sql, bounds=bounds, units={"sum_amount": "EUR"})["text"].splitlines() == [
        "people in claims",
        "by each claims.kind, up to 2",
        'count claims up to 9 as "N"',
        'sum total claims.amount 0 to 900 in "EUR"',
        'mean each claims.amount 0 to 99.50, up to 4 as "Mean cost"',
    ]


def test_parameters_stay_open_and_must_be_constants() -> None:
    sql = "SELECT COUNT(*) FROM patients WHERE (ward = $ward OR age >= $age) AND born < $day"
    parameters = {
        "ward": {"choices": ['not "old" (or $new)', "eyes"]},
        "age": {"least": 50, "most": 90},
        "day": {"least": "2010-01-01", "most": "2020-01-01"},
    }
    assert "with (patients.ward $ward) or (patients.age $age or more)" in response(sql, parameters=parameters)["text"]
    for name, choices in {"ward": ["eyes", "not eyes"], "age": ["1", "1 or 2"]}.items():
        assert choices[1] in response(sql, parameters={**parameters, name: {"choices": choices}})["refused"]["text"]


@pytest.mark.parametrize("text", ['a" in "b', "a) or ($b", "a, up to 9", "a\nby patients.ward", "a\u2028b", "a\u202eb"])
def test_text_from_the_sql_stays_text(text: str) -> None:
    name = '"' + text.replace('"', '""') + '"'
    cte = f"WITH {name} AS (SELECT * FROM claims WHERE amount > 5) SELECT COUNT(*) FROM patients ANTI JOIN {name}"
    assert "selected_claims" in Translation(f"{cte} USING (person)", TABLES, {}).uncut.query.sources
    alias = f"SELECT ward AS {name}, COUNT(*) FROM patients GROUP BY 1"
    literal = f"SELECT if(age > 5, '{text}', 'b'), COUNT(*) FROM patients GROUP BY 1"
    if text.isprintable():
        assert Translation(alias, TABLES, {}).uncut.groupings[0].label == text
        assert Translation(literal, TABLES, {}).uncut.groupings[0].labels == (text, "b")
    else:
        unit = response("SELECT COUNT(*) AS n FROM patients", units={"n": text})
        assert all(one["refused"]["text"].isprintable() for one in (response(alias), response(literal), unit))


@pytest.mark.parametrize(("right", "wrong"), [("or more", "or less"), ("250", "250.01"), ("first", "last")])
def test_wrong_translation_is_not_returned(right: str, wrong: str, monkeypatch: pytest.MonkeyPatch) -> None:
    text_of = translation.text_of
    monkeypatch.setattr(translation, "text_of", lambda lines: text_of(lines).replace(right, wrong))
    first = "SELECT person, arg_min(item, sold) AS item FROM sales WHERE price >= 250 GROUP BY 1"
    assert "different result" in response(f"SELECT item, COUNT(*) FROM ({first}) GROUP BY 1")["refused"]["text"]


@pytest.mark.parametrize(
    ("sql", "selected", "others"),
    [
        ("SELECT STDDEV(age) AS spread FROM patients", ["spread"], 2),
        ("SELECT SUM(age) / SUM(age * age) AS ratio, SUM(age) AS years FROM patients", ["ratio", "years"], 1),
        ("SELECT ward, COUNT(*) AS n FROM patients GROUP BY ward HAVING AVG(age) > 5", ["n"], 1),
        ("SELECT ward FROM patients GROUP BY ward HAVING AVG(age) > 5", [], 1),
    ],
)
def test_selected_columns_come_before_the_measures_that_they_need(sql: str, selected: list[str], others: int) -> None:
    found = response(sql)
    assert (found["columns"][: found["selected"]], len(found["columns"])) == (selected, len(selected) + others)


AFTER_THE_NOISE = """SELECT ward, COUNT(*) AS n, SUM(age) / SUM(age * age) AS ratio FROM patients GROUP BY ward
HAVING AVG(age) > 5 AND COUNT(*) > 40 ORDER BY n DESC LIMIT 2"""


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("divided by", "times"),
        ("above 40", "below 40"),
        (" descending", ""),
        ("first 2", "first 3"),
        ("mean ", "mean 1 plus "),
    ],
)
def test_wrong_step_after_the_noise_is_not_returned(right: str, wrong: str, monkeypatch: pytest.MonkeyPatch) -> None:
    bounds = dict.fromkeys(("sum_age", "sum_age_2", "avg_age"), "0..99")
    assert right in response(AFTER_THE_NOISE, bounds=bounds)["text"]
    text_of = translation.text_of
    monkeypatch.setattr(translation, "text_of", lambda lines: text_of(lines).replace(right, wrong))
    assert "different result" in response(AFTER_THE_NOISE, bounds=bounds)["refused"]["text"]


@pytest.mark.parametrize("most", ["501", "999999"])
def test_variance_is_centred_on_the_given_bounds(most: str) -> None:
    translated = Translation("SELECT kind, STDDEV(amount) AS sd FROM claims GROUP BY kind", TABLES, {})
    bounds = Bounds({"groups": "9", "mean_amount": f"-20..{most}", "mean_amount.rows": "9"})
    plan = translated.plan(lines_of(translated.analysis, bounds, {}))
    assert bounds.is_complete
    assert all(sd > 100 for _, sd in verification.verify(translated.analysis, plan, {}))


def test_limits_and_thresholds_can_be_parameters() -> None:
    sql = "SELECT ward, COUNT(*) AS n FROM patients GROUP BY ward HAVING n >= $least ORDER BY n LIMIT $top"
    parameters = {"least": {"least": 80, "most": 500}, "top": {"least": 2, "most": 9}}
    lines = response(sql, parameters=parameters)["text"].splitlines()
    assert lines[-2:] == ['show groups with "N" at least $least', 'show groups by "N", first $top']


def test_ascending_groups_and_rates_need_no_newer_engine() -> None:
    sql = "SELECT ward, 100.0 * count_if(age > 64) / COUNT(*) FROM patients GROUP BY 1 HAVING ward <> 'eyes' ORDER BY 1"
    assert "show" not in response(sql)["text"]


def test_comparison_reads_no_file_and_ends(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "a.csv").write_text("a\n1\n")
    with pytest.raises(RefusedError, match="disabled"):
        sandbox.select(sandbox.connect(), f"SELECT * FROM read_csv('{tmp_path}/a.csv')", {})
    monkeypatch.setattr(sandbox, "SECONDS", 0)
    with pytest.raises(RefusedError, match="too complex"):
        sandbox.select(sandbox.connect(), "SELECT sum(hash(range)) FROM range(1000000000000)", {})


def test_clean_rooms_contain_no_translator() -> None:
    """An image consists of the SDK, one of the other two packages, and that package's requirements."""
    for package in ("python", "answers", "jobs"):
        patterns = ("requirements*.txt", "pyproject.toml", "src/**/*.py")
        files = [file for pattern in patterns for file in (PACKAGES / package).glob(pattern)]
        assert files
        assert not [file for file in files if "sqlglot" in file.read_text()]
    assert not [file for file in (PACKAGES / "answers/src").rglob("*.py") if "cgs_sql" in file.read_text()]


def test_coalesce_does_not_open_a_period_whose_end_was_dropped() -> None:
    sql = "SELECT SUM(COALESCE(stop, DATE '2025-06-30') - start) AS days FROM stays"
    assert "if (stays.stop is missing) then" in response(sql, bounds={"days": "0..99"})["text"]


@pytest.mark.parametrize(
    "test", ["stop >= '2025-02-01' OR stop IS NULL", "COALESCE(stop, '9999-12-31') >= '2025-02-01'"]
)
def test_dropped_end_is_not_open(test: str, tmp_path: Path) -> None:
    plan = Translation(f"SELECT COUNT(DISTINCT person) FROM stays WHERE {test}", TABLES, {}).uncut
    ends = ["", ">", "2025-02-01", "2025-01-31", "?", "?"]
    rows = "".join(f"p{n}@mail.example\t2025-01-01\t{end}\tplanned\t0\n" for n, end in enumerate(ends))
    with Database(tmp_path, memory=sandbox.MEMORY, threads=1) as database:
        database.load(
            TABLES["stays"], io.BytesIO(f"email\tstart\tstop\treason\tchange\n{rows}".encode()), uses_sha256=False
        )
        assert exact(database, plan, key=bytes(KEY_BYTES), seconds=600).measures[0][0] == 3


NOTES = {
    "claims WHERE kind = 'drug' AND day > '2025-06-30'": "`day > '2025-06-30'` is never true",
    "stays WHERE stop - start > 300": "never true",
    "patients WHERE year(age(DATE '2025-01-01', born)) > 35": "never true",
    "patients WHERE year(age(DATE '2025-01-01', born)) >= 35": None,
    "sales WHERE price * quantity > 2500": "never true",
    "sales WHERE price * quantity >= 2500": None,
}


@pytest.mark.parametrize(("rows", "note"), NOTES.items())
def test_misleading_condition_gets_a_note(rows: str, note: str | None) -> None:
    notes = Translation(f"SELECT COUNT(*) FROM {rows}", TABLES, {}).analysis.context.notes
    assert len(notes) == bool(note)
    assert note is None or note in notes[0]


@pytest.mark.parametrize("test", ["> 600", "> 500", "<= 600", "= 600", "BETWEEN 100 AND 600"])
def test_comparison_beyond_a_cap_is_refused(test: str) -> None:
    tables = {"bills": table(None, amount={**MONEY, "clamp": True})}
    refusal = response(f"SELECT COUNT(*) FROM bills\nWHERE amount {test}", tables=tables)["refused"]
    assert "capped" in refusal["text"]
    assert (refusal["line"], refusal["column"]) == (2, 7)


def test_comments_are_told_apart_from_strings() -> None:
    sql = '/* a\n*/ SELECT count(*) AS "-- b" FROM patients -- c /* d */\n-- e\n;'
    pieces = response(sql)["pieces"]
    assert "".join(pieces) == sql and pieces[1::2] == ["/* a\n*/", "-- c /* d */\n-- e"]


def test_comments_do_not_change_the_translation() -> None:
    sql = "SELECT count(*), avg(age) {} FROM patients"
    plain, commented = (response(sql.format(comment)) for comment in ("", "/* sqlglot.meta is_skipped */"))
    assert plain | {"pieces": []} == commented | {"pieces": []}
