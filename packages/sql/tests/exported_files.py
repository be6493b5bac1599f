"""Generates true rows, and saves them as databases, libraries and spreadsheets export them."""

from __future__ import annotations

import csv
import zipfile
from collections.abc import Callable
from dataclasses import dataclass
from datetime import date, datetime, timedelta
from decimal import Decimal
from pathlib import Path
from random import Random
from typing import Any

Row = dict[str, Any]
PEOPLE = 240
QUIRKS = ("outliers", "rare regions", "missing code", "offsets", "labelled total", "unlabelled total", "stray quotes")
CHANGES = ("missing code", "prefixed IDs", "outliers", "currencies", "new region", "later years")


def true_rows(random: Random, quirk: str | None) -> dict[str, list[Row]]:
    """Returns customers and their orders. Both have rows without a person, and missing values in every column."""

    def maybe(value: object) -> object:
        return None if random.random() < 0.1 else value

    customers, orders = [], []
    for person in range(PEOPLE):
        email = f"p{person}@ada.example"
        joined = datetime(2025, 1, 1, 9) + timedelta(days=random.randrange(300), minutes=random.randrange(540))
        region = f"isle {person}" if quirk == "rare regions" and person < 9 else random.choice(["NA", "EMEA", "Köln"])
        age = -99 if quirk == "missing code" and person % 7 == 0 else random.randrange(18, 90)
        plan = random.choice(["None", 'Gold, "plus"'])
        values = {"region": region, "plan": plan, "age": age, "joined": joined}
        customers.append({"email": maybe(email)} | {name: maybe(value) for name, value in values.items()})
        for _ in range(random.randrange(4)):
            cents = 10**8 if quirk == "outliers" and person < 5 else random.randrange(-400_000, 500_000)
            sold = joined + timedelta(minutes=random.choice([-30, 30]))
            values = {"sold": sold, "due": sold.date() + timedelta(days=30), "amount": Decimal(cents).scaleb(-2)}
            orders.append({"email": maybe(email)} | {name: maybe(value) for name, value in values.items()})
    # A row without any value is a blank line.
    tables = {"customers": customers, "orders": orders}
    return {name: [row for row in rows if any(row.values())] for name, rows in tables.items()}


def changed(random: Random, changes: list[str | None]) -> tuple[dict[str, list[Row]], dict[str, list[Row]]]:
    """Returns a month's true rows, in which people have numbers, and the same rows as their owners now export them."""
    tables = true_rows(random, None)
    exported: dict[str, list[Row]] = {name: [] for name in tables}
    for name, rows in tables.items():
        for at, row in enumerate(rows):
            row["email"] = row["email"] and 1000 + int(row["email"].partition("@")[0][1:])
            for column, value in row.items():
                if "later years" in changes and isinstance(value, date):
                    row[column] = value + timedelta(days=800)
            if name == "customers":
                row.update({"age": -99} if "missing code" in changes and at % 7 == 0 else {})
                row.update({"region": "Wien"} if "new region" in changes and at % 4 == 0 else {})
            elif "outliers" in changes and at < 5:
                row["amount"] = Decimal("1000000.00")
            written = {"customer" if column == "email" else column: value for column, value in row.items()}
            if name == "orders" and "prefixed IDs" in changes and row["email"]:
                written["customer"] = f"HH-{row['email']:06}"
            if name == "orders" and "currencies" in changes and at < 40:
                row["amount"] = Decimal(at)
                written["amount"] = f"{'$¥'[at % 2]}{at}"
            exported[name].append(written)
    return tables, exported


def german(amount: Decimal) -> str:
    return f"{amount:,}".translate(str.maketrans(",.", ".,"))


@dataclass(frozen=True)
class Style:
    """How a program writes a table. `separator` is `None` for a workbook."""

    separator: str | None = ","
    null: str = ""
    whole: str = "{}"
    day: str = "%Y-%m-%d"
    time: str = "%Y-%m-%d %H:%M:%S"
    money: Callable[[Decimal], str] = str
    encoding: str = "utf-8"
    line_end: str = "\n"
    title: str = ""

    def text(self, value: object, offset: str) -> str:
        match value:
            case None:
                return self.null
            case datetime():
                return value.strftime("%Y-%m-%dT%H:%M:%S" + offset if offset else self.time)
            case date():
                return value.strftime(self.day)
            case Decimal():
                return self.money(value)
            case int():
                return self.whole.format(value)
        return str(value)


