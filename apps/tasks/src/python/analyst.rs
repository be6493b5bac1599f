//! The one Python environment in which an analyst's machine checks, translates and tries SQL.
//!
//! It is the environment `sql`, with the SQL translator's parser in a folder that jobs do not see. A query's preview has
//! no noise, so only a clean room needs OpenDP.

use std::{
    borrow::Cow,
    path::{Path, PathBuf},
};

use super::Libraries;
use crate::{
    error::{Result, usage},
    jobs::Lock,
    queries::engine::QUERY_ENGINE,
    reporter::Reporter,
};

/// The lowest minor versions of Python 3 that the job runner and the query engine support.
pub(crate) const OLDEST_FOR_JOBS: u8 = 11;
pub(crate) const OLDEST_FOR_QUERIES: u8 = QUERY_ENGINE.libraries.oldest_python;

const SQL_LOCK: &str = include_str!("../../../../packages/jobs/requirements-sql.txt");

/// Returns the analyst's environment, for a program that needs at least this version of Python.
pub(crate) fn libraries(oldest_python: u8) -> Libraries {
    Libraries {
        beside: Some(include_str!("../../../../packages/sql/requirements.txt")),
        names: &["duckdb", "sqlglot"],
        is_exact: true,
        ..duckdb(oldest_python)
    }
}

/// Returns the requirement that a Python has the shipped version of DuckDB, whatever else it has.
pub(crate) fn duckdb(oldest_python: u8) -> Libraries {
    Libraries {
        requirements: Cow::Borrowed(SQL_LOCK),
        beside: None,
        names: &["duckdb"],
        oldest_python,
        download_mb: Some(25),
        is_exact: false,
    }
}

/// Returns a Python that can check jobs, with the shipped version of DuckDB.
pub(crate) async fn python_with_duckdb(reporter: &Reporter) -> Result<PathBuf> {
    find_or_install_duckdb(OLDEST_FOR_JOBS, reporter).await
}

/// Installs the analyst's environment only if [`find_duckdb`] finds no other.
pub(crate) async fn find_or_install_duckdb(oldest_python: u8, reporter: &Reporter) -> Result<PathBuf> {
    match blocking(move || find_duckdb(oldest_python)).await? {
        Some(python) => Ok(python),
        None => libraries(oldest_python).install(reporter).await,
    }
}

/// Returns a Python with the shipped version of DuckDB: `python3`, or that of any environment that cgs ships.
pub(crate) fn find_duckdb(oldest_python: u8) -> Result<Option<PathBuf>> {
    let wanted = duckdb(oldest_python);
    let of_jobs = Lock::SHIPPED_NAMES.into_iter().filter_map(Lock::named);
    let of_jobs = of_jobs.map(|lock| Libraries { requirements: lock.text().to_owned().into(), ..wanted.clone() });
    let shipped = [libraries(oldest_python), QUERY_ENGINE.libraries.clone()];
    let own = shipped.into_iter().chain(of_jobs).map(|one| one.own_python());
    let candidates = [Ok(Path::new("python3").to_owned())].into_iter().chain(own);
    let candidates: Vec<PathBuf> = candidates.collect::<Result<_>>()?;
    Ok(candidates.into_iter().find(|python| wanted.are_installed_for(python)))
}

pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let outcome = tokio::task::spawn_blocking(work).await;
    outcome.map_err(|why| usage!("cannot search for Python: {why}"))?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_engine_has_the_duckdb_of_jobs() {
        let [engine, jobs] =
            [&*QUERY_ENGINE.libraries.requirements, SQL_LOCK].map(|text| Lock::parse(text.into()).unwrap());
        assert_eq!(engine.common_packages(&jobs), ["duckdb"]);
    }
}
