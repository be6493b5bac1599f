"""Fits a logistic regression of readmission on the joined tables of a hospital and an insurer."""

import cgs_job
import pandas as pd
import statsmodels.formula.api as smf

TYPES = {"person": str, "age": float, "stays": float, "readmitted": int, "refills": float, "visits": float}

patients = pd.read_csv(cgs_job.inputs["patients"], dtype=TYPES)
claims = pd.read_csv(cgs_job.inputs["claims"], dtype=TYPES)
people = patients.merge(claims, on="person")
people = people[people["age"] >= cgs_job.parameters["min_age"]]

fit = smf.logit("readmitted ~ age + stays + refills + visits", people).fit(disp=False)
coefficients = pd.DataFrame({"coefficient": fit.params, "standard_error": fit.bse})
coefficients.to_csv(cgs_job.outputs / "coefficients.csv", index_label="term")
print(f"fitted on {len(people)} people")
