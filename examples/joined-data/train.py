"""A workload that joins two tables, trains a model and submits it for review."""

import json

import pandas as pd
from cgs import CleanRoom
from sklearn.linear_model import LogisticRegression
from sklearn.metrics import roc_auc_score
from sklearn.model_selection import train_test_split

# With guessed types, one cell of text could put a whole column into the output or an error message.
TYPES = {"person": str, "age": float, "stays": float, "readmitted": int, "refills": float, "visits": float}

room = CleanRoom()
with room.open("ada/patients") as patients, room.open("birch/claims") as claims:
    people = pd.read_csv(patients, dtype=TYPES).merge(pd.read_csv(claims, dtype=TYPES), on="person")
known, new = train_test_split(people, random_state=0)


def train(columns: list[str]) -> dict[str, float]:
    """Trains on these columns. Returns the weights and the ROC AUC on held-out data (0.5 is chance, 1 is perfect)."""
    model = LogisticRegression(max_iter=1000).fit(known[columns], known["readmitted"])
    quality = roc_auc_score(new["readmitted"], model.predict_proba(new[columns])[:, 1])
    weights = dict(zip(columns, model.coef_[0]))
    return {name: round(float(value), 3) for name, value in {**weights, "quality": quality}.items()}


alone = train(["age", "stays"])
joined = train(["age", "stays", "refills", "visits"])
room.event({"people": len(people), "quality alone": alone["quality"], "quality joined": joined["quality"]})
room.submit(json.dumps(joined).encode(), name="model.json", to="model.json.enc", summary="Model weights and quality")
