"""Writes synthetic messages from an insurer's customers to `messages.csv`."""

import csv
import itertools
from pathlib import Path

DAYS = ["Monday", "Tuesday", "Thursday", "Friday"]
TEMPLATES = {
    "appointments": [
        "Can I reschedule my check-up to {}?",
        "I cannot come on {}, so please find me another slot.",
        "I would like to see the doctor on {} morning.",
    ],
    "billing": [
        "You charged my card twice on {}.",
        "The invoice that arrived on {} is too high.",
        "I paid too much on {}, and want my money back.",
        "Did you receive the premium that I transferred on {}?",
    ],
    "medication": [
        "The new pills have made me dizzy since {}.",
        "I forgot my antibiotic on {}. Should I take two tablets?",
    ],
}

with Path("messages.csv").open("w", newline="") as file:
    writer = csv.writer(file, lineterminator="\n")
    writer.writerow(["message", "text"])
    for topic, templates in TEMPLATES.items():
        for number, (template, day) in enumerate(itertools.product(templates, DAYS)):
            # The ID gives the template's topic, so that you can check the scores. The model sees only the text.
            writer.writerow([f"{topic}-{number}", template.format(day)])
