"""What is collected, and how it is fitted into the archive. `run_script` checks each archive's size and layout."""

import hashlib
import io
import os
import random
import tarfile
import tracemalloc

import pytest

from cgs_jobs import archive
from cgs_jobs.logs import MAX_LOG_BYTES, Log
from cgs_jobs.model import Limits, Outcome, RunRecord
from cgs_jobs.outputs import Outputs


def test_only_regular_files_with_plain_names_are_collected(run_script):
    run = run_script(
        r"""
        import os
        os.chdir("outputs")
        os.makedirs("plots/" + "d/" * 20)
        for name in ("plots/größe.txt", "x" * 90, "y" * 91, "\x1b[2J", "a\u202eb", b"\xff", ".hidden", "a\\b"):
            open(name, "w").write("text")
        os.symlink("/job/train.py", "link")
        os.symlink("..", "parent")
        os.mkfifo("pipe")
        for name in ("plots/größe.txt", "plots", "..", "."):
            os.chmod(name, 0)
        """
    )
    assert run.record.outcome is Outcome.SUCCEEDED
    assert run.files == {"plots/größe.txt": b"text", "x" * 90: b"text"}
    assert len(run.record.notes) == 10
    assert 'Skipped "outputs/link": it is a link.' in run.record.notes
    assert r'Skipped "outputs/\x1b[2J"' in run.notes
    assert len({file.salt for file in run.record.files}) == 2


LONG = "stages/" + "s" * 90


@pytest.mark.parametrize("is_indivisible", [False, True])
def test_long_paths_are_packed_without_links_or_private_outputs(tmp_path, is_indivisible):
    contents = {"model/a": b"short", f"model/{LONG}/é": os.urandom(70_000), "model/" + "d/" * 8 + "b": b"", "c": b"c"}
    unpackable = {f"{top}/{LONG}": b"" for top in ("own", "private", "secret", "x" * 87)}
    for name, content in (contents | unpackable | {"own.tar": b"own", f"model/{LONG}/.crc": b""}).items():
        (tmp_path / "outputs" / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / "outputs" / name).write_bytes(content)
    (tmp_path / "outputs/model" / LONG / "link").symlink_to(tmp_path / "outputs/c")
    scratch = os.open(tmp_path, os.O_RDONLY)
    outputs = Outputs(scratch, private_names={"private.tar", "secret"}, is_indivisible=is_indivisible)
    outputs.collect()
    written = io.BytesIO()
    planned = archive.plan(RunRecord(Outcome.SUCCEEDED), Log(), Log(), outputs, Limits())
    planned.write(written)
    os.close(scratch)

    separate = ["c", "own.tar"] if is_indivisible else ["c", "model/a", "own.tar"]
    assert ([file.name for file in planned.record.files], outputs.skipped) == ([*separate, "model.tar"], 5)
    assert written.tell() == Limits().archive_bytes and "secret" not in str(planned.record.notes)
    with tarfile.open(fileobj=io.BytesIO(written.getvalue())) as tar:
        pack = tar.extractfile("outputs/model.tar").read()
    assert hashlib.sha256(pack).hexdigest() == planned.record.files[-1].sha256
    with tarfile.open(fileobj=io.BytesIO(pack)) as tar:
        packed = {entry.name: tar.extractfile(entry).read() for entry in tar}
    assert packed == {name: content for name, content in contents.items() if name not in separate}


def test_link_in_place_of_the_output_directory_is_not_followed(run_script, tmp_path):
    (tmp_path / "key").write_text("secret")
    run = run_script(f"import os; os.rmdir('outputs'); os.symlink({str(tmp_path)!r}, 'outputs')")
    assert run.files == {}
    assert "replaced this directory" in run.notes


