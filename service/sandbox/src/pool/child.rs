//! Manages a single script host child process.

use std::{
    io::BufReader,
    os::unix::process::{CommandExt, ExitStatusExt},
    process::{ChildStdin, ChildStdout, Command, ExitStatus, Stdio},
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use parking_lot::Mutex;

use super::{
    PoolOptions,
    cpu_time::CpuClock,
    protocol::{self, PrefetchHints, ProtocolError},
    watchdog::{KillReason, Process, Watchdog, WatchdogHandle},
};
use crate::{
    Budget, Call, ScriptError, ScriptOutcome, Tables, limits,
    wire::{self, FromHost, PROTOCOL},
};

/// Time within which a new script host must send its greeting.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(10);
/// Additional CPU time that a script host gets after the engine's own interrupt, before the process is killed.
const KILL_GRACE: Duration = Duration::from_millis(25);
/// Signals that a script can cause through an engine fault or a resource limit: ILL, TRAP, ABRT, BUS, FPE, SEGV and
/// XCPU. All other signals come from outside the process.
const SCRIPT_SIGNALS: [i32; 7] = [4, 5, 6, 7, 8, 11, 24];

/// A running script host. Dropping it kills the process.
pub(super) struct ScriptHost {
    process: Process,
    watchdog: Arc<WatchdogHandle>,
    to: ChildStdin,
    from: BufReader<ChildStdout>,
    /// Source of the only module that this process runs, or `None` before the first call.
    module: Option<Arc<str>>,
    last_questions: PrefetchHints,
    /// Wall-clock time that a call is allowed in addition to ten times its CPU budget. See [`PoolOptions::patience`].
    patience: Duration,
    clock: CpuClock,
    /// Total CPU time of the process at the end of the last call, which is the baseline for the next call. `None`
    /// before the first call, or if it cannot be measured.
    cpu_time: Option<Duration>,
    usable: bool,
}

impl ScriptHost {
    /// Starts a process and waits for its greeting.
    ///
    /// # Errors
    /// [`ScriptError::Host`] if the process does not start or is not a script host.
    pub(super) fn start(options: &PoolOptions, watchdog: &Watchdog) -> Result<Self, ScriptError> {
        let started = Instant::now();
        let mut host = spawn(options, watchdog.shared())?;
        let guard = host.watchdog.guard_wall_clock(&host.process, STARTUP_TIMEOUT);
        let greeting = wire::receive::<FromHost>(&mut host.from);
        drop(guard);
        match greeting {
            Ok(FromHost::Hello { protocol: PROTOCOL }) => {
                tracing::debug!(time_us = started.elapsed().as_micros(), "script host started");
                Ok(host)
            }
            _ => {
                let status = exit_text(host.exit_status());
                Err(ScriptError::host(format!(
                    "{} did not start as a script host ({status}). This can also be caused by a memory or process \
                     limit (ulimit)",
                    options.program.display()
                )))
            }
        }
    }

    /// Runs a call within the remaining `budget`, and deducts the time that the call used. All calls to the same
    /// process must use the same module.
    ///
    /// # Errors
    /// Can return any [`ScriptError`] except [`ScriptError::Busy`].
    pub(super) fn run(
        &mut self,
        call: &Call,
        tables: &mut dyn Tables,
        budget: &mut Budget,
    ) -> Result<ScriptOutcome, ScriptError> {
        let time = budget.remaining();
        let started = Instant::now();
        let before = self.cpu_time.or_else(|| self.clock.used());
        let guard = self.watchdog.guard_cpu(&self.process, before, time.saturating_add(KILL_GRACE), self.patience);
        let sent = match self.module {
            Some(_) => Ok(()),
            None => {
                self.module = Some(call.module_text.clone());
                protocol::send_module(&mut self.to, &call.module_text)
            }
        };
        let result = sent.and_then(|()| {
            protocol::run_call(&mut self.to, &mut self.from, call, tables, time, &mut self.last_questions)
        });
        let killed = guard.kill_reason();
        drop(guard);
        let after = self.clock.used();
        self.cpu_time = after;
        budget.spend(time_used(started.elapsed(), before, after));
        let violation = match result {
            Ok(answer) if killed.is_none() => return answer.map_err(ScriptError::from),
            Ok(_) | Err(ProtocolError::Closed) => None,
            Err(ProtocolError::Violation(violation)) => Some(violation),
        };
        let error = self.failure(killed, violation);
        self.kill();
        Err(error)
    }

    /// Returns the source of the module that this process has run, if any.
    pub(super) fn module(&self) -> Option<&Arc<str>> {
        self.module.as_ref()
    }

    /// Returns the process's total CPU time. If that cannot be measured, returns the replacement threshold so that the
    /// process is retired.
    pub(super) fn cpu_time(&self) -> Duration {
        self.cpu_time.unwrap_or(limits::CPU_BEFORE_REPLACEMENT)
    }

    pub(super) fn is_usable(&self) -> bool {
        self.usable
    }

    /// Returns whether the process is still alive, meaning that it has neither exited nor been killed by an external
    /// signal.
    pub(super) fn is_running(&self) -> bool {
        matches!(self.process.lock().try_wait(), Ok(None))
    }

    /// Returns the error for a call that produced no valid response. A kill by the watchdog takes precedence over any
    /// other cause.
    fn failure(&self, killed: Option<KillReason>, violation: Option<String>) -> ScriptError {
        match (killed, violation) {
            (Some(KillReason::TimeLimit), _) => ScriptError::TimeLimit,
            (Some(KillReason::Starved), _) => ScriptError::Starved,
            (None, Some(violation)) => {
                tracing::error!(violation, "killing a script host that violated the protocol");
                ScriptError::host(format!("the script host violated the protocol: {violation}"))
            }
            (None, None) => self.classify_exit(),
        }
    }

    fn kill(&mut self) {
        if self.usable {
            self.usable = false;
            self.watchdog.kill(&self.process);
        }
    }

    /// Classifies an unexpected exit. A crash caused by the script counts as the script's failure, whereas an external
    /// kill is a retryable service error.
    fn classify_exit(&self) -> ScriptError {
        let status = self.exit_status();
        match status.and_then(|status| status.signal()) {
            Some(signal) if !SCRIPT_SIGNALS.contains(&signal) => {
                ScriptError::host(format!("the script host was killed by an external signal ({signal}); try again"))
            }
            _ => ScriptError::Crashed { how: exit_text(status) },
        }
    }

    /// Waits briefly for the exit status of a process that has closed its pipes. Such a process exits within
    /// milliseconds.
    fn exit_status(&self) -> Option<ExitStatus> {
        for _ in 0..50 {
            if let Ok(Some(status)) = self.process.lock().try_wait() {
                return Some(status);
            }
            thread::sleep(Duration::from_millis(1));
        }
        None
    }
}

impl Drop for ScriptHost {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the time to charge for a call: its CPU time plus the measurement error, capped at the elapsed wall-clock
/// time.
fn time_used(elapsed: Duration, before: Option<Duration>, after: Option<Duration>) -> Duration {
    let cpu = before.zip(after).map(|(before, after)| after.saturating_sub(before) + crate::pool::cpu_time::TICK * 2);
    cpu.map_or(elapsed, |cpu| cpu.min(elapsed))
}

fn exit_text(status: Option<ExitStatus>) -> String {
    status.map_or_else(|| "it closed its pipes".to_owned(), |status| status.to_string())
}

fn spawn(options: &PoolOptions, watchdog: Arc<WatchdogHandle>) -> Result<ScriptHost, ScriptError> {
    let failed = |why: String| ScriptError::host(format!("failed to start {}: {why}", options.program.display()));
    let mut process = Command::new(&options.program)
        .args(&options.args)
        .env_clear()
        .env("TZ", "UTC0")
        // Reduce the address space that the mimalloc allocator reserves, because its default would exceed a script
        // host's address space limit.
        .env("MIMALLOC_ARENA_RESERVE", "64MiB")
        .current_dir("/")
        // Use a separate process group so that Ctrl-C reaches only the node, which still needs its script hosts during
        // a graceful shutdown.
        .process_group(0)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|error| failed(error.to_string()))?;
    let (Some(to), Some(from)) = (process.stdin.take(), process.stdout.take()) else {
        let _ = process.kill();
        return Err(failed("no pipes".to_owned()));
    };
    Ok(ScriptHost {
        clock: CpuClock::for_pid(process.id()),
        process: Arc::new(Mutex::new(process)),
        watchdog,
        to,
        from: BufReader::new(from),
        module: None,
        last_questions: PrefetchHints::default(),
        patience: options.patience,
        cpu_time: None,
        usable: true,
    })
}
