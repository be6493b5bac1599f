//! The service's side of the sandbox: a pool of script hosts with a fair queue and a watchdog.

mod child;
mod cpu_time;
mod protocol;
mod queue;
mod watchdog;

use std::{ffi::OsString, path::PathBuf, sync::Arc, time::Duration};

use crate::{Budget, Call, Engine, ScriptError, ScriptOutcome, Tables, limits};
use child::ScriptHost;
use parking_lot::Mutex;
use protocol::{PrefetchHints, ProtocolError};
use queue::Queue;
use watchdog::Watchdog;

/// Runs the service's side of a call against recorded script host output, without starting a process. Used for fuzzing.
///
/// # Errors
/// Returns the error that [`Pool`] would return for a script host with this output.
pub fn run_recorded(call: &Call, host_output: &[u8], tables: &mut dyn Tables) -> Result<ScriptOutcome, ScriptError> {
    let mut from = host_output;
    let mut last = PrefetchHints::default();
    match protocol::run_call(&mut std::io::sink(), &mut from, call, tables, Duration::ZERO, &mut last) {
        Ok(answer) => answer.map_err(ScriptError::from),
        Err(ProtocolError::Closed) => Err(ScriptError::host("the script host closed its output unexpectedly")),
        Err(ProtocolError::Violation(violation)) => {
            Err(ScriptError::host(format!("the script host violated the protocol: {violation}")))
        }
    }
}

/// A pool of script hosts with a fair queue.
///
/// The queue runs at most one script per caller at a time, and picks callers round robin. A caller that floods the
/// queue with endless loops therefore delays another caller by at most one script.
pub struct Pool {
    options: PoolOptions,
    queue: Queue,
    /// Idle script hosts, with the most recently used last.
    idle: Mutex<Vec<ScriptHost>>,
    watchdog: Watchdog,
}

impl Pool {
    /// Creates a pool and starts its first script host, which verifies that the program works.
    ///
    /// # Errors
    /// Returns [`ScriptError::Host`] if the program cannot be started or is not a script host.
    pub fn new(options: PoolOptions) -> Result<Self, ScriptError> {
        let watchdog = Watchdog::start()?;
        let first = ScriptHost::start(&options, &watchdog)?;
        let queue = Queue::new(&options);
        Ok(Self { options, queue, idle: Mutex::new(vec![first]), watchdog })
    }

    /// Returns a script host for `module`. Prefers an idle host that has already run this module, then an unused host,
    /// and otherwise starts a new one.
    fn acquire_host(&self, module: &Arc<str>) -> Result<ScriptHost, ScriptError> {
        let reused = {
            let mut idle = self.idle.lock();
            // Idle hosts may have been killed, for example by a SIGHUP from log rotation or by the out-of-memory
            // killer.
            idle.retain(ScriptHost::is_running);
            // Compare the module sources by pointer first. Calls to the constitution share one copy of its source, and
            // comparing the contents would take longer than some calls do.
            let is_same = |own: &Arc<str>| Arc::ptr_eq(own, module) || own == module;
            let same = idle.iter().rposition(|host| host.module().is_some_and(is_same));
            same.or_else(|| idle.iter().rposition(|host| host.module().is_none())).map(|at| idle.remove(at))
        };
        reused.map_or_else(|| ScriptHost::start(&self.options, &self.watchdog), Ok)
    }

    /// Returns a script host to the pool, unless it has used up its CPU time.
    ///
    /// If there are too many idle hosts, evicts the least recently used, preferring hosts with short modules. Every
    /// member can submit a different ballot, and reloading the constitution takes longer than running most ballots.
    fn release_host(&self, host: ScriptHost) {
        if host.cpu_time() >= limits::CPU_BEFORE_REPLACEMENT {
            return;
        }
        let retired = {
            let mut idle = self.idle.lock();
            idle.push(host);
            if idle.len() > self.options.size.saturating_add(1) {
                let is_short =
                    |host: &ScriptHost| host.module().is_some_and(|text| text.len() <= limits::SHORT_MODULE_BYTES);
                let retired = idle.iter().position(is_short).unwrap_or_default();
                Some(idle.remove(retired))
            } else {
                None
            }
        };
        drop(retired);
    }
}

impl Engine for Pool {
    fn run(
        &self,
        caller: &str,
        call: &Call,
        tables: &mut dyn Tables,
        budget: &mut Budget,
    ) -> Result<ScriptOutcome, ScriptError> {
        if budget.remaining().is_zero() {
            return Err(ScriptError::TimeLimit);
        }
        let _permit = self.queue.acquire(caller)?;
        let mut host = self.acquire_host(&call.module_text)?;
        let result = host.run(call, tables, budget);
        if host.is_usable() {
            self.release_host(host);
        }
        result
    }
}

/// Configuration for a [`Pool`]: the script host program and the queue limits.
#[derive(Clone, Debug)]
pub struct PoolOptions {
    /// Path of the service's executable.
    pub program: PathBuf,
    /// Arguments that make `program` run as a script host.
    pub args: Vec<OsString>,
    /// Maximum number of scripts that run concurrently.
    pub size: usize,
    /// Maximum number of queued scripts across all callers.
    pub max_queued: usize,
    /// Maximum number of queued scripts per caller.
    pub max_queued_per_caller: usize,
    /// Time after which a queued script fails with [`ScriptError::Busy`].
    pub queue_timeout: Duration,
    /// Wall-clock time that a call is allowed in addition to ten times its CPU budget. If the call has not received its
    /// full CPU budget by then, it fails with [`ScriptError::Starved`].
    pub patience: Duration,
}

impl PoolOptions {
    /// Creates default options for `program`, which runs as a script host when started with `args`.
    pub fn new(program: impl Into<PathBuf>, args: impl IntoIterator<Item = OsString>) -> Self {
        Self {
            program: program.into(),
            args: args.into_iter().collect(),
            size: 2,
            max_queued: 256,
            max_queued_per_caller: 64,
            queue_timeout: Duration::from_secs(60),
            patience: Duration::from_secs(1),
        }
    }
}
