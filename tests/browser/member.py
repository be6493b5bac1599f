"""What a member does in a collaboration. Each front end implements these steps in its own way."""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from harness import cgs, running

START_SECONDS = 180.0


class Member(ABC):
    """An organisation with its own directory, which takes every default unless a step says otherwise."""

    def __init__(self, home: Path, stack: ExitStack) -> None:
        home.mkdir()
        self.name = home.name
        self.home = home
        self.profiles = home / "profiles"
        self.stack = stack
        self.room_options: list[str | Path] = []
        self.code = ""
        """The code that the member reads out by telephone."""

    def ask(self, *words: str | Path) -> Any:  # noqa: ANN401
        """Runs a command as a script would, and returns its JSON output."""
        return json.loads(cgs(*words, "--output", "json", profiles=self.profiles))

    def write(self, name: str, text: str) -> Path:
        file = self.home / name
        file.write_text(text)
        return file

    @contextmanager
    def clean_room(self, contract: str) -> Iterator[None]:
        """Runs a clean room, which only a command can do, and waits until it takes requests."""
        words: list[str | Path] = ["--profile-dir", self.profiles, "room", "run", contract, *self.room_options]
        with running(self.home / f"{contract}.log", *words, directory=self.home) as room:
            room.wait_for_log("ready for", START_SECONDS)
            yield

    @abstractmethod
    def found(self, address: str) -> Path:
        """Creates and opens a service, and returns its node's directory."""

    @abstractmethod
    def request_admission(self) -> Path:
        """Creates the member's keys, and returns the request for a member that can invite it."""

    @abstractmethod
    def admit(self, newcomer: Member, request: Path) -> None:
        """Proposes a member, after comparing its code."""

    @abstractmethod
    def invite(self, newcomer: Member, request: Path) -> Path:
        """Returns the invitation for a member that has been admitted."""

    @abstractmethod
    def join(self, invitation: Path) -> None:
        """Accepts an invitation to a service without a TEE, and keeps the spare key elsewhere."""

    @abstractmethod
    def propose_contract(self, contract: str, purpose: str, text: Path, other: Member) -> None:
        """Proposes a contract in which both members are owners, and whose clean room this member hosts."""

    @abstractmethod
    def complete_contract(self, contract: str, other: Member) -> None:
        """Has both members decide whatever `propose_contract` could not include in its proposal."""

    @abstractmethod
    def propose_annex(self, contract: str, annex: str, text: Path) -> None: ...

    @abstractmethod
    def review(self) -> str:
        """Approves everything that waits for the member, and returns what it has read."""

    @abstractmethod
    def provide_data(self, contract: str, file: Path) -> None:
        """Provides or refreshes a table for jobs, shares its columns, trusts the host and delivers the file."""

    @abstractmethod
    def publish_table(self, contract: str, file: Path) -> None:
        """Publishes a table for queries, trusts the host and delivers the file."""

    @abstractmethod
    def refresh_table(self, contract: str, file: Path) -> None: ...

    @abstractmethod
    def propose_job(self, contract: str, script: Path, inputs: list[str], runs: int) -> None:
        """Proposes and approves a job that can also read later versions of its inputs, each an OWNER/NAME."""

    @abstractmethod
    def run_job(self, contract: str, job: str) -> None:
        """Starts a run, and waits until its output is ready for review."""

    @abstractmethod
    def propose_query(self, contract: str, sql: Path) -> None:
        """Proposes a query, with the file's name as its title."""

    @abstractmethod
    def run_query(self, contract: str, query: str) -> None:
        """Runs a query, and waits until its answer is ready for review."""

    @abstractmethod
    def add_party(self, contract: str, party: Member) -> None:
        """Proposes the contract's next version, with another owner."""

    @abstractmethod
    def propose_token_key(self, change: str) -> None:
        """Proposes to `enable` or to `rotate` the key that signs tokens, and votes for that."""

    @abstractmethod
    def withdraw_consent(self, contract: str) -> None: ...

    @abstractmethod
    def remove_data(self, contract: str, name: str) -> None: ...

    @abstractmethod
    def inbox(self) -> list[str]:
        """Returns the sentences in which the front end lists the member's tasks and notices."""
