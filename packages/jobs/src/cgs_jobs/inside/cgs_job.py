"""A job script's inputs, parameters and output directory."""

import json
from pathlib import Path
from typing import Any

from cgs_log import UsageError

__all__ = ["inputs", "outputs", "parameters", "table"]

_settings = json.loads(Path(__file__).with_name("job.json").read_bytes())


def _location(name: str) -> Path | str:
    path = Path(_settings["work"], "inputs", name)
    if _settings["group"] is None:
        return path
    return f"cgs:{path}" if _settings["group"]["size"] > 1 else str(path)


#: The read-only input files and directories, by identifier. Each is a `Path`, or a string for `spark.read` on Spark.
inputs: dict[str, Any] = {name.partition(".")[0]: _location(name) for name in _settings["inputs"]}

#: The parameter values of this run.
parameters: dict[str, Any] = _settings["parameters"]

#: The directory whose files go to the reviewers.
outputs: Path = Path(_settings["work"], "outputs")


def table(identifier: str, *, exact: bool = False, classic: bool = False) -> Any:
    """Returns an imported table as a pandas DataFrame, or as a Spark DataFrame in a PySpark job.

    In pandas, decimals with a fraction become floats, unless `exact` asks for `decimal.Decimal` objects. Integers and
    Booleans have nullable dtypes, unless `classic` asks for those that `pandas.read_csv` would give.
    """
    if identifier not in inputs:
        raise UsageError(f"cgs_job.table: this job has no such input. Its inputs are: {', '.join(inputs)}")
    if identifier not in _settings["tables"]:
        raise UsageError(
            f"cgs_job.table: the input {identifier} is a raw file, whose column types are unknown. Its owner can "
            f"import it with `cgs data provide --table`. To read the file yourself, use cgs_job.inputs[{identifier!r}]"
        )
    # A job needs only the libraries of its own engine.
    if _settings["group"] is not None:
        import cgs_spark_views  # noqa: PLC0415

        return cgs_spark_views.read_table(identifier, inputs[identifier])
    import cgs_frames  # noqa: PLC0415

    return cgs_frames.read(inputs[identifier], exact=exact, classic=classic)
