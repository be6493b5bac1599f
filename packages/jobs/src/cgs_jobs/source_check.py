"""Finds the faults in a job's code that would waste an approval. None of the code is executed."""

import ast
import io
import math
import re
import sys
import tokenize
import warnings
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from importlib.util import find_spec
from pathlib import Path, PurePosixPath
from typing import Literal

from .inside.cgs_launcher import encode_source
from .model import SPARK_KINDS, Script

_RUNNER_MODULES = {path.stem for path in Path(__file__).with_name("inside").glob("[!_]*.py")}
_BUILT_IN = sys.stdlib_module_names | _RUNNER_MODULES | {"__main__"}
#: The comment that precedes each cell in the script that cgs extracts from a notebook.
_CONTINUED_COMMENT = re.compile(r"^(?=.*--).*\\\r?$", re.MULTILINE)
_CELL = re.compile(r"^# %% Cell (\d+)$", re.MULTILINE)
_IMPORT_ERRORS = {"ImportError", "ModuleNotFoundError", "Exception", "BaseException"}


@dataclass(frozen=True)
class Problem:
    """A reason to refuse a job."""

    file: str
    line: int | None
    code: Literal["SyntaxError", "MissingLibrary", "ShadowedModule", "InvalidSql", "AmbiguousSql"]
    message: str

    def __str__(self) -> str:
        return f"{self.file}, line {self.line}: {self.message}" if self.line else f"{self.file}: {self.message}"


def find_problems(script: Script, modules: Collection[str] | None) -> list[Problem]:
    """Checks a job's files. `modules` lists what the job's environment provides, if that is known."""
    problems = list(misleading_files(script, modules or ()))
    if script.kind == "sql":
        return [*problems, *_check_sql(script, modules)]
    for path, text in script.sources.items():
        if path.endswith(".py"):
            problems += _check_python(path, text, script, modules)
    return problems


def can_parse(script: Script) -> bool:
    """Returns whether this interpreter can check the script's syntax."""
    return script.kind != "spark-sql" and (script.kind != "sql" or find_spec("duckdb") is not None)


def misleading_files(script: Script, modules: Collection[str]) -> Iterator[Problem]:
    """Finds the files that Python or Spark would read differently than a reviewer expects."""
    for path, text in script.sources.items():
        is_spark_sql = script.kind in SPARK_KINDS and not path.endswith(".py")
        if is_spark_sql and (found := _CONTINUED_COMMENT.search(text)):
            message = "Spark would treat the next line as part of this comment. Remove the final backslash"
            yield Problem(path, text.count("\n", 0, found.start()) + 1, "SyntaxError", message)
    for path, text in script.files.items():
        if path.endswith((".so", ".pyc")):
            yield Problem(path, None, "ShadowedModule", "Python would take this file for a compiled module. Rename it")
        elif not path.endswith(".py") and _declares_other_encoding(text):
            yield Problem(path, None, "SyntaxError", "a job's files are UTF-8. Remove the encoding declaration")
    sources = [path for path in script.sources if path.endswith(".py")]
    for path in sources:
        stem = path.removesuffix(".py")
        top = stem.partition("/")[0]
        if path not in script.files:
            # The main script is run and not imported.
            continue
        if top in _BUILT_IN or top in modules:
            owner = "an installed package" if top in modules else "Python or the job runner"
            yield Problem(path, None, "ShadowedModule", f"{owner} already has a module named {top}. Rename yours")
        elif any(other.startswith(f"{stem}/") for other in sources):
            yield Problem(path, None, "ShadowedModule", f"the directory {stem} has the same module name. Rename one")


def _declares_other_encoding(text: str) -> bool:
    """The runner disables such a declaration in a Python file, but must not alter any other file."""
    try:
        return not tokenize.detect_encoding(io.BytesIO(text.encode()).readline)[0].startswith("utf-8")
    except SyntaxError:
        return False


def _check_sql(script: Script, modules: Collection[str] | None) -> Iterator[Problem]:
    if modules is not None and "duckdb" not in modules:
        yield Problem(script.file_name, None, "MissingLibrary", "an SQL job needs duckdb in its environment")
    elif can_parse(script):
        import duckdb  # noqa: PLC0415

        # DuckDB expands statements such as IMPORT DATABASE while it parses them.
        with duckdb.connect(config={"enable_external_access": False, "autoload_known_extensions": False}) as connection:
            try:
                connection.extract_statements(script.text)
            except duckdb.Error as error:
                if isinstance(error, duckdb.ParserException):
                    yield Problem(script.file_name, None, "SyntaxError", " ".join(str(error).rstrip("^ \n").split()))


