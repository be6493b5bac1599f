"""Starts Spark's driver for the leader's script, or an executor on a worker. Nothing here is trusted."""

import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any, NoReturn

import cgs_job
import cgs_log
import cgs_shared_files
from cgs_file_service import Operation, Request, call
from cgs_group import BLOCK_PORT, DRIVER_PORT, FILES_PORT, INPUTS, LEADER, host
from cgs_spark_inputs import has_plain_subdirectories
from cgs_spark_settings import JAVA_OPTIONS, LOGGING, SPARK_SETTINGS, heap_mib, task_slots

_TEMPORARY = Path(os.environ["TMPDIR"])
_SUPPORT = Path(__file__).with_name("support")
_MARKER = _TEMPORARY / "driver-started"
#: The exit statuses with which Java and Spark report a full heap.
_OUT_OF_MEMORY = (3, 52)
_UUID_TAIL = re.compile(r"(?<=-[0-9a-f]{8})(-[0-9a-f]{4}){3}-[0-9a-f]{12}(?=[-._])")


def run(settings: Mapping[str, Any], run_python: Callable[[], None]) -> None:
    os.environ["PYSPARK_PYTHON"] = sys.executable
    if settings["group"]["member"] != LEADER:
        _work(settings)
    _start_driver(settings)
    for name, location in cgs_job.inputs.items():
        if name not in settings["tables"] and has_plain_subdirectories(location):
            cgs_log.note(
                f"warning: The input {name} has subdirectories that are not partitions. If you read it by its path, "
                "Spark skips them unless you set the option recursiveFileLookup."
            )
    try:
        if settings["kind"] == "spark-sql":
            import cgs_spark_sql  # noqa: PLC0415 (a worker need not import PySpark)

            cgs_spark_sql.run(settings["file_name"], settings["sources"][settings["file_name"]], settings["tables"])
        else:
            run_python()
    finally:
        _tidy_outputs()


def _start_driver(settings: Mapping[str, Any]) -> None:
    """Starts the JVM that PySpark would start with a shell script. The script's first session then connects to it."""
    group = settings["group"]
    properties = SPARK_SETTINGS | {
        "spark.sql.warehouse.dir": _TEMPORARY / "warehouse",
        "spark.executor.memory": f"{heap_mib(group['memory_mib'])}m",
        "spark.executor.cores": _cores(group),
    }
    if group["size"] == 1:
        properties |= {"spark.master": f"local[{_cores(group)}]"}
    else:
        cgs_shared_files.start()
        properties |= {
            "spark.master": "cgs",
            "spark.driver.port": DRIVER_PORT,
            "spark.blockManager.port": BLOCK_PORT,
            "spark.port.maxRetries": 0,
            "spark.hadoop.fs.defaultFS": "cgs:///",
            "spark.hadoop.fs.cgs.impl": "cgs.GroupFileSystem",
            "spark.sql.warehouse.dir": f"cgs:{_TEMPORARY}/warehouse",
            "cgs.marker": _MARKER,
            "cgs.workers": group["size"] - 1,
        }
    address = _TEMPORARY / "gateway"
    os.environ["_PYSPARK_DRIVER_CONN_INFO_PATH"] = str(address)
    # The driver's code runs too briefly to repay the optimising compiler.
    arguments = ["-XX:TieredStopAtLevel=1", "org.apache.spark.api.python.PythonGatewayServer"]
    driver = _start_java(settings, properties, arguments)
    threading.Thread(target=lambda: _fail("driver", driver.wait(), group), daemon=True).start()
    while not address.exists():
        time.sleep(0.05)
    # The file has the port, the secret's length and the secret.
    content = address.read_bytes()
    os.environ["PYSPARK_GATEWAY_PORT"] = str(int.from_bytes(content[:4]))
    os.environ["PYSPARK_GATEWAY_SECRET"] = content[8:].decode()


