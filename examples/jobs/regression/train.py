"""Fits a logistic regression of readmission on the joined tables of a hospital and an insurer."""

import cgs_job
import pandas as pd
import statsmodels.formula.api as smf

patients = cgs_job.table("patients", classic=True)
people = patients.merge(cgs_job.table("claims", classic=True), on="person").dropna()
people = people[people["age"] >= cgs_job.parameters["min_age"]]
people["readmitted"] = people["readmitted"] == 1
numbers = people[["readmitted", "age", "stays", "refills", "visits"]].astype(float)

fit = smf.logit("readmitted ~ age + stays + refills + visits", numbers).fit(disp=False)
coefficients = pd.DataFrame({"coefficient": fit.params, "standard_error": fit.bse})
coefficients.to_csv(cgs_job.outputs / "coefficients.csv", index_label="term")
print(f"fitted on {len(people)} people")
