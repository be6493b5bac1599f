"""Evaluates the model."""

import pandas as pd
import xgboost

from .matrix import to_matrix


def accuracy(model: xgboost.Booster, table: pd.DataFrame) -> float:
    return float((model.predict(to_matrix(table)).round() == table["defaulted"]).mean())
