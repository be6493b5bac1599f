//! The interface between governance and the script engine.

use std::time::Duration;

use crate::{Call, CertificateRequest, Context, RuntimeLimits, ScriptOutcome, wire::Failure};

/// Runs scripts; [`crate::Pool`] is the implementation. Calls block, so asynchronous code needs a thread for them.
pub trait Engine: Send + Sync {
    /// Runs one call and subtracts its time from `budget`. `caller` (a member id) is for fair scheduling: each caller
    /// has at most one running script.
    ///
    /// # Errors
    /// Failures of the script and of the engine, see [`ScriptError::is_scripts_fault`].
    fn run(
        &self,
        caller: &str,
        call: &Call,
        tables: &mut dyn Tables,
        budget: &mut Budget,
    ) -> Result<ScriptOutcome, ScriptError>;
}

/// The tables that a script reads, at one version of the state.
pub trait Tables {
    /// Returns the value of a key.
    fn get(&mut self, table: &str, key: &[u8]) -> Option<Vec<u8>>;
    /// Returns all entries of a table.
    fn entries(&mut self, table: &str) -> Vec<(Vec<u8>, Vec<u8>)>;
    /// Returns the seqno of the transaction that last wrote a key.
    fn written(&mut self, table: &str, key: &[u8]) -> Option<u64>;

    /// Issues a certificate for a script in `apply`. Implementations must validate the request, which is untrusted.
    ///
    /// # Errors
    /// The text of an exception in the script. The default implementation refuses every request.
    fn certificate(&mut self, wanted: &CertificateRequest) -> Result<String, String> {
        let _ = wanted;
        Err("no certificates are made here".to_owned())
    }
}

/// Checks that the text of a constitution loads as a module and exports `validate`, `resolve` and `apply` (D3).
/// `caller` is the caller in the engine's queue, and the name of the calling module in stack traces.
///
/// # Errors
/// The defect of the text, or the failure to run the check.
pub fn check_constitution(
    engine: &dyn Engine,
    caller: &str,
    text: &str,
    budget: &mut Budget,
) -> Result<(), ScriptError> {
    let call = Call {
        module_name: caller.to_owned(),
        module_text: "export function check(text) { ccf.gov.validateConstitution(text) }".into(),
        function: "check".to_owned(),
        arguments: vec![text.into()],
        context: Context::ReadOnly,
        limits: RuntimeLimits::BASE,
        created_at_ms: 0,
        seed: [0; 32],
    };
    engine.run(caller, &call, &mut NoTables, budget).map(drop)
}

/// A ledger without tables: loading a module reads none.
struct NoTables;

impl Tables for NoTables {
    fn get(&mut self, _: &str, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn entries(&mut self, _: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        Vec::new()
    }

    fn written(&mut self, _: &str, _: &[u8]) -> Option<u64> {
        None
    }
}

/// CPU time budget shared by all scripts of one request (D41). Time in the queue and time without a processor do not
/// count: otherwise the machine's operator could make chosen ballots time out.
#[derive(Debug)]
pub struct Budget {
    left: Duration,
}

impl Budget {
    /// Creates a budget of `total` CPU time.
    #[must_use]
    pub fn new(total: Duration) -> Self {
        Self { left: total }
    }

    /// Returns the time left.
    #[must_use]
    pub fn remaining(&self) -> Duration {
        self.left
    }

    /// Subtracts `time` from the budget.
    pub fn spend(&mut self, time: Duration) {
        self.left = self.left.saturating_sub(time);
    }
}

impl Default for Budget {
    /// One second.
    fn default() -> Self {
        Self::new(Duration::from_secs(1))
    }
}

// Failures of scripts and of the engine.

/// The reason why a call has no result. [`ScriptError::is_scripts_fault`] tells failures of the script from those of
/// the service.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScriptError {
    /// The script threw an exception.
    #[error("{reason}")]
    Threw {
        /// The exception as text, such as `Error: boom`.
        reason: String,
        /// The stack trace, with lines of the form `    at function (module:line:column)`.
        trace: Option<String>,
    },
    /// The time budget of the request was used up.
    #[error("Operation took too long to complete.")]
    TimeLimit,
    /// The script exceeded its memory limit.
    #[error("InternalError: out of memory")]
    MemoryLimit,
    /// The module is not JavaScript.
    #[error("{reason}")]
    Compile {
        /// The compiler's error.
        reason: String,
    },
    /// The module does not export the function.
    #[error("the module does not export a function '{name}'")]
    MissingExport {
        /// Name of the function.
        name: String,
    },
    /// The script crashed its process. Treated like an exceeded limit.
    #[error("the script ended its interpreter: {how}")]
    Crashed {
        /// Exit status of the process.
        how: String,
    },
    /// The queue of scripts is full, or the script was queued for too long. Answer 503; the caller can retry.
    #[error("the script queue is full (limit: {limit}); try again later")]
    Busy {
        /// Limit of queued scripts.
        limit: usize,
    },
    /// The machine gave the script less CPU time than its budget within many times that long. This decides nothing:
    /// answer 503; the caller can retry.
    #[error("the machine is too busy to run scripts; try again later")]
    Starved,
    /// The service could not run the script, or the script host violated the protocol.
    #[error("cannot run scripts: {reason}")]
    Host {
        /// The failed step.
        reason: String,
    },
}

impl ScriptError {
    /// Whether the script failed, and not the service. After a failure of the service, a retry may succeed.
    #[must_use]
    pub fn is_scripts_fault(&self) -> bool {
        !matches!(self, Self::Busy { .. } | Self::Starved | Self::Host { .. })
    }

    /// Whether a time or memory limit ended the script, in which case another run may end differently (D39, D41).
    #[must_use]
    pub fn is_limit(&self) -> bool {
        matches!(self, Self::TimeLimit | Self::MemoryLimit | Self::Crashed { .. })
    }

    /// Returns the stack trace of an exception, if known.
    #[must_use]
    pub fn trace(&self) -> Option<&str> {
        match self {
            Self::Threw { trace, .. } => trace.as_deref(),
            _ => None,
        }
    }

    pub(crate) fn host(reason: impl Into<String>) -> Self {
        Self::Host { reason: reason.into() }
    }
}

impl From<Failure> for ScriptError {
    fn from(failure: Failure) -> Self {
        match failure {
            Failure::Threw { reason, trace } => Self::Threw { reason, trace },
            Failure::TimeLimit => Self::TimeLimit,
            Failure::MemoryLimit => Self::MemoryLimit,
            Failure::Compile { reason } => Self::Compile { reason },
            Failure::MissingExport { name } => Self::MissingExport { name },
        }
    }
}
