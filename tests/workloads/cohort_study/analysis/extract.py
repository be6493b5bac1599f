"""Writes a row for each patient who takes a medication from the code list."""

import cgs_job
import duckdb

patients = duckdb.read_parquet(str(cgs_job.inputs["patients"]))
prescriptions = duckdb.read_parquet(str(cgs_job.inputs["prescriptions"]))
listed = prescriptions.join(duckdb.read_csv("codelist.csv"), "medication")
patients.join(listed, "person").write_parquet("cohort.parquet")
