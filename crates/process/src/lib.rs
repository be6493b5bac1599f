//! Process-wide setup that `cgs`, `cgs-node` and `cgs-sidecar` share. Linking this crate selects the global allocator.

pub mod arguments;
pub mod environment;
pub mod exit;
pub mod input;
pub mod logging;
pub mod output;
pub mod report;
mod secrets;
pub mod signals;
pub mod single_command;

use std::{
    any::Any,
    panic::{catch_unwind, resume_unwind},
    process::ExitCode,
};

use rustix::process::{DumpableBehavior, Resource, Rlimit, set_dumpable_behavior, setrlimit};

use crate::exit::Exit;

/// The global allocator. A node mixes long-lived small allocations with short-lived ones, and with glibc's allocator an
/// uncontended write request takes a third longer (`docs/reference/performance.md`).
#[global_allocator]
#[cfg(not(feature = "jemalloc"))]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
#[global_allocator]
#[cfg(feature = "jemalloc")]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Runs a binary's entry point with core dumps disabled, and flushes the log afterwards, even after a panic.
pub fn main(run: fn() -> ExitCode) -> ExitCode {
    if let Err(why) = keep_memory_private() {
        logging::line(&format!("cgs: failed to disable core dumps, which could expose keys: {why}"));
        return Exit::Failed.into();
    }
    let exit = catch_unwind(run).unwrap_or_else(flush_and_resume_panic);
    logging::flush();
    exit
}

/// Flushes the log after a panic on the main thread, then resumes unwinding.
fn flush_and_resume_panic(panic: Box<dyn Any + Send>) -> ExitCode {
    logging::flush();
    resume_unwind(panic)
}

/// Disables core dumps and prevents other processes of the same user from attaching, because every command holds
/// service keys or member keys in memory. Root can still read the memory on a machine without a TEE.
fn keep_memory_private() -> rustix::io::Result<()> {
    setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?;
    set_dumpable_behavior(DumpableBehavior::NotDumpable)
}

#[cfg(test)]
mod tests {
    use rustix::process::{dumpable_behavior, getrlimit};

    use super::*;

    #[test]
    fn core_dumps_are_disabled() {
        keep_memory_private().unwrap();
        assert_eq!(dumpable_behavior().unwrap(), DumpableBehavior::NotDumpable);
        assert_eq!(getrlimit(Resource::Core).maximum, Some(0));
    }
}
