"""The packages as their users install them, and `cgs dev`. Everything is below `target`."""

from __future__ import annotations

import fcntl
import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from approvals import approval
from ports import free_port

if TYPE_CHECKING:
    from collections.abc import Iterator

REPOSITORY = Path(__file__).resolve().parents[2]
TARGET = Path(os.environ.get("CARGO_TARGET_DIR") or REPOSITORY / "target") / "packages"
CGS = Path(os.environ.get("CGS_BIN") or TARGET.parent / "debug/cgs")
AGE = Path(os.environ.get("CGS_AGE") or "age")
BWRAP = Path(os.environ.get("CGS_BWRAP") or "/usr/bin/bwrap")
JOB_LIBRARIES = re.findall(r"^\S+==\S+", (REPOSITORY / "packages/jobs/requirements.txt").read_text(), re.MULTILINE)
SQL_LIBRARIES = re.findall(r"^\S+==\S+", (REPOSITORY / "packages/sql/requirements.txt").read_text(), re.MULTILINE)
SPARK_LOCK = (REPOSITORY / "packages/jobs/requirements-spark.txt").read_text()
TLS_LIBRARIES = re.findall(r"^cryptography==\S+", SPARK_LOCK, re.MULTILINE)
SCIENCE = (*JOB_LIBRARIES, *SQL_LIBRARIES, *TLS_LIBRARIES, "opendp==0.16.0", "fsspec==2026.9.0", "pytest==9.2.0")
DATA_HOME = TARGET.parent / "data"
STANDARD_IMPORTS = """
import duckdb, pandas, pyarrow.parquet, sklearn.ensemble, sklearn.linear_model, sklearn.metrics, statsmodels.formula.api
import matplotlib.backends.backend_agg, matplotlib.pyplot
"""
ML_IMPORTS = "import onnxruntime, tokenizers, xgboost"
SPARK_IMPORTS = "import cryptography.x509, pyspark.daemon, pyspark.sql.functions, pyspark.worker"
RELEASE = "0.1.0+202601020304.abcdef012"
"""A version as `cargo xtask dist` gives it."""
LIMIT = 120
COMPILED = {"PYTHONDONTWRITEBYTECODE": "", "PYTHONPYCACHEPREFIX": str(TARGET.parent / "pycache")}
"""Has Python compile each module when it is first imported: most modules of the packages never are."""

# Every cgs that a test starts finds the environments of jobs here.
os.environ["XDG_DATA_HOME"] = str(DATA_HOME)
sys.path.insert(0, str(REPOSITORY / "packages"))
import build_packages  # noqa: E402


class UnreachableError(Exception):
    """A registry cannot be reached."""


LATER = Path(os.environ.get("CGS_JAVASCRIPT_RUNTIMES") or TARGET.parent / "javascript") / "bin"
"""Later runtimes, which take a proxy from the environment. `cargo xtask test` installs them."""
JAVASCRIPT: dict[str, list[str | Path]] = {
    "node": ["node", "--no-warnings"],
    "later node": [LATER / "node", "--no-warnings"],
    "bun": [LATER / "bun"],
    "deno": [LATER / "deno", "run", "--allow-all", "--no-lock"],
}


@dataclass(frozen=True)
class Installed:
    """Folders with the packages: a virtual environment, and `node_modules`."""

    python: Path
    node: Path

    def run(self, program: str, language: str, directory: Path, settings: dict[str, str], *words: str) -> str:
        """Runs a program in `python` or one of `JAVASCRIPT`, and returns what it says."""
        if language == "python":
            said = run([self.python, "-c", program, *words], directory, settings)
        else:
            file = self.node / f"{os.getpid()}.mjs"
            file.write_text(program)
            said = run([*JAVASCRIPT[language], file, *words], directory, settings)
        # Whether a program has to wait depends on what else the machine does.
        return "".join(line for line in said.splitlines(keepends=True) if not line.startswith("waiting "))


