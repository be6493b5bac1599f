//! Checks a job's syntax and imports before anybody is asked to approve it. None of the job's code is executed.

use std::{
    fs::{self, File},
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use client::{ClientError, Service};
use protocol::jobs::ScriptKind;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use workflows::jobs::{EnvironmentChoice, JobOptions, Lock, PreparedJob, Script};

use crate::{
    error::{CliError, Result, bail, usage},
    job_runner::{self, JOB_RUNNER},
    python::{
        KillOnDrop, POLL_INTERVAL, PythonWorkload,
        analyst::{self, blocking},
    },
    reporter::Reporter,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_PROBLEMS_SHOWN: usize = 20;

/// The output of `python3 -m cgs_jobs check`.
#[derive(Deserialize)]
struct CheckReport {
    problems: Vec<Problem>,
}

#[derive(Deserialize)]
struct Problem {
    file: String,
    line: Option<usize>,
    message: String,
}

/// Builds a job and checks its code, without writing to the service. If this machine cannot run the check, for example
/// without Python, the job's notes say so.
///
/// Installed packages can execute code, so an author's own lock file is used only with an `installer`. A server, which
/// receives that file in a request, must pass `None`.
///
/// # Errors
/// The errors of [`PreparedJob::without_code_check`], and 400 `InvalidJob` with one line for each problem in the code.
pub async fn prepare(
    service: &Service,
    contract: &str,
    script: Script,
    options: &JobOptions,
    installer: Option<&Reporter>,
) -> client::Result<PreparedJob> {
    let script = script.on(options.engine);
    let mut prepared = PreparedJob::without_code_check(service, contract, script.clone(), options).await?;
    match find_problems(&script, &mut prepared, &options.environment, installer).await {
        Ok(problems) if problems.is_empty() => {}
        Ok(problems) => return Err(invalid_job(describe(&problems, &script))),
        Err(CliError::Interrupted) => return Err(invalid_job("The check of the job was interrupted.".into())),
        Err(why) => prepared
            .notes
            .push(format!("The job's syntax and imports were not checked: {why}")),
    }
    Ok(prepared)
}

async fn find_problems(
    script: &Script,
    prepared: &mut PreparedJob,
    choice: &EnvironmentChoice,
    installer: Option<&Reporter>,
) -> Result<Vec<Problem>> {
    let directory = tempfile::Builder::new().prefix("cgs-check-").tempdir()?;
    let mut modules = prepared.modules.clone();
    if modules.is_none() && prepared.job.definition.job.environment.is_some() {
        let listed = match (choice, installer) {
            (EnvironmentChoice::Lock(lock), Some(reporter)) => list_modules(lock, directory.path(), reporter).await,
            _ => Err(usage!("no runner has announced the modules of its environment")),
        };
        match listed {
            Ok(listed) => modules = listed,
            Err(CliError::Interrupted) => return Err(CliError::Interrupted),
            Err(why) => prepared
                .notes
                .push(format!("The job's imports were not checked: {why}.")),
        }
    }
    if script.kind == ScriptKind::SparkSql {
        let note = "Only Spark can check Spark SQL. Before the owners approve the job, test it with \
                    `cgs job try --engine spark`.";
        prepared.notes.push(note.into());
    }
    let python = match script.kind {
        ScriptKind::Python | ScriptKind::PySpark | ScriptKind::SparkSql => {
            blocking(|| JOB_RUNNER.libraries.base_python()).await?
        }
        ScriptKind::Sql => analyst::python_with_duckdb(installer.unwrap_or(&Reporter::silent())).await?,
    };
    let mut project = job_runner::project_fields(script);
    project.insert("modules".into(), json!(modules));
    let runner = JOB_RUNNER.write(python, directory.path())?;
    let report: CheckReport = ask(&runner, "check", &project.into()).await?;
    Ok(report.problems)
}

/// Lists the modules of an author's own lock. The lock is installed for this purpose, unless it contains Spark.
async fn list_modules(lock: &Lock, folder: &Path, reporter: &Reporter) -> Result<Option<Vec<String>>> {
    if job_runner::has_spark(lock) && !job_runner::is_installed(lock)? {
        bail!("its environment is not installed. `cgs job try` installs the environment");
    }
    ask(
        &job_runner::set_up(lock, folder, reporter).await?,
        "modules",
        &Value::Null,
    )
    .await
}

/// Runs a command of the runner that reads and prints JSON.
async fn ask<T: DeserializeOwned>(runner: &PythonWorkload, command: &str, input: &Value) -> Result<T> {
    let [request, response] = ["request.json", "response.json"].map(|name| runner.sources.join(name));
    fs::write(&request, input.to_string())?;
    let [python, words @ ..] = runner.command_line();
    let mut child = KillOnDrop(
        Command::new(python)
            .args(words)
            .arg(command)
            .envs(runner.variables())
            .stdin(File::open(&request)?)
            .stdout(File::create(&response)?)
            .stderr(Stdio::null())
            .spawn()?,
    );
    let started = Instant::now();
    let status = loop {
        match child.0.try_wait()? {
            Some(status) => break status,
            None if started.elapsed() > TIMEOUT => bail!("Python did not finish in {} seconds", TIMEOUT.as_secs()),
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
    };
    // Ctrl-C also reaches Python, and must not lead to an unchecked proposal.
    if std::os::unix::process::ExitStatusExt::signal(&status) == Some(rustix::process::Signal::INT.as_raw()) {
        return Err(CliError::Interrupted);
    }
    serde_json::from_slice(&fs::read(&response)?).map_err(|_| usage!("{} failed ({status})", python.display()))
}

fn describe(problems: &[Problem], script: &Script) -> String {
    let mut lines = vec!["The job cannot run, so it was not proposed.".to_owned()];
    for Problem { file, line, message } in problems.iter().take(MAX_PROBLEMS_SHOWN) {
        let text = script.files.get(file).unwrap_or(&script.text);
        let file = if script.main.is_some() { file } else { "The script" };
        // The code is quoted, because a notebook's author cannot see the line numbers of the extracted script.
        let place = line.and_then(|line| {
            let code = text.lines().nth(line.checked_sub(1)?)?.trim();
            Some(format!(", line {line} (`{code:.60}`)"))
        });
        lines.push(format!("{file}{}: {message}", place.unwrap_or_default()));
    }
    let more = problems.len().saturating_sub(MAX_PROBLEMS_SHOWN);
    lines.extend((more > 0).then(|| format!("and {more} more")));
    lines.join("\n")
}

fn invalid_job(message: String) -> ClientError {
    ClientError::Refused {
        status: 400,
        code: "InvalidJob".into(),
        message,
    }
}
