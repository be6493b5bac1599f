"""Runs the code blocks of "Your first workload" and "Write a workload" against the installed SDKs."""

from __future__ import annotations

import re
import shlex
from dataclasses import dataclass
from pathlib import Path

import tools

TUTORIAL = tools.REPOSITORY / "docs/tutorials/first-workload.md"
GUIDE = tools.REPOSITORY / "docs/workloads/write.md"
BLOCK = re.compile(r"^```(\w+) (\S+)([^\n]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
TYPESCRIPT = ["--strict", "--module", "nodenext", "--target", "es2022", "--types", "", "--lib", "es2022,dom"]


@dataclass
class Block:
    """A code block, with the words that no reader sees (tests/README.md)."""

    language: str
    words: str
    text: str


def blocks(page: Path, actor: str) -> list[Block]:
    """Returns the blocks of a page that this actor types."""
    found = BLOCK.finditer(page.read_text())
    return [Block(block[1], block[3], block[4]) for block in found if block[2] == actor]


class Reader:
    """A reader, with the folder in which the blocks are typed."""

    def __init__(self, installed: tools.Installed, directory: Path, settings: dict[str, str]) -> None:
        self.installed = installed
        self.directory = directory
        self.settings = settings
        self.beginning = ""
        self.programs: dict[str, Path] = {}

    def compile(self, blocks: list[Block]) -> None:
        """Compiles the blocks in TypeScript, all at once since the compiler takes seconds to start."""
        texts = [block.text for block in blocks if block.language == "typescript"]
        self.programs = {text: self.installed.node / f"block{number}.mjs" for number, text in enumerate(texts)}
        for text, program in self.programs.items():
            program.with_suffix(".mts").write_text(text)
        sources = [program.with_suffix(".mts") for program in self.programs.values()]
        # `Buffer` belongs to Node.js.
        (self.installed.node / "node.d.ts").write_text("declare const Buffer: { from(text: string): Uint8Array };")
        compiler = self.installed.node / "node_modules/.bin/tsc"
        tools.run([compiler, *TYPESCRIPT, *sources, "node.d.ts"], self.installed.node)

    def type(self, block: Block) -> str:
        """Runs a block to its end, or saves it if it shows a file."""
        options = dict(word.split("=") for word in block.words.split())
        if "file" in options:
            (self.directory / options["file"]).write_text(block.text)
            return ""
        if block.language == "python":
            # The first lines are in every session.
            text = self.beginning + block.text
            self.beginning = self.beginning or block.text
            return tools.run([self.installed.python, "-c", text], self.directory, self.settings)
        if block.language == "typescript":
            return tools.run(["node", self.programs[block.text]], self.directory, self.settings)
        return tools.run(["bash", "-ec", block.text], self.directory, self.settings, int(options.get("exit", 0)))


def test_the_guide_works_as_it_is_written(installed: tools.Installed, tmp_path: Path) -> None:
    first, starts, *steps = blocks(TUTORIAL, "reader")
    tools.run(["bash", "-ec", first.text], tmp_path)
    assert starts.words.strip() == "stays"
    line = shlex.split(starts.text)
    assert line[:2] == ["cgs", "dev"]
    examples = [block for block in blocks(GUIDE, "room") if "file=" not in block.words]
    # The guide continues with the clean room of the tutorial.
    with tools.trial([*line[2:]], tmp_path) as trial:
        reader = Reader(installed, tmp_path, trial.settings)
        _, printed, logged, _, refused, _ = [reader.type(block) for block in steps]
        ada = "cgs --profile-dir dev/profiles --profile ada"
        listed = reader.type(Block("sh", "", f"{ada} key-release list trial\n{ada} event list trial"))
        reader.compile(examples)
        said = [reader.type(block) for block in examples]
    assert f"```text\n{printed}```" in TUTORIAL.read_text()
    for entry in ("received secret ada_patients", "received secret ada_password", "event trial"):
        assert entry in logged
    assert "_patients" in listed
    assert '{"rows":3}' in listed
    assert "ConsentMissing" in refused
    assert said[2].startswith("7 ")
    assert said[3] == "1.500 []\n"
    assert said[4] == "{'lines of ada/patients': 4} Approved\n"
    assert "Accepted" in said[5]
    assert "{'patients': 3}" in said[5]
    assert said[6] == "Accepted\n"
    assert said[7].startswith("SecretNotFound ")
    assert "`cgs secret list`" in said[7]
    assert "hunter2" not in "".join([printed, logged, listed, refused, *said])


def test_the_guide_shows_the_examples_as_they_are() -> None:
    files = [block for block in blocks(GUIDE, "room") if "file=" in block.words]
    shown = {block.words.partition("file=")[2].strip(): block.text for block in files}
    assert shown
    for name, text in shown.items():
        assert text == (tools.REPOSITORY / name).read_text(), name


def test_the_example_trains_a_better_model_with_both_tables(installed: tools.Installed, tmp_path: Path) -> None:
    assert installed.python.exists()
    said = tools.run([tools.REPOSITORY / "examples/joined-data/run.sh"], tmp_path, {"TMPDIR": str(tmp_path)})
    found = re.search(r"quality alone\D+([\d.]+)\D+([\d.]+)", said)
    assert found, said
    assert float(found[2]) > float(found[1]) + 0.05, said
