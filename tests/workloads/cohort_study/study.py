"""Runs each step as its own program. The steps pass on `cohort.parquet`, which stays in the scratch space."""

import subprocess
import sys

for step in ("extract", "summarise"):
    subprocess.run([sys.executable, f"analysis/{step}.py"], check=True)
