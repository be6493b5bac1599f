"""`python -m cgs_jobs try`: runs a script on the author's own files, as the runner would."""

import argparse
import json
import shutil
import signal
import sys
import tarfile
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import IO, Any, BinaryIO, cast

from .engine import Engine, Seat
from .execution import INPUT_NAME, execute
from .job import parse_script, parse_workers
from .local_check import add_environment_option, installed_modules
from .model import (
    KIB,
    MIB,
    PYTHON_KINDS,
    SPARK_KINDS,
    TABLE_FORMATS,
    Limits,
    Outcome,
    RunRecord,
    RunStoppedError,
    Script,
    is_directory_format,
)
from .private_outputs import HEADER_BYTES, PrivateOutput
from .sandbox import Sandbox, SandboxError
from .self_test import open_sandbox
from .source_check import find_problems
from .spark import SparkError, find_engine
from .staging import stage_directory

#: Two workers show how a script behaves on several machines, and more would only need more memory.
MAX_LOCAL_WORKERS = 2


def main(argv: Sequence[str]) -> int:
    """Returns 0 if the script succeeded and 1 if it did not. Exits with 2 if the script cannot be run."""
    parser = _parser()
    arguments = parser.parse_args(argv)
    is_project = arguments.script.suffix == ".json"
    with tempfile.TemporaryDirectory(prefix="cgs-inputs-") as unpacked, ExitStack() as resources:
        try:
            script, private_outputs, workers = (
                _read_project(arguments.script) if is_project else (_read_script(arguments.script), [], 0)
            )
            script = replace(script, parameters=_read_object("--parameters", arguments.parameters))
            limits = Limits.from_json(_read_object("--limits", arguments.limits))
            problems = find_problems(script, installed_modules(arguments.environment)) if is_project else []
            inputs = _read_inputs(arguments.input, Path(unpacked), is_project)
            script = replace(script, tables=_imported_tables(arguments.input), shows_errors=True)
            engine = find_engine(resources) if workers else None
            sandbox = None if arguments.no_sandbox else _require_sandbox()
            _clear_directory(arguments.to)
        except (OSError, ValueError, SparkError) as error:
            # The usage text would confuse users of `cgs job try`, which has other options.
            parser.exit(2, f"error: {make_printable(str(error))}\n")

        try:
            with tempfile.TemporaryFile() as file:
                archive = cast(BinaryIO, file)
                record = _execute(
                    script,
                    inputs,
                    limits,
                    archive,
                    sandbox=sandbox,
                    private_outputs=private_outputs,
                    engine=engine,
                    workers=min(workers, MAX_LOCAL_WORKERS),
                )
                archive.seek(0)
                _unpack(archive, arguments.to)
        except RunStoppedError as error:
            _report(f"error: the run has no result. In a clean room, the parties would be told: {error}")
            return 1
        except OSError as error:
            _report(f"error: cannot write the outputs: {error}")
            return 1
    if arguments.json:
        local = {"sandboxed": sandbox is not None, "directory": str(arguments.to), "peakMemoryMiB": _peak_mib(record)}
        print(json.dumps(record.to_json() | local))
    else:
        _print_run(script, record, arguments.to)
    for problem in problems:
        _report(f"warning: this job cannot be proposed: {problem}")
    return 0 if record.outcome is Outcome.SUCCEEDED else 1


def make_printable(text: str) -> str:
    """Replaces the characters that could control a terminal or reorder text with escape sequences such as `\\x1b`."""
    return "".join(
        character if character.isprintable() or character in "\n\t" else ascii(character)[1:-1]
        for character in text.replace("\r\n", "\n")
    )


def _execute(
    script: Script,
    inputs: dict[str, Path],
    limits: Limits,
    archive: BinaryIO,
    *,
    sandbox: Sandbox | None,
    private_outputs: Sequence[PrivateOutput],
    engine: Engine | None,
    workers: int,
) -> RunRecord:
    run = partial(execute, script, limits=limits, archive=archive, sandbox=sandbox, private_outputs=private_outputs)
    if engine is None:
        return run(inputs)
    if sandbox is None:
        _report("Starting Spark in its local mode")
        return run(inputs, seat=Seat(engine, member=0, size=1, inputs=list(inputs)))
    from .group.local import local_group  # noqa: PLC0415 (importing asyncio and ssl takes time)

    _report(f"Starting Spark with {workers} {'worker' if workers == 1 else 'workers'} on this machine")
    with local_group(script, inputs, limits, sandbox=sandbox, engine=engine, workers=workers) as leader:
        return run({}, checkpoint=leader.checkpoint, seat=leader.seat, leader=leader)


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m cgs_jobs try", description="Run a job script on local files, with a job's sandbox and limits."
    )
    parser.add_argument("script", type=Path, metavar="SCRIPT", help="a .py or .sql file, or a project as a .json file")
    add_environment_option(parser)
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
    parser.add_argument("--no-sandbox", action="store_true", help="run your own code with your files and network")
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


def _read_script(path: Path) -> Script:
    extension = path.suffix.lower()
    if extension not in (".py", ".sql"):
        raise ValueError(f"cannot tell the language of {path}: its name must end in .py or .sql")
    try:
        text = path.read_bytes().decode()
    except UnicodeDecodeError as error:
        raise ValueError(f"{path} is not UTF-8 text. Save it as UTF-8") from error
    return Script("python" if extension == ".py" else "sql", text, name=path.stem)


