"""Advice for words that people bring from SQL and other languages."""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from ..words import Line

HABITS = {
    "select join": "This text is not read as SQL. Start with a line such as `people in patients and claims`.",
    "where": "Write conditions on `with` lines, as in `with patients.age 65 or more`.",
    "having": 'Select groups with a line such as `show groups with "People" 200 or more`.',
    "group": "Write one `by` line for each grouping, as in `by patients.ward`.",
    "order limit": 'Order groups with a line such as `show groups by "People" descending, first 3`.',
    "= == != <>": "List the values after the column, as in `claims.kind drug or care` or `claims.kind not drug`.",
    "< > <= >= between": "Write a range as `18 to 64`, `65 or more`, `17 or less`, `below 18` or `above 64`.",
    "null missing": "Test for a missing value with `VALUE is missing` or `VALUE is not missing`.",
    "+ - / *": "Calculate with `plus`, `minus`, `times` and `divided by`. Count rows with `count claims up to 20`.",
    "case when coalesce": 'Write `if (CONDITION) then VALUE else VALUE`, with text in "quotation marks".',
    "avg average": "Write `mean VALUE LEAST to MOST`, or `mean each …` for the mean per row.",
    "min max": "Write `least VALUE` or `most VALUE` for a person's lowest or highest value.",
    "median": "Group by the value in bands, and add the line `quantiles 50`.",
}
HINTS = {word: hint for words, hint in HABITS.items() for word in words.split()}


def hint(line: Line) -> str | None:
    """Returns advice if reading a line failed at such a word."""
    words = [*line.said(max(line.position - 1, 0)).split()[:1], *line.ahead(1)]
    return next((HINTS[word.lower()] for word in words if word.lower() in HINTS), None)
