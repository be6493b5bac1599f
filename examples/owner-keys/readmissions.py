"""Joins the hospital's table with the insurer's table, and submits the readmission rates for review."""

import csv
import io
from statistics import mean

from cgs import CleanRoom

room = CleanRoom()


def column(data: str, name: str) -> dict[str, str]:
    """Returns each person's value in one column of a data set."""
    with room.open(data) as file:
        return {row["person"]: row[name] for row in csv.DictReader(io.TextIOWrapper(file))}


readmitted = column("ada/patients", "readmitted")
plans = column("birch/claims", "plan")

report = "plan,people,readmitted\n"
for plan in sorted(set(plans.values())):
    outcomes = [readmitted[person] == "yes" for person in readmitted if plans.get(person) == plan]
    report += f"{plan},{len(outcomes)},{mean(outcomes):.0%}\n"

room.submit(report.encode(), name="rates.csv", to="rates.csv.enc", summary="Readmission rate by insurance plan")