def _read_project(path: Path) -> tuple[Script, list[PrivateOutput], int]:
    """Reads the fields of a job's document that a local run needs. Its private outputs stay unencrypted."""
    project = _read_object(str(path), path.read_text(encoding="utf-8"))
    declared = project.get("privateOutputs", {}).items()
    private_outputs = [PrivateOutput(name, terms["sizeKiB"], shutil.copyfile) for name, terms in declared]
    script = parse_script(project, path.stem)
    return script, private_outputs, parse_workers(project.get("workers")) if script.kind in SPARK_KINDS else 0


def _read_inputs(options: Sequence[str], unpacked: Path, is_project: bool) -> dict[str, Path]:
    inputs: dict[str, Path] = {}
    for option in options:
        name, _, file = option.partition("=")
        path = Path(file)
        if not file or not INPUT_NAME.fullmatch(name):
            raise ValueError(f"--input: expected a value such as patients=sample.csv, but got {option!r}")
        identifier = name.partition(".")[0]
        if any(other.partition(".")[0] == identifier for other in inputs):
            raise ValueError(f"--input: {identifier} is given twice")
        if name == identifier:
            name += "".join(path.suffixes[-2:]) if path.suffix in (".gz", ".zst") else path.suffix
        is_directory = is_directory_format(name.partition(".")[2], is_project=is_project)
        if path.is_dir() and (is_directory or is_project):
            if "=" in path.resolve().name:
                # A run can keep such a top directory, so the script would find other paths there.
                raise ValueError(f"--input {identifier}: {path} is one partition. Use its parent directory")
            if link := next((entry for entry in path.rglob("*") if entry.is_symlink()), None):
                raise ValueError(f"--input {identifier}: {link} is a symbolic link. Replace it with a copy")
        elif not path.is_file():
            raise ValueError(f"--input {identifier}: {path} is not a file")
        elif is_directory:
            with path.open("rb") as archive:
                path = stage_directory(archive, unpacked / identifier)
        inputs[identifier if is_project and path.is_dir() else name] = path
    return inputs


def _imported_tables(options: Sequence[str]) -> frozenset[str]:
    names = (option.partition("=")[0].partition(".") for option in options)
    return frozenset(identifier for identifier, _, file_format in names if file_format in TABLE_FORMATS)


def _require_sandbox() -> Sandbox:
    try:
        return open_sandbox()
    except SandboxError as error:
        raise ValueError(
            f"the sandbox is unavailable: {error}\n"
            "Without it, a script can use your files, keys and network. If all the code is your own, pass --no-sandbox"
        ) from error


def _clear_directory(directory: Path) -> None:
    """Creates the directory, or empties it if it holds nothing but the files of an earlier run."""
    directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    try:
        record = json.loads((directory / "run.json").read_bytes())
        listed = [f"outputs/{file['name']}" for file in (*record["files"], *record.get("privateFiles", ()))]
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
            content = cast(IO[bytes], tar.extractfile(entry))
            path = directory / entry.name
            size = entry.size
            if entry.name.startswith("private/"):
                if (header := json.loads(content.read(HEADER_BYTES))) is None:
                    continue
                path = directory / "outputs" / header["name"]
                size = header["size"]
            path.parent.mkdir(parents=True, exist_ok=True)
            with path.open("xb") as destination:
                shutil.copyfileobj(content, destination)
                destination.truncate(size)


def _print_run(script: Script, record: RunRecord, directory: Path) -> None:
    for name, stream in (("stdout.txt", sys.stdout), ("stderr.txt", sys.stderr)):
        if text := (directory / name).read_bytes().decode(errors="backslashreplace"):
            print(make_printable(text).removesuffix("\n"), file=stream, flush=True)
    for note in record.notes:
        _report(f"note: {note}")
    for file in record.files:
        _report(f"Wrote {directory / 'outputs' / file.name} ({file.size} bytes)")
    for private in record.private_files:
        if (path := directory / "outputs" / private.name).exists():
            _report(f"Wrote {path} ({private.plain_size} bytes, only for its recipient)")
        elif private.plain_size:
            _report(f"note: {private.name} needs {-(-private.plain_size // KIB)} KiB on these inputs.")
    if record.outcome is Outcome.SUCCEEDED and not (record.files or record.private_files):
        place = "cgs_job.outputs" if script.kind in PYTHON_KINDS else "outputs/"
        _report(f"note: The script wrote no output files. Only files in {place} are kept.")
    if record.peak_memory_bytes:
        _report(f"Peak memory: about {_peak_mib(record)} MiB")
    _report(_summary(script, record))


def _peak_mib(record: RunRecord) -> int:
    return -(-record.peak_memory_bytes // MIB)


def _summary(script: Script, record: RunRecord) -> str:
    if record.outcome is Outcome.SUCCEEDED:
        return f"{script.file_name} succeeded in {record.seconds:.1f} s"
    if record.outcome is not Outcome.FAILED:
        reason = record.outcome.replace("_", " ")
    elif record.signal is not None:
        reason = f"signal {record.signal} ({signal.strsignal(record.signal)})"
    elif record.exit_status == 0:
        reason = "a private output is missing"
    else:
        reason = f"exit status {record.exit_status}"
    return f"{script.file_name} failed after {record.seconds:.1f} s: {reason}"


def _report(message: str) -> None:
    print(make_printable(message), file=sys.stderr)
