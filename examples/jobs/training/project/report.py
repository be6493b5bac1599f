"""Writes the metrics and the chart that both parties review."""

import json
from pathlib import Path

import numpy as np
from matplotlib.figure import Figure
from numpy.typing import ArrayLike
from sklearn.metrics import brier_score_loss, roc_auc_score, roc_curve


def write_report(labels: ArrayLike, risks: ArrayLike, directory: Path) -> None:
    """Writes `metrics.json` and `roc.png`."""
    metrics = {"auc": round(roc_auc_score(labels, risks), 3), "brier": round(brier_score_loss(labels, risks), 3)}
    (directory / "metrics.json").write_text(json.dumps(metrics) + "\n")

    # The full curve has a step for each person, which shows that person's label.
    false_positives, true_positives, _ = roc_curve(labels, risks)
    grid = np.linspace(0, 1, 11)
    figure = Figure(figsize=(4.5, 4.5), layout="constrained")
    axes = figure.subplots()
    axes.plot(grid, np.interp(grid, false_positives, true_positives), "o-", label=f"Model (AUC {metrics['auc']})")
    axes.plot([0, 1], [0, 1], "--", color="grey", label="Chance")
    axes.set(title="Readmission in the test set", xlabel="False positive rate", ylabel="True positive rate")
    axes.legend(loc="lower right")
    figure.savefig(directory / "roc.png")
