"""Nodes, and a Prometheus that watches them, on free ports of this machine."""

from __future__ import annotations

import json
import subprocess
import threading
import urllib.request
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any, Self

from ports import free_port
from servers import TIMEOUT, Server, binary, start_node


def free_address() -> str:
    """Returns an address of this machine that nobody uses."""
    return f"127.0.0.1:{free_port()}"


def read(url: str) -> str:
    """Returns the answer of a server on this machine; nothing while it does not answer."""
    try:
        with urllib.request.urlopen(url, timeout=5) as answer:
            return str(answer.read().decode())
    except OSError:
        return ""


class Node:
    """A node, whose figures are at another port than the rest."""

    def __init__(self, directory: Path, address: str) -> None:
        self.directory = directory
        self.address = address
        self.admin = free_address()
        file = directory / "node.json"
        settings = json.loads(file.read_text())
        settings["admin"] = {"bind_address": self.admin}
        file.write_text(json.dumps(settings))
        self.process = start_node(directory, directory / "log")

    def figures(self) -> str:
        """Returns the page for Prometheus."""
        return read(f"http://{self.admin}/metrics")

    def stop(self) -> None:
        """Ends it."""
        self.process.stop()


class Service:
    """A service of one member, and nodes that ask to join it."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._nodes: list[Node] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for node in self._nodes:
            node.stop()

    def found(self) -> Node:
        """Starts the first node, and has the member open the service."""
        self._cgs("member", "keygen", "ada", "--dir", "first", "--encryption-key")
        node = self._start("first", "--founder", "ada")
        node.process.wait_until(lambda: read(f"http://{node.admin}/readyz"))
        certificate, key = node.directory / "ada_cert.pem", node.directory / "ada_privk.pem"
        trusted = node.directory / "service_cert.pem"
        login: list[str | Path] = ["login", "ada", "--url", f"https://{node.address}", "--service-cert", trusted]
        self._cgs(*login, "--member-cert", certificate, "--member-key", key)
        self._cgs("service", "verify", "--accept", "virtual-platform")
        self._cgs("member", "activate")
        self._cgs("service", "open")
        return node

    def back_up_and_rehearse(self, textfiles: Path) -> list[Path]:
        """Tests the member's share, takes a backup and tests the backup. Returns the metrics files."""
        files = [textfiles / "backup.prom", textfiles / "rehearsal.prom"]
        self._cgs("member", "rehearse")
        self._cgs("service", "backup", "backup", "--metrics-file", files[0])
        self._cgs("service", "rehearse", "backup", "--metrics-file", files[1])
        return files

    def ask_to_join(self, other: Node) -> Node:
        """Starts a node that waits until the member trusts it."""
        return self._start("second", "--join", other.address, "--service-cert", other.directory / "service_cert.pem")

    def _start(self, name: str, *words: str | Path) -> Node:
        address = free_address()
        self._cgs("node", "init", name, "--address", address, *words)
        self._nodes.append(Node(self.directory / name, address))
        return self._nodes[-1]

    def _cgs(self, *words: str | Path) -> None:
        line = [binary(), "--profile-dir", self.directory / "profiles", *words]
        done = subprocess.run(line, cwd=self.directory, capture_output=True, text=True, timeout=TIMEOUT, check=False)
        assert done.returncode == 0, f"{words} ended with {done.returncode}\n{done.stdout}{done.stderr}"


def serve_textfiles(directory: Path) -> HTTPServer:
    """Serves the metrics files in a directory as one page, like the node exporter's textfile collector."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(200)
            self.send_header("content-type", "text/plain; version=0.0.4")
            self.end_headers()
            self.wfile.write(b"".join(file.read_bytes() for file in directory.glob("*.prom")))

    server = HTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


class Prometheus:
    """The program, with these rules. It scrapes and evaluates twice a second."""

    def __init__(self, program: Path, directory: Path, rules: str) -> None:
        self.directory = directory / "prometheus"
        self.directory.mkdir()
        self._address = free_address()
        (self.directory / "rules.yml").write_text(rules)
        (self.directory / "nodes.json").write_text("[]")
        self.textfiles = directory / "textfiles"
        self.textfiles.mkdir()
        self._exporter = serve_textfiles(self.textfiles)
        settings = {
            "global": {"scrape_interval": "500ms", "scrape_timeout": "500ms", "evaluation_interval": "500ms"},
            "rule_files": ["rules.yml"],
            "scrape_configs": [
                {"job_name": "cgs", "file_sd_configs": [{"files": ["nodes.json"]}]},
                {"job_name": "node", "static_configs": [{"targets": [f"127.0.0.1:{self._exporter.server_port}"]}]},
            ],
        }
        (self.directory / "prometheus.yml").write_text(json.dumps(settings))
        options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address={self._address}"]
        self._process = Server([program, *options], self.directory / "log", self.directory)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.stop()
        self._exporter.shutdown()
        self._exporter.server_close()

    def scrape(self, *nodes: Node) -> None:
        """Scrapes these nodes from now on."""
        new = self.directory / "new"
        new.write_text(json.dumps([{"targets": [node.admin for node in nodes]}]))
        new.rename(self.directory / "nodes.json")

    def firing(self) -> set[str]:
        """Returns the names of the alarms."""
        return {alarm["labels"]["alertname"] for alarm in self._ask("alerts")["alerts"] if alarm["state"] == "firing"}

    def rounds(self) -> int:
        """Returns how often all present targets were scraped at least, within a minute."""
        found = self._ask("query?query=count_over_time(up%5B1m%5D)")["result"]
        return min((int(series["value"][1]) for series in found), default=0)

    def _ask(self, path: str) -> dict[str, Any]:
        self._process.check()
        answer = read(f"http://{self._address}/api/v1/{path}")
        return dict(json.loads(answer)["data"]) if answer else {"alerts": [], "result": []}
