"""Reads `show` lines. They refer to the answer's columns by their labels, and never to a table."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING

from ..lines import SPLIT
from ..ranges import NUMBER, whole_number
from ..words import listed, shown
from .conditions import opens_condition
from .formulas import Derived, Figure, Junction, Listing, Number, Operation, Root, SortKey, Threshold, Total, terms_of
from .labels import read_caption
from .plan import Sum
from .size import Size
from .values import close, require

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ..words import Line
    from .formulas import Collation, Formula
    from .plan import Plan
    from .query import Comparator

MOST_DERIVED = 6
"""With these, an answer has at most 32 columns, which is the limit of released clients."""
MOST_TERMS = 200
"""In all `show` lines together. Each use of a calculated column counts as its formula."""
FIGURE = 'For example, write `show "Drugs" divided by "Claimed" times 100 as "Drug share"`.'
FILTER = 'For example, write `show groups with "Patients" 200 or more`.'
ORDER = 'For example, write `show groups by "Claimed" descending, first 3`.'
BOUNDARIES: dict[str, Comparator] = {"least": "at least", "more": "at least", "most": "at most", "less": "at most"}
COLLATIONS: tuple[Collation, ...] = ("alphabetically", "numerically")


def with_show_lines(plan: Plan, lines: Sequence[Line], measure_lines: Sequence[Line]) -> Plan:
    """Adds the calculated columns and the listing. They change nothing that the noise depends on."""
    reader = Reader(plan)
    requests = dict(zip((line.number for line in measure_lines), plan.requested, strict=True))
    of_groups = [line for line in lines if line.peek(1).is_keyword("groups", "groups,")]
    for line in lines:
        if line not in of_groups:
            requests[line.number] = "derived", len(reader.derived)
            reader.read_derived(line)
    listing = reader.read_listing(of_groups) if of_groups else None
    requested = tuple(requests[number] for number in sorted(requests))
    return replace(plan, derived=tuple(reader.derived), listing=listing, requested=requested)


class Reader:
    """Reads the `show` lines of one analysis."""

    def __init__(self, plan: Plan) -> None:
        self.derived: list[Derived] = []
        self._plan = plan
        self._size = Size()
        self._terms = 0
        self._columns: list[tuple[str, Formula]] = [
            *((one.label, Figure("measure", index)) for index, one in enumerate(plan.measures)),
            *((one.label, Figure("mean", index)) for index, one in enumerate(plan.means)),
        ]

    def read_derived(self, line: Line) -> None:
        """Reads `show FORMULA as "LABEL"`."""
        if len(self.derived) == MOST_DERIVED:
            raise line.refused(f"An analysis can calculate at most {MOST_DERIVED} columns with `show`.", SPLIT)
        caption = read_caption(line)
        line.next()
        formula = self._formula(line)
        line.end(FIGURE)
        if not any(isinstance(term, Figure) for term in terms_of(formula)):
            raise line.refused("The line does not use any measure.", FIGURE)
        if caption.label is None:
            raise line.refused("A calculated column needs a label.", FIGURE)
        if any(label == caption.label for label, _ in self._columns):
            raise line.refused(f"The label {shown(caption.label)} is already in use.", "Use a different label.")
        self._columns.append((caption.label, formula))
        self.derived.append(Derived(line.said(1), formula, caption.label, caption.unit))

    def read_listing(self, lines: Sequence[Line]) -> Listing:
        """Reads the lines that start with `show groups`."""
        conditions = []
        listing = None
        for line in lines:
            if self._plan.steps:
                raise line.refused("A funnel always lists its steps in order.", "Remove this line.")
            line.drop_commas()
            line.next()
            line.next()
            if line.keyword("with"):
                conditions.append(self._condition(line))
                line.end(FILTER)
            elif listing:
                raise line.refused("Only one line can order or limit the groups.", ORDER)
            else:
                listing = self._order(line)
        said = tuple(line.said(2) for line in lines)
        condition = Junction(needs_all=True, parts=tuple(conditions))
        return replace(listing, lines=said, condition=condition) if listing else Listing(said, condition)

    def _order(self, line: Line) -> Listing:
        keys: list[SortKey] = []
        if line.keyword("by"):
            while not keys or (any(line.remaining()) and not line.peek().is_keyword("first", "after")):
                keys.append(self._key(line))
        first, skipped = (read_number_of_groups(line, word) for word in ("first", "after"))
        line.end(ORDER)
        if not (keys or first or skipped):
            raise line.refused("Expected `with`, `by` or `first` after `show groups`.", ORDER)
        return Listing((), Junction(needs_all=True, parts=()), tuple(keys), first, skipped or 0)

    def _key(self, line: Line) -> SortKey:
        word = line.peek()
        if word.is_quoted and any(one.label == word.text for one in self._plan.groupings):
            if any(label == word.text for label, _ in self._columns):
                raise line.refused(f"Several columns have the label {shown(word.text)}.", "Rename one with `as`.")
            self._count(line, 1)
            key = SortKey(self._grouping(line), next((one for one in COLLATIONS if line.keyword(one)), None))
        else:
            key = SortKey(self._formula(line))
        is_descending = line.takes("ascending", "descending") == "descending"
        is_missing_first = bool(line.keyword("missing") and require(line, ORDER, "first"))
        return replace(key, is_descending=is_descending, is_missing_first=is_missing_first)

    def _grouping(self, line: Line) -> int:
        labels = [one.label for one in self._plan.groupings]
        word = line.next()
        if word is None or not word.is_quoted or labels.count(word.text) != 1:
            way_out = f"Use one of {listed([f'“{one}”' for one in labels])}." if labels else "Add a `by` line."
            raise line.refused("Expected the label of a grouping, in quotation marks.", way_out)
        return labels.index(word.text)

    def _condition(self, line: Line) -> Junction:
        parts: list[Threshold | Junction] = []
        links = set()
        while True:
            if opens_condition(line):
                with self._size.nested(line):
                    line.next()
                    parts.append(self._condition(line))
                    close(line)
            else:
                parts.append(self._threshold(line))
            link = line.keyword("and", "or")
            if link is None:
                break
            links.add(link)
        if len(links) > 1:
            raise line.refused("Mixing `and` with `or` is ambiguous.", "Add parentheses, as in `((A) or (B)) and (C)`.")
        return Junction("or" not in links, tuple(parts))

    def _threshold(self, line: Line) -> Threshold:
        left = self._formula(line)
        if line.keyword("not"):
            require(line, FILTER, "equals")
            return Threshold("not equals", left, self._formula(line))
        if line.keyword("at"):
            return Threshold(BOUNDARIES[require(line, FILTER, "least", "most")], left, self._formula(line))
        comparators: tuple[Comparator, ...] = ("above", "below", "equals")
        for comparator in comparators:
            if line.keyword(comparator):
                return Threshold(comparator, left, self._formula(line))
        right = self._number(line, FILTER)
        require(line, FILTER, "or")
        return Threshold(BOUNDARIES[require(line, FILTER, "more", "less")], left, right)

    def _formula(self, line: Line) -> Formula:
        left = self._product(line)
        while word := line.keyword("plus", "minus"):
            left = Operation("plus" if word == "plus" else "minus", left, self._product(line))
        return left

    def _product(self, line: Line) -> Formula:
        left = self._operand(line)
        while word := line.keyword("times", "divided"):
            if word == "divided":
                require(line, FIGURE, "by")
            left = Operation("times" if word == "times" else "divided by", left, self._operand(line))
        return left

    def _operand(self, line: Line) -> Formula:
        self._count(line, 1)
        with self._size.nested(line):
            if line.keyword("("):
                formula = self._formula(line)
                close(line)
                return formula
            if line.keyword("square"):
                require(line, FIGURE, "root")
                require(line, FIGURE, "of")
                return Root(self._operand(line))
            if word := line.keyword("higher", "lower"):
                require(line, FIGURE, "of")
                left = self._operand(line)
                require(line, FIGURE, "and")
                return Operation("higher" if word == "higher" else "lower", left, self._operand(line))
            return self._simple_operand(line)

    def _simple_operand(self, line: Line) -> Formula:
        if line.keyword("total"):
            return self._total(line)
        if line.keyword("count"):
            require(line, FIGURE, "of")
            return self._count_of(line)
        return self._column(line) if line.peek().is_quoted else self._number(line, FIGURE)

    def _total(self, line: Line) -> Total:
        figure = self._column(line)
        if not isinstance(figure, Figure) or figure.kind != "measure" or self._plan.steps:
            raise line.refused("`total` adds up a count or a sum, and not in a funnel.", "Remove `total`.")
        within = []
        while line.keyword("within"):
            self._count(line, 1)
            within.append(self._grouping(line))
        return Total(figure, tuple(within))

    def _count_of(self, line: Line) -> Figure:
        figure = self._column(line)
        if isinstance(figure, Figure):
            index = self._plan.means[figure.index].sum if figure.kind == "mean" else figure.index
            if isinstance(measure := self._plan.measures[index], Sum):
                return Figure("measure", measure.count)
        raise line.refused("`count of` gives the number of values in a sum or a mean.", "Remove `count of`.")

    def _column(self, line: Line) -> Formula:
        word = line.next()
        found = [formula for label, formula in self._columns if word and word.is_quoted and label == word.text]
        if len(found) != 1:
            labels = listed([f"“{label}”" for label, _ in self._columns])
            text = f"Expected the label of one measure after `{line.said(0)[:60]}`."
            raise line.refused(text, f"Use one of {labels}, in straight quotation marks. Set a label with `as`.")
        self._count(line, sum(1 for _ in terms_of(found[0])) - 1)
        return found[0]

    def _number(self, line: Line, way_out: str) -> Number:
        text = line.expect("a number or a label in quotation marks", way_out)
        if not NUMBER.fullmatch(text):
            raise line.refused(f"{shown(text)} is neither a number nor a label in quotation marks.", way_out)
        return Number(float(text))

    def _count(self, line: Line, terms: int) -> None:
        self._terms += terms
        if self._terms > MOST_TERMS:
            raise line.refused(f"The `show` lines have more than {MOST_TERMS} terms.", SPLIT)


def read_number_of_groups(line: Line, keyword: str) -> int | None:
    """Reads `first N` or `after N`, if it follows."""
    if line.keyword(keyword) is None:
        return None
    number = whole_number(line, line.expect("a number of groups", ORDER))
    if number < 1:
        raise line.refused(f"`{keyword}` needs a number of at least 1.", ORDER)
    return number
