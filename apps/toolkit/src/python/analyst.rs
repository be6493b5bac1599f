//! The Python environment in which an analyst's machine checks jobs and queries.

use std::path::PathBuf;

use workflows::jobs::Lock;

use super::Libraries;
use crate::{
    error::{Result, usage},
    job_runner,
    reporter::Reporter,
};

/// Returns a Python with the shipped version of DuckDB. Unless an environment has it, only DuckDB is installed.
pub(crate) async fn python_with_duckdb(reporter: &Reporter) -> Result<PathBuf> {
    let shipped: Vec<Lock> = ["standard", "ml", "spark"]
        .into_iter()
        .filter_map(Lock::named)
        .collect();
    let alone = shipped.first().and_then(|lock| lock.only("duckdb"));
    let alone = alone.ok_or_else(|| usage!("the standard environment does not contain DuckDB"))?;
    let duckdb_of = |lock: &Lock| Libraries {
        names: &["duckdb"],
        is_exact: false,
        ..job_runner::libraries(lock)
    };
    let candidates: Vec<Libraries> = shipped.iter().chain([&alone]).map(duckdb_of).collect();
    let find = move || {
        let found = candidates
            .iter()
            .find_map(|libraries| libraries.find_python().transpose());
        found.transpose()
    };
    match blocking(find).await? {
        Some(python) => Ok(python),
        None => duckdb_of(&alone).install(reporter).await,
    }
}

pub(crate) async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let outcome = tokio::task::spawn_blocking(work).await;
    outcome.map_err(|why| usage!("cannot search for Python: {why}"))?
}
