"""A member that types commands at a terminal, and answers their questions."""

from __future__ import annotations

import io
import os
import pty
import re
import shlex
import subprocess
from contextlib import suppress
from pathlib import Path

from harness import cgs
from member import Member
from onboarding import stop_services
from servers import binary

CODE = r"(?:[0-9a-f]{4}-){5}[0-9a-f]{4}"


class TerminalMember(Member):
    def type(self, command: str, code: str = "") -> str:
        """Runs a command on a terminal, and returns all that it has shown. `code` is what a newcomer reads out."""
        drive = self.home / "drive"
        drive.mkdir(exist_ok=True)
        answers = {
            r"code that \w+ reads to you: $": code,
            r"^Removable drive for your spare key.*: $": str(drive),
            r"/LATER\]: $": "approve",
            r"\[y/N\] $": "y",
        }
        keyboard, terminal = pty.openpty()
        words: list[str | Path] = [binary(), *shlex.split(command)]
        environment = os.environ | {"CGS_PROFILE_DIR": str(self.profiles)}
        process = subprocess.Popen(
            words, cwd=self.home, env=environment, stdin=terminal, stdout=terminal, stderr=terminal
        )
        os.close(terminal)
        shown = b""
        # Reading fails once the command has closed the terminal.
        with (self.home / "terminal.log").open("ab", 0) as log, io.FileIO(keyboard, "r+") as keys, suppress(OSError):
            log.write(f"$ cgs {command}\n".encode())
            while more := keys.read(65536):
                log.write(more)
                shown += more
                line = shown.rpartition(b"\n")[2].decode(errors="replace")
                for question, answer in answers.items():
                    if re.search(question, line):
                        keys.write(f"{answer}\n".encode())
        text = shown.decode().replace("\r\n", "\n")
        assert process.wait() == 0, f"cgs {command}:\n{text}"
        return text

    def found(self, address: str) -> Path:
        node = self.home / "service"
        self.stack.callback(stop_services, node)
        self.type(f"service create --name {self.name} --address {address}")
        return node

    def request_admission(self) -> Path:
        self.code = re.findall(CODE, self.type(f"join --name {self.name}"))[0]
        return self.home / f"{self.name}.pem"

    def admit(self, newcomer: Member, request: Path) -> None:
        self.type(f"member invite {request}", newcomer.code)

    def invite(self, newcomer: Member, request: Path) -> Path:
        invitation = self.home / f"{newcomer.name}-invitation.json"
        # The first command has written the invitation, unless other members had to vote.
        if not invitation.exists():
            self.admit(newcomer, request)
        return invitation

    def join(self, invitation: Path) -> None:
        self.type(f"join {invitation}")

    def propose_contract(self, contract: str, purpose: str, text: Path, other: Member) -> None:
        owners = f"--owner {self.name} --owner {other.name}"
        self.type(f"contract propose {contract} --file {text} --for {purpose} {owners} --host-here --vote")

    def complete_contract(self, contract: str, other: Member) -> None:
        """The proposal has included the policy."""

    def propose_annex(self, contract: str, annex: str, text: Path) -> None:
        self.type(f"document create {annex} --contract {contract} --file {text}")
        self.type(f"document propose {annex} --vote")

    def review(self) -> str:
        return self.type("review")

    def provide_data(self, contract: str, file: Path) -> None:
        self.type(f"data provide {contract} {file}")

    publish_table = refresh_table = provide_data

    def propose_job(self, contract: str, script: Path, inputs: list[str], runs: int) -> None:
        later = " ".join(f"--later-versions {name}" for name in inputs)
        self.type(f"job propose {contract} {script} --runs {runs} {later} --vote")

    def run_job(self, contract: str, job: str) -> None:
        self.type(f"job run {contract} {job} --wait")

    def propose_query(self, contract: str, sql: Path) -> None:
        self.type(f"query propose {contract} {sql} --title {sql.stem} --vote")

    def run_query(self, contract: str, query: str) -> None:
        self.type(f"query run {contract} {query} --review")

    def add_party(self, contract: str, party: Member) -> None:
        self.type(f"contract amend {contract} --add-owner {party.name} --vote")

    def propose_token_key(self, change: str) -> None:
        self.type(f"oidc {change} --vote")

    def withdraw_consent(self, contract: str) -> None:
        self.type(f"consent withdraw {contract}")

    def remove_data(self, contract: str, name: str) -> None:
        self.type(f"data remove {contract} {name}")

    def inbox(self) -> list[str]:
        """Omits the header, and the indented command below each sentence."""
        return re.findall(r"^(?!service:|you:|inbox:)\S.*", cgs("status", profiles=self.profiles), re.MULTILINE)
