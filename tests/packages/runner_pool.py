"""A contract that allows Spark, and three runners that each have their own sidecar and attested key."""

from __future__ import annotations

import json
import os
import shlex
import signal
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

import tools
from ports import free_port
from servers import Server
from test_jobs import Consortium, paused_script, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

PACKAGES = tools.REPOSITORY / "packages"
RELEASE_LIMIT = 100
TERMS = "--party ada --party birch --reviewer ada --recipient ada --allow-spark"

Variant = Literal["echo", "tapped"]
"""See `packages/jobs/tests/pool_runner.py`."""


@dataclass
class Runner:
    """One machine of the pool. Its directory has all its files and logs."""

    directory: Path
    variant: Variant
    resources: ExitStack
    sidecar_port: int = field(default_factory=free_port)
    process: Server = field(init=False)

    def start_sidecar(self, url: str, certificate: Path) -> None:
        """Starts a sidecar for a trusted host, because sidecars with sample evidence would share one key."""
        words = f"sidecar --endpoint {url} --contract study --trusted-host-key ../operator.key --data-dir ../data"
        self._spawn("sidecar", [tools.CGS, *shlex.split(words), "--service-cert", certificate])

    def start(self) -> None:
        """Starts or restarts the runner."""
        words: list[str | Path] = [tools.spark_python(), PACKAGES / "jobs/tests/pool_runner.py", self.variant]
        words += ["--environment", PACKAGES / "jobs/requirements-spark.txt"]
        self.process = self._spawn("runner", [*words, "--group-address", "127.0.0.1:0", "--cores", "1"])

    def kill(self) -> None:
        """Ends the runner without warning."""
        self.process.crash()

    def log(self) -> str:
        """Returns what the runner has logged."""
        return (self.directory / "runner.log").read_text()

    def paused_script(self, run: str) -> int:
        """Waits until a run's script has stopped itself, and returns the script's process ID."""
        wait_for(lambda: f"executing run {run}" in self.log())
        return paused_script(self.process.pid)

    def resume_script(self, run: str) -> None:
        """Continues the script once it has stopped itself."""
        os.kill(self.paused_script(run), signal.SIGCONT)

    def _spawn(self, name: str, words: list[str | Path]) -> Server:
        settings = tools.COMPILED | {
            "GOVERNANCE_PORT": str(self.sidecar_port),
            "PATH": f"{os.environ['PATH']}:{tools.BWRAP.parent}",
            "PYTHONPATH": f"{PACKAGES}/jobs/src:{PACKAGES}/python/src",
            "TMPDIR": str(self.directory),
        }
        process = Server(words, self.directory / f"{name}.log", self.directory, os.environ | settings)
        self.resources.callback(process.crash)
        return process


@dataclass
class Pool(Consortium):
    """The contract `study`, in which ada provides the data and reviews the results."""

    runners: list[Runner]

    @property
    def node(self) -> Path:
        """The node's directory."""
        return Path(self.trial.about["profiles"]).parent / "node"

    def query(self, words: str) -> Any:  # noqa: ANN401
        """Returns a command's JSON output."""
        return json.loads(self.ada(f"{words} --output json"))

    def provide(self, name: str, files: dict[str, str]) -> set[Path]:
        """Adds or changes files of a data set, and returns the new encrypted parts."""
        (self.directory / name).mkdir(exist_ok=True)
        for file, text in files.items():
            (self.directory / name / file).write_text(text)
        before = set(self.directory.glob("data/*.parts/*"))
        self.ada(f"data provide study {name} --to data --allow-trusted-host")
        return set(self.directory.glob("data/*.parts/*")) - before

    def sign(self, file: str, script: str, options: str) -> None:
        """Proposes and approves a Spark job, which by default needs the whole pool."""
        (self.directory / file).write_text(script)
        self.ada(f"job propose study {file} --engine spark {options}")
        self.accept_item("ada", f"study {Path(file).stem}")

    def request(self, job: str) -> str:
        """Requests a run, and returns its ID."""
        return self.ada(f"job run study {job}").strip()

    def run(self, id: str) -> dict[str, Any]:
        """Returns a run as `cgs job list` reports it, with its job's `runsUsed`."""
        found = self.query("job list study")
        [run] = (run for run in found["runs"] if run["id"] == id)
        [job] = (job for job in found["jobs"] if job["name"] == run["name"])
        return {**run, "runsUsed": job["runsUsed"]}

    def logging(self, text: str) -> list[Runner]:
        """Waits until a runner has logged this text, and returns all that have."""
        return wait_for(lambda: [runner for runner in self.runners if text in runner.log()])

    def review(self, run: str, code: int = 0) -> dict[str, Any]:
        """Waits for a run's result, approves it, and returns its output. Opening it must exit with `code`."""
        self.logging(f"answered run {run}")
        self.accept_item("ada", f"study {run} --to reviewed-{run}")
        return dict(json.loads(self.call("ada", f"result open study {run} --output json", code).stdout))

    def audit(self) -> None:
        """Has both audits replay the ledger. Each fails if it finds an inconsistency."""
        tools.run(["node", tools.REPOSITORY / "tools/audit/recompute.mjs", self.node / "ledger"], self.directory)
        self.ada(f"audit report {self.node}/ledger --service-cert {self.node}/service_cert.pem")


@contextmanager
def runner_pool(directory: Path, variant: Variant) -> Iterator[Pool]:
    """Runs a service and the pool. The contract limits the key releases of the data set `counted`."""
    (directory / "study.md").write_text("Jobs can run on Spark.\n")
    (directory / "data").mkdir()
    with tools.trial(["--secret=ada/unused=0", "--secret=birch/unused=0"], directory) as trial, ExitStack() as stack:
        pool = Pool(trial, directory, [Runner(directory / f"runner-{number}", variant, stack) for number in range(3)])
        pool.birch("room keygen operator.key")
        pool.ada(f"contract create study --file study.md {TERMS} --limit 'secret counted: {RELEASE_LIMIT}'")
        pool.ada("contract propose study --trusted-host operator.key.pub --operator birch --vote")
        pool.accept_item("birch", "study")
        trial.hide_governance(directory)
        url = pool.query("profile list")[0]["url"]
        for runner in pool.runners:
            runner.directory.mkdir()
            runner.start_sidecar(url, pool.node / "service_cert.pem")
            runner.start()
        try:
            wait_for(lambda: all("ready for jobs" in runner.log() for runner in pool.runners))
            yield pool
        finally:
            print(*(runner.log() for runner in pool.runners), sep="\n")
