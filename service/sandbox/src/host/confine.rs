//! Resource limits and privileges of a script host, set before it receives a script.

use std::time::Duration;

use rustix::{
    io::Result,
    process::{DumpableBehavior, Resource, Rlimit, nice, set_dumpable_behavior, setrlimit},
    thread::set_no_new_privs,
    time::{ClockId, clock_gettime},
};

use crate::limits;

/// Increment of the nice value: the service has priority over its script hosts.
const NICE: i32 = 10;

/// Sets all limits that still allow this process to start its worker thread.
pub(super) fn confine() -> Result<()> {
    set_no_new_privs(true)?;
    nice(NICE)?;
    limit(Resource::Cpu, limits::CPU_SECONDS)?;
    limit(Resource::As, limits::ADDRESS_SPACE)?;
    limit(Resource::Data, limits::DATA)?;
    limit(Resource::Core, 0)?;
    // The limit does not apply to core dumps that are piped to a program (core(5)).
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    limit(Resource::Fsize, 0)?;
    // The open descriptors (two pipes and the null device) stay usable; new files and sockets cannot be opened, not
    // even after one of these is closed.
    limit(Resource::Nofile, 0)
}

/// Forbids further threads and processes. The kernel does not enforce this limit for root.
pub(super) fn no_more_processes() -> Result<()> {
    limit(Resource::Nproc, 0)
}

fn limit(resource: Resource, value: u64) -> Result<()> {
    setrlimit(
        resource,
        Rlimit {
            current: Some(value),
            maximum: Some(value),
        },
    )
}

/// The end of a call's time, on the CPU clock of this process.
///
/// The wall clock would not do: the machine's operator decides when this process is scheduled, and could make chosen
/// ballots time out.
#[derive(Clone, Copy)]
pub(super) struct CpuDeadline(Duration);

impl CpuDeadline {
    /// Returns the deadline `time` from now.
    pub(super) fn after(time: Duration) -> Self {
        Self(used().saturating_add(time))
    }

    /// Whether the deadline has passed.
    pub(super) fn is_over(self) -> bool {
        used() >= self.0
    }
}

/// Returns the CPU time of this process so far.
fn used() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let nanoseconds = u32::try_from(time.tv_nsec).unwrap_or_default();
    Duration::new(u64::try_from(time.tv_sec).unwrap_or_default(), nanoseconds)
}

#[cfg(test)]
mod tests {
    use std::{hint::black_box, thread};

    use crate::host::confine::*;

    #[test]
    fn cpu_time_counts_and_sleep_does_not() {
        let deadline = CpuDeadline::after(Duration::from_secs(3600));
        thread::sleep(Duration::from_millis(5));
        assert!(!deadline.is_over());
        let deadline = CpuDeadline::after(Duration::from_millis(2));
        while !deadline.is_over() {
            black_box((0..1000_u64).sum::<u64>());
        }
    }
}
