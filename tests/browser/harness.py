"""Services with the page of each party, and the browser that visits them."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from playwright.sync_api import Browser, sync_playwright

import servers
from approvals import approval
from ports import free_port
from servers import Server, binary, start_node
from watchdog import watched

# Processor time of `slowness` on an idle processor of 2 GHz.
USUAL_SECONDS = 0.13
# Otherwise the browser calls servers of its maker.
QUIET = ["--disable-quic", "--disable-background-networking", "--disable-component-update", "--disable-sync"]

# Otherwise a processor imitates a graphics card. Only pictures need its smooth letters.
WITHOUT_GRAPHICS = ["--disable-gpu", "--disable-software-rasterizer"]

# Ids of the processes in the background.
RUNNING: set[int] = set()


def scratch(name: str) -> Path:
    """Creates an empty directory for a browser test."""
    return servers.scratch(f"browser-{name}")


def cgs(*words: str | Path, profiles: Path | None = None, profile: str | None = None, stdin: str = "") -> str:
    """Runs a command to its end, and returns its output."""
    line: list[str | Path] = [binary(), *words]
    if profiles:
        line += ["--profile-dir", profiles]
    if profile:
        line += ["--profile", profile]
    done = subprocess.run(line, input=stdin, capture_output=True, text=True, timeout=60, check=False)
    assert done.returncode == 0, f"{' '.join(map(str, line))} ended with {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


def running(log: Path, *words: str | Path, directory: Path | None = None) -> AbstractContextManager[Server]:
    """Runs a command in the background until the end of the block. The test fails if the command exits earlier."""
    return _kept_running(Server([binary(), *words], log, directory))


@contextmanager
def _kept_running(server: Server) -> Iterator[Server]:
    RUNNING.add(server.pid)
    with server, watched(server, server.log):
        try:
            yield server
        finally:
            RUNNING.discard(server.pid)


def processor_seconds() -> float:
    """Returns the processor time of all processes in the background. Unlike other times, load does not change it."""
    # The clock of another process, as clock_getcpuclockid(3) names it.
    return sum(time.clock_gettime(~process << 3 | 2) for process in RUNNING)


def slowness(clock: Callable[[], float] = time.process_time) -> float:
    """Returns how many times longer than usual the same work takes on `clock` here and now, at least 1."""
    before = clock()
    for number in range(1_000_000):
        number * number % 7
    return max(1.0, (clock() - before) / USUAL_SECONDS)


@dataclass
class Consortium:
    """The service of `cgs demo`: an accepted contract, a finished run with a result, and a withdrawn consent."""

    directory: Path
    stack: ExitStack
    pages: dict[str, str] = field(default_factory=dict)

    @property
    def profiles(self) -> Path:
        """The directory of the three profiles."""
        return self.directory / "profiles"

    @property
    def endpoint(self) -> str:
        """The address of the node."""
        interfaces = json.loads((self.directory / "node/node.json").read_text())["network"]["rpc_interfaces"]
        return f"https://{interfaces['primary_rpc_interface']['bind_address']}"

    def page(self, profile: str) -> str:
        """Returns the address of the page of a party. The first call starts its agent."""
        if profile not in self.pages:
            self.pages[profile] = self.stack.enter_context(agent(self.profiles, profile))
        return self.pages[profile]

    def cgs(self, profile: str, *words: str | Path, stdin: str = "") -> str:
        """Runs a command as a party."""
        return cgs(*words, profiles=self.profiles, profile=profile, stdin=stdin)

    def approve(self, profile: str, *selection: str, reason: str | None = None) -> None:
        """Has a party review an item, and approve it by its digest."""
        shown = self.cgs(profile, "review", *selection)
        self.cgs(profile, *approval(shown), *(["--reason", reason] if reason else []))


@contextmanager
def agent(profiles: Path, profile: str | None = None) -> Iterator[str]:
    """Starts an agent, and returns the address of its page."""
    profiles.mkdir(parents=True, exist_ok=True)
    address = f"127.0.0.1:{free_port()}"
    log = profiles.parent / f"agent-{profile}.log"
    words: list[str | Path] = ["--profile-dir", profiles, *(["--profile", profile] if profile else [])]
    with running(log, *words, "agent", "serve", "--address", address) as process:
        process.wait_for_url(f"http://{address}/ready")
        yield f"http://{address}/ui"


@contextmanager
def user_interface(profiles: Path, profile: str | None = None) -> Iterator[str]:
    """Runs `cgs ui`, and returns the address that opens the page in one browser."""
    profiles.mkdir(parents=True, exist_ok=True)
    log = profiles.parent / f"ui-{profile or profiles.name}.log"
    words: list[str | Path] = ["--profile-dir", profiles, *(["--profile", profile] if profile else [])]
    with running(log, *words, "ui", "--no-browser") as process:
        yield process.wait_for_log(r"http://\S+")[0]


@cache
def finished_demonstration() -> Path:
    """Runs the demonstration, once for all tests of a run, and returns its directory."""
    directory = scratch("demonstration") / "demo"
    cgs("demo", "--fast", "--dir", directory)
    return directory


@contextmanager
def demonstration(name: str) -> Iterator[Consortium]:
    """Starts the node of the demonstration again, from a copy. One runs at a time, since all have the same address."""
    directory = scratch(name) / "demo"
    shutil.copytree(finished_demonstration(), directory)
    with ExitStack() as stack, node(directory / "node"):
        consortium = Consortium(directory, stack)
        # A copied profile does not confirm a restart automatically.
        for profile in ("helio", "ada-hospital", "birch"):
            consortium.cgs(profile, "member", "confirm-restart")
        yield consortium


@contextmanager
def node(directory: Path) -> Iterator[str]:
    """Runs the node of a directory, and returns its address once it serves."""
    interfaces = json.loads((directory / "node.json").read_text())["network"]["rpc_interfaces"]
    address = f"https://{interfaces['primary_rpc_interface']['bind_address']}"
    with _kept_running(start_node(directory, directory / "node.log", binary())) as process:
        process.wait_for_url(f"{address}/node/network")
        yield address


@contextmanager
def chromium(*options: str) -> Iterator[Browser]:
    """Starts the browser that `CGS_CHROMIUM` names, or the one on the path."""
    program = os.environ.get("CGS_CHROMIUM") or shutil.which("chromium") or shutil.which("google-chrome")
    assert program, "Chromium is not installed, and CGS_CHROMIUM names none"
    with sync_playwright() as playwright:
        # Chromium refuses to start as root with its sandbox.
        browser = playwright.chromium.launch(
            executable_path=program, args=[*QUIET, *options], chromium_sandbox=os.geteuid() != 0
        )
        yield browser
        browser.close()


@dataclass
class CleanRoom:
    """The local port of a clean room."""

    address: str

    def call(self, method: str, path: str, content: object = None) -> dict[str, Any]:
        """Sends a request that has to succeed, and returns the answer."""
        body = None if content is None else json.dumps(content).encode()
        request = urllib.request.Request(self.address + path, body, {"content-type": "application/json"}, method=method)
        try:
            with urllib.request.urlopen(request, timeout=10) as answer:
                text = answer.read()
        except urllib.error.HTTPError as why:
            raise AssertionError(f"{method} {path}: {why.code} {why.read().decode()}") from None
        answered: dict[str, Any] = json.loads(text or b"{}")
        return answered


@contextmanager
def clean_room(consortium: Consortium, contract: str) -> Iterator[CleanRoom]:
    """Starts a clean room of a contract, with the evidence of the demonstration."""
    node, room = consortium.directory / "node", consortium.directory / "clean-room"
    log, address = room / "again.log", f"http://127.0.0.1:{(port := free_port())}"
    words: list[str | Path] = ["--endpoint", consortium.endpoint, "--service-cert", node / "service_cert.pem"]
    words += ["--contract", contract, "--attestation-report", room / "attestation.json", "--port", str(port)]
    with running(log, "sidecar", *words) as process:
        process.wait_for_url(f"{address}/ready")
        yield CleanRoom(address)
