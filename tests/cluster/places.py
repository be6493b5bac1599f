"""Files of the repository and of the tests."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

REPOSITORY = Path(__file__).resolve().parents[2]


def target() -> Path:
    """Returns the directory for files of the tests."""
    return Path(os.environ.get("CARGO_TARGET_DIR", REPOSITORY / "target"))


def binary() -> Path:
    """Returns the program under test."""
    return Path(os.environ.get("CGS_BIN", target() / "debug/cgs")).resolve()


def node_binary() -> Path:
    """Returns the binary that runs nodes."""
    return Path(os.environ.get("CGS_NODE_BIN", binary())).resolve()


def sidecar_binary() -> Path:
    """Returns the binary that runs sidecars."""
    return Path(os.environ.get("CGS_SIDECAR_BIN", binary())).resolve()


def scratch(name: str) -> Path:
    """Creates an empty directory in `CGS_SCRATCH`, or else in `target/suites`."""
    directory = Path(os.environ.get("CGS_SCRATCH") or target() / "suites") / name
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    return directory.resolve()
