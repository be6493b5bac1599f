//! Checks a job's syntax, imports and columns before anybody is asked to approve it. The job itself is not run.

use std::{
    fs::{self, File},
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use client::{ClientError, Service};
use protocol::jobs::{JobEnvironment, ScriptKind};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value, json};
use tabular::KeyShape;
use text_diff::one_line;

use crate::{
    error::{Result, TaskError, bail, usage},
    jobs::{
        EnvironmentChoice, InputColumns, JobOptions, JobRefusal, Lock, PreparedJob, Script,
        runner::{self, JOB_RUNNER},
    },
    python::{
        KillOnDrop, POLL_INTERVAL, PythonWorkload,
        analyst::{self, blocking},
    },
    reporter::Reporter,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const MAX_PROBLEMS_SHOWN: usize = 20;
const INVALID_SQL: &str = "InvalidSql";

/// The output of `python3 -m cgs_jobs check`.
#[derive(Deserialize)]
struct CheckReport {
    problems: Vec<Problem>,
    /// What could not be checked against the inputs' columns.
    #[serde(default)]
    notes: Vec<String>,
    /// The pairs of columns that the SQL requires to be equal, if both have a shape.
    #[serde(default)]
    joins: Vec<Join>,
}

#[derive(Deserialize)]
struct Join {
    file: String,
    line: usize,
    /// Each column's name with its table, and its shape.
    keys: [(String, String); 2],
}

impl Join {
    fn problem(self) -> Option<Problem> {
        let [(left, left_shape), (right, right_shape)] = &self.keys;
        let left_shape: KeyShape = left_shape.parse().ok()?;
        let right_shape = right_shape.parse().ok()?;
        let conflict = KeyShape::describe_conflict((left, &left_shape), (right, &right_shape));
        (!left_shape.agrees(&right_shape)).then(|| Problem {
            file: self.file,
            line: Some(self.line),
            code: INVALID_SQL.to_owned(),
            message: format!("{conflict}. You can also convert one key in the join"),
        })
    }
}

/// What binding has found. Each line names its place in the script.
pub struct BindingFaults {
    /// The reasons why a run would fail, or would match no rows.
    pub faults: Vec<String>,
    /// The SQL whose meaning differs between databases, which only a new proposal is refused for.
    pub ambiguities: Vec<String>,
    /// Whether every statement could be checked.
    pub is_complete: bool,
}

#[derive(Deserialize)]
struct Problem {
    file: String,
    line: Option<usize>,
    code: String,
    message: String,
}

/// What SQL is bound to.
pub struct Bindings<'a> {
    pub columns: &'a InputColumns,
    /// A value for each parameter.
    pub values: Map<String, Value>,
    pub environment: Option<&'a JobEnvironment>,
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
) -> Result<PreparedJob, JobRefusal> {
    let script = script.on(options.engine);
    let mut prepared = PreparedJob::without_code_check(service, contract, script.clone(), options).await?;
    let checked = match prepared.columns {
        Some(_) => "syntax and columns",
        None => "syntax and imports",
    };
    match find_problems(&script, &mut prepared, &options.environment, installer).await {
        Ok(problems) if problems.is_empty() => {}
        Ok(problems) => return Err(invalid_job(describe(&problems, &script))),
        Err(TaskError::Interrupted) => return Err(invalid_job("The check of the job was interrupted.".into())),
        Err(why) => prepared.notes.push(format!("The job's {checked} were not checked: {why}")),
    }
    Ok(prepared)
}

/// Returns what [`prepare`] would find when it binds this SQL.
pub async fn binding_faults(script: &Script, bindings: &Bindings<'_>, reporter: &Reporter) -> Result<BindingFaults> {
    let report = check(script, None, Some(bindings), reporter).await?;
    let lines = |code: &str| {
        let problems = report.problems.iter().filter(|problem| problem.code == code);
        problems.map(|problem| problem.describe(script)).collect()
    };
    Ok(BindingFaults {
        faults: lines(INVALID_SQL),
        ambiguities: lines("AmbiguousSql"),
        is_complete: report.notes.is_empty(),
    })
}

