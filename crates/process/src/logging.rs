//! Non-blocking logging to standard error for long-running commands.
//!
//! Logging must never stop or delay a service, even if the log's reader has exited or stalled, or the disk is full.
//! Lines go into a bounded queue, which a dedicated thread writes out. Lines that do not fit in the queue or cannot be
//! written are dropped, and a later line reports how many.

use std::{
    backtrace::{Backtrace, BacktraceStatus},
    io::{self, ErrorKind, IsTerminal, Write},
    panic::PanicHookInfo,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use parking_lot::{Condvar, Mutex};
use serde_json::json;
use time::{OffsetDateTime, macros::format_description};
use tracing_subscriber::{EnvFilter, filter::LevelFilter};

use crate::signals::ignore_hangup;

/// Maximum total size of the queued lines, in bytes.
const MAX_QUEUED_BYTES: usize = 1 << 20;

/// Maximum time to wait for a slow reader when the process exits.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// Delay before retrying a write to a terminal or pipe that would block.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

static QUEUE: Queue = Queue::new();

/// Whether the writer thread is running.
static IS_STARTED: AtomicBool = AtomicBool::new(false);

static FORMAT: OnceLock<LogFormat> = OnceLock::new();

const VARIABLE: &str = "CGS_LOG";

/// The default log filter. openraft is silenced because it logs every message that an unreachable node fails to answer,
/// and cgs already logs that the node is unreachable.
const DEFAULT_FILTER: &str = "info,openraft=off";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Human-readable lines.
    Text,
    /// One JSON object per line.
    Json,
}

/// Starts the thread that writes to standard error. From then on, [`line()`] never blocks on the reader.
pub fn detach() {
    if IS_STARTED.swap(true, Relaxed) {
        return;
    }
    let started = thread::Builder::new().name("log".into()).spawn(|| QUEUE.write_to(StandardError));
    IS_STARTED.store(started.is_ok(), Relaxed);
}

/// Starts logging to standard error. Logs the events that `filter` selects, and every panic.
pub fn start(format: LogFormat, filter: EnvFilter) {
    detach();
    // `set` fails only if the format is already set, and logging is initialised only once per process.
    let _ = FORMAT.set(format);
    let has_colours = io::stderr().is_terminal() && crate::environment::variable("NO_COLOR").is_none();
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| LogLine);
    let _ = match format {
        LogFormat::Text => builder.with_ansi(has_colours).try_init(),
        LogFormat::Json => builder.json().try_init(),
    };
    std::panic::set_hook(Box::new(log_panic));
}

/// Like [`start`], but for a server command. Ignores SIGHUP so that log rotation does not stop the server.
pub fn start_for_server(is_json: bool) -> io::Result<()> {
    ignore_hangup()?;
    let format = if is_json { LogFormat::Json } else { LogFormat::Text };
    start(format, from_environment());
    Ok(())
}

/// Writes a plain line, not formatted as a log entry, to standard error. Failures are ignored.
pub fn line(text: &str) {
    let text = format!("{text}\n");
    if IS_STARTED.load(Relaxed) {
        QUEUE.add_always(text.as_bytes());
    } else {
        let _ = io::stderr().lock().write_all(text.as_bytes());
    }
}

/// Waits until all queued lines are written or `FLUSH_TIMEOUT` elapses. Call this before the process exits.
pub fn flush() {
    if IS_STARTED.load(Relaxed) {
        QUEUE.flush(FLUSH_TIMEOUT);
    }
}

/// Logs a panic regardless of the `CGS_LOG` filter. The default panic hook would block on the log's reader.
fn log_panic(panic: &PanicHookInfo<'_>) {
    let thread = thread::current();
    let backtrace = Backtrace::capture();
    let mut text =
        format!("internal error: thread {:?} {panic}", thread.name().unwrap_or("unnamed")).replace('\n', " ");
    if backtrace.status() == BacktraceStatus::Captured {
        text = format!("{text}\n{backtrace}");
    }
    QUEUE.add_always(entry("ERROR", &text).as_bytes());
}

/// Formats a log entry as tracing-subscriber does.
fn entry(level: &str, message: &str) -> String {
    let form = format_description!("[year]-[month]-[day]T[hour]:[minute]:[second].[subsecond digits:6]Z");
    let timestamp = OffsetDateTime::now_utc().format(&form).unwrap_or_default();
    let target = module_path!();
    match FORMAT.get() {
        Some(LogFormat::Json) => {
            let fields = json!({ "message": message });
            format!("{}\n", json!({ "timestamp": timestamp, "level": level, "fields": fields, "target": target }))
        }
        _ => format!("{timestamp} {level:>5} {target}: {message}\n"),
    }
}

