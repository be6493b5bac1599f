"""Lists the facts about an SDK on which programs can rely, and compares them with those of the release.

A fact is a line of the form `SUBJECT: STATEMENT`, such as `cgs.CleanRoom.open(name): accepts str`.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

HERE = Path(__file__).resolve().parent
REPOSITORY = HERE.parents[1]
BASELINE = REPOSITORY / "tests/data/released-api"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or REPOSITORY / "target").resolve() / "compat"
LANGUAGES = ("python", "typescript")

PYTHON_TOOLS = ["griffelib==2.5.0"]
# The SDK is built with TypeScript 7, which has no stable compiler API.
TYPESCRIPT_TOOLS = ["typescript@6.0.3", "@types/node@20.19.43"]
REQUIRED = ": required"


def installed(language: str, installer: list[str], packages: list[str]) -> Path:
    """Returns the directory with a language's tools, and installs them if necessary."""
    directory = TARGET / language
    stamp = directory / "installed.txt"
    if not stamp.exists() or stamp.read_text() != repr(packages):
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        subprocess.run([*installer, directory, *packages], check=True)
        stamp.write_text(repr(packages))
    return directory


def listing(language: str, checkout: Path) -> str:
    """Returns the facts about the SDK in a checkout."""
    if language == "python":
        tools = installed(language, [sys.executable, "-m", "pip", "install", "--quiet", "--target"], PYTHON_TOOLS)
        command = [sys.executable, str(HERE / "python_api.py"), str(checkout)]
    else:
        npm = ["npm", "install", "--ignore-scripts", "--no-audit", "--no-fund", "--prefix"]
        tools = installed(language, npm, TYPESCRIPT_TOOLS)
        command = ["node", str(HERE / "typescript_api.mjs"), str(checkout), str(tools)]
    return subprocess.check_output(command, env=os.environ | {"PYTHONPATH": str(tools)}, text=True)


def breaking_changes(released: str, current: str) -> list[str]:
    """Returns the released facts that no longer hold, and the new requirements on callers of released items."""
    before, after = set(released.splitlines()), set(current.splitlines())
    subjects = {fact.partition(": ")[0] for fact in before}
    changes = [f"no longer true: {fact}" for fact in sorted(before - after) if not fact.endswith(REQUIRED)]
    for subject in sorted(fact.removesuffix(REQUIRED) for fact in after if fact.endswith(REQUIRED)):
        owner = re.sub(r"(\.[^.()]+|\([^()]*\))$", "", subject)
        if subject not in subjects and owner in subjects:
            changes.append(f"new and required: {subject}")
    return changes