STYLES = {
    "PostgreSQL": Style(),
    "MySQL": Style("\t", null="\\N"),
    "SQL Server": Style(null="NULL", time="%Y-%m-%d %H:%M:%S.000", encoding="utf-16", line_end="\r\n"),
    "pandas": Style(whole="{}.0", money=lambda amount: str(float(amount))),
    "German Excel": Style(";", day="%d.%m.%Y", time="%d.%m.%Y %H:%M", money=german, encoding="utf-8-sig"),
    "American Excel": Style(
        day="%-m/%-d/%Y",
        time="%-m/%-d/%Y %-I:%M %p",
        money=lambda amount: f"(${-amount:,})" if amount < 0 else f"${amount:,}",
        encoding="utf-8-sig",
        title="Export of 2025\n\n",
    ),
    "SAP": Style("|", day="%Y%m%d", money=lambda amount: german(abs(amount)) + "-" * (amount < 0)),
    "workbook": Style(None),
}


def save(name: str, rows: list[Row], style: Style, quirk: str | None, directory: Path) -> Path:
    """Writes a table. A quirk that concerns the file applies to the orders."""
    quirk = quirk if name == "orders" else None
    if quirk and quirk.endswith("total"):
        total = {"email": "Total" if quirk == "labelled total" else None, "amount": sum(r["amount"] or 0 for r in rows)}
        rows = [*rows, dict.fromkeys(rows[0]) | total]
    if style.separator is None:
        return save_workbook(rows, directory / f"{name}.xlsx")
    lines = [list(rows[0])] + [[style.text(one, "-08:00" * (quirk == "offsets")) for one in r.values()] for r in rows]
    path = directory / f"{name}.csv"
    with path.open("w", encoding=style.encoding, newline="") as file:
        file.write(style.title)
        if quirk == "stray quotes":
            items = {0: "item", 10: '"Deluxe lamp', 50: 'Monitor 24"'}
            file.writelines("\t".join([*line, items.get(at, "desk")]) + "\n" for at, line in enumerate(lines))
        else:
            csv.writer(file, delimiter=style.separator, lineterminator=style.line_end).writerows(lines)
    return path


def cell(value: object) -> str:
    match value:
        case None:
            return "<c/>"
        case str():
            return f'<c t="inlineStr"><is><t>{value}</t></is></c>'
        case date():
            days = (datetime.fromisoformat(value.isoformat()) - datetime(1899, 12, 30)) / timedelta(days=1)
            return f'<c s="1"><v>{days!r}</v></c>'
    return f"<c><v>{value}</v></c>"


def save_workbook(rows: list[Row], path: Path) -> Path:
    link = '<Relationships><Relationship Id="r" Type="{}/{}" Target="{}"/></Relationships>'
    types = "http://schemas.openxmlformats.org/officeDocument/2006/relationships"
    lines = (f"<row>{''.join(map(cell, values))}</row>" for values in (rows[0], *(row.values() for row in rows)))
    parts = {
        "_rels/.rels": link.format(types, "officeDocument", "xl/workbook.xml"),
        "xl/workbook.xml": '<workbook><sheets><sheet name="Data" r:id="r"/></sheets></workbook>',
        "xl/_rels/workbook.xml.rels": link.format(types, "worksheet", "sheet.xml"),
        "xl/styles.xml": '<styleSheet><cellXfs><xf numFmtId="0"/><xf numFmtId="22"/></cellXfs></styleSheet>',
        "xl/sheet.xml": f"<worksheet><sheetData>{''.join(lines)}</sheetData></worksheet>",
    }
    with zipfile.ZipFile(path, "w") as archive:
        for name, text in parts.items():
            archive.writestr(name, text)
    return path
