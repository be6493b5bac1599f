"""How Spark and Java are configured. A script can change any Spark setting, so none of them is a security measure."""

#: The internals of Java that Spark accesses.
_OPENED = (
    "java.io java.lang java.lang.invoke java.lang.reflect java.net java.nio java.util java.util.concurrent "
    "java.util.concurrent.atomic jdk.internal.ref sun.nio.ch sun.nio.cs sun.security.action sun.util.calendar"
)

JAVA_OPTIONS = [
    *(f"--add-opens=java.base/{package}=ALL-UNNAMED" for package in _OPENED.split()),
    "--enable-native-access=ALL-UNNAMED",
    "-XX:+UseParallelGC",
    "-XX:+ExitOnOutOfMemoryError",
    "-XX:-UsePerfData",
    "-XX:-PrintWarnings",
    "-Xlog:disable",
    "-Dfile.encoding=UTF-8",
    "-Duser.timezone=UTC",
    "-Djava.net.preferIPv4Stack=true",
    "-Dio.netty.tryReflectionSetAccessible=true",
    "-Dio.netty.allocator.type=pooled",
    "-Dio.netty.transport.noNative=true",
]

SPARK_SETTINGS: dict[str, object] = {
    "spark.app.name": "job",
    "spark.ui.enabled": "false",
    "spark.ui.showConsoleProgress": "false",
    # The runners detect a lost member and start the run again. A task that fails would therefore fail again.
    "spark.task.maxFailures": 1,
    "spark.network.timeout": "2d",
    "spark.sql.broadcastTimeout": -1,
    # Spark looks for the daemon's children in procfs. Without the daemon, each task starts its own Python.
    "spark.python.use.daemon": "false",
    # Without the daemon, this handshake timeout also limits how long a UDF waits for its next row.
    "spark.python.authenticate.socketTimeout": "2d",
    # These pools start a thread for each stage until they are full, by default with 1,024 threads.
    "spark.sql.shuffleExchange.maxThreadThreshold": 64,
    "spark.sql.resultQueryStage.maxThreadThreshold": 32,
    # All workers are equally far from the inputs.
    "spark.locality.wait": 0,
    "spark.sql.session.timeZone": "UTC",
    # Reviewers must see the text that is parsed.
    "spark.sql.variable.substitute": "false",
    # The driver has the whole listing already.
    "spark.sql.sources.parallelPartitionDiscovery.threshold": 1_000_000,
    "spark.hadoop.mapreduce.fileoutputcommitter.marksuccessfuljobs": "false",
}

#: Every reviewer has to read the logs, so they omit warnings, Java's stack traces and an executor's normal end.
LOGGING = """\
rootLogger.level = error
rootLogger.appenderRef.errors.ref = errors
logger.gateway.name = org.apache.spark.api.python.PythonGatewayServer
logger.gateway.level = error
appender.errors.type = Console
appender.errors.name = errors
appender.errors.target = SYSTEM_ERR
appender.errors.layout.type = PatternLayout
appender.errors.layout.pattern = %p %c{1}: %m %ex{short.message}%n
appender.errors.layout.alwaysWriteExceptions = false
appender.errors.filter.end.type = RegexFilter
appender.errors.filter.end.regex = .*Driver .* disassociated.*
appender.errors.filter.end.onMatch = deny
appender.errors.filter.end.onMismatch = neutral
"""

_MIN_HEAP_MIB = 512
_FIXED_MIB = 512
_MIB_PER_TASK = 1024
_THREADS_PER_TASK = 32


def heap_mib(memory_mib: int) -> int:
    """Leaves the rest of the memory limit to Java's classes, network buffers and Python."""
    return max(_MIN_HEAP_MIB, (memory_mib - _FIXED_MIB) * 6 // 10)


def task_slots(cores: int, memory_mib: int, processes: int) -> int:
    """Returns how many tasks an executor runs at a time, so that a larger machine does not exceed the job's limits."""
    return max(1, min(cores, memory_mib // _MIB_PER_TASK, processes // _THREADS_PER_TASK))
