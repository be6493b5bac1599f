"""Joins the inputs, and holds out a test set."""

from pathlib import Path

import duckdb
import pandas as pd


def join(inputs: dict[str, Path]) -> pd.DataFrame:
    for name, file in inputs.items():
        duckdb.read_csv(file).create_view(name)
    duckdb.execute(Path("queries/debts.sql").read_text())
    return duckdb.sql(Path("queries/features.sql").read_text()).df()


def split(table: pd.DataFrame) -> tuple[pd.DataFrame, pd.DataFrame]:
    is_test = table.index % 5 == 0
    return table[~is_test], table[is_test]