def _check_python(path: str, text: str, script: Script, modules: Collection[str] | None) -> Iterator[Problem]:
    source = encode_source(text)
    try:
        with warnings.catch_warnings(action="ignore"):
            # Only the compiler finds errors such as a `return` outside a function.
            compile(source, path, "exec", dont_inherit=True)
            tree = ast.parse(source, path)
    except SyntaxError as error:
        cells = _CELL.findall("\n".join(text.split("\n")[: error.lineno]))
        yield Problem(path, error.lineno, "SyntaxError", error.msg + (f" (in cell {cells[-1]})" if cells else ""))
        return
    except (ValueError, RecursionError, MemoryError):
        yield Problem(path, None, "SyntaxError", "Python cannot compile this file")
        return
    if _CELL.match(text):
        yield from _jupyter_calls(path, tree)
    if modules is None:
        return
    known = {*_BUILT_IN, *modules, *_own_modules(path, script)}
    # After a script has extended its search path, it can import code from an input.
    changes = [node.lineno for node in ast.walk(tree) if isinstance(node, ast.Attribute) and _is_search_path(node)]
    last_line = min(changes) if changes and "inputs" in text else math.inf
    for name, line in _required_imports(tree):
        if name not in known and line < last_line:
            known.add(name)
            message = f"the module {name} is neither in the job's environment nor one of its files"
            advice = "The environment ml adds machine learning libraries, and a lock file can add any other"
            if name == "pyspark":
                advice = "To run the job on Spark, choose the engine spark"
            yield Problem(path, line, "MissingLibrary", f"{message}. {advice}")


def _jupyter_calls(path: str, tree: ast.Module) -> Iterator[Problem]:
    """Finds a notebook's calls of `display`, unless the notebook defines or imports that name."""
    nodes = list(ast.walk(tree))
    calls = [node for node in nodes if isinstance(node, ast.Name) and node.id == "display"]
    is_defined = any(
        getattr(node, field, "") in ("display", "*") for node in nodes for field in ("name", "asname", "arg")
    )
    if calls and not is_defined and all(isinstance(node.ctx, ast.Load) for node in calls):
        yield Problem(path, calls[0].lineno, "MissingLibrary", "display exists only in Jupyter. Use print instead")


def _own_modules(importer: str, script: Script) -> Iterator[str]:
    """Returns the names under which one of a job's files may be able to import the others."""
    sources = script.sources
    extends_path = any("sys.path" in text for text in sources.values())
    for path in (PurePosixPath(name.removesuffix(".py")) for name in script.files if name.endswith(".py")):
        yield from path.parts if extends_path else path.parts[:1]
        # A directory that is not a package holds scripts, which find their neighbours when they run as a subprocess.
        if path.parent == PurePosixPath(importer).parent and f"{path.parent}/__init__.py" not in sources:
            yield path.name
    if importer != script.file_name:
        yield script.file_name.removesuffix(".py")


def _is_search_path(node: ast.Attribute) -> bool:
    names = (("sys", "path"), ("sys", "modules"), ("site", "addsitedir"))
    return isinstance(node.value, ast.Name) and (node.value.id, node.attr) in names


def _required_imports(node: ast.AST) -> Iterator[tuple[str, int]]:
    """Returns the top-level module and the line of each import, unless the code allows for a missing module."""
    match node:
        case ast.Import():
            yield from ((alias.name.partition(".")[0], node.lineno) for alias in node.names)
        case ast.ImportFrom(level=0, module=str(module)):
            yield module.partition(".")[0], node.lineno
        case ast.expr():
            pass
        case _ if not _guards_imports(node):
            for child in ast.iter_child_nodes(node):
                yield from _required_imports(child)


def _guards_imports(node: ast.AST) -> bool:
    match node:
        case ast.Try():
            return any(one.type is None or _mentions(one.type, _IMPORT_ERRORS) for one in node.handlers)
        case ast.With():
            return any(_mentions(item, _IMPORT_ERRORS) for item in node.items)
        case ast.If():
            return _mentions(node.test, {"TYPE_CHECKING", "version_info", "platform", "find_spec"})
    return False


def _mentions(node: ast.AST, names: Collection[str]) -> bool:
    return any(getattr(part, "id", getattr(part, "attr", "")) in names for part in ast.walk(node))
