//! Work besides commits: where it runs, and how a panic in it ends.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Mutex, MutexGuard, PoisonError},
};

/// Where index files and snapshots are written; commits do not wait for either.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Background {
    /// On separate threads.
    #[default]
    Thread,
    /// On the commit thread, so that a simulation is reproducible from its seed.
    Inline,
}

/// Locks a mutex and ignores poisoning, for values that are always replaced as a whole.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs `work` and turns a panic into the error `panicked`, so that waiting callers get an error instead of hanging.
/// The panic hook has already reported the panic. The caller must not reuse state that `work` left incomplete.
pub(crate) fn catch_panic<T, E>(panicked: E, work: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    catch_unwind(AssertUnwindSafe(work)).unwrap_or(Err(panicked))
}
