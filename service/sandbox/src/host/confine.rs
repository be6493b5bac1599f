//! Sets a script host's resource limits and drops its privileges before it receives any script.

use std::time::Duration;

use rustix::{
    io::Result,
    process::{DumpableBehavior, Resource, Rlimit, nice, set_dumpable_behavior, setrlimit},
    thread::set_no_new_privs,
    time::{ClockId, clock_gettime},
};

use crate::limits;

/// Amount added to the nice value, so that the service has scheduling priority over its script hosts.
const NICE_INCREMENT: i32 = 10;

/// Applies all restrictions except the process limit, so that the worker thread can still be started.
pub(super) fn confine() -> Result<()> {
    set_no_new_privs(true)?;
    nice(NICE_INCREMENT)?;
    set_limit(Resource::Cpu, limits::MAX_CPU_SECONDS)?;
    set_limit(Resource::As, limits::MAX_ADDRESS_SPACE_BYTES)?;
    set_limit(Resource::Data, limits::MAX_DATA_SEGMENT_BYTES)?;
    set_limit(Resource::Core, 0)?;
    // Also mark the process as not dumpable, because the core size limit does not apply to core dumps that are piped to
    // a program (see core(5)).
    set_dumpable_behavior(DumpableBehavior::NotDumpable)?;
    set_limit(Resource::Fsize, 0)?;
    // With a limit of zero open files, the existing descriptors (two pipes and the null device) remain usable, but no
    // new file or socket can be opened, even after an existing descriptor is closed.
    set_limit(Resource::Nofile, 0)
}

/// Prevents the creation of further threads and processes. The kernel does not enforce this limit for root.
pub(super) fn forbid_new_processes() -> Result<()> {
    set_limit(Resource::Nproc, 0)
}

fn set_limit(resource: Resource, value: u64) -> Result<()> {
    setrlimit(resource, Rlimit { current: Some(value), maximum: Some(value) })
}

/// A call's deadline, measured on this process's CPU clock.
///
/// The wall clock is unsuitable, because the machine's operator controls when this process is scheduled and could force
/// selected ballots to time out.
#[derive(Clone, Copy)]
pub(super) struct CpuDeadline(Duration);

impl CpuDeadline {
    /// Returns the deadline that is reached after a further `time` of CPU time.
    pub(super) fn after(time: Duration) -> Self {
        Self(process_cpu_time().saturating_add(time))
    }

    pub(super) fn has_passed(self) -> bool {
        process_cpu_time() >= self.0
    }
}

/// Returns the CPU time that this process has used so far.
fn process_cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    let nanoseconds = u32::try_from(time.tv_nsec).unwrap_or_default();
    Duration::new(u64::try_from(time.tv_sec).unwrap_or_default(), nanoseconds)
}

#[cfg(test)]
mod tests {
    use std::{hint::black_box, thread};

    use crate::host::confine::*;

    #[test]
    fn cpu_deadline_counts_cpu_time_but_not_sleep() {
        let deadline = CpuDeadline::after(Duration::from_secs(3600));
        thread::sleep(Duration::from_millis(5));
        assert!(!deadline.has_passed());
        let deadline = CpuDeadline::after(Duration::from_millis(2));
        while !deadline.has_passed() {
            black_box((0..1000_u64).sum::<u64>());
        }
    }
}
