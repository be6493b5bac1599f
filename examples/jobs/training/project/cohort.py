"""Selects the people and the columns from which the model learns."""

from pathlib import Path

import pandas as pd

FEATURES = ["age", "stays", "refills", "visits"]
LABEL = "readmitted"
# With guessed types, one cell of text could put a whole column into the output or an error message.
TYPES = {"person": str, "age": float, "stays": float, LABEL: int, "refills": float, "visits": float}


def join_tables(patients: Path, claims: Path) -> pd.DataFrame:
    """Returns the people whom both parties know, without their identifiers."""
    hospital = pd.read_csv(patients, usecols=["person", "age", "stays", LABEL], dtype=TYPES)
    insurer = pd.read_csv(claims, usecols=["person", "refills", "visits"], dtype=TYPES)
    # A party could otherwise repeat one person's row until that person fills a leaf.
    people = hospital.merge(insurer, on="person").drop_duplicates("person")
    return people[[*FEATURES, LABEL]]


def split(people: pd.DataFrame) -> tuple[pd.DataFrame, pd.DataFrame]:
    """Returns a training set with three quarters of the people, and a test set with the rest."""
    test = people.sample(frac=0.25, random_state=0)
    return people.drop(test.index), test
