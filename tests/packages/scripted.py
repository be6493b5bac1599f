"""A sidecar or agent that plays a script, and programs that ask it in each language."""

from __future__ import annotations

import json
import ssl
import threading
import time
from contextlib import contextmanager
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    import tools

    Answer = tuple[int, bytes] | bytes | None


@dataclass
class Sidecar:
    """Answers in the order of its script: a status with a body, all bytes, or `None` to close the connection."""

    script: list[Answer]
    seen: list[tuple[str, str, bytes]] = field(default_factory=list)
    """Method, path and body of the requests."""
    processes: list[str | None] = field(default_factory=list)
    """The sidecar process that each request has named."""
    elsewhere: str = ""
    """URL to which its answers redirect."""
    settings: dict[str, str] = field(default_factory=dict)
    left: threading.Event = field(default_factory=threading.Event)
    """Set once a program has closed its connection before the end of an answer."""

    def paths(self) -> list[str]:
        """Returns the paths of the requests, without their parameters."""
        return [path.partition("?")[0] for _, path, _ in self.seen]


def refusal(code: str) -> bytes:
    """Returns the body of an error."""
    return json.dumps({"error": {"code": code, "message": "no"}}).encode()


class Handler(BaseHTTPRequestHandler):
    """Plays the script of its sidecar, whose last answer is repeated."""

    sidecar: Sidecar

    def do_POST(self) -> None:
        """Answers."""
        body = self.rfile.read(int(self.headers.get("content-length") or 0))
        self.sidecar.seen.append((self.command, self.path, body))
        self.sidecar.processes.append(self.headers["x-cgs-sidecar-process"])
        script = self.sidecar.script
        answer = script.pop(0) if len(script) > 1 else script[0]
        if answer is None:
            return
        if isinstance(answer, bytes):
            self.wfile.write(answer)
            return
        if answer is LEFT and not self.sidecar.left.wait(2):
            answer = (200, b'{"value": "still there"}')
        if answer is SLOW:
            time.sleep(0.5)
        self.send_response(answer[0])
        self.send_header("content-length", str(len(answer[1]) + (answer == CUT)))
        if self.sidecar.elsewhere:
            self.send_header("location", self.sidecar.elsewhere + self.path)
        self.end_headers()
        try:
            self.wfile.write(answer[1])
        except OSError:
            self.sidecar.left.set()

    do_GET = do_PUT = do_CONNECT = do_POST

    def log_message(self, *_: object) -> None:
        """Says nothing."""


READY = (200, b"{}")
CUT = (200, b'{"left": {"privacy": 500}')
"""An answer of which the last byte is missing."""


LEFT = (200, b'{"value": "left"}')
"""An answer of its own if the program has closed its earlier connection."""

SLOW = (200, b'{"value": []}')
"""An answer after half a second."""


@contextmanager
def sidecar(*script: Answer, certificate: Path | None = None) -> Iterator[Sidecar]:
    """Starts a sidecar with a script. It speaks TLS if it has a certificate, whose key is in the same file."""
    played = Sidecar(list(script))
    with ThreadingHTTPServer(("127.0.0.1", 0), type("Playing", (Handler,), {"sidecar": played})) as server:
        if certificate is not None:
            context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            context.load_cert_chain(certificate)
            server.socket = context.wrap_socket(server.socket, server_side=True)
        # The server ends at the end of an interval.
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        played.settings["GOVERNANCE_PORT"] = str(server.server_port)
        scheme = "http" if certificate is None else "https"
        played.settings["CGS_AGENT_URL"] = f"{scheme}://127.0.0.1:{server.server_port}"
        yield played
        server.shutdown()


# Prints the result of a call, or its error.
CALL = {
    "python": """
import io, json
from cgs import CgsError, CleanRoom, Member
try:
    room = CleanRoom(wait=30)
    print(json.dumps(CALL))
except (CgsError, OSError, TypeError, ValueError) as error:
    print(error)
""",
    "node": """
import { CleanRoom, Member } from "cgs";
try {
  const room = new CleanRoom(undefined, { wait: 30 });
  console.log(JSON.stringify(CALL ?? null));
} catch (error) {
  console.log(error.message);
}
""",
}


@dataclass(frozen=True)
class Programs:
    """Runs calls in one language."""

    installed: tools.Installed
    language: str
    directory: Path

    def call(self, played: Sidecar, python: str, node: str) -> str:
        """Returns what a call has printed."""
        program = CALL[self.language].replace("CALL", python if self.language == "python" else node)
        return self.installed.run(program, self.language, self.directory, played.settings).strip()
