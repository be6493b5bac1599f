"""Trains a random forest that is too large for the service's store."""

import cgs_job
import joblib
from sklearn.ensemble import RandomForestClassifier

people = cgs_job.table("patients", classic=True).merge(cgs_job.table("claims", classic=True))
forest = RandomForestClassifier(40, min_samples_leaf=10, random_state=0)
forest.fit(people[["age", "stays", "refills", "visits"]], people["readmitted"])
joblib.dump(forest, cgs_job.outputs / "forest.joblib")
