"""A runner that serves several environments, and shows each job only the packages that its owners signed."""

import sysconfig
import venv
from pathlib import Path

import pytest
from job_documents import NAME

from cgs_jobs.libraries import Libraries, Lock, LockError
from cgs_jobs.other_environments import OnDemand, OtherEnvironments

PACKAGE = Path(__file__).parents[1]
SQL, STANDARD, ML, SPARK = (Lock.read(PACKAGE / f"requirements{end}.txt") for end in ("-sql", "", "-ml", "-spark"))
LIST_PACKAGES = """
import importlib.metadata, importlib.util, os, sys
print(*sorted(package.name for package in importlib.metadata.distributions()))
print(importlib.util.find_spec("pandas"), any(os.access(path, os.W_OK) for path in sys.path if "packages" in path))
"""


def ask(setup, script, lock):
    analysis = setup.approve(script)
    if lock:
        analysis["language"] = "job_2"
        analysis["job"]["environment"] = lock.to_json()
    return setup.fake.ask(NAME)


def serve(setup, own, others):
    setup.serve(libraries=Libraries(own.digest, own.packages, frozenset()), others=others)


def write_lock(file, text):
    file.write_text(text)
    return Lock.read(file)


@pytest.fixture
def larger(tmp_path):
    """An environment with the packages `first` and `second`: its Python, its lock, and a lock of only `first`."""
    directory = tmp_path / "larger"
    venv.create(directory, symlinks=True)
    packages = Path(sysconfig.get_path("purelib", "venv", {"base": directory}))
    for name in ("first", "second"):
        (packages / f"{name}.py").write_text("")
        (about := packages / f"{name}-1.dist-info").mkdir()
        (about / "METADATA").write_text(f"Name: {name}\nVersion: 1\n")
        (about / "RECORD").write_text(f"{name}.py,,\n{about.name}/METADATA,,\n")
    first = "first==1 --hash=sha256:01\n"
    whole = write_lock(tmp_path / "whole.lock", f"{first}second==1 --hash=sha256:02\n")
    return str(directory / "bin/python3"), whole, write_lock(tmp_path / "first.lock", first)


def test_runner_serves_only_the_locks_whose_versions_and_files_it_has(tmp_path):
    other_file = write_lock(tmp_path / "a.lock", f"duckdb=={SQL.packages['duckdb']} \\\n  --hash=sha256:00\n")
    unhashed = write_lock(tmp_path / "b.lock", f"duckdb=={SQL.packages['duckdb']}\n")
    served = [OtherEnvironments(own, [SQL, STANDARD]).locks for own in (SQL, STANDARD, ML, SPARK, other_file, unhashed)]
    assert served == [[], [SQL], [SQL, STANDARD], [SQL], [], []]
    others = OtherEnvironments(ML, [SQL])
    assert (others.find(SQL.to_json()), others.find(SQL.to_json() | {"packages": {}})) == (SQL, None)


def test_job_with_a_smaller_lock_sees_none_of_the_runners_other_packages(setup):
    run = ask(setup, f"import duckdb{LIST_PACKAGES}", SQL)
    serve(setup, STANDARD, OtherEnvironments(STANDARD, [SQL]))
    assert setup.archive(run)["stdout.txt"] == b"duckdb\nNone False\n"
    assert (setup.events("environment"), setup.events("otherEnvironments")) == ([STANDARD.to_json()], [[SQL.digest]])


def test_larger_environment_is_installed_once_and_only_for_an_approved_job_that_needs_it(setup, larger):
    python, whole, own = larger
    answers = [LockError("offline"), python]

    def install():
        if isinstance(answer := answers.pop(0), LockError):
            raise answer
        return answer

    others = OtherEnvironments(own, [], OnDemand(whole, install))
    ask(setup, "pass", own)
    serve(setup, own, others)
    ask(setup, "pass", whole)
    setup.contract.analyses[NAME]["text"] = "altered"
    serve(setup, own, others)
    assert (len(answers), len(setup.contract.charges)) == (2, 1)

    run = ask(setup, LIST_PACKAGES, whole)
    serve(setup, own, others)
    assert (setup.fake.obstacles, len(setup.contract.charges)) == ({run: "LibrariesMissing"}, 1)
    assert setup.events("code") == ["RunnersStarting", "LibrariesMissing"]
    serve(setup, own, others)
    assert setup.archive(run)["stdout.txt"] == b"first second\nNone False\n"

    # A job without a lock gets the environment that the runner announces.
    run = ask(setup, LIST_PACKAGES, None)
    serve(setup, own, others)
    assert setup.archive(run)["stdout.txt"] == b"first second\nNone False\n"
    assert (setup.events("environment")[0], setup.events("otherEnvironments")[0]) == (whole.to_json(), [own.digest])


def test_installed_environment_must_match_its_lock(sandbox, larger):
    python, _, first = larger
    others = OtherEnvironments(SQL, [], OnDemand(first, lambda: python))
    assert others.default == SQL
    with pytest.raises(LockError, match="not in the lock: second 1"):
        others.open(first, sandbox)
