"""The checks of a job's code and libraries."""

import hashlib

import pytest

from cgs_jobs import libraries
from cgs_jobs.libraries import Libraries, LockError
from cgs_jobs.model import Script
from cgs_jobs.source_check import find_problems


@pytest.mark.parametrize(
    ("text", "files", "expected"),
    [
        ("import os.path, pandas, cgs_job\nfrom lib import types", {"lib/types.py": "from . import types"}, None),
        ("try:\n    import torch\nexcept ImportError:\n    pass", {}, None),
        ("if TYPE_CHECKING:\n    import torch", {}, None),
        ("sys.path.append('inputs/model')\nimport network", {}, None),
        ("sys.path.append('src')\nimport step", {"src/step.py": ""}, None),
        ("pass", {"code/notes.txt": "not Python ("}, None),
        ("import step", {"src/step.py": ""}, ("statistics.py", 1, "MissingLibrary")),
        ("def plot():\n    from seaborn.x import y", {}, ("statistics.py", 2, "MissingLibrary")),
        ("pass", {"a.py": "\nreturn 1"}, ("a.py", 2, "SyntaxError")),
        ("# %% Cell 1\ndisplay(1)", {}, ("statistics.py", 2, "MissingLibrary")),
        ("# %% Cell 1\ndisplay = print\ndisplay(1)", {}, None),
        ("pass", {"a.txt": "# coding: utf-7"}, ("a.txt", None, "SyntaxError")),
        ("pass", {"a.py": "", "a.so": ""}, ("a.so", None, "ShadowedModule")),
        ("pass", {"json.py": ""}, ("json.py", None, "ShadowedModule")),
        ("pass", {"cgs_job.py": ""}, ("cgs_job.py", None, "ShadowedModule")),
        ("pass", {"pandas/io.py": ""}, ("pandas/io.py", None, "ShadowedModule")),
        ("pass", {"a.py": "", "a/__init__.py": ""}, ("a.py", None, "ShadowedModule")),
    ],
)
def test_python_problem_gives_its_file_and_line(text, files, expected):
    problems = find_problems(Script("python", text, main="statistics.py", files=files), ["pandas"])
    assert [(one.file, one.line, one.code) for one in problems] == ([expected] if expected else [])


def test_sql_is_parsed_but_not_executed(tmp_path):
    def codes(text, modules=("duckdb",)):
        return [problem.code for problem in find_problems(Script("sql", text), modules)]

    assert codes(f"COPY (SELECT 1) TO '{tmp_path}/x'; FROM claims WHERE age > $age") == []
    assert not list(tmp_path.iterdir())
    assert codes("SELECT 1; SELECT FROM WHERE") == ["SyntaxError"]
    assert codes("SELECT 1", []) == ["MissingLibrary"]


def test_lock_must_equal_the_installed_packages(tmp_path, monkeypatch):
    monkeypatch.setattr(libraries, "package_directories", lambda: [tmp_path])
    info = tmp_path / "scikit_learn-1.0.dist-info"
    info.mkdir()
    (info / "METADATA").write_text("Name: Scikit_Learn\nVersion: 1.0\n")
    (info / "RECORD").write_text("sklearn/a.py,,\n_fast.abi3.so,,\nsklearn.libs/b.so,,\n../../bin/c.py,,\n")
    lock = tmp_path / "lock"
    lock.write_text("# six==1\nscikit-learn[all]==1.0 \\\n    --hash=sha256:00\n")
    digest = hashlib.sha256(lock.read_bytes()).hexdigest()
    assert Libraries.load(lock) == Libraries(digest, {"scikit-learn": "1.0"}, {"sklearn", "_fast"})
    for text in ("", "scikit-learn==1.1", "scikit-learn==1.0\nsix==1"):
        lock.write_text(text)
        with pytest.raises(LockError, match="differ"):
            Libraries.load(lock)
