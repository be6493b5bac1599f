"""`python -m cgs_jobs try`: runs a script on the author's own files, as the runner would."""

import argparse
import json
import shutil
import signal
import sys
import tarfile
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import IO, Any, BinaryIO, cast

from .execution import INPUT_NAME, execute
from .model import Limits, Outcome, RunRecord, Script, has_parts
from .sandbox import Sandbox, SandboxError
from .self_test import open_sandbox


def main(argv: Sequence[str]) -> int:
    """Returns 0 if the script succeeded and 1 if it did not. Exits with 2 if the arguments are invalid."""
    parser = _parser()
    arguments = parser.parse_args(argv)
    try:
        script = _read_script(arguments.script, _read_object("--parameters", arguments.parameters))
        inputs = _read_inputs(arguments.input)
        limits = Limits.from_json(_read_object("--limits", arguments.limits))
        _clear_directory(arguments.to)
    except (OSError, ValueError) as error:
        # The usage text would confuse users of `cgs job try`, which has other options.
        parser.exit(2, f"error: {make_printable(str(error))}\n")

    sandbox = _sandbox_if_available()
    try:
        with tempfile.TemporaryFile() as archive:
            record = execute(script, inputs, limits, cast(BinaryIO, archive), sandbox=sandbox)
            archive.seek(0)
            _unpack(archive, arguments.to)
    except OSError as error:
        _report(f"error: cannot write the outputs: {error}")
        return 1
    if arguments.json:
        print(json.dumps(record.to_json() | {"sandboxed": sandbox is not None, "directory": str(arguments.to)}))
    else:
        _print_run(script, record, arguments.to)
    return 0 if record.outcome is Outcome.SUCCEEDED else 1


def make_printable(text: str) -> str:
    """Replaces the characters that could control a terminal or reorder text with escape sequences such as `\\x1b`."""
    return "".join(
        character if character.isprintable() or character in "\n\t" else ascii(character)[1:-1]
        for character in text.replace("\r\n", "\n")
    )


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m cgs_jobs try", description="Run a job script on local files, with a job's sandbox and limits."
    )
    parser.add_argument("script", type=Path, metavar="SCRIPT", help="a .py or .sql file")
    parser.add_argument(
        "--input",
        action="append",
        default=[],
        metavar="IDENTIFIER[.FORMAT]=FILE",
        help="an input; the format defaults to the file's extension",
    )
    parser.add_argument("--parameters", default="{}", metavar="JSON", help="the parameter values, as an object")
    parser.add_argument("--limits", default="{}", metavar="JSON", help="limits to change, as in a job document")
    parser.add_argument("--to", type=Path, default=Path("job-output"), metavar="DIR", help="where to unpack the run")
    parser.add_argument("--json", action="store_true", help="print the run's record as JSON instead of its logs")
    return parser


def _read_object(option: str, text: str) -> dict[str, Any]:
    try:
        value = json.loads(text)
    except ValueError:
        value = None
    if not isinstance(value, dict):
        raise ValueError(f"{option}: expected a JSON object, but got {text!r}")
    return value


def _read_script(path: Path, parameters: dict[str, Any]) -> Script:
    extension = path.suffix.lower()
    if extension not in (".py", ".sql"):
        raise ValueError(f"cannot tell the language of {path}: its name must end in .py or .sql")
    try:
        text = path.read_bytes().decode()
    except UnicodeDecodeError as error:
        raise ValueError(f"{path} is not UTF-8 text. Save it as UTF-8") from error
    return Script("python" if extension == ".py" else "sql", text, parameters, path.stem)


def _read_inputs(options: Sequence[str]) -> dict[str, Path]:
    inputs: dict[str, Path] = {}
    for option in options:
        name, _, file = option.partition("=")
        path = Path(file)
        if not file or not INPUT_NAME.fullmatch(name):
            raise ValueError(f"--input: expected a value such as patients=sample.csv, but got {option!r}")
        if not (path.is_dir() if has_parts(name) else path.is_file()):
            raise ValueError(f"--input {name}: {path} is not a file")
        identifier = name.partition(".")[0]
        if any(other.partition(".")[0] == identifier for other in inputs):
            raise ValueError(f"--input: {identifier} is given twice")
        if name == identifier:
            name += "".join(path.suffixes[-2:]) if path.suffix in (".gz", ".zst") else path.suffix
        inputs[name] = path
    return inputs


def _sandbox_if_available() -> Sandbox | None:
    try:
        return open_sandbox()
    except SandboxError as error:
        _report(
            f"warning: running WITHOUT A SANDBOX: {error}\n"
            "The script can use your files and your network here. In a real run it can use neither."
        )
        return None


def _clear_directory(directory: Path) -> None:
    """Creates the directory, or empties it if it holds nothing but the files of an earlier run."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    try:
        listed = [f"outputs/{file['name']}" for file in json.loads((directory / "run.json").read_bytes())["files"]]
        earlier = {Path(name) for name in ("run.json", "stdout.txt", "stderr.txt", *listed)}
    except (OSError, ValueError, KeyError, TypeError):
        earlier = set()
    earlier |= {parent for path in earlier for parent in path.parents}
    present = []
    for path in directory.rglob("*"):
        if path.relative_to(directory) not in earlier or path.is_symlink():
            raise ValueError(f"--to: {path} is not from an earlier run. Remove it, or choose another directory")
        present.append(path)
    for path in sorted(present, reverse=True):
        if path.is_dir():
            path.rmdir()
        else:
            path.unlink()


def _unpack(archive: IO[bytes], directory: Path) -> None:
    """Unpacks an archive that `execute` has just written, and whose names are therefore safe."""
    with tarfile.open(fileobj=archive, mode="r:", encoding="utf-8") as tar:
        for entry in tar:
            path = directory / entry.name
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("xb") as destination:
                shutil.copyfileobj(cast(IO[bytes], tar.extractfile(entry)), destination)


def _print_run(script: Script, record: RunRecord, directory: Path) -> None:
    for name, stream in (("stdout.txt", sys.stdout), ("stderr.txt", sys.stderr)):
        if text := (directory / name).read_bytes().decode(errors="backslashreplace"):
            print(make_printable(text).removesuffix("\n"), file=stream, flush=True)
    for note in record.notes:
        _report(f"note: {note}")
    for file in record.files:
        _report(f"Wrote {directory / 'outputs' / file.name} ({file.size} bytes)")
    if record.outcome is Outcome.SUCCEEDED and not record.files:
        place = "cgs_job.outputs" if script.kind == "python" else "outputs/"
        _report(f"note: The script wrote no output files. Only files in {place} are kept.")
    _report(_summary(script, record))


def _summary(script: Script, record: RunRecord) -> str:
    if record.outcome is Outcome.SUCCEEDED:
        return f"{script.file_name} succeeded in {record.seconds:.1f} s"
    if record.outcome is not Outcome.FAILED:
        reason = record.outcome.replace("_", " ")
    elif record.signal is not None:
        reason = f"signal {record.signal} ({signal.strsignal(record.signal)})"
    else:
        reason = f"exit status {record.exit_status}"
    return f"{script.file_name} failed after {record.seconds:.1f} s: {reason}"


def _report(message: str) -> None:
    print(make_printable(message), file=sys.stderr)
