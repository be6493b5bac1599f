"""Shows the progress of the check, and collects its results in one JSON document."""

import base64
import contextlib
import json
import platform
import re
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, TextIO

from programs import CheckError

MAX_LOG_LINES = 2000
PRIVATE_KEY = re.compile(r"-----BEGIN [A-Z ]*PRIVATE KEY-----.*?-----END [A-Z ]*PRIVATE KEY-----")
# A node that fails to fetch its certificate logs the chip ID before this script has seen a report. The ID has 128 hex
# digits, or 16 in a certificate URL or file name for a Turin processor.
CHIP_ID = re.compile(r"[0-9a-f]{128}|(?<=/Turin/)[0-9a-f]{16}", re.IGNORECASE)


@dataclass(frozen=True)
class Evidence:
    """A node's attestation report (AMD 56860, "ATTESTATION_REPORT"). `cgs service verify` checks its signature."""

    quote: dict[str, Any]
    raw: bytes

    @classmethod
    def from_quote(cls, quote: dict[str, Any]) -> "Evidence":
        """Reads the response to `GET /node/quotes/self`."""
        if quote["format"] != "AMD_SEV_SNP_v1":
            raise CheckError(f"the node's evidence has the format {quote['format']}, so the node is not on SEV-SNP")
        return cls(quote, base64.b64decode(quote["raw"]))

    @property
    def measurement(self) -> str:
        return self.raw[0x90:0xC0].hex()

    @property
    def chip_id(self) -> str:
        return self.raw[0x1A0:0x1E0].hex()

    @property
    def is_signed_by_vlek(self) -> bool:
        """Whether the cloud provider's key signed the report, instead of the chip's own key."""
        return self._integer(0x48, 4) >> 2 & 7 == 1

    def summary(self) -> dict[str, Any]:
        """Returns the fields that describe the platform without identifying the machine."""
        version = self._integer(0, 4)
        build, minor, major = self.raw[0x1E8:0x1EB]
        cpuid = dict(zip(("family", "model", "stepping"), self.raw[0x188:0x18B], strict=True))
        return {
            "reportVersion": version,
            "processor": cpuid if version >= 3 else None,
            "firmware": f"{major}.{minor}.{build}",
            "reportedTcb": f"{self._integer(0x180, 8):016x}",
            "committedTcb": f"{self._integer(0x1E0, 8):016x}",
            "signingKey": "VLEK" if self.is_signed_by_vlek else "VCEK",
            "vmpl": self._integer(0x30, 4),
            "guestPolicy": f"{self._integer(0x08, 8):#x}",
            "platformInfo": f"{self._integer(0x40, 8):#x}",
            "measurement": self.measurement,
            "hostData": self.raw[0xC0:0xE0].hex(),
            "hasUvmEndorsement": bool(self.quote.get("uvm_endorsements")),
        }

    def describe(self) -> str:
        """Returns the processor model and the firmware versions in one line."""
        summary = self.summary()
        model = "of an unreported model"
        if cpuid := summary["processor"]:
            model = "family {family:#x}, model {model:#x}, stepping {stepping}".format(**cpuid)
        return f"processor {model}; SEV firmware {summary['firmware']}; TCB version {summary['reportedTcb']}"

    def _integer(self, offset: int, size: int) -> int:
        return int.from_bytes(self.raw[offset : offset + size], "little")


