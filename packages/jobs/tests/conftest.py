import hashlib
import io
import json
import os
import tarfile
import textwrap
from dataclasses import dataclass
from pathlib import Path

import pytest
from cgs.testing import FakeCleanRoom
from fake_study import ROWS, Setup

from cgs_jobs.execution import execute
from cgs_jobs.libraries import Lock
from cgs_jobs.model import Limits, RunRecord, Script
from cgs_jobs.other_environments import OtherEnvironments
from cgs_jobs.self_test import open_sandbox

# `cargo xtask test` can install bubblewrap outside the PATH.
if "CGS_BWRAP" in os.environ:
    os.environ["PATH"] += f":{Path(os.environ['CGS_BWRAP']).parent}"


@dataclass
class Run:
    record: RunRecord
    stdout: str
    stderr: str
    files: dict[str, bytes]

    @property
    def notes(self):
        return "\n".join(self.record.notes)


@pytest.fixture(scope="session")
def sandbox():
    return open_sandbox()


@pytest.fixture(scope="session")
def sql_sandbox(sandbox):
    """A sandbox that contains only the environment `sql`."""
    standard, sql = (Lock.read(Path(__file__).parents[1] / f"requirements{end}.txt") for end in ("", "-sql"))
    return OtherEnvironments(standard, [sql]).open(sql, sandbox).sandbox


@pytest.fixture
def run_script(sandbox, sql_sandbox):
    """Runs a script, and checks everything that must hold for any archive."""
    usual = sandbox

    def run(text, *, kind="python", inputs=None, parameters=None, sandbox=sandbox, fields=None, **limit_values):
        limits = Limits(**{"seconds": 120} | limit_values)
        script = Script(kind, textwrap.dedent(text).removeprefix("\n"), parameters or {}, "train", **fields or {})
        if kind == "sql" and sandbox is usual:
            sandbox = sql_sandbox
        archive = io.BytesIO()
        record = execute(script, inputs or {}, limits, archive, sandbox=sandbox)
        data = archive.getvalue()
        assert len(data) == limits.archive_bytes
        with tarfile.open(fileobj=io.BytesIO(data), mode="r:", encoding="utf-8") as tar:
            assert all(entry.isreg() and entry.offset_data == entry.offset + 512 for entry in tar)
            entries = {entry.name: tar.extractfile(entry).read() for entry in tar}
            padding = data[tar.offset :]
        assert len(padding) >= 1024 and not padding.strip(b"\0")
        assert list(entries) == ["run.json", "stdout.txt", "stderr.txt", *(f"outputs/{f.name}" for f in record.files)]
        assert json.loads(entries["run.json"]) == record.to_json()
        assert all(note.isprintable() for note in record.notes)
        files = {file.name: entries[f"outputs/{file.name}"] for file in record.files}
        for file in record.files:
            assert (file.size, file.sha256) == (len(files[file.name]), hashlib.sha256(files[file.name]).hexdigest())
        return Run(record, entries["stdout.txt"].decode(), entries["stderr.txt"].decode(), files)

    return run


@pytest.fixture
def setup(sandbox, tmp_path):
    with FakeCleanRoom(data={"ada/patients": ROWS, "birch/claims": b"claims"}) as fake:
        yield Setup(fake, sandbox, tmp_path)
