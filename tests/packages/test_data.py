"""How both packages read data: in parts, after interruptions, and by the libraries that people use."""

from __future__ import annotations

import hashlib
import io
import json
import random
import zipfile
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import pytest

import tools
from shelf import File, shelf

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

CONTENT = random.Random(1).randbytes(300_000)

# The same in each language: prints for each file what its reader gets, or the error.
READS = {
    "python": """
import json
from hashlib import sha256
from cgs import CgsError, CleanRoom, DataIncomplete, NotFound, Refused

def parts(name):
    with room.open(name) as data:
        data.seek(-3, 2)
        end = data.read()
        data.seek(150_000)
        return [end.hex(), data.read(4).hex(), data.tell()]

def pieces(name):
    with room.open(name) as data:
        return sha256(b"".join(iter(lambda: data.read(1000), b""))).hexdigest()

def attempt(read, name):
    try:
        return read(f"ada/{name}")
    except (CgsError, OSError) as error:
        kinds = [kind.__name__ for kind in (Refused, NotFound, DataIncomplete) if isinstance(error, kind)]
        return f"{' '.join(kinds)}: {error}"

whole = lambda name: sha256(room.read(name)).hexdigest()
room = CleanRoom(wait=0.4)
found = {name: attempt(whole, name) for name in ("whole", "cut", "damaged", "stuck", "exchanged", "absent", "earlier")}
print(json.dumps(found | {
    "pieces": attempt(pieces, "pieces"),
    "parts": attempt(parts, "parts"),
    "parts of earlier": attempt(parts, "earlier"),
}))
""",
    "node": """
import { createHash } from "node:crypto";
import { CleanRoom, DataIncomplete, NotFound, Refused } from "cgs";

async function parts(name) {
  const data = await room.open(name);
  const found = [await data.slice(-3), await data.slice(150_000, 150_004)];
  await data.close();
  return [...found.map((part) => Buffer.from(part).toString("hex")), 150_004];
}

async function pieces(name) {
  const digest = createHash("sha256");
  for await (const piece of await room.open(name)) digest.update(piece);
  return digest.digest("hex");
}

async function attempt(read, name) {
  try {
    return await read(`ada/${name}`);
  } catch (error) {
    const kinds = [Refused, NotFound, DataIncomplete].filter((kind) => error instanceof kind);
    return `${kinds.map(({ name }) => name).join(" ")}: ${error.message}`;
  }
}

const whole = async (name) => createHash("sha256").update(await room.read(name)).digest("hex");
const room = new CleanRoom(undefined, { wait: 0.4 });
const found = {};
for (const name of ["whole", "cut", "damaged", "stuck", "exchanged", "absent", "earlier"]) {
  found[name] = await attempt(whole, name);
}
console.log(JSON.stringify({
  ...found,
  pieces: await attempt(pieces, "pieces"),
  parts: await attempt(parts, "parts"),
  "parts of earlier": await attempt(parts, "earlier"),
}));
""",
}


@dataclass
class Reads:
    """What a program got, and what the sidecar has seen."""

    found: dict[str, Any]
    files: dict[str, File]


