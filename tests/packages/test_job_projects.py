"""Projects, notebooks and environments, from `cgs job try` to a run's review."""

from __future__ import annotations

import hashlib
import json
import os
import shlex
import zipfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

import tools
from approvals import approval

if TYPE_CHECKING:
    from collections.abc import Iterator

FAILED = 1
ARGUMENTS = 2
REFUSED = 4

PROJECT = {
    "report.py": """
import pathlib, pkgutil, cgs_job
from steps.total import total
costs = cgs_job.inputs["costs"]
names = sorted(str(path.relative_to(costs)) for path in costs.rglob("*"))
(cgs_job.outputs / "total.txt").write_text(f"{costs.name} {names} {total(costs)} {pathlib.Path('unit').read_text()}")
(cgs_job.outputs / "modules.txt").write_text(" ".join(sorted(module.name for module in pkgutil.iter_modules())))
""",
    "steps/total.py": "def total(costs):\n    return sum(int(file.read_text()) for file in costs.rglob('*.txt'))\n",
    "unit": "EUR",
    "sample.csv": "Ann Secret",
    ".env": "TOKEN=Secret",
}


@dataclass
class Author:
    """Runs commands as ada."""

    directory: Path
    settings: dict[str, str]

    def approve(self, selection: str) -> None:
        """Reviews an item and approves it by its digest."""
        self.cgs(" ".join(approval(self.cgs(f"review {selection}"))))

    def cgs(self, words: str, code: int = 0, **settings: str) -> str:
        """Returns what the command says."""
        command: list[str | Path] = [tools.CGS, "--profile", "ada", *shlex.split(words)]
        return tools.run(command, self.directory, self.settings | settings, code)


def write(directory: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


@pytest.fixture(scope="module")
def ada(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Author]:
    """Runs one service, whose runner has announced the environment `ml`."""
    tools.ml_python()
    directory = tmp_path_factory.mktemp("projects")
    write(directory / "sample", {"a.txt": "1", "2026/b.txt": "2"})
    with tools.trial(["--jobs", "--environment", "ml", "--data", "ada/costs=sample"], directory) as trial:
        yield Author(directory, trial.settings)


def test_try_and_run_give_the_same_files(ada: Author) -> None:
    write(ada.directory / "study", PROJECT)
    write(ada.directory / "extra", {"stray.py": ""})
    trying = "job try study --include unit --environment ml --input ada/costs=sample --to study/tried"
    ada.cgs(trying, PYTHONPATH=str(ada.directory / "extra"))
    propose = "job propose trial study --include unit --input ada/costs"
    said = ada.cgs(propose)
    for note in (".env, sample.csv, tried/", "ml, like the runner's", "directory inputs/costs"):
        assert note in said
    shown = ada.cgs("job show trial report --output json")
    assert [file["path"] for file in json.loads(shown)["files"]] == ["report.py", "steps/total.py", "unit"]
    assert "unprotected_runner" in [warning["kind"] for warning in json.loads(shown)["warnings"]]
    assert "Secret" not in shown
    ada.approve("trial report")
    ada.cgs("job run trial report --wait")
    [run] = json.loads(ada.cgs("job list trial --output json"))["runs"]
    ada.cgs(f"review trial {run['id']} --to real")
    tried, real = (
        {file.name: file.read_text() for file in (ada.directory / name / "outputs").iterdir()}
        for name in ("study/tried", "real")
    )
    assert tried == real
    assert real["total.txt"] == "costs ['2026', '2026/b.txt', 'a.txt'] 3 EUR"
    assert {"xgboost", "pip", "setuptools", "pytest", "stray"} & set(real["modules.txt"].split()) == {"xgboost"}

    write(ada.directory / "study", {"unit": "G\u200bBP"})
    assert "standard, like the runner's" in ada.cgs(f"{propose} --environment standard --name small")
    assert "Runs will wait" in ada.cgs(f"{propose} --environment spark")
    shown = ada.cgs("job show trial report")
    for part in ("File steps/total.py:", "Changed unit", "+G\\u{200b}BP", "The file unit contains invisible"):
        assert part in shown
    # A program that predates projects reads only these fields.
    fields = json.loads(ada.cgs("job show trial report --output json"))
    assert "def total" in fields["script"]
    assert "EUR" in fields["baseline"]["diff"]
    assert "would publish it" in ada.cgs("job try study --input ada/model=study/steps", ARGUMENTS)


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"main.py": "import a", "a.py": "\ndef"}, "a.py, line 2"),
        ({"main.ipynb": json.dumps({"cells": [{"cell_type": "code", "source": "import torch"}]})}, "import torch"),
        ({"main.py": "import pandas", "pandas.py": ""}, "pandas.py"),
        ({"main.sql": "SELECT 1 FROM WHERE"}, "WHERE"),
    ],
)
def test_faulty_code_is_not_proposed(ada: Author, tmp_path: Path, files: dict[str, str], expected: str) -> None:
    write(tmp_path, files)
    # Checking Python needs no libraries.
    data_home = tools.DATA_HOME if "main.sql" in files else tmp_path / "data"
    said = ada.cgs(f"job propose trial {tmp_path} --input ada/costs", REFUSED, XDG_DATA_HOME=str(data_home))
    assert expected in said
    assert not (tmp_path / "data").exists()
    assert "main" not in [job["name"] for job in json.loads(ada.cgs("job list trial --output json"))["jobs"]]


