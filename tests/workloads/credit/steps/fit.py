"""Fits the model."""

from typing import Any

import pandas as pd
import xgboost

from .matrix import to_matrix


def fit(table: pd.DataFrame, settings: dict[str, Any]) -> xgboost.Booster:
    return xgboost.train(settings["booster"], to_matrix(table), settings["trees"])
