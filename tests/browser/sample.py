"""The sample contract of `cgs dev --answers`, and the query that the README asks about its tables."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

from approvals import approval
from harness import cgs, running, scratch
from ports import free_port
from servers import REPOSITORY, target

# The libraries may have to be installed first, once for each machine.
START_SECONDS = 180.0
# An answer is released some seconds after its question was charged.
ANSWER_SECONDS = 60.0
# The README's query needs a bound on each person's total. No total in the sample exceeds it.
README_OPTIONS = ("--bound", "spent=0..3400", "--unit", "spent=EUR")


@dataclass
class Sample:
    """A simulation in which Birch asks and Ada reviews."""

    directory: Path
    # The link with which the command tells the user to start, in Birch's web UI.
    link: str

    @property
    def profiles(self) -> Path:
        """The directory of both profiles."""
        return self.directory / "dev/profiles"

    def cgs(self, profile: str, *words: str | Path, stdin: str = "") -> str:
        """Runs a command as a party."""
        return cgs(*words, profiles=self.profiles, profile=profile, stdin=stdin)

    def approve(self, profile: str, *selection: str, reason: str | None = None) -> None:
        """Has a party review an item, and approve it by its digest."""
        shown = self.cgs(profile, "review", *selection)
        self.cgs(profile, *approval(shown), *(["--reason", reason] if reason else []))

    def propose(self, name: str, sql: str, *options: str) -> None:
        """Has Birch propose and approve a query."""
        file = self.directory / f"{name}.sql"
        file.write_text(sql)
        self.cgs("birch", "query", "propose", "sample", file, "--vote", *options)


@contextmanager
def sample(name: str) -> Iterator[Sample]:
    """Starts `cgs dev --answers`."""
    directory = scratch(name)
    log = directory / "dev.log"
    # The environment of the packages has the query engine's libraries.
    path = f"{target() / 'packages/venv/bin'}:{os.environ['PATH']}"
    words: list[str | Path] = ["dev", "--answers", "--dir", directory / "dev", "--port", str(free_port())]
    with patch.dict(os.environ, PATH=path), running(log, *words) as process:
        link = process.wait_for_log(r"Next: birch runs .* ada reviews .*\s+(http://\S+)\n", START_SECONDS)
        yield Sample(directory, link[1])


def readme_query() -> str:
    """Returns the README's first block of SQL."""
    block = re.search(r"^```sql.*\n((?:.*\n)*?)```", (REPOSITORY / "README.md").read_text(), re.MULTILINE)
    assert block, "README.md has no block of SQL"
    return block[1]
