"""The limits on rows that an answer states, and the limits on the size of an analysis."""

from __future__ import annotations

from typing import Any

import descriptions
import pytest

from answers import made_up
from answers.accuracy import accuracy_of
from answers.approved import Approved
from answers.figures import encoded
from answers.lines import MOST_PARAMETER_USES, MOST_TEXT_BYTES
from answers.people_3.plan import Exact
from answers.tables import Table
from answers.try_out import answer_to, with_reduced_tables

CLAIMS: dict[str, Any] = descriptions.DESCRIPTIONS["claims"]
AMOUNT = {"type": "integer", "least": 0, "most": 1000, "clamp": True}
DESCRIPTIONS = {
    **descriptions.DESCRIPTIONS,
    "claims": {**CLAIMS, "mostRows": 30, "columns": {**CLAIMS["columns"], "amount": AMOUNT}},
}
BOUNDS = {"claims.amount": {"least": 0, "most": 1000}}


def analysis(text: str, **parameters: Any) -> dict[str, Any]:
    return {"language": "people_3", "text": text, "amounts": {"privacy": "0.5"}, "parameters": parameters}


@pytest.mark.parametrize(
    ("text", "bounds", "limits"),
    [
        ("people in claims\nsum total claims.amount 0 to 300000", BOUNDS, {"claims": 30}),
        ("people in patients\nby total claims.amount each 50 to 5000", BOUNDS, {"claims": 30}),
        ("people in claims\nby last claims.kind\nsum most visits.score 0 to 9", None, {"claims": 30, "visits": 1000}),
        ("people in claims\nwith claims.kind drug", None, {"claims": 30}),
        ("people in patients\nthen claims 0 to 3 days after first patients.admitted", None, {"claims": 30}),
        ("people in patients and claims\nby visits\nsum patients.age 0 to 99", None, None),
    ],
)
def test_an_answer_states_the_limits_on_rows_that_can_change_it(text: str, bounds: object, limits: object) -> None:
    tables = {name: Table.of(name, one) for name, one in DESCRIPTIONS.items()}
    approved = Approved.of(analysis(text), {}, tables)
    plan = approved.plan
    cuts = (0,) * len(plan.cuts)
    empty, full = (
        approved.mechanism.answer_from(Exact(((people,) * plan.size,) * len(plan.measures), cuts, people))
        for people in (0, 10**9)
    )
    assert (empty.get("rowBounds"), empty.get("rowLimits")) == (bounds, limits)
    assert len({len(encoded(approved.filled_up(content))) for content in (empty, full, {"failure": "no"})}) == 1


def test_a_text_is_refused_just_above_each_limit() -> None:
    def refusals(text: str) -> set[str | None]:
        parameter = {"type": "integer", "least": 40, "most": 50}
        request = {"tables": DESCRIPTIONS, "analysis": analysis(text, a=parameter)}
        return {compute(request).get("refused", {}).get("text") for compute in (answer_to, accuracy_of)}

    most_uses = "people in patients\nwith patients.age " + " or ".join(["$a"] * MOST_PARAMETER_USES)
    assert refusals(most_uses.ljust(MOST_TEXT_BYTES)) == {None}
    assert refusals(most_uses.ljust(MOST_TEXT_BYTES + 1)) == {
        "The analysis is 262145 bytes long, but the limit is 262144."
    }
    assert refusals(f"{most_uses} or $a") == {"The analysis uses parameters 257 times, but the limit is 256."}


def test_synthetic_rows_contain_neither_unused_columns_nor_long_words() -> None:
    word = "x" * 200
    columns = {f"c{number}": {"type": "text", "choices": [word]} for number in range(256)}
    wide = {**descriptions.DESCRIPTIONS["patients"], "columns": columns}
    asked = analysis(f"people in wide\nwith wide.c7 {word}\nby wide.c9")
    _, reduced = with_reduced_tables(Approved.of(asked, {}, {"wide": Table.of("wide", wide)}).plan)
    header, *rows = made_up.rows(reduced["wide"]).read().splitlines()
    assert header == b"email\tc7\tc9"
    assert max(map(len, rows)) < 40
    answered = answer_to({"tables": {"wide": wide}, "analysis": asked})
    assert (answered["by"][0]["labels"][0], answered["measures"][0]["values"][0]) == (word, len(rows))
