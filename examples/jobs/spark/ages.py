"""Calculates the mean number of visits for each decade of age, and leaves out groups with fewer than 20 people."""

import cgs_job
from pyspark.sql import functions

patients = cgs_job.table("patients")
claims = cgs_job.table("claims")

decades = (
    patients.join(claims, "person")
    .groupBy((functions.floor(patients.age / 10) * 10).alias("decade"))
    .agg(functions.count("*").alias("people"), functions.round(functions.avg("visits"), 2).alias("visits"))
    .where("people >= 20")
    .orderBy("decade")
)
# The workers join the tables, and the driver receives only these few rows.
decades.toPandas().to_csv(cgs_job.outputs / "ages.csv", index=False)
