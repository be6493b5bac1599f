"""Tries a job's script on local sample files, by running `cgs job try`."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from .errors import Refused
from .job_runs import ScriptOutput, record_fields
from .job_sources import ENVIRONMENTS, as_list
from .transport import encoded, get

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from .budgets import Parameter
    from .clean_room import FilePath
    from .jobs import JobLimits


def project_options(
    main: str | None, include: Sequence[str], environment: FilePath | None, private_outputs: Sequence[str]
) -> list[str]:
    """Returns the options of `cgs job try` that select a project's files, libraries and private outputs."""
    options = [] if main is None else [f"--main={main}"]
    if environment is not None:
        options.append(f"--environment={environment if environment in ENVIRONMENTS else Path(environment).absolute()}")
    options += [f"--include={name}" for name in as_list("include", include)]
    return options + [f"--private-output={output}" for output in as_list("private_outputs", private_outputs)]


def try_script(
    script: FilePath,
    inputs: Mapping[str, FilePath],
    parameters: Mapping[str, Parameter],
    limits: JobLimits,
    project: Sequence[str] = (),
) -> ScriptOutput:
    """Runs the script and returns its output, also if the script fails."""
    program = shutil.which("cgs")
    if program is None:
        raise FileNotFoundError("trying a job needs the program cgs, which is not on the PATH")
    options = [f"--input={name}={os.fspath(file)}" for name, file in inputs.items()] + list(project)
    for name, value in json.loads(encoded(dict(parameters))).items():
        options.append(f"--set={name}={value}")
        # Without a list of choices, text such as "2024" would reach the script as a number.
        if isinstance(value, str) and value.removeprefix("-").isdigit():
            options.append(f"--parameter={name}={value}")
    options += [f"--{name.replace('_', '-')}={value}" for name, value in vars(limits).items() if value is not None]
    with tempfile.TemporaryDirectory(prefix="cgs-job-") as temporary:
        directory = Path(temporary, "output")
        command = [program, "job", "try", *options, f"--to={directory}", "--output=json", "--", os.fspath(script)]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, check=False)  # noqa: S603
        if not (directory / "run.json").exists():
            message = done.stderr.decode(errors="replace").strip()
            raise Refused("JobNotTried", message or f"`cgs job try` exited with status {done.returncode}")
        return read_output(directory)


def read_output(directory: Path) -> ScriptOutput:
    """Reads the files that `cgs job try` has unpacked."""
    record = json.loads((directory / "run.json").read_bytes())
    names = [get(file, "name", str) for file in get(record, "files", list)]
    private = [get(file, "name", str) for file in record.get("privateFiles", [])]
    names += [name for name in private if (directory / "outputs" / name).is_file()]
    return ScriptOutput(
        **record_fields(record),
        files={name: (directory / "outputs" / name).read_bytes() for name in names},
        stdout=(directory / "stdout.txt").read_bytes(),
        stderr=(directory / "stderr.txt").read_bytes(),
    )
