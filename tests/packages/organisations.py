"""Organisations that share no files or profiles, and answer the questions of cgs on a terminal."""

from __future__ import annotations

import json
import os
import pty
import re
import select
import shlex
import shutil
import signal
import subprocess
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

import tools
from approvals import approval
from ports import free_port
from servers import Server, wait_until

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

HOST = "helio"
TRUST = "--accept virtual-platform"
PATIENTS = "patient,ward\n" + "".join(f"p{n},{'heart' if n % 3 else 'lungs'}\n" for n in range(600))
CLAIMS = "patient,amount\n" + "".join(f"p{n},{n % 300}\n" for n in range(300, 900))


@dataclass
class Organisation:
    """One party's working directory and profile."""

    home: Path
    codes: dict[str, str]
    """The codes that the members read out by telephone, by name."""
    started: list[subprocess.Popen[bytes]] = field(default_factory=list)
    delivers: bool = False
    """Whether the organisation agrees to deliver its files through the service's machine."""

    @property
    def environment(self) -> dict[str, str]:
        """The variables of the organisation's commands."""
        path = f"{tools.CGS.parent}:{os.environ['PATH']}:{tools.BWRAP.parent}"
        return os.environ | tools.COMPILED | {"XDG_CONFIG_HOME": str(self.home / ".config"), "PATH": path}

    def spawn(self, command: str, stdin: int, stdout: int, stderr: int) -> subprocess.Popen[bytes]:
        """Starts a command of cgs, which includes the word `cgs`."""
        words = shlex.split(command)
        process = subprocess.Popen(
            words, cwd=self.home, env=self.environment, stdin=stdin, stdout=stdout, stderr=stderr
        )
        self.started.append(process)
        return process

    def run(self, command: str, code: int = 0) -> str:
        """Runs a command without a terminal, and returns all its output."""
        process = self.spawn(command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        said = process.communicate(timeout=tools.LIMIT)[0].decode()
        assert process.returncode == code, f"{command}:\n{said}"
        return said

    def json(self, command: str) -> Any:  # noqa: ANN401
        """Runs a command that must succeed, and returns its JSON output."""
        process = self.spawn(f"{command} --output json", subprocess.DEVNULL, subprocess.PIPE, subprocess.PIPE)
        said, errors = process.communicate(timeout=tools.LIMIT)
        assert process.returncode == 0, f"{command}:\n{errors.decode()}"
        return json.loads(said)

    def approve(self, selection: str) -> str:
        """Reviews an item without a terminal, and approves it by its digest."""
        return self.run(shlex.join(["cgs", *approval(self.run(f"cgs review {selection}"))]))

    def type(self, command: str, decide: Callable[[str], str] = lambda _: "approve", code: int = 0) -> str:
        """Runs a command on a terminal. Says yes unless `delivers` applies, and lets `decide` answer what was shown."""
        keyboard, terminal = pty.openpty()
        process = self.spawn(command, stdin=terminal, stdout=terminal, stderr=terminal)
        os.close(terminal)
        said = b""
        decided = 0
        with suppress(OSError):
            while select.select([keyboard], [], [], 2 * tools.LIMIT)[0] and (more := os.read(keyboard, 65536)):
                said += more
                question = said.rpartition(b"\n")[2].decode(errors="replace")
                if caller := re.search(r"code that (\w+) reads to you: $", question):
                    os.write(keyboard, f"{self.codes[caller[1]]}\n".encode())
                elif question.endswith("deleted files [y/N] "):
                    os.write(keyboard, b"y\n" if self.delivers else b"n\n")
                elif question.endswith("[y/N] "):
                    os.write(keyboard, b"y\n")
                elif question.startswith("Removable drive for your spare key") and question.endswith(": "):
                    drive = self.home.parent / "drives" / self.home.name
                    drive.mkdir(parents=True, exist_ok=True)
                    os.write(keyboard, f"{drive}\n".encode())
                elif question.endswith("/LATER]: "):
                    os.write(keyboard, f"{decide(said[decided:].decode())}\n".encode())
                    decided = len(said)
                elif re.search(r"^(Reason|Message for the requester).*: $", question):
                    os.write(keyboard, b"not as agreed\n")
        os.close(keyboard)
        text = said.decode().replace("\r\n", "\n")
        assert process.wait(tools.LIMIT) == code, f"{command}:\n{text}"
        if own := re.search(r"^(?:your )?code: +(\S+)", text, re.MULTILINE):
            self.codes[self.home.name] = own[1]
        return text

    def start(self, command: str, ready: str) -> tuple[subprocess.Popen[bytes], Path]:
        """Starts a command that keeps running, and waits until its log contains `ready`."""
        log = self.home / f"{len(self.started)}.log"
        server = Server(shlex.split(command), log, self.home, self.environment)
        self.started.append(server)
        server.wait_for_log(re.escape(ready), 3 * tools.LIMIT)
        return server, log


@dataclass
class Partners:
    """All organisations, which are created when they are first named."""

    directory: Path
    address: str = field(default_factory=lambda: f"127.0.0.1:{free_port()}")
    codes: dict[str, str] = field(default_factory=dict)
    known: dict[str, Organisation] = field(default_factory=dict)

    def __getitem__(self, name: str) -> Organisation:
        if name not in self.known:
            (self.directory / name).mkdir()
            self.known[name] = Organisation(self.directory / name, self.codes)
        return self.known[name]

    def send(self, pattern: str, to: str) -> int:
        """Copies the other organisations' files that `to` lacks, and returns their number."""
        home = self[to].home
        new = [file for file in self.directory.glob(f"*/{pattern}") if not (home / file.name).exists()]
        for file in new:
            # A running clean room must not find half a file.
            shutil.copy(file, home / "arriving")
            (home / "arriving").rename(home / file.name)
        return len(new)

    def found(self, *members: str) -> None:
        """Creates the service, and has these members join it."""
        self[HOST].type(f"cgs service create --name {HOST} --address {self.address}")
        for name in members:
            self[name].type(f"cgs join --name {name}")
        self.send("???*.pem", HOST)
        self[HOST].type(f"cgs member invite {' '.join(f'{name}.pem' for name in members)}")
        for name in members:
            self.send(f"{name}-invitation.json", name)
            self[name].type(f"cgs join {name}-invitation.json")

    def propose(self, contract: str, purpose: str) -> None:
        """Proposes a contract whose owners are ada and birch."""
        (self[HOST].home / "text.md").write_text("Only totals leave the clean room.\n")
        owners = "--owner ada --owner birch"
        self[HOST].run(f"cgs contract propose {contract} --file text.md --for {purpose} {owners} --host-here --vote")

    def cut_power(self) -> None:
        """Kills the host's node and clean rooms with all their children, so that none of them can clean up."""
        home = self[HOST].home
        [supervisor] = home.glob(".config/cgs/.rooms/*/supervisor.pid")
        pending = [int(file.read_text()) for file in (supervisor, home / "service/node.pid")]
        parents = running_processes()
        killed = set()
        while pending:
            killed.add(process := pending.pop())
            pending += [child for child, parent in parents.items() if parent == process]
            with suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
        wait_until("the host's processes have exited", lambda: killed.isdisjoint(running_processes()))


def running_processes() -> dict[int, int]:
    """Returns the parent of each process. A zombie counts for as long as its other threads can hold files."""
    parents = {}
    for process in filter(lambda entry: entry.name.isdigit(), Path("/proc").iterdir()):
        with suppress(OSError, ValueError):
            state, parent, *others = (process / "stat").read_text().rpartition(") ")[2].split()
            threads = int(others[15])
            if state != "Z" or threads > 1:
                parents[int(process.name)] = int(parent)
    return parents


@contextmanager
def partners(directory: Path) -> Iterator[Partners]:
    """Stops everything that the organisations have started."""
    all_of_them = Partners(directory)
    try:
        yield all_of_them
    finally:
        running = [one for home in all_of_them.known.values() for one in home.started if one.poll() is None]
        for process in running:
            process.send_signal(signal.SIGINT)
        for process in running:
            process.wait(tools.LIMIT)
        if (directory / HOST / ".config/cgs/.rooms").exists():
            all_of_them[HOST].run("cgs room stop")
        if (directory / HOST / "service/node.pid").exists():
            all_of_them[HOST].run("cgs service stop")
