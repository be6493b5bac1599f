//! Jobs in [`SPARK_LANGUAGE`], and the groups of runners that execute them (D106).

use serde::{Deserialize, Serialize};

use super::{Job, JobLimits, SPARK_LANGUAGE, validation::check_range};

/// Maximum number of workers in a job.
pub const MAX_WORKERS: u32 = 128;

/// The package that the environment of a Spark job must contain.
pub const SPARK_PACKAGE: &str = "pyspark";

/// The codes with which the leader of a group releases a run, besides the codes that all runners use.
pub mod release_code {
    /// Too few runners joined the group in time.
    pub const WORKERS_MISSING: &str = "WorkersMissing";
    /// The leader could not connect to a worker before the script started.
    pub const WORKER_UNREACHABLE: &str = "WorkerUnreachable";
    /// A worker or a connection was lost while the script ran.
    pub const WORKER_LOST: &str = "WorkerLost";
    /// A runner could not read part of an input.
    pub const INPUT_UNREADABLE: &str = "InputUnreadable";
}

/// How many runners have joined a run's latest group. Both numbers include the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GroupProgress {
    /// The number of runners that have joined.
    pub joined: u32,
    /// The number of runners that the job needs.
    pub size: u32,
}

/// The group that executed a run, as the field `runner.group` of its result and statement describes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct RunnerGroup {
    /// The number of runners, including the leader.
    pub members: u32,
    /// The hex-encoded digest of the runners' addresses and TLS certificates.
    pub roster: String,
}

impl Job {
    /// Returns the number of runners that a Spark job needs: its workers, and a leader that runs only the driver.
    pub fn group_size(&self) -> Option<u32> {
        self.workers.map(|workers| workers.saturating_add(1))
    }

    pub(super) fn check_spark(&self) -> Result<(), String> {
        let workers = match (self.kind.is_spark(), self.workers) {
            (false, None) => return Ok(()),
            (false, Some(_)) => return Err(format!("workers needs Spark and the language {SPARK_LANGUAGE}")),
            (true, None) => return Err("a Spark job must specify its number of workers".into()),
            (true, Some(workers)) => workers,
        };
        check_workers(workers)?;
        self.limits.check_spark()?;
        let environment = self.environment.as_ref();
        if !environment.is_some_and(|environment| environment.packages.contains_key(SPARK_PACKAGE)) {
            return Err(format!(
                "a Spark job needs an environment that contains {SPARK_PACKAGE}, such as the built-in environment spark"
            ));
        }
        match self.inputs.iter().find(|(_, input)| input.format == "tar") {
            Some((name, _)) => Err(format!(
                "input {name} is a tar archive, which Spark cannot read. Its owner must provide the directory as \
                 separate files"
            )),
            None => Ok(()),
        }
    }
}

impl JobLimits {
    /// Returns the default limits of a Spark job, which apply to each runner.
    pub fn spark() -> Self {
        Self { seconds: 1800, processes: 1024, scratch_mib: 1024, ..Self::default() }
    }

    /// Like [`Self::check`], but also requires the resources without which Spark cannot start.
    ///
    /// # Errors
    /// A phrase that identifies the limit and its range.
    pub fn check_spark(&self) -> Result<(), String> {
        for (what, value, least) in [
            ("the memory limit in MiB", self.memory_mib, 1024),
            ("the process limit", self.processes, 512),
            ("the scratch space in MiB", self.scratch_mib, 64),
        ] {
            if value < least {
                return Err(format!("{what} must be at least {least} for Spark, but is {value}"));
            }
        }
        self.check()
    }
}

/// Checks a Spark job's number of workers.
///
/// # Errors
/// A phrase that gives the allowed range.
pub fn check_workers(workers: u32) -> Result<(), String> {
    check_range("the number of workers", workers.into(), 1..=MAX_WORKERS.into())
}
