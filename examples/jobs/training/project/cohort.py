"""Selects the people and the columns from which the model learns."""

import pandas as pd

FEATURES = ["age", "stays", "refills", "visits"]
LABEL = "readmitted"


def join_tables(patients: pd.DataFrame, claims: pd.DataFrame) -> pd.DataFrame:
    """Returns the people whom both parties know, without their identifiers."""
    # A party could otherwise repeat one person's row until that person fills a leaf.
    people = patients.merge(claims, on="person").drop_duplicates("person")
    return people[[*FEATURES, LABEL]]


def split(people: pd.DataFrame) -> tuple[pd.DataFrame, pd.DataFrame]:
    """Returns a training set with three quarters of the people, and a test set with the rest."""
    test = people.sample(frac=0.25, random_state=0)
    return people.drop(test.index), test