async fn find_problems(
    script: &Script,
    prepared: &mut PreparedJob,
    choice: &EnvironmentChoice,
    installer: Option<&Reporter>,
) -> Result<Vec<Problem>> {
    let directory = crate::new_file::temporary_directory("cgs-check-")?;
    let mut modules = prepared.modules.clone();
    if modules.is_none() && prepared.job.definition.job.environment.is_some() {
        let listed = match (choice, installer) {
            (EnvironmentChoice::Lock(lock), Some(reporter)) => list_modules(lock, directory.path(), reporter).await,
            _ => Err(usage!("no runner has announced the modules of its environment")),
        };
        match listed {
            Ok(listed) => modules = listed,
            Err(TaskError::Interrupted) => return Err(TaskError::Interrupted),
            Err(why) => prepared.notes.push(format!("The job's imports were not checked: {why}.")),
        }
    }
    if script.kind == ScriptKind::SparkSql {
        let extent = if prepared.columns.is_some() { "fully check" } else { "check" };
        prepared.notes.push(format!(
            "Only Spark can {extent} Spark SQL. Before the owners approve the job, try it with Spark on sample data."
        ));
    }
    let definition = &prepared.job.definition;
    let bindings = prepared.columns.as_ref().map(|columns| Bindings {
        columns,
        values: definition.examples(),
        environment: definition.job.environment.as_ref(),
    });
    let report = check(script, modules, bindings.as_ref(), installer.unwrap_or(&Reporter::silent())).await?;
    prepared.notes.extend(report.notes);
    Ok(report.problems)
}

async fn check(
    script: &Script,
    modules: Option<Vec<String>>,
    bindings: Option<&Bindings<'_>>,
    reporter: &Reporter,
) -> Result<CheckReport> {
    let python = match script.kind == ScriptKind::Sql || bindings.is_some() {
        true => analyst::python_with_duckdb(reporter).await?,
        false => blocking(|| JOB_RUNNER.libraries.base_python()).await?,
    };
    let mut project = runner::project_fields(script);
    project.insert("modules".into(), json!(modules));
    if let Some(bindings) = bindings {
        let duckdb = bindings.environment.and_then(|locked| locked.packages.get("duckdb"));
        project.insert("tables".into(), json!(bindings.columns));
        project.insert("parameters".into(), json!(bindings.values));
        project.insert("duckdbVersion".into(), json!(duckdb));
    }
    let directory = crate::new_file::temporary_directory("cgs-check-")?;
    let runner = JOB_RUNNER.write(python, directory.path())?;
    let mut report: CheckReport = ask(&runner, &[JOB_RUNNER.module, "check"], &project.into()).await?;
    report.problems.extend(report.joins.drain(..).filter_map(Join::problem));
    Ok(report)
}

/// Lists the modules of an author's own lock. The lock is installed for this purpose, unless it contains Spark.
async fn list_modules(lock: &Lock, folder: &Path, reporter: &Reporter) -> Result<Option<Vec<String>>> {
    if runner::has_spark(lock) && !runner::is_installed(lock)? {
        bail!("its environment is not installed. Trying the job installs the environment");
    }
    ask(&runner::set_up(lock, folder, reporter).await?, &[JOB_RUNNER.module, "modules"], &Value::Null).await
}

/// Runs one of the runner's modules that reads and prints JSON. `command` is the module with its arguments.
pub(crate) async fn ask<T: DeserializeOwned>(runner: &PythonWorkload, command: &[&str], input: &Value) -> Result<T> {
    let [request, response] = ["request.json", "response.json"].map(|name| runner.sources.join(name));
    fs::write(&request, input.to_string())?;
    let [python, ..] = runner.command_line();
    let mut child = KillOnDrop(
        crate::program::tool(python)
            .arg("-m")
            .args(command)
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
        return Err(TaskError::Interrupted);
    }
    serde_json::from_slice(&fs::read(&response)?).map_err(|_| usage!("{} failed ({status})", python.display()))
}

fn describe(problems: &[Problem], script: &Script) -> String {
    let lines = crate::abridge(problems.iter().map(|problem| problem.describe(script)), MAX_PROBLEMS_SHOWN);
    format!("The job cannot run, so it was not proposed.\n{}", lines.join("\n"))
}

impl Problem {
    fn describe(&self, script: &Script) -> String {
        let text = script.files.get(&self.file).unwrap_or(&script.text);
        let file = if script.main.is_some() { &self.file } else { "The script" };
        // The code is quoted, because a notebook's author cannot see the line numbers of the extracted script.
        let place = self.line.and_then(|line| {
            let code = text.lines().nth(line.checked_sub(1)?)?.trim();
            Some(format!(", line {line} (`{code:.60}`)"))
        });
        // The message can quote the names of another party's columns.
        format!("{file}{}: {}", place.unwrap_or_default(), one_line(&self.message))
    }
}

fn invalid_job(message: String) -> JobRefusal {
    ClientError::Refused { status: 400, code: "InvalidJob".into(), message }.into()
}