def _work(settings: Mapping[str, Any]) -> NoReturn:
    """Runs an executor for each Spark context that the script creates."""
    # Only the leader's outputs are collected, so a task that writes here must fail.
    cgs_job.outputs.chmod(0o555)
    group = settings["group"]
    arguments = [
        "org.apache.spark.executor.CoarseGrainedExecutorBackend",
        *("--driver-url", f"spark://CoarseGrainedScheduler@{host(LEADER)}:{DRIVER_PORT}"),
        *("--executor-id", str(group["member"]), "--hostname", host(group["member"])),
        *("--cores", str(_cores(group)), "--app-id", "job"),
    ]
    while True:
        while not _has_driver():
            time.sleep(0.5)
        status = _start_java(settings, SPARK_SETTINGS, arguments).wait()
        if status != 0 and _has_driver():
            _fail("executor", status, group)


def _has_driver() -> bool:
    try:
        with socket.create_connection((host(LEADER), FILES_PORT)) as connection:
            call(connection, Request(Operation.STAT, str(_MARKER)))
    except OSError:
        return False
    return True


def _cores(group: Mapping[str, Any]) -> int:
    return int(task_slots(group["engine"]["cores"], group["memory_mib"], group["processes"]))


def _start_java(
    settings: Mapping[str, Any], properties: Mapping[str, object], arguments: list[str]
) -> "subprocess.Popen[bytes]":
    group = settings["group"]
    engine = group["engine"]
    logging = _TEMPORARY / "log4j2.properties"
    logging.write_text(LOGGING)
    properties = {
        **properties,
        "java.io.tmpdir": _TEMPORARY,
        "log4j2.configurationFile": logging,
        "cgs.inputs": ":".join(map(str, INPUTS)),
        "cgs.files": f"{host(LEADER)}:{FILES_PORT}",
    }
    address = host(group["member"]) if group["size"] > 1 else "127.0.0.1"
    variables = os.environ | {"SPARK_LOCAL_IP": address, "SPARK_LOCAL_HOSTNAME": address, "PYTHONSAFEPATH": "1"}
    variables |= {"MALLOC_ARENA_MAX": "2", "LC_ALL": "C.UTF-8"}
    # Each task has its own Python process, so their libraries need no thread pools.
    variables |= dict.fromkeys(("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "ARROW_IO_THREADS"), "1")
    variables["PYTHONPATH"] = os.pathsep.join(sys.path)
    if settings["confinement"] is not None:
        # The seccomp filter denies vfork, and without procfs the loader cannot expand `$ORIGIN`.
        properties |= {"jdk.lang.Process.launchMechanism": "FORK", "org.xerial.snappy.use.systemlib": "true"}
        libraries = [f"{engine['java']}/lib/server", f"{engine['java']}/lib", str(_SUPPORT)]
        variables["LD_LIBRARY_PATH"] = os.pathsep.join(filter(None, [*libraries, os.environ.get("LD_LIBRARY_PATH")]))
    command = [
        f"{engine['java']}/bin/java",
        *JAVA_OPTIONS,
        f"-Xmx{heap_mib(group['memory_mib'])}m",
        f"-XX:ActiveProcessorCount={_cores(group)}",
        *(f"-D{name}={value}" for name, value in properties.items()),
        *("-cp", f"{_SUPPORT}{os.pathsep}{engine['jars']}/*"),
        *arguments,
    ]
    # Java writes crash reports to its standard output. The driver exits when its standard input ends.
    output = None if settings["shows_errors"] else subprocess.DEVNULL
    return subprocess.Popen(command, env=variables, stdin=subprocess.PIPE, stdout=output)  # noqa: S603


def _fail(role: str, status: int, group: Mapping[str, Any]) -> NoReturn:
    if status in _OUT_OF_MEMORY:
        os.kill(os.getppid(), signal.SIGUSR1)
        cgs_log.note(f"Spark's {role} has used up its heap of {heap_mib(group['memory_mib'])} MiB.")
    else:
        cgs_log.note(f"Spark's {role} exited with status {status}.")
    os._exit(1)


def _tidy_outputs() -> None:
    """Removes Hadoop's checksum files, and shortens the names of Spark's parts so that they fit into the archive."""
    for path in list(cgs_job.outputs.rglob("*")):
        if path.match(".*.crc"):
            path.unlink()
        elif path.match("part-*") and not (short := path.with_name(_UUID_TAIL.sub("", path.name))).exists():
            path.rename(short)