@pytest.fixture(scope="module", params=["python", "node"])
def reads(
    installed: tools.Installed, request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[Reads]:
    """Reads all files with one program for each language."""
    interrupted = [1000, 0, 200_000]
    files = {
        "whole": File(CONTENT),
        "cut": File(CONTENT, cuts=[*interrupted]),
        "pieces": File(CONTENT, cuts=[*interrupted]),
        "parts": File(CONTENT),
        "damaged": File(CONTENT, damaged_from=200_000),
        "stuck": File(CONTENT, cuts=[1000] + 50 * [0]),
        "exchanged": File(CONTENT, cuts=[1000], is_exchanged=True),
        "earlier": File(CONTENT, has_parts=False),
    }
    with shelf(**files) as settings:
        directory = tmp_path_factory.mktemp("reads")
        said = installed.run(READS[request.param], request.param, directory, settings)
    yield Reads(json.loads(said), files)


def test_an_interrupted_transfer_continues_at_its_byte(reads: Reads) -> None:
    for name in ("whole", "cut", "pieces", "earlier"):
        assert reads.found[name] == hashlib.sha256(CONTENT).hexdigest(), name
    for name in ("cut", "pieces"):
        assert reads.files[name].ranges == ["", "bytes=1000-", "bytes=1000-", "bytes=201000-"]
        assert reads.files[name].releases == 1


def test_parts_are_read_with_one_release(reads: Reads) -> None:
    assert reads.found["parts"] == [CONTENT[-3:].hex(), CONTENT[150_000:150_004].hex(), 150_004]
    assert reads.files["parts"].releases == 1


def test_readers_have_the_sidecar_forget_the_key(reads: Reads) -> None:
    assert not [name for name, file in reads.files.items() if file.has_parts and file.opened]


def test_damaged_data_are_refused_and_others_are_incomplete(reads: Reads) -> None:
    assert reads.found["damaged"].startswith("Refused: DataDamaged: ")
    assert reads.files["damaged"].ranges == ["", "bytes=200000-"]
    assert reads.found["stuck"].startswith("DataIncomplete: DataIncomplete: ")
    assert reads.found["exchanged"].startswith(
        "DataIncomplete: DataIncomplete: The dataset or the sidecar was replaced"
    )
    assert reads.found["absent"].startswith("Refused NotFound: DataNotFound: ")


def test_data_of_earlier_sidecars_are_read_from_their_start(reads: Reads) -> None:
    assert "does not support seeking in this dataset. Use " in reads.found["parts of earlier"]


# Only in Python.

LIBRARIES = """
import sys, zipfile
import duckdb, fsspec, pandas
from cgs import CleanRoom

room = CleanRoom()
with room.open("ada/zip") as data:
    print(zipfile.ZipFile(data).read("second"))
with room.open("ada/table") as data:
    print(pandas.read_parquet(data)["a"].sum())
print(pandas.read_parquet("cgs://ada/table", columns=["b"])["b"].sum())
duckdb.register_filesystem(fsspec.filesystem("cgs"))
duckdb.sql("SET threads = 4")
for _ in range(5):
    print(*duckdb.sql("SELECT sum(a), sum(b) FROM read_parquet('cgs://ada/table')").fetchall()[0])
for call in (
    lambda: pandas.read_csv("cgs://ada/absent"),
    lambda: fsspec.filesystem("cgs").ls("ada"),
    lambda: fsspec.open("cgs://ada/table", "wb").open(),
):
    try:
        call()
    except (FileNotFoundError, NotImplementedError) as error:
        print(type(error).__name__, error)
files = fsspec.filesystem("cgs")
for path in ("ada/zip", "ada/replaced"):
    before = files.ukey(path), files.checksum(path)
    files.invalidate_cache(path)
    print(before[0] == files.ukey(path), before[1] == files.checksum(path))
"""
TABLE = """
import pyarrow, pyarrow.parquet
table = pyarrow.table({"a": range(50_000), "b": range(50_000, 0, -1)})
pyarrow.parquet.write_table(table, "table", row_group_size=1000)
"""


def test_size_is_known_without_ranges(installed: tools.Installed, tmp_path: Path) -> None:
    program = "import cgs\nwith cgs.CleanRoom().open('ada/stream') as data: print(data.size, data.seekable())"
    with shelf(stream=File(CONTENT, has_parts=False)) as settings:
        assert tools.run([installed.python, "-c", program], tmp_path, settings) == f"{len(CONTENT)} False\n"


def test_libraries_read_data_in_any_order(installed: tools.Installed, tmp_path: Path) -> None:
    tools.run([installed.python, "-c", TABLE], tmp_path)
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as files:
        files.writestr("first", CONTENT)
        files.writestr("second", "2")
    table = File((tmp_path / "table").read_bytes())
    replaced = File(b"same length", is_exchanged=True)
    with shelf(zip=File(archive.getvalue()), table=table, replaced=replaced) as settings:
        said = installed.run(LIBRARIES, "python", tmp_path, settings).splitlines()
    sums = 50_000 * 49_999 // 2, 50_000 * 50_001 // 2
    assert said[:3] == ["b'2'", *map(str, sums)]
    assert said[3:8] == 5 * [f"{sums[0]} {sums[1]}"]
    assert said[8].startswith("FileNotFoundError DataNotFound: ")
    assert said[9].endswith("cgs://OWNER/NAME")
    assert said[10].endswith("Use `submit` to export a result from the clean room")
    assert said[11:] == ["True True", "False False"]
    # One for `open`, and one for all that the URL stands for.
    assert table.releases == 2
