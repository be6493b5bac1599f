"""Gives the owner of the prescriptions a risk score for each patient. The hospital sees only the number of scores."""

import cgs_job
import duckdb

patients = duckdb.read_parquet(str(cgs_job.inputs["patients"]))
prescriptions = duckdb.read_parquet(str(cgs_job.inputs["prescriptions"]))
scores = patients.join(prescriptions, "person").select("person, dose * (stays + age // 10) AS score")
scores.write_csv(str(cgs_job.outputs / "scores.csv"))
print(f"scored {len(scores)} patients")
