"""Trains a gradient-boosted model of readmission on the joined tables of a hospital and an insurer.

Both parties review `metrics.json` and `roc.png`. Only the insurer receives `model.json`, so the hospital must judge
from this code what the model can reveal.
"""

import cgs_job
import xgboost
from cohort import FEATURES, LABEL, join_tables, split
from report import write_report

TREES = 60
SETTINGS = {
    "objective": "binary:logistic",
    "max_depth": 3,
    "learning_rate": 0.1,
    # A person adds at most 0.25 to this weight, so every leaf covers at least 20 people.
    "min_child_weight": 5,
}

patients, claims = (cgs_job.table(name, classic=True) for name in ("patients", "claims"))
training, test = split(join_tables(patients, claims))
model = xgboost.train(SETTINGS, xgboost.DMatrix(training[FEATURES], training[LABEL]), TREES)
model.save_model(cgs_job.outputs / "model.json")

risks = model.predict(xgboost.DMatrix(test[FEATURES]))
write_report(test[LABEL], risks, cgs_job.outputs)
print(f"trained on {len(training)} people, tested on {len(test)}")
