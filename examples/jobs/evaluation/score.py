"""Scores one party's model on another party's secret test set, and outputs only the score.

The model is a JSON file of weights, which cannot execute code. A pickle file could, and the test set's owner cannot
read the model before approving this job.
"""

import json
import sys

import cgs_job
from sklearn.metrics import roc_auc_score

FEATURES = ["age", "stays", "refills", "visits"]

try:
    model = json.loads(cgs_job.inputs["model"].read_text())
    holdout = cgs_job.table("holdout", classic=True)
    # The script chooses the features, so the model cannot use the label.
    log_odds = float(model["intercept"]) + sum(float(model["weights"][name]) * holdout[name] for name in FEATURES)
    score = roc_auc_score(holdout["readmitted"], log_odds)
except Exception:
    # Both parties read the log, and an exception's message could quote the model or a row.
    sys.exit("the model or the test set is not in the expected format")

# Each further digit would tell the model's owner more about the labels.
(cgs_job.outputs / "score.json").write_text(json.dumps({"auc": round(float(score), 2)}) + "\n")
