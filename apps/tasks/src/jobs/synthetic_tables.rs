//! Generates rows for the columns that the owners share, on which an author can try a job.

use std::{collections::BTreeMap, path::Path};

use protocol::imported_tables::SharedColumn;
use serde_json::json;
use text_diff::one_line;

use crate::{
    error::{Result, bail},
    jobs::{check::ask, runner::JOB_RUNNER},
    python::analyst,
    reporter::Reporter,
};

/// Writes `IDENTIFIER.table.parquet` into `directory` for each table. The same columns always give the same rows.
/// `complete` lists each table's columns without nulls.
pub async fn write(
    tables: &BTreeMap<&str, &[SharedColumn]>,
    complete: &BTreeMap<&str, &[String]>,
    directory: &Path,
    reporter: &Reporter,
) -> Result {
    let sources = tempfile::Builder::new().prefix("cgs-check-").tempdir()?;
    let runner = JOB_RUNNER.write(analyst::python_with_duckdb(reporter).await?, sources.path())?;
    let request = json!({ "tables": tables, "complete": complete, "directory": directory.to_string_lossy() });
    let failure: Option<String> = ask(&runner, &["cgs_jobs.authoring.synthetic"], &request).await?;
    match failure {
        Some(why) => bail!("cannot generate rows for the shared columns: {}", one_line(&why)),
        None => Ok(()),
    }
}
