"""Runs the program in `docs/workloads/write.md` that reads a directory, on a trusted host like the pilot's."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING

import tools

if TYPE_CHECKING:
    from pathlib import Path

MANUAL = tools.REPOSITORY / "crates/cgs/tests/command_line/manual"
BLOCK = re.compile(r"^```(\w+) (\w+)[^\n]*\n(.*?)^```$", re.MULTILINE | re.DOTALL)
# A network of its own, since the node has a fixed port, in which all processes end with the first one.
NAMESPACES = ["unshare", "--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
SETUP = """cgs service create --name ada --address 127.0.0.1:8080 --accept virtual-platform
echo 'Count the rows.' | cgs contract create readmissions --file - --text --party ada --allow-unreviewed
cgs room keygen operator.key
cgs contract propose readmissions --trusted-host operator.key.pub --operator Ada --vote
mkdir patients && seq 48211 > patients/readmissions.csv
cgs data provide readmissions patients --to . --allow-trusted-host"""


def blocks(page: str, reader: str) -> list[tuple[str, str]]:
    """Returns language and text of the blocks that this reader types."""
    found = BLOCK.finditer((tools.REPOSITORY / "docs" / page).read_text())
    return [(block[1], block[3]) for block in found if block[2] == reader]


def test_the_clean_room_of_the_tutorial_in_python(installed: tools.Installed, tmp_path: Path) -> None:
    programs = dict(blocks("workloads/write.md", "tutorial"))
    (tmp_path / "program.py").write_text(programs["python"])
    world = (MANUAL / "world.sh").read_text()
    script = f"""unset CGS_PROFILE CGS_PROFILE_DIR GOVERNANCE_PORT XDG_CONFIG_HOME XDG_RUNTIME_DIR
{world}
as reader
{SETUP}
cgs room run readmissions --trusted-host-key operator.key --data-dir . -- {installed.python} "$world/program.py"
cgs event list readmissions --output json > "$world/events.json"
at_the_end
"""
    settings = {"project": str(tools.REPOSITORY), "world": str(tmp_path), "TMPDIR": str(tmp_path)}
    tools.run([*NAMESPACES, "bash", "-c", script], tmp_path, settings)
    events = json.loads((tmp_path / "events.json").read_text())
    assert [event["data"] for event in events] == [{"execution": "started", "workload": "python"}, {"rows": 48211}]
