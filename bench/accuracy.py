"""Measures the error of private answers beside SmartNoise's, with the same rows, bounds and total budget.

pip install duckdb==2.0.1 smartnoise-sql==1.0.10
python3 bench/accuracy.py
"""

from __future__ import annotations

import io
import math
import sqlite3
import sys
import tempfile
import warnings
from collections.abc import Callable
from dataclasses import replace
from decimal import Decimal
from functools import partial
from pathlib import Path
from random import Random

import snsql

from common import REPOSITORY, argument_parser

sys.path.insert(0, str(REPOSITORY / "packages/answers/src"))

from answers.database import Database
from answers.people_3.answer import GaussianMechanism
from answers.people_3.language import parse
from answers.people_3.queries import exact
from answers.tables import Table

PEOPLE, MOST_ROWS, MOST_AMOUNT = 5000, 10, 100
EPSILON, DELTA = 1.0, 1e-6
QUERIES = {
    "Count of people": ("COUNT(DISTINCT person)", "count people"),
    "Sum": ("SUM(amount)", f"sum total claims.amount 0 to {MOST_ROWS * MOST_AMOUNT}"),
    "Mean per row": ("AVG(amount)", f"mean each claims.amount 0 to {MOST_AMOUNT}, up to {MOST_ROWS}"),
}
DESCRIPTION = {
    "data": "ada/claims",
    "budget": "privacy",
    "person": {"column": "person", "kind": "id"},
    "rows": "several",
    "columns": {"amount": {"type": "integer", "least": 0, "most": MOST_AMOUNT}},
}
COLUMNS = {
    "person": {"type": "int", "private_id": True},
    "amount": {"type": "int", "lower": 0, "upper": MOST_AMOUNT, "nullable": False},
}


def largest(is_allowed: Callable[[float], bool]) -> float:
    """Returns the largest allowed number up to `EPSILON`."""
    low, high = 0.0, EPSILON * 1.001
    for _ in range(14):
        middle = (low + high) / 2
        low, high = (middle, high) if is_allowed(middle) else (low, middle)
    return low


def epsilon_of(rho: float) -> float:
    """Converts rho at `DELTA`, by the bound of Canonne, Kamath and Steinke that cgs also shows."""
    orders = [1 + step / 20 for step in range(1, 20_000)]
    return min(a * rho + math.log1p(-1 / a) + (math.log(1 / DELTA) - math.log(a)) / (a - 1) for a in orders)


def error(draw: Callable[[], float], truth: float, draws: int) -> str:
    """Returns the root mean square error, with three digits."""
    found = math.sqrt(sum((draw() - truth) ** 2 for _ in range(draws)) / draws)
    return f"{float(f'{found:.3g}'):,g}"


def engine(database: Database, table: Table, line: str, rho: float, *, can_replace: bool) -> Callable[[], float]:
    """Returns a function that draws one figure. Unless `can_replace`, neighbours only add or remove a person."""
    plan = parse(f"people in claims\n{line}", {}, {"claims": table})
    mechanism = GaussianMechanism(plan, Decimal(f"{rho:.9f}"), 10)
    if not can_replace:
        pairs = zip(plan.measures, mechanism.noise.measures, strict=True)
        mechanism.noise.measures = tuple(
            replace(noise, squared_sensitivity=max(map(abs, one.contribution)) ** 2) for one, noise in pairs
        )
    result = exact(database, plan)
    return lambda: next(one for one in mechanism.private_answer(result)["measures"] if "rank" in one)["values"][0]


def smartnoise(connection: sqlite3.Connection, sql: str, answers: int) -> Callable[[], float]:
    """Returns a function that draws one figure, with the largest epsilon that SmartNoise's own accounting allows."""
    # No row exceeds a bound and there are no groups, so SmartNoise needs neither sampling nor a threshold. It would
    # scale the noise of a distinct count by `max_ids`, although a person adds at most 1.
    options = {"max_ids": 1 if "DISTINCT" in sql else MOST_ROWS, "sample_max_ids": False, "censor_dims": False}
    metadata = {"": {"": {"claims": {**options, **COLUMNS}}}}

    def reader(epsilon: float) -> snsql.sql.private_reader.PrivateReader:
        privacy = snsql.Privacy(epsilon=epsilon, delta=0.0)
        return snsql.from_connection(connection, privacy=privacy, metadata=metadata, engine="sqlite")

    # The cost is linear in the epsilon of each noisy number.
    numbers = round(reader(1.0).get_privacy_cost(sql)[0])

    def is_allowed(epsilon: float) -> bool:
        odometer = snsql.sql.odometer.OdometerHeterogeneous(snsql.Privacy(epsilon=epsilon, delta=2 * DELTA))
        for _ in range(numbers * answers):
            odometer.spend(snsql.Privacy(epsilon=epsilon, delta=0.0))
        return bool(odometer.spent[0] <= EPSILON)

    private = reader(largest(is_allowed))
    return lambda: float(private.execute(sql)[1][0])


def main() -> None:
    """Prints a table of errors."""
    parser = argument_parser(__doc__)
    parser.add_argument("--draws", type=int, default=300, help="answers from which each error is estimated")
    draws = parser.parse_args().draws
    warnings.simplefilter("ignore")
    random = Random(0)
    people = [person for person in range(PEOPLE) for _ in range(random.randint(1, MOST_ROWS))]
    rows = [(person, min(round(random.lognormvariate(3, 0.7)), MOST_AMOUNT)) for person in people]
    connection = sqlite3.connect(":memory:")
    connection.execute("CREATE TABLE claims (person INTEGER, amount INTEGER)")
    connection.executemany("INSERT INTO claims VALUES (?, ?)", rows)
    table = Table.of("claims", DESCRIPTION)
    rho = largest(lambda rho: epsilon_of(rho) <= EPSILON)
    print(f"{len(rows)} rows, epsilon {EPSILON}, delta {DELTA}, rho {rho:.4f}, {draws} draws\n")
    print("| Figure | Truth | Answers | cgs | SmartNoise | cgs, without replacement |\n|---|---|---|---|---|---|")
    with tempfile.TemporaryDirectory() as folder, Database(Path(folder), memory=1 << 28, threads=1) as database:
        database.load(table, io.BytesIO("".join(f"{a}\t{b}\n" for a, b in [("person", "amount"), *rows]).encode()))
        for name, (expression, line) in QUERIES.items():
            sql = f"SELECT {expression} FROM claims"
            [(truth,)] = connection.execute(sql)
            for answers in (1, 20):
                ours = partial(engine, database, table, line, rho / answers)
                sources = [ours(can_replace=True), smartnoise(connection, sql, answers), ours(can_replace=False)]
                errors = " | ".join(error(draw, truth, draws) for draw in sources)
                print(f"| {name} | {round(truth, 1):,} | {answers} | {errors} |", flush=True)


if __name__ == "__main__":
    main()
