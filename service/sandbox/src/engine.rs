//! The interface between governance and the script engine.

use std::time::Duration;

use crate::{Call, CertificateRequest, Context, RuntimeLimits, ScriptOutcome, wire::Failure};

/// Runs governance scripts. Implemented by [`crate::Pool`]. Calls block, so async code must run them on a separate
/// thread.
pub trait Engine: Send + Sync {
    /// Runs a call and deducts its CPU time from `budget`. `caller` is a member ID and is used for fair scheduling:
    /// each caller can have at most one running script.
    ///
    /// # Errors
    /// Fails if either the script or the engine fails. Use [`ScriptError::is_scripts_fault`] to distinguish the two.
    fn run(
        &self,
        caller: &str,
        call: &Call,
        tables: &mut dyn Tables,
        budget: &mut Budget,
    ) -> Result<ScriptOutcome, ScriptError>;
}

/// A consistent snapshot of the key-value tables that a script reads.
pub trait Tables {
    fn get(&mut self, table: &str, key: &[u8]) -> Option<Vec<u8>>;
    fn entries(&mut self, table: &str) -> Vec<(Vec<u8>, Vec<u8>)>;
    /// Returns the sequence number of the transaction that last wrote a key.
    fn written(&mut self, table: &str, key: &[u8]) -> Option<u64>;

    /// Issues a certificate requested by a script's `apply` function. Implementations must validate the request, which
    /// is untrusted.
    ///
    /// # Errors
    /// Returns a message that is thrown as an exception in the script. The default implementation rejects every
    /// request.
    fn certificate(&mut self, wanted: &CertificateRequest) -> Result<String, String> {
        let _ = wanted;
        Err("no certificates are made here".to_owned())
    }
}

/// Checks that a constitution loads as a module and exports `validate`, `resolve` and `apply` (D3). `caller` identifies
/// the caller in the engine's queue, and is also used as the calling module's name in stack traces.
///
/// # Errors
/// Fails if the constitution is invalid or the check could not be run.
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

/// An empty set of tables, which is sufficient because loading a module does not read any.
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

/// CPU time budget shared by all scripts of one request (D41). Time spent queued or descheduled does not count, since
/// otherwise the machine's operator could force selected ballots to time out.
#[derive(Debug)]
pub struct Budget {
    left: Duration,
}

impl Budget {
    /// Creates a budget of `total` CPU time.
    pub fn new(total: Duration) -> Self {
        Self { left: total }
    }

    pub fn remaining(&self) -> Duration {
        self.left
    }

    pub fn spend(&mut self, time: Duration) {
        self.left = self.left.saturating_sub(time);
    }
}

impl Default for Budget {
    /// Returns a budget of one second.
    fn default() -> Self {
        Self::new(Duration::from_secs(1))
    }
}

/// An error from a script call. [`ScriptError::is_scripts_fault`] distinguishes script failures from service failures.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScriptError {
    /// The script threw an exception.
    #[error("{reason}")]
    Threw {
        /// The exception converted to a string, such as `Error: boom`.
        reason: String,
        /// The stack trace, with lines of the form `    at function (module:line:column)`.
        trace: Option<String>,
    },
    /// The request's CPU time budget was exhausted.
    #[error("Operation took too long to complete.")]
    TimeLimit,
    /// The script exceeded its memory limit.
    #[error("InternalError: out of memory")]
    MemoryLimit,
    /// The script exceeded its memory limit, and the engine threw something other than its usual error. Older ledgers
    /// record this as [`Self::Threw`], so their replay needs the exception.
    #[error("InternalError: out of memory")]
    MemoryExhausted {
        /// The exception converted to a string, such as `null`.
        reason: String,
        /// The stack trace.
        trace: Option<String>,
    },
    /// The module is not valid JavaScript.
    #[error("{reason}")]
    Compile {
        /// The compiler's error message.
        reason: String,
    },
    /// The module does not export the requested function.
    #[error("the module does not export a function '{name}'")]
    MissingExport { name: String },
    /// The script crashed its script host process. This is treated like an exceeded limit.
    #[error("the script ended its interpreter: {how}")]
    Crashed {
        /// Exit status of the process.
        how: String,
    },
    /// The script queue is full, or the script waited in it for too long. The service should respond with HTTP 503, and
    /// the caller can retry.
    #[error("the script queue is full (limit: {limit}); try again later")]
    Busy {
        /// Maximum number of queued scripts.
        limit: usize,
    },
    /// The script did not receive its budget of CPU time within a much longer wall-clock period. This does not count as
    /// a script result: the service should respond with HTTP 503, and the caller can retry.
    #[error("the machine is too busy to run scripts; try again later")]
    Starved,
    /// The service could not run the script, or the script host violated the protocol.
    #[error("cannot run scripts: {reason}")]
    Host { reason: String },
}

impl ScriptError {
    /// Returns whether the script, rather than the service, caused the failure. If the service caused it, a retry may
    /// succeed.
    pub fn is_scripts_fault(&self) -> bool {
        !matches!(self, Self::Busy { .. } | Self::Starved | Self::Host { .. })
    }

    /// Returns whether the script was stopped by a time or memory limit, in which case another run may have a different
    /// outcome (D39, D41).
    pub fn is_limit(&self) -> bool {
        matches!(self, Self::TimeLimit | Self::MemoryLimit | Self::MemoryExhausted { .. } | Self::Crashed { .. })
    }

    /// Returns the stack trace of an exception, if known.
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
            Failure::Threw { reason, trace } if is_failed_allocation(&reason, trace.is_some()) => {
                Self::MemoryExhausted { reason, trace }
            }
            Failure::Threw { reason, trace } => Self::Threw { reason, trace },
            Failure::TimeLimit => Self::TimeLimit,
            Failure::MemoryLimit => Self::MemoryLimit,
            Failure::Compile { reason } => Self::Compile { reason },
            Failure::MissingExport { name } => Self::MissingExport { name },
        }
    }
}

/// Returns whether an exception is one of QuickJS's other reports of a failed allocation (D199). The engine has no safe
/// way to ask whether it reached its limit.
fn is_failed_allocation(reason: &str, has_trace: bool) -> bool {
    match reason {
        // There was no memory for the error's message. A script's own error without a message has a trace.
        "InternalError" | "SyntaxError" => !has_trace,
        // The engine throws `null` if it has no memory for the error, and nothing if it has none for a property name.
        // Regular expressions have their own messages.
        "null"
        | "[uninitialized]"
        | "SyntaxError: out of memory"
        | "InternalError: out of memory in regexp execution" => true,
        _ => false,
    }
}
