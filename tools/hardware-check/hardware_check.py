#!/usr/bin/env python3
"""Check that cgs works on your SEV-SNP hardware, and write a report.

The script founds a throwaway service, verifies it, writes to it, backs it up, restarts its node and recovers it. It
uses temporary keys and profiles, and does not touch your own profiles or services.

Exit codes:
    0  every step gave the result that the platform promises
    1  a step failed; the report has the details
    2  invalid arguments
  130  interrupted
"""

import argparse
import re
import signal
import sys
import tempfile
import time
from pathlib import Path
from typing import TextIO
from urllib.parse import urlsplit

from nodes import Container, ContainerNode, ImageNode, LocalNode, Node, Workspace
from programs import CheckError, find_program
from report import Report, describe_error
from scenario import Scenario

EXIT_CODES = {"passed": 0, "failed": 1, "interrupted": 130}
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
CONTAINER_OPTIONS = ("directory", "url", "start_command", "stop_command", "expect_host_data")


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog="Without --image or --directory, the node runs in the confidential VM that runs this script.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("--cgs", default="cgs", metavar="PATH", help="the cgs executable (default: cgs on your PATH)")
    add("--report", type=Path, metavar="FILE", help="a new file for the report (default: cgs-hardware-TIME.json)")
    add("--include-chip-id", action="store_true", help="include the chip ID and the raw evidence in the report")
    add("--certificate-server", metavar="URL", help="a mirror of AMD's Key Distribution Service, as the node sees it")
    add("--timeout", type=seconds, default=300, metavar="SECONDS", help="the limit for each wait (default: 300)")
    add = parser.add_argument_group("on a KVM host").add_argument
    add("--image", type=Path, metavar="MANIFEST", help="boot the node's guest image with this manifest")
    add("--qemu", metavar="PATH", help="the QEMU executable (default: qemu-system-x86_64 on your PATH)")
    add = parser.add_argument_group("with a confidential container on Azure (all five are required)").add_argument
    add("--directory", type=Path, metavar="DIR", help="the node's empty file share, mounted on this machine")
    add("--url", type=https_url, help="the node's URL, as https://HOST:PORT")
    add("--start-command", metavar="COMMAND", help="a shell command that starts the container")
    add("--stop-command", metavar="COMMAND", help="a shell command that stops the container")
    add("--expect-host-data", type=host_data, metavar="HEX", help="the SHA-256 digest of the container policy")
    return parser


def seconds(text: str) -> int:
    if not text.isdecimal() or int(text) == 0:
        raise argparse.ArgumentTypeError(f"expected a positive number of seconds, but got {text!r}")
    return int(text)


def https_url(text: str) -> str:
    url = urlsplit(text)
    if url.scheme != "https" or not url.hostname or url.port == 0 or url.path.strip("/"):
        raise argparse.ArgumentTypeError(f"expected https://HOST:PORT, but got {text!r}")
    return text


def host_data(text: str) -> str:
    if not re.fullmatch("[0-9a-fA-F]{64}", text):
        raise argparse.ArgumentTypeError(f"expected 64 hex digits, but got {text!r}")
    return text


def check_combination(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    missing = ["--" + name.replace("_", "-") for name in CONTAINER_OPTIONS if getattr(options, name) is None]
    uses_container = len(missing) < len(CONTAINER_OPTIONS)
    if uses_container and options.image:
        parser.error("--image cannot be combined with the options for a container")
    if uses_container and missing:
        parser.error(f"a container also needs {', '.join(missing)}")
    if options.qemu and not options.image:
        parser.error("--qemu needs --image")


def select_node(options: argparse.Namespace, workspace: Workspace) -> Node:
    if options.image:
        return ImageNode(workspace, options.image, options.qemu)
    if options.directory:
        return ContainerNode(workspace, Container(*(getattr(options, name) for name in CONTAINER_OPTIONS)))
    return LocalNode(workspace)


def check(node: Node, options: argparse.Namespace, file: TextIO) -> Report:
    """Runs the scenario, cleans up and writes the report, whatever the outcome."""
    report = Report(node.mode, include_chip_id=options.include_chip_id)
    try:
        Scenario(node, report, options.certificate_server).run()
        report.facts["result"] = "passed"
    except KeyboardInterrupt:
        report.facts["result"] = "interrupted"
    # Real hardware may fail in ways that nobody foresaw, and those are the most useful reports.
    except Exception as error:
        print(f"error: {describe_error(error)}", file=sys.stderr)
    # A second Ctrl-C must not leave a node running. Unlike SIG_IGN, a handler is not inherited by the stop command.
    for number in STOP_SIGNALS:
        signal.signal(number, lambda *_: None)
    try:
        with report.step("clean-up", "Stop the node and delete its files"):
            node.clean_up()
    except (CheckError, OSError) as error:
        report.facts["result"] = "failed"
        print(f"error: {describe_error(error)}", file=sys.stderr)
    report.write(file, node.workspace.logs)
    return report


def main() -> int:
    parser = build_parser()
    options = parser.parse_args()
    check_combination(parser, options)
    path = options.report or Path(time.strftime("cgs-hardware-%Y%m%d-%H%M%S.json"))
    try:
        cgs = find_program(options.cgs, "Install cgs, or pass its path with --cgs")
        file = path.open("x")
    except CheckError as error:
        parser.error(str(error))
    except OSError as error:
        parser.error(f"cannot create {path}: {error.strerror}. Pass a new file with --report")
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    with file, tempfile.TemporaryDirectory(prefix="cgs-hardware-check-") as directory:
        workspace = Workspace(cgs, Path(directory), options.timeout)
        workspace.logs.mkdir()
        facts = check(select_node(options, workspace), options, file).facts
    print(f"\nresult:     {facts['result']}\nprotection: {facts['protection'] or 'not verified'}\nreport:     {path}")
    return EXIT_CODES[facts["result"]]


if __name__ == "__main__":
    sys.exit(main())