def test_libraries_are_locked_before_any_runner_has_announced_itself(ada: Author) -> None:
    write(ada.directory, {"early.json": "{}", "rows.csv": "n\n1\n", "early.py": "print(1)", "late.py": "import torch"})
    ada.cgs("contract create early --file early.json --party ada --reviewer ada --recipient ada")
    ada.cgs("contract propose early --vote")
    ada.cgs("data provide early rows.csv --raw --to .")
    propose = "job propose early early.py --input ada/rows"
    assert "Environment: standard" in ada.cgs(propose)
    assert "torch" in ada.cgs("job propose early late.py --input ada/rows", REFUSED)


def test_author_without_python_can_still_propose(ada: Author) -> None:
    write(ada.directory, {"plain.py": "print(1)"})
    assert "not checked" in ada.cgs("job propose trial plain.py --input ada/costs", PATH="/nonexistent")


def test_own_lock_gives_exactly_its_packages(ada: Author, tmp_path: Path) -> None:
    wheel = tmp_path / "tiny_lib-1.0-py3-none-any.whl"
    with zipfile.ZipFile(wheel, "w") as archive:
        archive.writestr("tiny.py", "")
        archive.writestr("tiny_lib-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: tiny-lib\nVersion: 1.0\n")
        archive.writestr("tiny_lib-1.0.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\n")
        archive.writestr("tiny_lib-1.0.dist-info/RECORD", "tiny.py,,\n")
    lock = f"Tiny_Lib==1.0 --hash=sha256:{hashlib.sha256(wheel.read_bytes()).hexdigest()}\n"
    write(ada.directory, {"own.lock": lock, "own.py": "import tiny\nimport pip\n"})
    settings = {"XDG_DATA_HOME": str(tmp_path / "data"), "PIP_NO_INDEX": "1", "PIP_FIND_LINKS": str(tmp_path)}
    trying = "job try own.py --environment own.lock --to"
    with ThreadPoolExecutor() as threads:
        both = list(threads.map(lambda to: ada.cgs(f"{trying} {to}", FAILED, **settings), ("first", "second")))
    assert all("No module named 'pip'" in said for said in both)
    assert "".join(both).count("installing 1 Python package") == 1

    [environment] = tmp_path.glob("data/cgs/python-*")
    # Another party's lock is never a source of files, because its packages can have overwritten them.
    write(ada.directory, {"same.lock": f"# Another lock.\n{lock}"})
    assert "No module named 'pip'" in ada.cgs("job try own.py --environment same.lock", FAILED, **settings)
    assert next(environment.glob("lib/*/site-packages/tiny.py")).stat().st_nlink == 1
    wheel.unlink()

    # A shipped environment is. This one stands in for `sql`, and pip has no index from which to install DuckDB.
    shipped = (Path(__file__).parents[2] / "packages/jobs/requirements-sql.txt").read_text()
    [version] = [line.split()[0].removeprefix("duckdb==") for line in shipped.splitlines() if line.startswith("duckdb")]
    source = environment.with_name(f"python-{hashlib.sha256(shipped.encode()).hexdigest()[:12]}")
    packages = source / next(environment.glob("lib/*/site-packages")).relative_to(environment)
    metadata = f"duckdb-{version}.dist-info"
    (packages / metadata).mkdir(parents=True)
    (packages / "duckdb.py").touch()
    (packages / metadata / "METADATA").write_text(f"Metadata-Version: 2.1\nName: duckdb\nVersion: {version}\n")
    (packages / metadata / "RECORD").write_text(f"duckdb.py,,\n{metadata}/METADATA,,\n{metadata}/RECORD,,\n")
    write(ada.directory, {"linked.lock": f"# Another lock.\n{shipped}", "linked.py": "import duckdb\n"})
    ada.cgs("job try linked.py --environment linked.lock --to linked", 0, **settings)
    assert (packages / "duckdb.py").stat().st_nlink == 2

    # The same environment on the PATH is used instead of a new one, until it has anything else.
    settings |= {"XDG_DATA_HOME": str(tmp_path / "other"), "PATH": f"{environment}/bin:{os.environ['PATH']}"}
    propose = "job propose trial own.py --environment own.lock --input ada/costs"
    said = ada.cgs(propose, REFUSED, **settings)
    assert "import pip" in said
    assert "import tiny" not in said
    assert not (tmp_path / "other").exists()
    write(next(environment.glob("lib/*/site-packages")), {"stray.py": ""})
    # A file in place of the data directory makes the installation fail immediately.
    (tmp_path / "other").touch()
    assert "imports were not checked" in ada.cgs(propose, 0, **settings)


@pytest.mark.spark
def test_shipped_module_lists_match_the_locks() -> None:
    package = tools.REPOSITORY / "packages/jobs"
    installed = {}
    pythons = {
        "sql": tools.sql_python(),
        "standard": tools.standard_python(),
        "ml": tools.ml_python(),
        "spark": tools.spark_python(),
    }
    for name, python in pythons.items():
        lock = python.parents[1] / "requirements.txt"
        said = tools.run([python, "-m", "cgs_jobs", "modules", "--environment", lock], package / "src")
        installed[name] = json.loads(said)
    assert json.loads((package / "modules.json").read_text()) == installed, json.dumps(installed)
