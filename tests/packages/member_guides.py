"""Types a guide that continues from the pilot, with a directory and a terminal for each organisation."""

from __future__ import annotations

import re
import shutil
import subprocess
from typing import TYPE_CHECKING

import tools
from organisations import CLAIMS, HOST, PATIENTS

if TYPE_CHECKING:
    from organisations import Partners


def follow(page: str, partners: Partners) -> str:
    """Sets up the pilot's members and files, types every block of a page in `docs/members`, and returns the output."""
    partners.found("ada", "birch")
    (partners[HOST].home / "study.md").write_text("Only totals for whole wards leave the clean room.\n")
    (partners["ada"].home / "patients.csv").write_text(PATIENTS)
    (partners["birch"].home / "claims.csv").write_text(CLAIMS)
    text = (tools.REPOSITORY / "docs/members" / page).read_text()
    said: list[str] = []
    for fence, block in re.findall(r"^```([^\n]*)\n(.*?)^```$", text, re.MULTILINE | re.DOTALL):
        match fence.split():
            case ["sh", who, "sample"]:
                subprocess.run(["sh", "-ec", block], cwd=partners[who].home, check=True)
            case ["sh", who]:
                for command in block.replace("\\\n", "").splitlines():
                    said.append(type_command(command, who, partners))
                    print(f"{who}$ {command}\n{said[-1]}")
            case [_, who, file]:
                (partners[who].home / file.removeprefix("file=")).write_text(block)
            case ["text"]:
                assert block in said[-1]
            case _:
                raise AssertionError(fence)
    return "".join(said)


def type_command(command: str, who: str, partners: Partners) -> str:
    """Runs one command. A clean room first receives the encrypted files, and keeps running."""
    if not command.startswith("cgs room run"):
        return partners[who].type(command)
    home = partners[who].home
    partners.send("*.age", who)
    for parts in list(partners.directory.glob("*/*.parts")):
        if not (home / parts.name).exists():
            shutil.copytree(parts, home / parts.name)
    _, log = partners[who].start(command, "ready for")
    return log.read_text()
