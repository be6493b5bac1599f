"""Trains a random forest that is too large for the service's store."""

import cgs_job
import joblib
import pandas as pd
from sklearn.ensemble import RandomForestClassifier

people = pd.read_csv(cgs_job.inputs["patients"]).merge(pd.read_csv(cgs_job.inputs["claims"]))
forest = RandomForestClassifier(40, min_samples_leaf=10, random_state=0)
forest.fit(people[["age", "stays", "refills", "visits"]], people["readmitted"])
joblib.dump(forest, cgs_job.outputs / "forest.joblib")
