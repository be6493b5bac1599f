"""Converts a table to XGBoost's format."""

import pandas as pd
import xgboost


def to_matrix(table: pd.DataFrame) -> xgboost.DMatrix:
    return xgboost.DMatrix(table.drop(columns="defaulted"), table["defaulted"])
