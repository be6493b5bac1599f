"""Writes the synthetic files for the job examples to the current directory."""

from __future__ import annotations

import csv
import json
import math
import random
from pathlib import Path

PATIENT_COLUMNS = ["person", "age", "stays", "ward", "readmitted"]
CLAIM_COLUMNS = ["person", "refills", "visits", "plan"]
MODEL = {"intercept": -2.6, "weights": {"age": 0.04, "stays": 0.5, "refills": -3.0, "visits": -0.2}}

Person = dict[str, object]


def generate_people(count: int, generator: random.Random) -> list[Person]:
    """Returns people whose risk of readmission depends on what both the hospital and the insurer know."""
    people: list[Person] = []
    for number in range(count):
        age = generator.randrange(40, 90)
        stays = generator.randrange(4)
        refills = round(generator.random(), 2)
        visits = generator.randrange(7)
        log_odds = 0.04 * (age - 65) + 0.5 * stays - 3 * refills - 0.2 * visits
        people.append(
            {
                "person": number,
                "age": age,
                "stays": stays,
                "ward": generator.choices(["heart", "lungs", "eyes"], [60, 39, 1])[0],
                "readmitted": int(generator.random() < 1 / (1 + math.exp(-log_odds))),
                "refills": refills,
                "visits": visits,
                "plan": generator.choices(["basic", "premium"], [80, 20])[0],
            }
        )
    return people


def write_table(name: str, columns: list[str], people: list[Person]) -> None:
    """Writes the given columns to a CSV file."""
    with Path(name).open("w", newline="") as file:
        writer = csv.DictWriter(file, columns, extrasaction="ignore", lineterminator="\n")
        writer.writeheader()
        writer.writerows(people)


def main() -> None:
    """Writes the parties' tables, the author's samples, a test set and a model."""
    generator = random.Random(7)
    people = generate_people(4000, generator)
    write_table("patients.csv", PATIENT_COLUMNS, people[:3600])
    write_table("claims.csv", CLAIM_COLUMNS, people[400:])
    sample = generate_people(200, generator)
    write_table("sample-patients.csv", PATIENT_COLUMNS, sample)
    write_table("sample-claims.csv", CLAIM_COLUMNS, sample)
    write_table("holdout.csv", ["age", "stays", "refills", "visits", "readmitted"], generate_people(1000, generator))
    Path("model.json").write_text(json.dumps(MODEL))


if __name__ == "__main__":
    main()
