//! The service's side of the sandbox: a pool of script hosts with a fair queue and a watchdog.

mod child;
mod cpu_time;
mod protocol;
mod queue;
mod watchdog;

use std::{
    ffi::OsString,
    path::PathBuf,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use crate::{Budget, Call, Engine, ScriptError, ScriptOutcome, Tables, limits};
use child::ScriptHost;
use protocol::{LastQuestions, ProtocolError};
use queue::Queue;
use watchdog::Watchdog;

/// Runs the service's side of one call against recorded output of a script host, without a process. For fuzzing.
///
/// # Errors
/// As [`Pool`] for a host with this output.
pub fn run_recorded(call: &Call, host_output: &[u8], tables: &mut dyn Tables) -> Result<ScriptOutcome, ScriptError> {
    let mut from = host_output;
    let mut last = LastQuestions::default();
    match protocol::run_call(&mut std::io::sink(), &mut from, call, tables, Duration::ZERO, &mut last) {
        Ok(answer) => answer.map_err(ScriptError::from),
        Err(ProtocolError::Closed) => Err(ScriptError::host("the script host closed its output unexpectedly")),
        Err(ProtocolError::Violation(violation)) => Err(ScriptError::host(format!(
            "the script host violated the protocol: {violation}"
        ))),
    }
}

/// Script hosts and the queue in front of them.
///
/// The queue is fair: it runs one script of each caller at a time, and picks callers round robin. A caller that fills
/// it with endless loops therefore delays another by at most one of them.
pub struct Pool {
    options: PoolOptions,
    queue: Queue,
    /// Idle hosts, the most recently used last.
    idle: Mutex<Vec<ScriptHost>>,
    watchdog: Watchdog,
}

impl Pool {
    /// Creates a pool and starts its first host, which checks the program.
    ///
    /// # Errors
    /// [`ScriptError::Host`] if the program cannot be started or is not a script host.
    pub fn new(options: PoolOptions) -> Result<Self, ScriptError> {
        let watchdog = Watchdog::start()?;
        let first = ScriptHost::start(&options, &watchdog)?;
        let queue = Queue::new(&options);
        Ok(Self {
            options,
            queue,
            idle: Mutex::new(vec![first]),
            watchdog,
        })
    }

    /// Returns an idle host that has run this module and no other, else an unused one, else a new one.
    fn acquire_host(&self, module: &Arc<str>) -> Result<ScriptHost, ScriptError> {
        let reused = {
            let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
            // Log rotation may send SIGHUP to all processes of a service, and a machine without memory kills some.
            idle.retain(ScriptHost::is_running);
            // Callers share the text of a constitution, and comparing it would take longer than some calls.
            let is_same = |own: &Arc<str>| Arc::ptr_eq(own, module) || own == module;
            let same = idle.iter().rposition(|host| host.module().is_some_and(is_same));
            same.or_else(|| idle.iter().rposition(|host| host.module().is_none()))
                .map(|at| idle.remove(at))
        };
        reused.map_or_else(|| ScriptHost::start(&self.options, &self.watchdog), Ok)
    }

    /// Returns a host to the pool, unless it has used its CPU time. If the pool has too many, it drops the least recently used
    /// one, those of short modules first: each member can send a ballot of its own, and loading the constitution again takes
    /// longer than running most ballots.
    fn release_host(&self, host: ScriptHost) {
        if host.cpu_time() >= limits::CPU_BEFORE_REPLACEMENT {
            return;
        }
        let retired = {
            let mut idle = self.idle.lock().unwrap_or_else(PoisonError::into_inner);
            idle.push(host);
            if idle.len() > self.options.size.saturating_add(1) {
                let is_short = |host: &ScriptHost| host.module().is_some_and(|text| text.len() <= limits::SHORT_MODULE);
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

/// The program that a [`Pool`] starts its hosts from, and the limits of its queue.
#[derive(Clone, Debug)]
pub struct PoolOptions {
    /// The service's binary.
    pub program: PathBuf,
    /// The arguments with which that binary runs as a script host.
    pub args: Vec<OsString>,
    /// Limit of scripts that run concurrently.
    pub size: usize,
    /// Limit of queued scripts, all callers together.
    pub max_queued: usize,
    /// Limit of queued scripts of one caller.
    pub max_queued_per_caller: usize,
    /// Time after which a queued script fails with [`ScriptError::Busy`].
    pub queue_timeout: Duration,
    /// Wall-clock time that each call has beyond ten times its CPU time. A call that the machine gives less CPU time by then fails
    /// with [`ScriptError::Starved`].
    pub patience: Duration,
}

impl PoolOptions {
    /// Returns the default options for a program and the arguments that make it a script host.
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
