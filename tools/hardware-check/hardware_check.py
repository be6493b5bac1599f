#!/usr/bin/env python3
"""Check whether cgs gives its whole guarantee on your SEV-SNP hardware, and write a report.

The script founds a throwaway service with three nodes and three members. It runs a job and a query, withdraws
consent, restarts the nodes, recovers the service and audits the ledger. It uses temporary keys and profiles, and does
not touch your own profiles or services.

  hardware_check.py --image DIR
  hardware_check.py --azure GROUP --registry HOST/PATH --packages DIR

The last line is `guarantee: holds`, or lists the reasons why it does not.

Exit codes:
    0  the guarantee holds
    1  the guarantee does not hold, or the check could not show it; the report has the details
    2  invalid arguments, or you did not confirm the list of Azure resources
  130  interrupted
"""

import argparse
import ipaddress
import re
import signal
import sys
import tempfile
import time
from pathlib import Path
from typing import TextIO
from urllib.parse import urlsplit

from azure_containers import AzureContainers, AzurePlan
from kvm import KvmHost
from platforms import Platform, Workspace
from programs import CheckError, find_program
from report import Report, describe_error
from scenario import Scenario
from single_node import Container, MountedContainer, ThisVm

INTERRUPTED = 130
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
CONTAINER_OPTIONS = ("directory", "url", "start_command", "stop_command", "expect_host_data")
AZURE_OPTIONS = ("azure", "registry", "packages")


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog="Without --image or --azure, one node runs in the confidential VM that runs this script.",
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    add = parser.add_argument
    add("--cgs", default="cgs", metavar="PATH", help="the cgs executable (default: cgs on your PATH)")
    add("--report", type=Path, metavar="FILE", help="a new file for the report (default: cgs-hardware-TIME.json)")
    add("--include-chip-id", action="store_true", help="include the chip ID and the raw evidence in the report")
    add("--certificate-server", metavar="URL", help="a mirror of AMD's Key Distribution Service, as the node sees it")
    add("--timeout", type=seconds, default=900, metavar="SECONDS", help="the limit for each wait (default: 900)")
    add = parser.add_argument_group("on a KVM host").add_argument
    add("--image", type=Path, metavar="DIR", help="the directory of the guest images, or the node's manifest in it")
    add("--qemu", metavar="PATH", help="the QEMU executable (default: qemu-system-x86_64 on your PATH)")
    add(
        "--host-address", type=host_address, metavar="IP", help="this host's address for the nodes (default: its first)"
    )
    add = parser.add_argument_group("on Azure's confidential containers").add_argument
    add("--azure", metavar="GROUP", help="an existing resource group, in which the script creates what it needs")
    add("--registry", metavar="HOST/PATH", help="a registry that you can push to, and Azure can pull from")
    add("--packages", type=Path, metavar="DIR", help="the directory with a version's *.oci.tar and *.images.json files")
    add("--yes", action="store_true", help="create the listed resources without asking")
    # These five options check one container that the user starts and stops, with its empty share mounted here.
    add("--directory", type=Path, help=argparse.SUPPRESS)
    add("--url", type=https_url, help=argparse.SUPPRESS)
    add("--start-command", help=argparse.SUPPRESS)
    add("--stop-command", help=argparse.SUPPRESS)
    add("--expect-host-data", type=host_data, help=argparse.SUPPRESS)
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


def host_address(text: str) -> str:
    address = ipaddress.IPv4Address(text)
    if address.is_loopback or address.is_unspecified:
        raise argparse.ArgumentTypeError(f"expected an address that guests can reach, but got {text!r}")
    return text


def check_combination(parser: argparse.ArgumentParser, options: argparse.Namespace) -> None:
    selected = ["--image"] if options.image else []
    for platform, names in (("a container", CONTAINER_OPTIONS), ("Azure", AZURE_OPTIONS)):
        missing = ["--" + name.replace("_", "-") for name in names if getattr(options, name) is None]
        if len(missing) == len(names):
            continue
        if selected:
            parser.error(f"{selected[0]} cannot be combined with the options for {platform}")
        if missing:
            parser.error(f"{platform} also needs {', '.join(missing)}")
        selected.append("--" + names[0])
    if (options.qemu or options.host_address) and not options.image:
        parser.error("--qemu and --host-address need --image")


def confirm(parser: argparse.ArgumentParser, plan: AzurePlan, *, is_confirmed: bool) -> None:
    print(plan.describe(), flush=True)
    if is_confirmed:
        return
    if not sys.stdin.isatty():
        parser.exit(2, "Nothing was created. To create these resources, pass --yes\n")
    try:
        is_confirmed = input("Continue? [y/N] ").strip().lower() in ("y", "yes")
    except (EOFError, KeyboardInterrupt):
        print()
    if not is_confirmed:
        parser.exit(2, "Nothing was created\n")


def select_platform(
    options: argparse.Namespace, plan: AzurePlan | None, workspace: Workspace, report: Report
) -> Platform:
    if plan:
        return AzureContainers(workspace, plan, report)
    if options.image:
        return KvmHost(workspace, options.image, options.qemu, options.host_address)
    if options.directory:
        return MountedContainer(workspace, Container(*(getattr(options, name) for name in CONTAINER_OPTIONS)))
    return ThisVm(workspace)


def check(platform: Platform, report: Report, file: TextIO) -> None:
    """Runs the scenario, cleans up and writes the report, whatever the outcome."""
    report.facts["mode"] = platform.mode
    try:
        Scenario(platform, report).run()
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
        with report.step("clean-up", "Delete what the check has created"):
            platform.clean_up()
    except (CheckError, OSError) as error:
        report.facts["result"] = "failed"
        print(f"error: {describe_error(error)}", file=sys.stderr)
    report.write(file, platform.workspace.logs)


def main() -> int:
    parser = build_parser()
    options = parser.parse_args()
    check_combination(parser, options)
    path = options.report or Path(time.strftime("cgs-hardware-%Y%m%d-%H%M%S.json"))
    plan = None
    try:
        cgs = find_program(options.cgs, "Install cgs, or pass its path with --cgs")
        if options.azure:
            plan = AzurePlan.from_packages(options.azure, options.registry, options.packages)
            confirm(parser, plan, is_confirmed=options.yes)
        file = path.open("x")
    except CheckError as error:
        parser.error(str(error))
    except OSError as error:
        parser.error(f"cannot create {path}: {error.strerror}. Pass a new file with --report")
    for number in STOP_SIGNALS:
        signal.signal(number, signal.default_int_handler)
    report = Report(include_chip_id=options.include_chip_id)
    with file, tempfile.TemporaryDirectory(prefix="cgs-hardware-check-") as directory:
        workspace = Workspace(cgs, Path(directory), options.timeout, options.certificate_server)
        workspace.logs.mkdir()
        check(select_platform(options, plan, workspace, report), report, file)
    print(f"\nreport: {path}\nprotection: {report.facts['protection'] or 'not verified'}")
    print(f"guarantee: {report.verdict()}")
    return 0 if report.holds else INTERRUPTED if report.facts["result"] == "interrupted" else 1


if __name__ == "__main__":
    sys.exit(main())