def installed() -> Installed:
    """Installs the packages with what the examples use."""
    TARGET.mkdir(parents=True, exist_ok=True)
    with (TARGET / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        sql_python()
        ml_python()
        python = environment()
        known = [f"{file} {file.stat().st_mtime_ns}" for file in package_sources()]
        stamp = "\n".join([RELEASE, *known])
        node = TARGET / "node"
        file = TARGET / "built"
        if not file.exists() or file.read_text() != stamp:
            install(python, node)
            file.write_text(stamp)
    return Installed(python, node)


def package_sources() -> list[Path]:
    """Returns the files from which `install` builds the packages."""
    root = REPOSITORY / "packages"
    files = (file for name in ("python", "answers", "typescript") for file in (root / name).rglob("*"))
    sources = (file for file in files if {"__pycache__", "tests"}.isdisjoint(file.relative_to(root).parts))
    return [root / "build_packages.py", *sorted(filter(Path.is_file, sources))]


def install(python: Path, node: Path) -> None:
    """Installs the packages from their files."""
    made = TARGET / "made"
    shutil.rmtree(made, ignore_errors=True)
    try:
        wheels = [build_packages.wheel(made, RELEASE), build_packages.answers(made, RELEASE)]
        tarball = build_packages.tarball(made, RELEASE)
    except build_packages.NotFetchedError as why:
        raise UnreachableError(why) from why
    run([*pip(python), "--no-index", "--no-deps", "--force-reinstall", *wheels], made)
    node.mkdir(exist_ok=True)
    (node / "package.json").write_text('{"type": "module"}')
    typescript = json.loads((REPOSITORY / "packages/typescript/package.json").read_text())["devDependencies"][
        "typescript"
    ]
    npm: list[str | Path] = ["npm", "install", "--no-audit", "--no-fund", "--no-package-lock"]
    run([*npm, tarball, f"typescript@{typescript}"], node)


def environment() -> Path:
    """Returns the Python of an environment with what programs of clean rooms use."""
    directory = TARGET / "venv"
    python = directory / "bin/python"
    stamp = directory / "packages.txt"
    if not stamp.exists() or stamp.read_text() != repr(SCIENCE):
        print(f"installing {', '.join(SCIENCE)} in {directory}", flush=True)
        make_environment(directory, list(SCIENCE), standard_python())
        share_bytecode(directory)
        stamp.write_text(repr(SCIENCE))
    return python


def standard_python() -> Path:
    """Returns the Python that cgs uses for `--environment standard`."""
    return job_environment("requirements.txt", STANDARD_IMPORTS, None)


def sql_python() -> Path:
    """Returns the Python that cgs uses for `--environment sql`."""
    return job_environment("requirements-sql.txt", "import duckdb", standard_python(), "*duckdb*")


def ml_python() -> Path:
    """Returns the Python that cgs uses for `--environment ml`."""
    return job_environment("requirements-ml.txt", ML_IMPORTS, standard_python())


def spark_python() -> Path:
    """Returns the Python that cgs uses for `--engine spark`."""
    return job_environment("requirements-spark.txt", SPARK_IMPORTS, standard_python())


def job_environment(name: str, imports: str, base: Path | None, shared: str = "*") -> Path:
    """Installs a lock file where cgs would, but without needing cgs, which may still be compiling."""
    requirements = REPOSITORY / "packages/jobs" / name
    directory = DATA_HOME / f"cgs/python-{hashlib.sha256(requirements.read_bytes()).hexdigest()[:12]}"
    python = directory / "bin/python3"
    stamp = directory / "requirements.txt"
    DATA_HOME.mkdir(parents=True, exist_ok=True)
    with (DATA_HOME / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (stamp.exists() and python.exists()):
            # PySpark is published only as a source distribution.
            formats = ["--only-binary=:all:", "--no-binary=pyspark"]
            make_environment(directory, [*formats, "--require-hashes", "-r", str(requirements)], base, shared)
            # A job's sandbox has no bytecode cache, so compile the modules that the tests' scripts import in place.
            run([python, "-c", imports], directory, {"PYTHONPYCACHEPREFIX": "", "MPLCONFIGDIR": str(directory)})
            share_bytecode(directory)
            shutil.copyfile(requirements, stamp)
    return python


def share_bytecode(directory: Path) -> None:
    """Copies an environment's bytecode to the cache, which is the only place where Python looks outside a sandbox."""
    for compiled in (directory / "lib").rglob("__pycache__"):
        shutil.copytree(compiled, f"{COMPILED['PYTHONPYCACHEPREFIX']}{compiled.parent}", dirs_exist_ok=True)


def make_environment(directory: Path, packages: list[str], base: Path | None, shared: str = "*") -> None:
    """Creates a virtual environment. The packages of the Python `base` that match `shared` are hard-linked into it."""
    run([sys.executable, "-m", "venv", "--clear", "--without-pip", directory], REPOSITORY)
    if base:
        for entry in base.parents[1].glob(f"lib/*/site-packages/{shared}"):
            link = directory / entry.relative_to(base.parents[1])
            if entry.is_dir():
                shutil.copytree(entry, link, copy_function=os.link)
            else:
                link.hardlink_to(entry)
    # pip packs PySpark's jars, which are already compressed, into a wheel that it unpacks immediately.
    build_options = directory / "setuptools.cfg"
    build_options.write_text("[bdist_wheel]\ncompression = stored\n")
    done = start([*pip(directory / "bin/python"), *packages], directory, {"DIST_EXTRA_CONFIG": str(build_options)})
    said, _ = done.communicate()
    if done.returncode:
        raise UnreachableError(said)


def pip(python: Path) -> list[str | Path]:
    """Returns the command that installs packages in the environment of this Python."""
    return [sys.executable, "-m", "pip", "--python", python, "install", "--quiet", "--no-compile"]


def start(words: list[str | Path], directory: Path, settings: dict[str, str]) -> subprocess.Popen[str]:
    """Starts a program, whose output and errors are one text."""
    path = f"{CGS.parent}:{TARGET / 'venv/bin'}:{os.environ['PATH']}:{BWRAP.parent}"
    return subprocess.Popen(
        [str(word) for word in words],
        cwd=directory,
        env=os.environ | {"PATH": path} | COMPILED | settings,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def run(words: list[str | Path], directory: Path, settings: dict[str, str] | None = None, code: int = 0) -> str:
    """Runs a program that must end with this code, and returns what it says."""
    process = start(words, directory, settings or {})
    said, _ = process.communicate(timeout=10 * LIMIT)
    assert process.returncode == code, f"{words} has ended with {process.returncode}:\n{said}"
    return said


def write_age_key(key: Path) -> None:
    run([AGE.with_name("age-keygen"), "--output", key], key.parent)


def encrypt_with_age(key: Path, source: Path, to: Path) -> None:
    run([AGE, "--encrypt", "--identity", key, "--output", to, source], key.parent)


@dataclass
class Trial:
    """A running `cgs dev`."""

    process: subprocess.Popen[str]
    about: dict[str, Any]
    settings: dict[str, str]
    """Variables by which programs find it."""

    def hide_governance(self, directory: Path) -> None:
        """Enables members-only governance, under which the clean rooms of every strict service run."""
        first, *others = (member["name"] for member in self.about["members"])
        enable: list[str | Path] = ["option", "enable", "members-only-governance", "--vote"]
        voted = run([CGS, "--profile", first, *enable], directory, self.settings)
        for name in others:
            shown = run([CGS, "--profile", name, "review"], directory, self.settings)
            voted = run([CGS, "--profile", name, *approval(shown)], directory, self.settings)
        assert "is Accepted" in voted, voted


@contextmanager
def trial(words: list[str | Path], directory: Path) -> Iterator[Trial]:
    """Runs `cgs dev` with these options, and stops it as Ctrl-C does. Then nothing may be left."""
    port = str(free_port())
    files = directory / "tmp"
    files.mkdir(exist_ok=True)
    process = start(
        [CGS, "dev", *words, "--output", "json"], directory, {"GOVERNANCE_PORT": port, "TMPDIR": str(files)}
    )
    assert process.stdout
    first = process.stdout.readline()
    assert first.startswith("{"), first + process.communicate()[0]
    about = json.loads(first)
    settings = {
        "GOVERNANCE_PORT": port,
        "CGS_AGENT_URL": about["members"][0]["agent"],
        "CGS_PROFILE_DIR": about["profiles"],
    }
    try:
        yield Trial(process, about, settings)
    finally:
        process.send_signal(signal.SIGINT)
        said, _ = process.communicate(timeout=LIMIT)
    assert process.returncode == 0, said
    assert not list(files.iterdir()), "cgs dev has left files"


if __name__ == "__main__":
    if sys.argv[1:] == ["spark"]:
        print(spark_python())
    else:
        # The query engine reads compiled modules but never writes any, so compile its libraries now.
        run([installed().python, "-c", "import duckdb, opendp.prelude"], TARGET)
