//! Background work outside the commit path: which thread runs it, and how panics in it are handled.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// Selects the thread that writes index files, snapshots and a leader's large log entries.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Background {
    /// Write on separate background threads.
    #[default]
    Thread,
    /// Write on the commit thread, so that a simulation is reproducible from its seed.
    Inline,
}

/// Runs `work` and converts a panic into the error `panicked`, so that waiting callers receive an error instead of
/// hanging. The panic hook has already reported the panic. The caller must not reuse any state that `work` left
/// incomplete.
pub(crate) fn catch_panic<T, E>(panicked: E, work: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or(Err(panicked))
}
