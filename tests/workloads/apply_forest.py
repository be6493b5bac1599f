"""Evaluates the model from `forest.py` on other patients."""

import cgs_job
import joblib
import pandas as pd
from sklearn.metrics import roc_auc_score

forest = joblib.load(cgs_job.inputs["forest"])
holdout = pd.read_csv(cgs_job.inputs["holdout"])
risks = forest.predict_proba(holdout[["age", "stays", "refills", "visits"]])[:, 1]
(cgs_job.outputs / "auc.txt").write_text(f"{roc_auc_score(holdout['readmitted'], risks):.2f}")
