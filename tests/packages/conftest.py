"""Installs the packages once, and runs tests in each language."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

import tools
from scripted import Programs

if TYPE_CHECKING:
    from pathlib import Path


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Leaves the PyTorch workload to `cargo xtask seeds`."""
    if "EVERY_WORKLOAD" not in os.environ:
        deselected = [item for item in items if item.get_closest_marker("pytorch")]
        config.hook.pytest_deselected(items=deselected)
        items[:] = [item for item in items if item not in deselected]


@pytest.fixture(scope="session")
def installed() -> tools.Installed:
    """Returns where the packages are."""
    return tools.installed()


@pytest.fixture
def spark_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Allows for the minutes that Spark takes on a busy machine."""
    monkeypatch.setattr(tools, "LIMIT", 8 * tools.LIMIT)


@pytest.fixture(params=["python", "node"])
def programs(installed: tools.Installed, request: pytest.FixtureRequest, tmp_path: Path) -> Programs:
    """Runs a test in each language."""
    return Programs(installed, str(request.param), tmp_path)
