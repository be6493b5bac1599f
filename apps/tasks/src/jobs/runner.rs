//! The job runner (`packages/jobs`).

use std::{
    borrow::Cow,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use protocol::jobs::SPARK_PACKAGE;
use serde_json::{Map, Value, json};

use crate::{
    error::{Result, TaskError, bail},
    jobs::{Lock, STANDARD_LOCK, Script},
    new_file::make_directory,
    program,
    python::{
        EmbeddedPackage, Libraries, PythonWorkload,
        analyst::{self, OLDEST_FOR_JOBS, blocking},
    },
    reporter::Reporter,
};

pub static JOB_RUNNER: EmbeddedPackage = EmbeddedPackage {
    title: "the job runner",
    module: "cgs_jobs",
    libraries: Libraries {
        requirements: Cow::Borrowed(STANDARD_LOCK),
        beside: None,
        names: &[],
        oldest_python: OLDEST_FOR_JOBS,
        download_mb: None,
        is_exact: true,
    },
};

/// Installs the runner for a clean room. A missing bubblewrap is reported before the libraries are downloaded.
pub async fn install(lock: &Lock, folder: &Path, reporter: &Reporter) -> Result<PythonWorkload> {
    let is_runnable = |name: &str| program::require_runnable(&[name.into()]).is_ok();
    if !is_runnable("/usr/bin/bwrap") && !is_runnable("bwrap") {
        bail!(
            "the job runner needs bubblewrap for its sandbox, but bwrap was not found. Install the package \
             bubblewrap (on Debian and Ubuntu: apt install bubblewrap)"
        );
    }
    let runner = write(install_libraries(lock, reporter).await?, lock, folder)?;
    for name in Lock::DEFAULT_NAMES {
        let file = default_lock_file(folder, name);
        make_directory(file.parent().unwrap_or(folder))?;
        let lock = Lock::select(Some(Path::new(name))).map_err(TaskError::Usage)?;
        fs::write(&file, lock.text()).map_err(TaskError::file(&file))?;
    }
    Ok(runner)
}

/// Returns where [`install`] writes one of the [`Lock::DEFAULT_NAMES`]. The runner also serves each of these
/// environments whose packages it has.
pub fn default_lock_file(folder: &Path, name: &str) -> PathBuf {
    folder.join(JOB_RUNNER.module).join(format!("locks/{name}.lock"))
}

/// Writes the runner into `folder`, to run with exactly the packages of `lock`. For the environment `sql`, it installs
/// the analyst's environment, which queries then share.
pub async fn set_up(lock: &Lock, folder: &Path, reporter: &Reporter) -> Result<PythonWorkload> {
    let of_analyst = analyst::libraries(OLDEST_FOR_JOBS);
    let python = match of_analyst.requirements == lock.text() && !is_installed(lock)? {
        true => of_analyst.find_or_install(reporter).await?,
        false => install_libraries(lock, reporter).await?,
    };
    write(python, lock, folder)
}

/// Finds or creates a Python environment with exactly the packages of `lock`, and returns its interpreter.
pub async fn install_libraries(lock: &Lock, reporter: &Reporter) -> Result<PathBuf> {
    let wanted = libraries(lock);
    let python = match blocking(move || wanted.find_python()).await? {
        Some(python) => python,
        None => libraries(lock).install(reporter).await?,
    };
    if lock.environment().packages.contains_key("lightgbm") && !has_openmp(&python) {
        reporter.note(
            "warning: scripts cannot import lightgbm, because libgomp.so.1 was not found (on Debian and Ubuntu: apt \
             install libgomp1)",
        );
    }
    Ok(python)
}

fn write(python: PathBuf, lock: &Lock, folder: &Path) -> Result<PythonWorkload> {
    let runner = JOB_RUNNER.write(python, folder)?;
    let file = folder.join(JOB_RUNNER.module).join("environment.lock");
    fs::write(&file, lock.text()).map_err(TaskError::file(&file))?;
    Ok(runner)
}

/// Fails with advice unless the runner finds a Java runtime for Spark. This needs no libraries, so call it before they
/// are downloaded. The runner is written into `folder`.
pub async fn require_java(folder: &Path) -> Result {
    let folder = folder.to_owned();
    let search = tokio::task::spawn_blocking(move || -> Result {
        let runner = JOB_RUNNER.write(JOB_RUNNER.libraries.base_python()?, &folder)?;
        require_success(runner.command().arg("find-java"), "the search for Java")
    });
    search.await.map_err(std::io::Error::other)?
}

/// Fails with advice unless the runner's sandbox passes its self-test, which writes its temporary files to `directory`.
pub async fn require_sandbox(runner: &PythonWorkload, directory: &Path) -> Result {
    let mut command = runner.command();
    command.arg("test-sandbox").env("TMPDIR", directory);
    let test = tokio::task::spawn_blocking(move || require_success(&mut command, "the test of the sandbox"));
    test.await.map_err(std::io::Error::other)?
}

fn require_success(command: &mut Command, what: &str) -> Result {
    let ended = command.env_remove(client::PASSPHRASE).output()?;
    if ended.status.success() {
        return Ok(());
    }
    let advice = String::from_utf8_lossy(&ended.stderr);
    match advice.trim() {
        "" => bail!("{what} failed ({})", ended.status),
        advice => bail!("{advice}"),
    }
}

/// Returns whether an environment with exactly the packages of `lock` exists.
pub fn is_installed(lock: &Lock) -> Result<bool> {
    Ok(libraries(lock).find_python()?.is_some())
}

pub fn has_spark(lock: &Lock) -> bool {
    lock.environment().packages.contains_key(SPARK_PACKAGE)
}

/// Returns a job's code in the form that the runner's commands `try` and `check` read.
pub fn project_fields(script: &Script) -> Map<String, Value> {
    let mut fields = Map::new();
    fields.insert("kind".into(), json!(script.kind));
    fields.insert("text".into(), json!(script.text));
    if let Some(main) = &script.main {
        fields.insert("main".into(), json!(main));
        fields.insert("files".into(), json!(script.files));
    }
    fields
}

pub(crate) fn libraries(lock: &Lock) -> Libraries {
    Libraries { requirements: lock.text().to_owned().into(), ..JOB_RUNNER.libraries.clone() }
}

fn has_openmp(python: &Path) -> bool {
    let load = ["-I", "-c", "import ctypes; ctypes.CDLL('libgomp.so.1')"];
    let loaded = program::tool(python).args(load).output();
    loaded.is_ok_and(|loaded| loaded.status.success())
}

#[cfg(test)]
mod tests {
    #[test]
    fn binary_embeds_runner_sources_and_pinned_requirements() {
        super::JOB_RUNNER.assert_complete();
        assert!(super::JOB_RUNNER.files().any(|(path, _)| path.starts_with("cgs_jobs/java/")));
    }
}
