//! The engine that executes a job, and the defaults that depend on it.

use std::path::Path;

use protocol::jobs::{Job, JobEnvironment, JobLimits, SPARK_PACKAGE, ScriptKind, check_workers};

use super::environment::{Lock, environment_label};
use crate::agreement::purpose::Purpose;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Engine {
    /// One runner, which executes Python itself and SQL in `DuckDB`.
    #[default]
    DuckDb,
    /// A group with one runner for the driver, and one for each worker.
    Spark { workers: u32 },
}

impl Engine {
    pub const NAMES: [&str; 2] = ["duckdb", "spark"];
    pub const DEFAULT_WORKERS: u32 = 2;

    /// Combines an author's two options.
    ///
    /// # Errors
    /// A phrase that gives the allowed values.
    pub fn parse(name: Option<&str>, workers: Option<u32>) -> Result<Self, String> {
        match (name.unwrap_or("duckdb"), workers) {
            ("duckdb", None) => Ok(Self::DuckDb),
            ("duckdb", Some(_)) => {
                Err("only Spark jobs have workers. Choose the engine spark, or omit the number of workers".into())
            }
            ("spark", _) => {
                let workers = workers.unwrap_or(Self::DEFAULT_WORKERS);
                check_workers(workers).map(|()| Self::Spark { workers })
            }
            (other, _) => Err(format!("the engine must be duckdb or spark, but is {other:?}")),
        }
    }

    pub fn of(job: &Job) -> Self {
        job.workers.map_or(Self::DuckDb, |workers| Self::Spark { workers })
    }

    pub fn name(self) -> &'static str {
        if self.is_spark() { "spark" } else { "duckdb" }
    }

    pub fn is_spark(self) -> bool {
        self != Self::DuckDb
    }

    pub fn workers(self) -> Option<u32> {
        match self {
            Self::DuckDb => None,
            Self::Spark { workers } => Some(workers),
        }
    }

    pub fn default_limits(self) -> JobLimits {
        if self.is_spark() { JobLimits::spark() } else { JobLimits::default() }
    }

    /// Like [`Lock::select`], but the default for Spark is the environment `spark`.
    ///
    /// # Errors
    /// A phrase that says why the lock file cannot be read, or does not suit this engine.
    pub fn select_lock(self, name_or_file: Option<&Path>) -> Result<Lock, String> {
        let lock = Lock::select(name_or_file.or(self.is_spark().then_some(Path::new("spark"))))?;
        self.check_environment(lock.environment())?;
        Ok(lock)
    }

    /// Like [`Self::select_lock`], but under a contract for jobs, the default for SQL in `DuckDB` is `sql`.
    ///
    /// # Errors
    /// A phrase that says why the lock file cannot be read, or does not suit this engine.
    pub fn select_lock_for(
        self,
        name_or_file: Option<&Path>,
        kind: ScriptKind,
        purpose: Option<Purpose>,
    ) -> Result<Lock, String> {
        let needs_only_duckdb = purpose == Some(Purpose::Jobs) && kind.is_sql() && !self.is_spark();
        self.select_lock(name_or_file.or(needs_only_duckdb.then_some(Path::new("sql"))))
    }

    pub(super) fn check_environment(self, environment: &JobEnvironment) -> Result<(), String> {
        if self.is_spark() && !environment.packages.contains_key(SPARK_PACKAGE) {
            return Err(format!(
                "the environment {} does not contain pyspark. Choose the environment spark, or a lock file that lists \
                 pyspark",
                environment_label(environment)
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_spark_has_workers() {
        assert_eq!(Engine::parse(None, None), Ok(Engine::DuckDb));
        assert_eq!(Engine::parse(Some("spark"), None), Ok(Engine::Spark { workers: 2 }));
        for (name, workers) in [(None, 1), (Some("spark"), 0), (Some("spark"), 129), (Some("ray"), 1)] {
            assert!(Engine::parse(name, Some(workers)).is_err(), "{name:?} {workers}");
        }
    }
}
