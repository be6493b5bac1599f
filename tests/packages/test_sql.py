"""Runs the SQL translator's own tests, which need the query engine's libraries."""

from __future__ import annotations

from typing import TYPE_CHECKING

import tools

if TYPE_CHECKING:
    from pathlib import Path


def test_translator(installed: tools.Installed, tmp_path: Path) -> None:
    package = tools.REPOSITORY / "packages/sql"
    tools.run([installed.python, "-m", "pytest", "-q", "-p", "no:cacheprovider", package], tmp_path)