@pytest.mark.parametrize(
    ("script", "kept", "outcome"),
    [
        ("open('outputs/a', 'w').truncate(1 << 50); open('outputs/b', 'w')", 1, Outcome.OUTPUT_LIMIT),
        ("import os; os.mkdir('outputs/a'); open('outputs/a/' + 'b' * 90, 'w').truncate(1 << 50)", 0, "output_limit"),
        ("for n in range(101): open(f'outputs/{n}', 'w')", 100, Outcome.OUTPUT_LIMIT),
        ("open('outputs/a', 'w').truncate(1 << 20); exit(1)", 0, Outcome.FAILED),
    ],
)
def test_files_that_do_not_fit_are_reported(run_script, script, kept, outcome):
    run = run_script(script)
    assert (run.record.outcome, len(run.files)) == (outcome, kept)
    assert "Files left out: 1," in run.notes


def test_long_logs_keep_their_start_and_end_and_yield_to_files(run_script):
    run = run_script(
        r"""
        import sys
        open("outputs/model", "wb").write(bytes(20000))
        for stream in (sys.stdout, sys.stderr):
            print("<script>\x1b[2J", "x" * 5_000_000, "last", file=stream)
        """,
        output_kib=32,
    )
    assert (run.record.outcome, list(run.files)) == (Outcome.SUCCEEDED, ["model"])
    for log in (run.stdout, run.stderr):
        assert log.startswith("<script>\x1b[2J x") and log.endswith("x last\n") and "cut by the runner" in log
    assert "The middle of stderr.txt was cut: the script wrote 5000019 bytes." in run.record.notes


def test_large_outputs_and_logs_take_constant_memory(tmp_path):
    (tmp_path / "outputs").mkdir()
    with (tmp_path / "outputs/large").open("wb") as file:
        file.truncate(30 << 20)
    log = Log()
    outputs = Outputs(os.open(tmp_path, os.O_RDONLY))
    tracemalloc.start()
    for _ in range(500):
        log.append(bytes(1 << 16))
    outputs.collect()
    contents = archive.plan(RunRecord(Outcome.SUCCEEDED), log, Log(), outputs, Limits(output_kib=40 << 10))
    with open(os.devnull, "wb") as sink:  # noqa: PTH123
        contents.write(sink)
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    os.close(outputs.scratch)
    assert (len(contents.record.files), len(contents.stdout) // 100) == (1, MAX_LOG_BYTES // 100)
    assert peak < 8 << 20


@pytest.mark.parametrize("seed", range(10))
def test_archive_has_one_size_for_any_mix_of_files_and_logs(tmp_path, seed):
    generator = random.Random(seed)
    (tmp_path / "outputs").mkdir()
    for number in range(generator.choice([1, 10, 120])):
        name = f"{number:03}" + generator.choice(["", '"' * 87, "é" * 43, "\U0010ffff" * 50])
        (tmp_path / "outputs" / name).write_bytes(bytes(generator.choice([0, 1, 512, 513, 9000])))
    outputs = Outputs(os.open(tmp_path, os.O_RDONLY))
    outputs.collect()
    for output_kib in (32, 33, 47, 128):
        logs = (Log(), Log())
        for log in logs:
            log.append(b"x" * generator.choice([0, 1, 2048, 2049, 200_000]))
        written = io.BytesIO()
        archive.plan(RunRecord(Outcome.SUCCEEDED), *logs, outputs, Limits(output_kib=output_kib)).write(written)
        assert written.tell() == output_kib << 10
        written.seek(0)
        with tarfile.open(fileobj=written, mode="r:") as tar:
            assert tar.getmember("stderr.txt").size >= min(logs[1].size, 2000)
            assert tar.offset + 1024 <= output_kib << 10
    os.close(outputs.scratch)


def test_failure_archive_has_the_approved_size():
    written = io.BytesIO()
    record = archive.write_failure(written, Limits(output_kib=32), "input\x1b replaced" + "é" * 100_000)
    assert (record.outcome, written.tell()) == (Outcome.RUNNER_ERROR, 32 << 10)
    assert record.notes[0].startswith("input  replaced")
