"""A job script's inputs, parameters and output directory."""

import json
from pathlib import Path
from typing import Any

__all__ = ["inputs", "outputs", "parameters"]

_settings = json.loads(Path(__file__).with_name("job.json").read_bytes())

#: The read-only input files and directories, by identifier.
inputs: dict[str, Path] = {
    name.partition(".")[0]: Path(_settings["work"], "inputs", name) for name in _settings["inputs"]
}

#: The parameter values of this run.
parameters: dict[str, Any] = _settings["parameters"]

#: The directory whose files go to the reviewers.
outputs: Path = Path(_settings["work"], "outputs")