class Report:
    """The results so far. `facts` holds the top-level fields of the document."""

    def __init__(self, *, include_chip_id: bool) -> None:
        self.facts: dict[str, Any] = {
            "format": 2,
            "result": "failed",
            "guarantee": None,
            "startedAt": datetime.now(UTC).isoformat(timespec="seconds"),
            "mode": None,
            "protection": None,
            "keysSurviveRestart": None,
            "writeMilliseconds": None,
            "versions": {"python": platform.python_version()},
            "machine": describe_machine(),
            "evidence": [],
        }
        self._include_chip_id = include_chip_id
        self._chip_ids: set[str] = set()
        self._steps: list[dict[str, Any]] = []
        self._reasons: list[str] = []

    @property
    def holds(self) -> bool:
        """Whether every step has run, and nothing counts against the guarantee."""
        return self.facts["result"] == "passed" and not self._reasons

    @property
    def has_reasons(self) -> bool:
        return bool(self._reasons)

    def verdict(self) -> str:
        return "holds" if self.holds else "does not hold: " + "; ".join(self._reasons)

    @contextlib.contextmanager
    def step(self, name: str, title: str) -> Iterator[None]:
        """Records the result and duration of the enclosed code."""
        step: dict[str, Any] = {"name": name, "result": "passed", "notes": [], "commands": []}
        self._steps.append(step)
        print(f"{len(self._steps):2}. {title} ... ", end="", flush=True)
        started = time.monotonic()
        try:
            yield
        except KeyboardInterrupt:
            step["result"] = "interrupted"
            self.add_reason(f"the step {name} was interrupted")
            raise
        except Exception as error:
            step |= {"result": "failed", "error": describe_error(error)}
            self.add_reason(f"the step {name} failed: {describe_error(error)}")
            raise
        finally:
            step["seconds"] = round(time.monotonic() - started, 1)
            print(f"{step['result']} ({step['seconds']} s)", flush=True)
            for note in step["notes"]:
                print(f"    {note}", flush=True)

    def note(self, text: str) -> None:
        """Records a remark, which is shown when the current step ends."""
        self._steps[-1]["notes"].append(text)

    def add_reason(self, text: str) -> None:
        """Records why the guarantee does not hold. The verdict is a single line, and lists each reason once."""
        reason = " ".join(text.split())
        if reason not in self._reasons:
            self._reasons.append(reason)

    def mark_inconclusive(self, error: str) -> None:
        """Records that the current step met an error that the platform's documentation allows for."""
        self._steps[-1] |= {"result": "inconclusive", "error": error}
        self.note(error)

    def add_command(
        self, line: str, result: subprocess.CompletedProcess[str], output: object, member: str | None = None
    ) -> None:
        """Records a command in the current step."""
        command = {"command": line, "member": member, "exitCode": result.returncode, "output": output}
        self._steps[-1]["commands"].append(command | {"messages": result.stderr.splitlines()})

    def add_evidence(self, node: int, evidence: Evidence) -> None:
        """Records the evidence that a node presented in the current step."""
        entry = {"step": self._steps[-1]["name"], "node": node, **evidence.summary()}
        self.note(f"node {node}: {evidence.describe()}")
        if self._include_chip_id:
            # The raw report and the VCEK certificate both contain the chip ID.
            entry |= {"chipId": evidence.chip_id, "quote": evidence.quote}
        self.facts["evidence"].append(entry)
        # The first eight bytes are the whole ID of a Turin processor. A host that masks the ID reports zeros.
        if int(evidence.chip_id, 16):
            self._chip_ids.add(evidence.chip_id[:16])

    def write(self, file: TextIO, logs: Path) -> None:
        """Writes the document, including the end of each log file in the directory `logs`."""
        lines = {log.stem: log_lines(log)[-MAX_LOG_LINES:] for log in sorted(logs.iterdir())}
        self.facts["guarantee"] = {"holds": self.holds, "reasons": self._reasons}
        text = json.dumps({**self.facts, "steps": self._steps, "logs": lines}, indent=2)
        text = PRIVATE_KEY.sub("[private key]", text)
        if not self._include_chip_id:
            text = CHIP_ID.sub("[chip ID]", text)
            for start in self._chip_ids:
                text = re.sub(f"{start}[0-9a-f]*", "[chip ID]", text, flags=re.IGNORECASE)
        file.write(text + "\n")


def describe_error(error: Exception) -> str:
    """Returns an error's message, with its type unless the message was written for the user."""
    return str(error) if isinstance(error, CheckError) else f"{type(error).__name__}: {error}"


def log_lines(log: Path) -> list[str]:
    """Returns the lines of a log file, without any private key."""
    text = log.read_text(errors="replace")
    return re.sub(PRIVATE_KEY.pattern, "[private key]", text, flags=re.DOTALL).splitlines()


def describe_machine() -> dict[str, Any]:
    """Describes the machine that runs this script, which is the node's host, its VM or a workstation."""
    processor: dict[str, str] = {}
    system = None
    with contextlib.suppress(OSError):
        for line in Path("/proc/cpuinfo").read_text().splitlines():
            name, _, value = line.partition(":")
            processor.setdefault(name.strip(), value.strip())
    with contextlib.suppress(OSError):
        system = platform.freedesktop_os_release().get("PRETTY_NAME")
    return {
        "processor": processor.get("model name"),
        "microcode": processor.get("microcode"),
        "kernel": platform.release(),
        "system": system,
    }
