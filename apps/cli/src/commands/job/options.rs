//! Arguments that several `cgs job` commands share.

use std::path::Path;

use protocol::jobs::JobLimits;
use tasks::{
    error::TaskError,
    jobs::{Engine, FileSelection, Lock, PrivateOutputOption, Script},
};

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

/// Selects what executes a job's code.
#[derive(Debug, clap::Args)]
pub(super) struct EngineArgs {
    /// Run SQL and Python on one runner, or Spark SQL and PySpark on a group of runners [default: duckdb]
    #[arg(long, value_parser = Engine::NAMES)]
    engine: Option<String>,
    /// Number of Spark workers. A run needs one more runner for the driver [default: 2]
    #[arg(long, value_name = "N")]
    workers: Option<u32>,
}

impl EngineArgs {
    pub(super) fn select(&self) -> Result<Engine, TaskError> {
        Engine::parse(self.engine.as_deref(), self.workers).map_err(TaskError::Argument)
    }
}

/// The resources that one run can use.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Limits for each run (with Spark, on each runner)")]
pub(super) struct LimitArgs {
    #[arg(long, value_name = "N")]
    #[arg(help = with_defaults("Elapsed time, in seconds", |limits| limits.seconds))]
    seconds: Option<u64>,
    #[arg(long, value_name = "N")]
    #[arg(help = with_defaults("Memory of all the script's processes, in MiB", |limits| limits.memory_mib))]
    memory_mib: Option<u64>,
    #[arg(long, value_name = "N")]
    #[arg(help = with_defaults("Number of processes and threads", |limits| limits.processes))]
    processes: Option<u64>,
    #[arg(long, value_name = "N")]
    #[arg(help = with_defaults("Space for the files that the script writes, in MiB", |limits| limits.scratch_mib))]
    scratch_mib: Option<u64>,
    #[arg(long, value_name = "N")]
    #[arg(help = with_defaults(
        "Size of the output files and logs together, without private outputs, in KiB",
        |limits| limits.output_kib,
    ))]
    output_kib: Option<u64>,
}

impl LimitArgs {
    /// Returns the limits, which have not been checked against their ranges.
    pub(super) fn limits(&self, engine: Engine) -> JobLimits {
        let defaults = engine.default_limits();
        JobLimits {
            seconds: self.seconds.unwrap_or(defaults.seconds),
            memory_mib: self.memory_mib.unwrap_or(defaults.memory_mib),
            processes: self.processes.unwrap_or(defaults.processes),
            scratch_mib: self.scratch_mib.unwrap_or(defaults.scratch_mib),
            output_kib: self.output_kib.unwrap_or(defaults.output_kib),
        }
    }
}

/// Returns the help for the option `--environment`.
pub(super) fn environment_help(default: &str) -> String {
    let names = Lock::SHIPPED_NAMES.map(|name| format!("`{name}`"));
    format!("Libraries: {} or a hash-pinned lock file [default: {default}]", names.join(", "))
}

fn with_defaults(help: &str, limit: fn(JobLimits) -> u64) -> String {
    match [JobLimits::default(), JobLimits::spark()].map(limit) {
        [usual, spark] if usual == spark => format!("{help} [default: {usual}]"),
        [usual, spark] => format!("{help} [default: {usual}, or {spark} with Spark]"),
    }
}
