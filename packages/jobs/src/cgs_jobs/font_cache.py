"""Builds matplotlib's font list once, because every run would otherwise parse all fonts in its empty home directory."""

import io
import json
from dataclasses import replace

from .archive import read_log
from .execution import execute
from .model import Limits, Outcome, Script
from .sandbox import Sandbox

_SCRIPT = """
import json, pathlib, matplotlib.font_manager
lists = pathlib.Path(matplotlib.get_cachedir()).glob("fontlist-*.json")
print(json.dumps({str(path.relative_to(path.cwd())): path.read_text() for path in lists}))
"""


def with_font_cache(sandbox: Sandbox) -> Sandbox:
    """Returns a sandbox whose runs start with the font list, unless matplotlib is missing.

    The list comes from a run without inputs or a job's code, so it carries nothing from one job to another.
    """
    archive = io.BytesIO()
    record = execute(Script("python", _SCRIPT), {}, Limits(seconds=60), archive, sandbox=sandbox)
    if record.outcome is not Outcome.SUCCEEDED or record.notes:
        return sandbox
    return replace(sandbox, caches=json.loads(read_log(archive, "stdout.txt")))
