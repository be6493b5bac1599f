//! Arguments that several `cgs job` commands share.

use std::path::Path;

use protocol::jobs::JobLimits;
use workflows::jobs::{FileSelection, PrivateOutputOption, Script};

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

/// The code of a job, and the files that it writes for one party.
#[derive(Debug, clap::Args)]
pub(super) struct ProjectArgs {
    /// Script or notebook to run, in the project's top directory [default: main.py, or the only one]
    #[arg(long, value_name = "FILE")]
    main: Option<String>,
    /// File or subdirectory of the project to make public with its Python files; can be repeated
    #[arg(long, value_name = "PATH")]
    include: Vec<String>,
    /// Output file that only one party can read, such as model.json=birch:200KiB. To propose it for another party,
    /// append :KEY from that party's `cgs job key`; can be repeated
    #[arg(long = "private-output", value_name = "FILE=MEMBER:SIZE")]
    pub(super) private_outputs: Vec<PrivateOutputOption>,
}

impl ProjectArgs {
    pub(super) fn read(&self, path: &Path) -> Result<Script, String> {
        // A shell completes paths from the working directory, so those are accepted too.
        let relative = |file: &String| match Path::new(file).strip_prefix(path) {
            Ok(inside) if !path.join(file).exists() => inside.display().to_string(),
            _ => file.clone(),
        };
        let selection = FileSelection {
            main: self.main.as_ref().map(relative),
            include: self.include.iter().map(relative).collect(),
        };
        Script::read_project(path, &selection)
    }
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
    /// Size of the output files and logs together, without private outputs, in KiB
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
