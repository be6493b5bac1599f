"""The parts of Spark's sandbox and launcher that can be tested without Java."""

import io
import textwrap
from types import SimpleNamespace

import pytest

from cgs_jobs import spark
from cgs_jobs.archive import read_log
from cgs_jobs.engine import Engine
from cgs_jobs.execution import execute
from cgs_jobs.group.input_server import InputServer, TooManyFilesError
from cgs_jobs.group.local import local_group
from cgs_jobs.group.members import Leader
from cgs_jobs.inside.cgs_spark_settings import SPARK_SETTINGS
from cgs_jobs.inside.cgs_spark_statements import statements
from cgs_jobs.model import Limits, Outcome, Script
from cgs_jobs.source_check import misleading_files

LEADER_ONLY = """
import cgs_group, os, socket
def run(settings, script):
    if settings["group"]["member"] == 0:
        return script()
    with socket.create_server((cgs_group.host(1), cgs_group.BLOCK_PORT)).accept()[0] as connection:
        connection.sendall(b"half")
        os._exit(1)
"""


@pytest.fixture
def run(sandbox, tmp_path):
    module = tmp_path / "leader_only.py"
    module.write_text(LEADER_ONLY)

    def run(text):
        script, limits, archive = Script("pyspark", textwrap.dedent(text)), Limits(60, memory_mib=128), io.BytesIO()
        with local_group(script, {}, limits, sandbox=sandbox, engine=Engine(module), workers=1) as leader:
            group = {"checkpoint": leader.checkpoint, "seat": leader.seat, "leader": leader}
            record = execute(script, {}, limits, archive, sandbox=sandbox, **group)
        return record, read_log(archive, "stdout.txt") + read_log(archive, "stderr.txt")

    return run


def test_group_sandbox_adds_only_plain_tcp(run):
    _, log = run("""
        import errno, os
        from socket import *
        tcp = socket()
        for call in (
            lambda: tcp.setsockopt(IPPROTO_TCP, TCP_NODELAY, 1),
            lambda: socket(AF_UNIX),
            lambda: socket(AF_INET, SOCK_DGRAM),
            lambda: socket(AF_INET, SOCK_STREAM, IPPROTO_SCTP),
            lambda: socket(AF_INET6),
            lambda: socket(AF_VSOCK),
            lambda: socket(AF_NETLINK, SOCK_RAW),
            lambda: tcp.setsockopt(SOL_SOCKET, SO_SNDBUF, 1 << 20),
            lambda: tcp.setsockopt(SOL_SOCKET, SO_RCVBUF, 1 << 20),
            lambda: tcp.setsockopt(IPPROTO_TCP, TCP_CONGESTION, b"reno"),
            lambda: tcp.setsockopt(IPPROTO_IP, IP_TTL, 9),
            lambda: os.sendfile(1, os.open(__file__, os.O_RDONLY), 0, 1),
        ):
            try:
                call()
                print("allowed")
            except OSError as error:
                print(errno.errorcode[error.errno])
    """)
    assert log.split() == ["allowed"] * 2 + ["EPERM"] * 9 + ["EINVAL"]


@pytest.mark.parametrize("ending", ["pass", "sender.close()", "receiver.send(b'unread'); sender.close()"])
def test_tcp_buffers_count_as_memory(run, ending):
    record, log = run(f"""
        import socket, time
        listener = socket.create_server(("127.0.0.1", 0))
        pairs = [(socket.create_connection(listener.getsockname()), listener.accept()[0]) for _ in range(50)]
        time.sleep(1)
        print("empty sockets fit")
        for sender, receiver in pairs:
            sender.send(bytes(8 << 20), socket.MSG_DONTWAIT)
            {ending}
        time.sleep(60)
    """)
    assert (record.outcome, log) == (Outcome.MEMORY_LIMIT, "empty sockets fit\n")


@pytest.mark.parametrize(
    ("rest", "outcome"),
    [
        ("exit(1)", Outcome.FAILED),
        ("open('outputs/part-1', 'w').write('x' * 200_000)", Outcome.OUTPUT_LIMIT),
        ("open('outputs/' + 'x' * 100, 'w')", Outcome.OUTPUT_LIMIT),
    ],
)
def test_incomplete_output_keeps_no_part(run, rest, outcome):
    record, _ = run(f"open('outputs/part-0', 'w').write('row')\n{rest}")
    assert (record.outcome, record.files) == (outcome, ())


@pytest.mark.parametrize(
    "statement",
    [
        r"SELECT ';', 'it\'s;', " + '"a;b"',
        r"SELECT r'\', `a;``b`",
        "SELECT /* a /* ; */ ' */ 1 -- it's;\n",
        "SELECT /*+ MERGE(a) */ 1",
    ],
)
def test_only_a_bare_semicolon_ends_a_statement(statement):
    text = f"\ufeff-- first;\n{statement};;\n/* ; */ BEGIN SELECT 1; END"
    assert list(statements(text)) == [(2, statement), (text.count("\n") + 1, "BEGIN SELECT 1; END")]


def test_d107_crashed_worker_fails_a_script_that_did_not_notice(run, monkeypatch):
    # A host can delay the worker's notice.
    monkeypatch.setattr(Leader, "is_over", lambda _: False)
    record, _ = run("""
        import cgs_group, socket, time
        while not (rows := socket.create_connection((cgs_group.host(1), cgs_group.BLOCK_PORT)).makefile().read()):
            time.sleep(0.1)
        open("outputs/rows", "w").write(rows)
        time.sleep(2)
    """)
    assert (record.exit_status, record.outcome, record.files) == (0, Outcome.FAILED, ())


def test_comment_cannot_swallow_the_next_line():
    text = "SELECT id FROM t\nGROUP BY id -- see C:\\policy\\\nHAVING count(*) >= 20"
    assert [problem.line for problem in misleading_files(Script("spark-sql", text), ())] == [2]
    assert not list(misleading_files(Script("sql", text), ()))


def test_deep_paths_cannot_exhaust_the_runner():
    with pytest.raises(TooManyFilesError):
        InputServer({"deep": SimpleNamespace(files=[(str(number) + "/d" * 500, 1) for number in range(10_000)])})


def test_missing_java_is_explained(monkeypatch, tmp_path):
    monkeypatch.delenv("JAVA_HOME", raising=False)
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(spark.SparkError, match="apt install"):
        spark.find_java()


def test_udf_waits_for_input_as_long_as_spark_waits_for_the_network():
    assert SPARK_SETTINGS["spark.python.authenticate.socketTimeout"] == SPARK_SETTINGS["spark.network.timeout"]
