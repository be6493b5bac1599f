"""Counts the cohort by age, rounded down to a multiple of 5, and draws the counts."""

import cgs_job
import duckdb
import matplotlib.pyplot as plt

counts = duckdb.sql("SELECT age // 10 * 10 AS decade, count(*) // 5 * 5 AS people FROM 'cohort.parquet' GROUP BY ALL")
counts.write_csv(str(cgs_job.outputs / "counts.csv"))
decades, people = zip(*counts.fetchall(), strict=True)
plt.bar(decades, people, width=8)
plt.savefig(cgs_job.outputs / "counts.png")