/// A writer that queues log entries. tracing-subscriber writes each entry in a single call.
struct LogLine;

impl Write for LogLine {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        QUEUE.add(text);
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes to standard error without taking the standard library's lock, which the writer thread could otherwise hold
/// indefinitely.
struct StandardError;

impl Write for StandardError {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        Ok(rustix::io::write(io::stderr(), text)?)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A bounded queue of log lines waiting to be written.
struct Queue {
    waiting: Mutex<QueueState>,
    changed: Condvar,
}

struct QueueState {
    text: Vec<u8>,
    /// Number of lines dropped after `text` because the queue was full.
    dropped: usize,
    /// Whether the writer thread is still writing lines that it took from the queue.
    is_writing: bool,
}

impl Queue {
    const fn new() -> Self {
        let waiting = QueueState { text: Vec::new(), dropped: 0, is_writing: false };
        Self { waiting: Mutex::new(waiting), changed: Condvar::new() }
    }

    /// Queues lines, or counts them as dropped if the queue is full. Once a line is dropped, later lines are dropped
    /// too until the queue is drained, so that the gap is contiguous.
    fn add(&self, text: &[u8]) {
        let mut waiting = self.waiting.lock();
        if waiting.dropped > 0 || waiting.text.len() + text.len() > MAX_QUEUED_BYTES {
            waiting.dropped += count_lines(text);
        } else {
            waiting.text.extend_from_slice(text);
        }
        self.changed.notify_all();
    }

    /// Queues lines regardless of the size limit. Use this only for rare lines that must survive a flood of other
    /// output.
    fn add_always(&self, text: &[u8]) {
        self.waiting.lock().text.extend_from_slice(text);
        self.changed.notify_all();
    }

    /// Blocks until the queue is non-empty, then returns all queued lines and the number of lines dropped after them.
    fn take(&self) -> (Vec<u8>, usize) {
        let mut waiting = self.waiting.lock();
        waiting.is_writing = false;
        self.changed.notify_all();
        while waiting.text.is_empty() && waiting.dropped == 0 {
            self.changed.wait(&mut waiting);
        }
        waiting.is_writing = true;
        (std::mem::take(&mut waiting.text), std::mem::take(&mut waiting.dropped))
    }

    /// Writes queued lines to `out` in an endless loop.
    fn write_to(&self, out: impl Write) {
        let mut output = LogOutput { out, lost: 0, is_torn: false };
        loop {
            let (text, dropped) = self.take();
            output.write(&text);
            output.lost += dropped;
            output.report_lost();
        }
    }

    /// Waits up to `limit` for all queued lines to be written.
    fn flush(&self, limit: Duration) {
        let is_busy = |waiting: &mut QueueState| waiting.is_writing || !waiting.text.is_empty() || waiting.dropped > 0;
        self.changed.wait_while_for(&mut self.waiting.lock(), is_busy, limit);
    }
}

fn count_lines(text: &[u8]) -> usize {
    text.iter().filter(|byte| **byte == b'\n').count()
}

/// A log destination that counts the lines it fails to write.
struct LogOutput<W> {
    out: W,
    /// Number of lines lost since the last line that was written.
    lost: usize,
    /// Whether the last line was only partially written.
    is_torn: bool,
}

impl<W: Write> LogOutput<W> {
    fn write(&mut self, text: &[u8]) {
        self.report_lost();
        // If the message about previously dropped lines could not be written, do not try to write these lines, and
        // count them as dropped too.
        self.lost += if self.lost > 0 { count_lines(text) } else { self.write_part(text) };
    }

    fn report_lost(&mut self) {
        if self.lost == 0 {
            return;
        }
        let message =
            format!("{} log lines were dropped because the log destination was too slow, closed or full", self.lost);
        let end_of_torn = if self.is_torn { "\n" } else { "" };
        if self.write_part(format!("{end_of_torn}{}", entry("WARN", &message)).as_bytes()) == 0 {
            self.lost = 0;
        }
    }

