"""Generates SQL from a grammar that is wider than the supported subset, and that knows nothing of the translator."""

from __future__ import annotations

from dataclasses import dataclass, field
from datetime import date, timedelta
from itertools import count
from random import Random

from answers.tables import Dates, Integers
from sample_tables import TABLES

OPERATORS = ["=", "<>", "<", "<=", ">", ">=", "<", ">="]
SEVERAL = [name for name, table in TABLES.items() if table.has_several]


@dataclass
class Source:
    """An entry of FROM, with its columns by type."""

    alias: str
    sql: str
    numbers: list[tuple[str, int, int]] = field(default_factory=list)
    texts: list[tuple[str, tuple[str, ...]]] = field(default_factory=list)
    dates: list[str] = field(default_factory=list)
    has_time: bool = False


class Generator:
    def __init__(self, seed: int, *, has_last_step: bool) -> None:
        self.has_last_step = has_last_step
        self.random = Random(seed)
        self.aliases = count()
        self.ctes: list[str] = []

    def one(self, *options: str) -> str:
        return self.random.choice(options)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def table(self, name: str) -> Source:
        alias = f"t{next(self.aliases)}"
        source = Source(alias, f"{name} {alias}")
        for title, column in TABLES[name].columns.items():
            if isinstance(column, Integers):
                source.numbers.append((f"{alias}.{title}", column.least // column.scale, column.most // column.scale))
            elif isinstance(column, Dates):
                source.dates.append(f"{alias}.{title}")
                source.has_time = column.has_time
            else:
                source.texts.append((f"{alias}.{title}", column.choices))
        return source

    def source(self) -> Source:
        if self.chance(0.55):
            return self.table(self.one(*TABLES, "patients"))
        name = self.one(*SEVERAL)
        outer, inner = self.table(name), self.table(name)
        person, day = f"{inner.alias}.person", inner.dates[0]
        where = f" WHERE {self.condition([inner], 1)}" if self.chance(0.6) else ""
        rest = f"FROM {inner.sql}{where}"
        rank = f"row_number() OVER (PARTITION BY {person} ORDER BY {day} {self.one('', 'DESC')})"
        if self.chance(0.5):
            body = self.one(
                f"SELECT * {rest}",
                f"SELECT * {rest}",
                f"SELECT DISTINCT * {rest}",
                f"SELECT * {rest} QUALIFY {rank} = 1",
                f"SELECT * FROM (SELECT *, {rank} AS n {rest}) WHERE n = 1",
            )
        else:
            if self.chance(0.3):
                other = self.table(self.one("patients", "deaths", "claims"))
                rest = f"FROM {other.sql} {self.one('', 'LEFT')} JOIN {inner.sql} USING (person){where}"
                person = f"{other.alias}.person"
            value, least, most = self.per_person(inner)
            text, choices = inner.texts[0]
            chosen = f"{self.one('min', 'max')}({day}) AS d, arg_{self.one('min', 'max')}({text}, {day}) AS c"
            keys = self.one("1", "ALL", person)
            if self.chance(0.25):
                chosen, keys = f"min({day}) AS d, {text} AS c", "ALL"
            having = f" HAVING {self.threshold(*self.per_person(inner))}" if self.chance(0.4) else ""
            body = f"SELECT {person}, {value} AS v, {chosen} {rest} GROUP BY {keys}{having}"
            alias = outer.alias
            outer = Source(
                alias, "", [(f"{alias}.v", least, most)], [(f"{alias}.c", choices)], [f"{alias}.d"], inner.has_time
            )
        outer.sql = f"({body}) {outer.alias}"
        if self.chance(0.5):
            self.ctes.append(f"{outer.alias} AS ({body})")
            outer.sql = outer.alias
        return outer

    def per_person(self, source: Source) -> tuple[str, int, int]:
        value, least, most = self.number([source])
        test = self.condition([source], 0)
        only = self.one("", "", f" FILTER (WHERE {test})")
        if self.chance(0.2):
            return self.one(f"count_if({test})", f"{self.one('min', 'max', 'sum')}(if({test}, 1, 0))"), 0, 1
        if self.chance(0.5):
            counted = self.one(
                "*", "*", value, f"DISTINCT {source.texts[0][0]}", f"DISTINCT date_trunc('month', {source.dates[0]})"
            )
            return f"count({counted}){only}", 0, 3
        return f"{self.one('sum', 'sum', 'min', 'max', 'avg')}({value}){only}", least, most

    def day(self, sources: list[Source]) -> str:
        source = self.random.choice(sources)
        day = self.one(*source.dates)
        return f"CAST({day} AS DATE)" if source.has_time and self.chance(0.7) else day

    def fixed_day(self) -> str:
        return f"DATE '{date(2024, 11, 1) + timedelta(self.random.randrange(200))}'"

    def number(self, sources: list[Source]) -> tuple[str, int, int]:
        (value, least, most), (other, _, _) = (self.random.choice(self.random.choice(sources).numbers) for _ in "ab")
        if self.chance(0.6):
            return value, least, most
        if self.chance(0.3):
            start, end = self.day(sources), self.one(self.day(sources), self.fixed_day())
            return (
                self.one(
                    f"date_diff('day', {start}, {end})",
                    f"date_diff('month', {start}, {end})",
                    f"year(age({end}, {start}))",
                ),
                -2,
                9,
            )
        calculated = self.one(
            f"coalesce({value}, {self.one('0', '7', other)})",
            f"({value} {self.one('+', '-', '*')} {self.one(other, '2', '0.5')})",
            f"{self.one('least', 'greatest', 'nullif')}({value}, 2)",
            f"{self.one('abs', 'abs', 'sign', 'trunc')}({value})",
            f"({value} / {self.one('3', '128')}{self.one('', f' - {other}')})",
            f"CASE WHEN {self.threshold(value, least, most)} THEN {other} {self.one('', 'ELSE 0', 'ELSE 3')} END",
        )
        return calculated, least, most

    def threshold(self, value: str, least: int, most: int) -> str:
        low, high = sorted(self.random.randint(least, most) for _ in "ab")
        if self.chance(0.3):
            return f"{value} {self.one('', 'NOT')} {self.one(f'BETWEEN {low} AND {high}', f'IN ({low}, {high})')}"
        value = self.one(value, value, value, f"floor({value} / 4) * 4")
        return f"{value} {self.one(*OPERATORS)} {low}{self.one('', '', '.5')}"

    def pairing(self, one: Source, other: Source) -> str:
        a, b = self.day([one]), self.day([other])
        low = self.random.choice([-7, 0, 0, 1, 2])
        high = low + self.random.choice([0, 1, 7, 30])
        start, stop = other.dates[0], other.dates[-1]
        return self.one(
            f"{a} BETWEEN {b} + INTERVAL '{low} days' AND {b} + INTERVAL '{high} days'",
            f"date_diff('day', {a}, {b}) {self.one('', '', 'NOT')} BETWEEN {low} AND {high}",
            f"{one.dates[0]} >= {start} AND date_diff('day', {start}, {one.dates[0]}) <= 7",
            f"{one.dates[0]} {self.one(*OPERATORS)} {start}",
            f"{a} {self.one(*OPERATORS)} {b}",
            f"abs(date_diff('day', {a}, {b})) <= 2",
            f"{a} BETWEEN {start} AND {self.one(stop, f'coalesce({stop}, {self.fixed_day()})')}",
            f"{a} BETWEEN {start} AND coalesce({stop}, DATE '9999-12-31')",
            f"{start} <= {one.dates[-1]} AND ({stop} >= {one.dates[0]} OR {stop} IS NULL)",
            f"({start} <= {one.dates[-1]} OR {one.dates[-1]} IS NULL) AND {stop} >= {one.dates[0]}",
            f"{one.texts[0][0]} {self.one('=', '<>')} {other.texts[0][0]}",
        )

    def subquery(self, outer: Source) -> str:
        inner = self.table(self.one(*TABLES))
        tests = [self.one("TRUE", self.condition([inner], 0)), self.one("TRUE", self.pairing(outer, inner))]
        rows = f"FROM {inner.sql} WHERE {' AND '.join(tests)}"
        linked = f"{rows} AND {inner.alias}.person = {outer.alias}.person"
        value, least, most = inner.numbers[0]
        combined = f"{self.one('UNION', 'EXCEPT', 'INTERSECT')} SELECT person FROM {self.one(*TABLES)}"
        return self.one(
            f"EXISTS (SELECT 1 {linked})",
            f"NOT EXISTS (SELECT * {linked})",
            f"{outer.alias}.person {self.one('', 'NOT')} IN (SELECT person {rows} {self.one('', '', combined)})",
            self.threshold(f"(SELECT count(*) {linked})", 0, 2),
            self.threshold(f"(SELECT arg_{self.one('min', 'max')}({value}, {inner.dates[0]}) {linked})", least, most),
        )

    def condition(self, sources: list[Source], depth: int) -> str:
        source = self.random.choice(sources)
        if depth and self.chance(0.4):
            left, right = (self.condition(sources, depth - 1) for _ in "ab")
            return f"({self.one('', '', 'NOT')} ({left} {self.one('AND', 'OR')} {right}))"
        if depth and self.chance(0.35):
            return self.subquery(source)
        text, choices = source.texts[0]
        first, second = ("'" + one.replace("'", "''") + "'" for one in self.random.sample(choices, 2))
        negation, operator, day = self.one("", "NOT"), self.one(*OPERATORS), self.day(sources)
        return self.one(
            self.threshold(*self.number(sources)),
            self.threshold(*self.number([source])),
            f"{self.one(text, f'coalesce({text}, {second})')} {self.one('=', '<>', '>=', 'IS DISTINCT FROM')} {first}",
            f"{text} {negation} IN ({first}, {self.one(second, second, 'NULL')})",
            f"{text} {negation} {self.one('LIKE', 'ILIKE')} '_{first[2]}%'",
            f"{self.one(text, day, self.number(sources)[0], source.alias + '.person')} IS {negation} NULL",
            self.one(f"lower(right({text}, 3)) {operator} lower(right({first}, 3))", self.typed_text(source)),
            self.one(day, day, f"date_trunc('month', {day})") + f" {operator} {self.fixed_day()}",
            self.one(
                f"EXTRACT({self.one('month', 'isodow', 'quarter')} FROM {day}) {operator} 2",
                f"year({day}) = 2025",
            ),
            self.one(
                f"{self.number(sources)[0]} {operator} {self.number(sources)[0]}",
                f"{day} {operator} {self.day(sources)}",
            ),
        )

    def typed_text(self, source: Source) -> str:
        """Uses a Boolean or a numeric code. Only patients have them."""
        flag, code = f"{source.alias}.insured", f"{source.alias}.tier"
        test = self.one(flag, f"NOT {flag}", f"{flag} = false", f"{flag} IS NOT TRUE", f"coalesce({flag}, true)")
        test = self.one(test, f"{code} {self.one(*OPERATORS)} 2", f"{code} NOT IN (1, 10)")
        return test if source.sql.startswith("patients") else f"{source.alias}.person IS NOT NULL"

    def figure(self, sources: list[Source]) -> str:
        one, other = self.measure(sources), self.measure(sources)
        return self.one(
            one,
            f"({one}) {self.one('+', '-', '*', '/', '/')} ({other})",
            f"{self.one('stddev', 'var_pop', 'var_samp')}({self.number(sources)[0]})",
            f"round(100.0 * ({one}) / nullif(sum(count(*)) OVER (), 0), 1)",
        )

    def listing(self, sources: list[Source], groups: int) -> str:
        """Returns clauses that work on the aggregated figures."""
        having = f"{self.one('m0', self.measure(sources))} {self.one(*OPERATORS)} {self.one('0.5', '3', '20', '100')}"
        keys = [f"{self.one('m0', str(groups + 1), 'g0')} {self.one('', 'DESC', 'DESC NULLS FIRST')}" for _ in "ab"]
        clauses = [f"HAVING {self.one('', 'NOT')} {having}", f"ORDER BY {', '.join(keys)}", "LIMIT 3 OFFSET 1"]
        return " ".join(clause for clause in clauses if self.chance(0.5))

    def group(self, sources: list[Source]) -> str:
        source = self.random.choice(sources)
        text, day = source.texts[0][0], self.day([source])
        value, least, most = self.number([source])
        width = max((most - least) // 5, 1)
        first, second = self.condition([source], 1), self.condition(sources, 0)
        return self.one(
            text,
            self.one(text, f"coalesce({text}, 'unknown')", f"upper(left({text}, 1))"),
            f"date_trunc('{self.one('week', 'month', 'quarter', 'year')}', {day})",
            self.one(f"strftime({day}, '%Y-%m')", f"{self.one('year', 'month', 'dayname', 'isodow', 'hour')}({day})"),
            self.one(
                f"floor({value} / {width}) * {width}", f"least(floor({value} / {width}), 3)", f"{value} // {width}"
            ),
            f"CASE WHEN {first} THEN 'a' WHEN {second} THEN 'b' " + self.one("END", "ELSE 'c' END"),
            self.one(f"({first})", f"if({first}, 1, 0)"),
        )

    def measure(self, sources: list[Source]) -> str:
        value, test = self.number(sources)[0], self.condition(sources, int(self.chance(0.3)))
        person = f"{self.random.choice(sources).alias}.person"
        only = self.one("", "", f" FILTER (WHERE {test})")
        people = f"count(DISTINCT {sources[0].alias}.person)"
        return self.one(
            f"count(DISTINCT {person}){only}",
            f"count(DISTINCT CASE WHEN {test} THEN {person} END)" + self.one("", f" * 100.0 / {people}"),
            f"count({self.one('*', '*', value)}){only}",
            f"sum({value}){only}",
            f"avg({value}){only}",
            f"{self.one('sum', 'avg')}(CASE WHEN {test} THEN {self.one('1', value)} ELSE 0 END)",
            f"{self.one(f'sum({value})', f'count_if({test})')} / nullif({self.one('count(*)', people)}, 0)",
        )

    def query(self) -> str:
        sources = [self.source()]
        joins = sources[0].sql
        for _ in range(self.random.choice([0, 1, 1, 1, 2, 2])):
            left, right = self.random.choice(sources), self.source()
            kind = self.one("", "", "", "LEFT", "LEFT", "LEFT", "SEMI", "ANTI", "RIGHT", "FULL")
            extra = self.one(
                "", "", f" AND {self.condition([right, right, left], 0)}", f" AND {self.pairing(left, right)}"
            )
            joins += f"\n{kind} JOIN {right.sql} ON {right.alias}.person = {left.alias}.person{extra}"
            if kind not in ("SEMI", "ANTI"):
                sources.append(right)
        groups = [f"{self.group(sources)} AS g{index}" for index in range(self.random.choice([0, 1, 1, 2]))]
        write = self.figure if self.has_last_step else self.measure
        measures = [f"{write(sources)} AS m{index}" for index in range(self.random.choice([1, 1, 2]))]
        order = self.listing(sources, len(groups)) if self.has_last_step else self.one("", f"ORDER BY {len(groups)}")
        keys = ", ".join(self.one(f"g{index}", str(index + 1)) for index in range(len(groups)))
        clauses = [
            f"WITH {', '.join(self.ctes)}" if self.ctes else "",
            f"SELECT {', '.join(groups + measures)}\nFROM {joins}",
            f"WHERE {self.condition(sources, 2)}" if self.chance(0.6) else "",
            f"GROUP BY {keys} {order}" if groups else "",
        ]
        return "\n".join(filter(None, clauses))
