//! The async runtime on which a command runs.

/// Creates a single-threaded runtime with I/O and timers.
pub(crate) fn async_runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()
}
