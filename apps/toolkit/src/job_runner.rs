//! The job runner (`packages/jobs`).

use std::path::Path;

use crate::{
    error::{Result, bail},
    program,
    python::{EmbeddedPackage, Libraries, PythonWorkload},
    reporter::Reporter,
};

pub static JOB_RUNNER: EmbeddedPackage = EmbeddedPackage {
    title: "the job runner",
    module: "cgs_jobs",
    sources: include!(concat!(env!("OUT_DIR"), "/cgs_jobs.rs")),
    libraries: Libraries {
        requirements: include_str!("../../../packages/jobs/requirements.txt"),
        names: &["duckdb", "pandas", "pyarrow", "scikit-learn", "statsmodels"],
        oldest_python: 11,
        download_mb: 180,
        // Scripts cannot see the user's home directory.
        allows_user_site: false,
    },
    plaintext_directory: "jobs-room/run",
};

/// Installs the runner for a clean room. A missing bubblewrap is reported before the libraries are downloaded.
pub async fn install(folder: &Path, reporter: &Reporter) -> Result<PythonWorkload> {
    let is_runnable = |name: &str| program::require_runnable(&[name.into()]).is_ok();
    if !is_runnable("/usr/bin/bwrap") && !is_runnable("bwrap") {
        bail!(
            "the job runner needs bubblewrap for its sandbox, but bwrap was not found. Install the package \
             bubblewrap (on Debian and Ubuntu: apt install bubblewrap)"
        );
    }
    JOB_RUNNER.install(folder, reporter).await
}

#[cfg(test)]
mod tests {
    #[test]
    fn binary_embeds_runner_sources_and_pinned_requirements() {
        super::JOB_RUNNER.assert_complete();
    }
}