    /// Writes `text` until the first failure, and returns the number of lines that were not written.
    fn write_part(&mut self, text: &[u8]) -> usize {
        let mut rest = text;
        while !rest.is_empty() {
            match self.out.write(rest) {
                Ok(0) => break,
                Ok(written) => {
                    self.is_torn = rest.get(written - 1) != Some(&b'\n');
                    rest = rest.get(written..).unwrap_or_default();
                }
                Err(why) if why.kind() == ErrorKind::Interrupted => {}
                Err(why) if why.kind() == ErrorKind::WouldBlock => thread::sleep(RETRY_PAUSE),
                Err(_) => break,
            }
        }
        count_lines(rest)
    }
}

/// Returns the filter specified by `CGS_LOG`, for example `debug` or `node=debug,warn`. Falls back to the default
/// filter if the variable is unset or invalid.
pub fn from_environment() -> EnvFilter {
    from_environment_or(DEFAULT_FILTER)
}

/// Like [`from_environment`], but falls back to the `default` filter.
pub fn from_environment_or(default: &str) -> EnvFilter {
    let chosen = std::env::var(VARIABLE).ok().and_then(|directives| EnvFilter::try_new(directives).ok());
    chosen.unwrap_or_else(|| EnvFilter::new(default))
}

/// Whether `CGS_LOG` enables the debug level or higher verbosity.
pub fn is_detailed() -> bool {
    from_environment().max_level_hint().is_some_and(|level| level >= LevelFilter::DEBUG)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use super::*;

    /// A mock file on a disk with `room` bytes of free space.
    #[derive(Default)]
    struct Disk {
        text: Vec<u8>,
        room: usize,
    }

    impl Write for Disk {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            let written = text.len().min(self.room);
            self.room -= written;
            self.text.extend_from_slice(&text[..written]);
            if written == 0 { Err(ErrorKind::StorageFull.into()) } else { Ok(written) }
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// A mock pipe whose writes block until the reader receives them.
    struct Pipe(mpsc::SyncSender<Vec<u8>>);

    impl Write for Pipe {
        fn write(&mut self, text: &[u8]) -> io::Result<usize> {
            self.0.send(text.to_vec()).map_err(|_| ErrorKind::BrokenPipe)?;
            Ok(text.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn lines_lost_to_full_disk_are_reported_after_recovery() {
        let mut output = LogOutput { out: Disk { room: 6, ..Disk::default() }, lost: 0, is_torn: false };
        output.write(b"one\ntwo\nthree\n");
        output.write(b"four\n");
        assert_eq!(output.out.text, b"one\ntw");
        output.out.room = 1000;
        output.write(b"five\n");
        let text = String::from_utf8(output.out.text).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!([lines[0], lines[1], lines[3]], ["one", "tw", "five"]);
        assert!(lines.len() == 4 && lines[2].contains(" 3 log lines were dropped"), "{text}");
    }

    #[test]
    fn stalled_reader_does_not_block_and_sees_drop_count() {
        let (pipe, reader) = mpsc::sync_channel(0);
        let queue = Arc::new(Queue::new());
        let writing = queue.clone();
        thread::spawn(move || writing.write_to(Pipe(pipe)));
        let line = [b"x".repeat(1023), b"\n".to_vec()].concat();
        let added = 3 * MAX_QUEUED_BYTES / line.len();
        for _ in 0..added {
            queue.add(&line);
        }
        assert!(queue.waiting.lock().text.len() <= MAX_QUEUED_BYTES);
        queue.flush(Duration::from_millis(10));
        let mut read = String::new();
        let mut missing = 0;
        while read.matches("x\n").count() + missing < added {
            let part = reader.recv_timeout(Duration::from_secs(10)).unwrap();
            read += &String::from_utf8(part).unwrap();
            let gaps = read.lines().filter_map(|line| line.split_once(" log lines were dropped")?.0.rsplit(' ').next());
            missing = gaps.map(|count| count.parse::<usize>().unwrap()).sum();
        }
        assert!(missing > 0 && read.matches("x\n").count() + missing == added, "{missing} of {added}");
        // The queue is empty, so this returns immediately.
        queue.flush(Duration::from_secs(60));
    }

    #[test]
    fn lines_are_dropped_after_reader_closes() {
        let (pipe, reader) = mpsc::sync_channel(0);
        drop(reader);
        let mut output = LogOutput { out: Pipe(pipe), lost: 0, is_torn: false };
        output.write(b"one\n");
        output.write(b"two\n");
        assert_eq!(output.lost, 2);
    }
}
