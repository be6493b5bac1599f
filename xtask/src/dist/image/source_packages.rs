//! Builds wheels of the Python packages that are published only as source archives.

use std::path::{Path, PathBuf};

use crate::{
    Result,
    places::{repository, succeed},
    python,
    shell::command,
};

/// The file name suffix of a source archive.
pub(super) const SUFFIX: &str = ".tar.gz";

/// Returns the lock file of the build backend. pip would otherwise take the latest version, which a wheel records.
pub(super) fn backend_lock() -> PathBuf {
    repository().join("packages/jobs/requirements-build.txt")
}

/// Creates a virtual environment with only pip and the backend, and returns its interpreter.
pub(super) fn build_environment(directory: &Path) -> Result<PathBuf> {
    python::make_environment(directory)?;
    let interpreter = directory.join("bin/python");
    succeed(python::pip_install(&interpreter).arg("--requirement").arg(backend_lock()))?;
    Ok(interpreter)
}

/// Writes a source archive's wheel to `folder`.
pub(super) fn build_wheel(interpreter: &Path, archive: &Path, folder: &Path) -> Result<()> {
    let mut pip = command!(
        "{interpreter} -I -m pip wheel --quiet --disable-pip-version-check --no-deps --no-index --no-build-isolation
         --no-cache-dir --use-pep517 --wheel-dir {folder} {archive}"
    )?;
    // With these variables, PySpark's build would download other jars, which no lock covers.
    succeed(pip.env_remove("PYSPARK_HADOOP_VERSION").env_remove("PYSPARK_HIVE_VERSION"))
}
