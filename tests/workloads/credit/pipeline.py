"""Trains a model of loan defaults on the tables of a bank and a credit bureau.

The test adds the look-up tables `districts.csv` and `trades.csv` to this project.
"""

import json
from pathlib import Path

import cgs_job
from steps import evaluate, fit, prepare

settings = json.loads(Path(__file__).with_name("settings.json").read_text())
training, test = prepare.split(prepare.join(cgs_job.inputs))
model = fit.fit(training, settings)
model.save_model(cgs_job.outputs / "model.json")
(cgs_job.outputs / "accuracy.txt").write_text(f"{evaluate.accuracy(model, test):.2f}")
