"""Approves what `cgs review` has shown."""

import re
import shlex


def approval(shown: str) -> list[str]:
    """Returns the arguments that approve the only item in the output of a `cgs review` without a terminal."""
    commands = re.findall(r"^to approve: (.*)$", shown, re.MULTILINE)
    assert len(commands) == 1, f"expected one item that can be approved:\n{shown}"
    words = shlex.split(commands[0])
    return words[words.index("review") :]
