"""Runs the SQL translator. The arguments are the folder of its sources, and the path of `sqlglot/__init__.py`."""

import importlib.util
import runpy
import sys

sources, sqlglot = sys.argv[1:]
del sys.argv[1:]
sys.path.insert(0, sources)

# sqlglot can be in another environment, whose other packages must not replace this Python's pinned versions.
spec = importlib.util.spec_from_file_location("sqlglot", sqlglot)
if spec is None or spec.loader is None:
    sys.exit(f"cannot load {sqlglot}")
sys.modules["sqlglot"] = importlib.util.module_from_spec(spec)
spec.loader.exec_module(sys.modules["sqlglot"])

runpy.run_module("cgs_sql", run_name="__main__")
