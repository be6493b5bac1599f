"""Builds the packages of this folder: `python3 packages/build_packages.py --to DIR`.

The same sources give the same files. `pip` and `npm` fetch the tools, in the versions that are named here and in
`package-lock.json`.
"""

from __future__ import annotations

import argparse
import base64
import hashlib
import os
import re
import shutil
import stat
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
LICENSE = HERE.parent / "LICENSE"
BACKEND = "flit_core==4.2.0"
NOT_FETCHED = 75
"""Exit code if the tools cannot be fetched (`EX_TEMPFAIL`)."""
EPOCH = "315532800"
"""1980, the first year of a zip archive: the time of all files in the wheel."""
IGNORED = shutil.ignore_patterns("__pycache__", "dist", "node_modules", ".*")


class NotFetchedError(Exception):
    """A registry is out of reach."""


def run(words: list[str], directory: Path, *, fetches: bool = False) -> None:
    """Runs a program that must succeed. Its output is shown only if it fails."""
    environment = os.environ | {
        "SOURCE_DATE_EPOCH": EPOCH,
        "npm_config_update_notifier": "false",
    }
    done = subprocess.run(
        words,
        cwd=directory,
        env=environment,
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        said = f"{' '.join(words)} exited with code {done.returncode}:\n{done.stdout}{done.stderr}"
        raise NotFetchedError(said) if fetches else SystemExit(said)


def staged(name: str, directory: Path, version: str | None) -> Path:
    """Copies the sources of a package, with the licence, and sets its version."""
    stage = directory / name
    shutil.copytree(HERE / name, stage, ignore=IGNORED)
    shutil.copy(LICENSE, stage)
    if version:
        for manifest, pattern, text in (
            ("pyproject.toml", r'^version = ".*"$', f'version = "{version}"'),
            ("package.json", r'^  "version": ".*",$', f'  "version": "{version}",'),
            ("src/cgs/__init__.py", r'^__version__ = ".*"$', f'__version__ = "{version}"'),
            ("src/answers/__init__.py", r'^__version__ = ".*"$', f'__version__ = "{version}"'),
            ("src/cgs_jobs/__init__.py", r'^__version__ = ".*"$', f'__version__ = "{version}"'),
            ("src/index.ts", r'^export const version = ".*";$', f'export const version = "{version}";'),
        ):
            file = stage / manifest
            if file.exists():
                file.write_text(re.sub(pattern, text, file.read_text(), count=1, flags=re.MULTILINE))
    return stage


def wheel(to: Path, version: str | None = None, name: str = "python") -> Path:
    """Builds a package for Python, and returns its path."""
    with tempfile.TemporaryDirectory() as scratch:
        stage = staged(name, Path(scratch), version)
        tools = Path(scratch) / "tools"
        pip = [sys.executable, "-m", "pip"]
        run(
            [*pip, "install", "--quiet", "--target", str(tools), BACKEND],
            stage,
            fetches=True,
        )
        made = Path(scratch) / "made"
        call = f"import flit_core.buildapi as b, os; os.makedirs({str(made)!r}); b.build_wheel({str(made)!r})"
        run(
            [
                sys.executable,
                "-c",
                f"import sys; sys.path.insert(0, {str(tools)!r}); {call}",
            ],
            stage,
        )
        return moved(made, to)


def answers(to: Path, version: str | None = None) -> Path:
    """Builds the program that answers questions, and returns its path."""
    return wheel(to, version, "answers")


def jobs(to: Path, version: str | None = None) -> Path:
    """Builds the job runner, and returns its path."""
    return wheel(to, version, "jobs")


def shared_files(images: Path, manual: Path | None) -> dict[str, Path]:
    """Returns the files that cgs looks for in the `share` directory beside its `bin`, by their paths there."""
    files = {"cgs/images.json": images}
    if manual:
        for file in sorted(filter(Path.is_file, manual.rglob("*"))):
            files[f"doc/cgs/html/{file.relative_to(manual)}"] = file
    return files


def binary_wheel_files(binary: Path, notices: Path, share: dict[str, Path], version: str, tag: str) -> dict[str, bytes]:
    """Returns the contents of the wheel that installs `binary` as the `cgs` command, and the files in `share`."""
    # The SDK would take a distribution called `cgs` for an outdated copy of itself.
    info = f"cgs_cli-{version}.dist-info"
    metadata = (
        "Metadata-Version: 2.4\n"
        "Name: cgs-cli\n"
        f"Version: {version}\n"
        "Summary: The cgs command: multi-party governance and key release for data clean rooms\n"
        "License-File: LICENSE\n"
        "License-File: notices.txt\n"
        "Classifier: Private :: Do Not Upload\n"
    )
    files = {f"cgs_cli-{version}.data/scripts/cgs": binary.read_bytes()}
    # Installers put `data` beside the scripts' directory.
    files |= {f"cgs_cli-{version}.data/data/share/{path}": file.read_bytes() for path, file in share.items()}
    files |= {
        f"{info}/licenses/LICENSE": LICENSE.read_bytes(),
        f"{info}/licenses/notices.txt": notices.read_bytes(),
        f"{info}/METADATA": metadata.encode(),
        f"{info}/WHEEL": f"Wheel-Version: 1.0\nGenerator: cgs\nRoot-Is-Purelib: false\nTag: {tag}\n".encode(),
    }
    record = ""
    for name, content in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
        record += f"{name},sha256={digest},{len(content)}\n"
    return files | {f"{info}/RECORD": f"{record}{info}/RECORD,,\n".encode()}


def write_wheel(path: Path, files: dict[str, bytes], compression: int) -> Path:
    """Writes a wheel whose entries have fixed times and permissions, and returns its path."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(path, "w") as archive:
        for name, content in files.items():
            entry = zipfile.ZipInfo(name, date_time=(1980, 1, 1, 0, 0, 0))
            # pip ignores the executable bits unless the mode also marks a regular file.
            entry.external_attr = (stat.S_IFREG | (0o755 if ".data/scripts/" in name else 0o644)) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED, compression)
    return path


def tarball(to: Path, version: str | None = None) -> Path:
    """Compiles the package for Node.js with all checks of TypeScript, and returns its path."""
    with tempfile.TemporaryDirectory() as scratch:
        stage = staged("typescript", Path(scratch), version)
        run(
            ["npm", "ci", "--ignore-scripts", "--no-audit", "--no-fund"],
            stage,
            fetches=True,
        )
        run(["npm", "run", "build"], stage)
        # npm would ask for permission to run them at each installation.
        run(["npm", "pkg", "delete", "scripts"], stage)
        made = Path(scratch) / "made"
        made.mkdir()
        run(["npm", "pack", "--ignore-scripts", "--pack-destination", str(made)], stage)
        # npm leaves out what follows a plus sign.
        return moved(made, to, f"cgs-{version}.tgz" if version else None)


def moved(made: Path, to: Path, name: str | None = None) -> Path:
    """Moves the only file of a folder."""
    (package,) = made.iterdir()
    to.mkdir(parents=True, exist_ok=True)
    return Path(shutil.move(package, to / (name or package.name)))


def main() -> int:
    """Builds all packages, or the named one, and prints their paths."""
    makers = {"python": wheel, "answers": answers, "jobs": jobs, "typescript": tarball}
    parser = argparse.ArgumentParser(description="Build the Python and Node.js packages.")
    parser.add_argument("--to", type=Path, required=True, help="output directory")
    parser.add_argument("--version", help="version to give the packages [default: from their manifests]")
    parser.add_argument("--only", choices=makers, help="build only this package")
    binary = parser.add_argument_group("the cgs binary's wheel, as built by `cargo xtask dist --only wheel`")
    binary.add_argument("--binary", type=Path, help="package this binary instead of the libraries")
    binary.add_argument("--notices", type=Path, help="file with the licences of the binary's libraries")
    binary.add_argument("--images", type=Path, help="this version's images.json")
    binary.add_argument("--manual", type=Path, help="directory with the built manual")
    binary.add_argument("--platform", help="platform tag, such as manylinux_2_34_x86_64")
    binary.add_argument("--compression", type=int, choices=range(10), default=6, help="zlib level [default: 6]")
    options = parser.parse_args()
    to = options.to.resolve()
    if options.binary:
        if options.only or not (options.version and options.notices and options.images and options.platform):
            parser.error("--binary requires --version, --notices, --images and --platform, and excludes --only")
        tag = f"py3-none-{options.platform}"
        share = shared_files(options.images, options.manual)
        files = binary_wheel_files(options.binary, options.notices, share, options.version, tag)
        print(write_wheel(to / f"cgs_cli-{options.version}-{tag}.whl", files, options.compression))
        return 0
    try:
        for name, make in makers.items():
            if options.only in {None, name}:
                print(make(to, options.version))
    except (NotFetchedError, FileNotFoundError) as why:
        print(why, file=sys.stderr)
        return NOT_FETCHED
    return 0


if __name__ == "__main__":
    sys.exit(main())
