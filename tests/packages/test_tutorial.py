"""Types `docs/tutorials/three-organisations.md` up to its clean room, whose program is then the one in Python."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING

import tools

if TYPE_CHECKING:
    from pathlib import Path

MANUAL = tools.REPOSITORY / "crates/cgs/tests/command_line/manual"
BLOCK = re.compile(r"^```(\w+) (\w+)[^\n]*\n(.*?)^```$", re.MULTILINE | re.DOTALL)
# A network of its own, since the tutorial has fixed ports, in which all processes end with the first one.
NAMESPACES = ["unshare", "--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
PROGRAM = "cgs data open"


def blocks(page: str, reader: str) -> list[tuple[str, str]]:
    """Returns language and text of the blocks that this reader types."""
    found = BLOCK.finditer((tools.REPOSITORY / "docs" / page).read_text())
    return [(block[1], block[3]) for block in found if block[2] == reader]


def test_the_clean_room_of_the_tutorial_in_python(installed: tools.Installed, tmp_path: Path) -> None:
    commands = "\n".join(text for _, text in blocks("tutorials/three-organisations.md", "reader"))
    before, command, _ = commands.partition(PROGRAM)
    assert command
    programs = dict(blocks("workloads/write.md", "tutorial"))
    (tmp_path / "program.py").write_text(programs["python"])
    world = (MANUAL / "world.sh").read_text()
    script = f"""unset CGS_PROFILE CGS_PROFILE_DIR GOVERNANCE_PORT XDG_CONFIG_HOME XDG_RUNTIME_DIR
{world}
as reader
{before}
{installed.python} "$world/program.py"
cgs --profile cedar event list readmissions --output json > "$world/events.json"
at_the_end
"""
    settings = {"project": str(tools.REPOSITORY), "world": str(tmp_path), "TMPDIR": str(tmp_path)}
    tools.run([*NAMESPACES, "bash", "-c", script], tmp_path, settings)
    events = json.loads((tmp_path / "events.json").read_text())
    assert [event["data"] for event in events] == [{"rows": 48211}]
