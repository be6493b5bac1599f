//! Arguments that several `cgs job` commands share.

use protocol::jobs::JobLimits;

/// Selects a version of a job.
#[derive(Debug, clap::Args)]
pub(crate) struct JobName {
    /// Contract ID
    pub(super) contract: String,
    /// Job name
    pub(super) name: String,
    /// Version number of the job, as listed by `cgs job list`
    #[arg(long = "version", id = "number", value_name = "N")]
    pub(super) version: Option<u32>,
}

/// The resources that one run can use.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Limits for each run")]
pub(super) struct LimitArgs {
    /// Elapsed time, in seconds
    #[arg(long, value_name = "N", default_value_t = JobLimits::default().seconds)]
    seconds: u64,
    /// Memory of all the script's processes, in MiB
    #[arg(long, value_name = "N", default_value_t = JobLimits::default().memory_mib)]
    memory_mib: u64,
    /// Number of processes and threads
    #[arg(long, value_name = "N", default_value_t = JobLimits::default().processes)]
    processes: u64,
    /// Space for the files that the script writes, in MiB
    #[arg(long, value_name = "N", default_value_t = JobLimits::default().scratch_mib)]
    scratch_mib: u64,
    /// Size of the output files and logs together, in KiB
    #[arg(long, value_name = "N", default_value_t = JobLimits::default().output_kib)]
    output_kib: u64,
}

impl LimitArgs {
    /// Returns the limits, which have not been checked against their ranges.
    pub(super) fn limits(&self) -> JobLimits {
        JobLimits {
            seconds: self.seconds,
            memory_mib: self.memory_mib,
            processes: self.processes,
            scratch_mib: self.scratch_mib,
            output_kib: self.output_kib,
        }
    }
}
