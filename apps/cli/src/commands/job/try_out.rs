//! `cgs job try`: runs a script on local files, with the job runner's own code.

use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    process::Stdio,
};

use itertools::Itertools;
use process::signals::stop_requested;
use protocol::jobs::PrivateOutput;
use serde_json::{Map, Value, json};
use tasks::{
    error::{Result, TaskError, argument},
    jobs::{
        InputColumns, Lock, Script,
        check::{self, Bindings},
        format_of,
        runner::{self, JOB_RUNNER},
        unpacking_note, unresolved_private_outputs,
    },
    new_file::temporary_directory,
    parameters::{ParameterText, guess_value, parse_parameters, split_assignment},
    program::Program,
};

use super::{
    options::{EngineArgs, LimitArgs, ProjectArgs, environment_help},
    samples::{InputFile, Sample, SampleArgs, Samples},
};
use crate::{context::Context, output::one_line};

/// Run a script on synthetic rows or sample files on this machine
///
/// Runs a script, a notebook or a project with the same libraries, sandbox and limits as a job. The
/// command prints the script's log, with whole error messages, and its peak memory, and writes its
/// output files. It exits with code 1 if the script does not succeed.
///
/// With --contract, each input gets synthetic rows with the columns that its owner shares. To use your
/// own rows instead, give the input a sample file or directory. Without --contract, the command needs
/// no service, and every input needs a sample. A sample that is a table is imported, unless the
/// contract has that input as a raw file.
///
/// This requires Python 3.11 or later. The libraries are installed automatically if they are missing.
/// The sandbox requires bubblewrap and user namespaces.
///
///   cgs job try wards.sql --contract study
///   cgs job try wards.sql --input ada/patients=sample.csv
///   cgs job try train.py --input ada/patients=sample.csv
///   cgs job try overlap.sql --input ada/patients=a.csv --input birch/claims=b.csv --set youngest=60
///   cgs job try project --main score.py --environment ml --input birch/model=model
///
/// Spark also requires Java 17 or 21, and its first use downloads about 450 MB more. The command starts
/// a driver and at most two workers.
///
///   cgs job try join.sql --engine spark --input ada/visits=visits --input birch/claims=claims.parquet
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct TryArgs {
    /// Script (.py or .sql), notebook (.ipynb) or project directory
    script: PathBuf,
    #[command(flatten)]
    project: ProjectArgs,
    #[command(flatten)]
    engine: EngineArgs,
    #[arg(help = environment_help(
        "`spark` with Spark, `sql` for other SQL unless --contract is not for jobs, and otherwise `standard`",
    ))]
    #[arg(long, value_name = "NAME|FILE")]
    environment: Option<PathBuf>,
    #[command(flatten)]
    samples: SampleArgs,
    /// Range that you will propose for a parameter, so that its value has the same type as in a run; can be repeated
    #[arg(long, value_name = "NAME=RANGE")]
    parameter: Vec<String>,
    /// Parameter value; can be repeated. Without --parameter, the value is text unless it is a whole number
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = split_assignment)]
    values: Vec<(String, String)>,
    /// Directory for the output files and logs. The files of a previous try are replaced
    #[arg(long, value_name = "DIR", default_value = "job-output")]
    to: PathBuf,
    /// Run with your files, keys and network, on a machine without the sandbox. Use this only for your own code
    #[arg(long)]
    no_sandbox: bool,
    #[command(flatten)]
    limits: LimitArgs,
}

pub(super) async fn run(args: &TryArgs, context: &Context) -> Result {
    let engine = args.engine.select()?;
    let script = args.project.read(&args.script).map_err(TaskError::usage)?.on(engine);
    let mut options = args.runner_options()?;
    let values = args.typed_values()?;
    script.check_spark_parameters(values.keys()).map_err(TaskError::Argument)?;
    let samples = args.samples.resolve(&script, context).await?;
    let lock = engine
        .select_lock_for(args.environment.as_deref(), script.kind, samples.purpose)
        .map_err(TaskError::Argument)?;
    args.require_separate_samples(&script, &samples)?;
    for note in notes(&script, &samples) {
        context.note(format!("note: {}", one_line(&note)));
    }
    let directory = temporary_directory("cgs-job-")?;
    let tables = directory.path().join("tables");
    fs::create_dir(&tables).map_err(TaskError::file(&tables))?;
    samples.generate(&tables, context.reporter()).await?;
    for sample in &samples.all {
        let file = sample.file(&tables, context.reporter())?;
        options.push(args.input_option(sample, &file)?);
    }
    // The runner gets the text that a proposal would contain, whatever the files' encoding and line endings.
    let mut project = runner::project_fields(&script);
    project.insert("privateOutputs".into(), json!(args.private_outputs()?));
    project.extend(engine.workers().map(|workers| ("workers".into(), workers.into())));
    // The runner names a single script after this file.
    let name = Some(script.default_name.as_str()).filter(|name| !name.is_empty());
    let copy = directory.path().join(format!("{}.json", name.unwrap_or("script")));
    fs::write(&copy, Value::Object(project).to_string()).map_err(TaskError::file(&copy))?;
    let sources = directory.path().join("python");
    if engine.is_spark() {
        runner::require_java(&sources).await?;
    }
    let runner = runner::set_up(&lock, &sources, context.reporter()).await?;
    let mut command = runner.command();
    command.arg("try").arg(&copy).args(options).stdin(Stdio::null());
    command.args(context.output.is_json().then_some("--json"));
    command.args(args.no_sandbox.then_some("--no-sandbox"));
    let mut program = Program::spawn(JOB_RUNNER.title.to_owned(), command)?;
    let status = tokio::select! {
        status = program.wait() => Some(status?),
        stopped = stop_requested() => stopped.map(|()| None)?,
    };
    let Some(status) = status else {
        program.stop().await;
        return Err(TaskError::Interrupted);
    };
    warn_of_binding_faults(&script, &samples, values, &lock, context).await?;
    // The runner has already said why.
    let (text, code) = match status.code() {
        Some(1) => ("the script did not succeed".to_owned(), 1),
        Some(2) => ("the script was not run".to_owned(), 2),
        _ => return program.outcome(status),
    };
    Err(TaskError::Program { text, code })
}

/// A join of text with numbers succeeds on synthetic rows, although a proposal refuses it.
async fn warn_of_binding_faults(
    script: &Script,
    samples: &Samples,
    values: Map<String, Value>,
    lock: &Lock,
    context: &Context,
) -> Result {
    let columns = samples.all.iter();
    let columns = columns.map(|sample| (sample.identifier.clone(), sample.columns.clone()));
    let columns: InputColumns = columns.collect();
    if !script.kind.is_sql() || columns.values().all(Option::is_none) {
        return Ok(());
    }
    let bindings = Bindings { columns: &columns, values, environment: Some(lock.environment()) };
    match check::binding_faults(script, &bindings, context.reporter()).await {
        Ok(found) => {
            for fault in found.faults.into_iter().chain(found.ambiguities) {
                context.note(format!("warning: this job cannot be proposed: {fault}"));
            }
        }
        Err(TaskError::Interrupted) => return Err(TaskError::Interrupted),
        Err(why) => context.note(format!("note: The SQL was not checked against the shared columns: {why}")),
    }
    Ok(())
}

fn notes(script: &Script, samples: &Samples) -> Vec<String> {
    let mut notes = samples.notes.clone();
    if let Some(main) = &script.main {
        let others = script.files.keys().join(", ");
        notes.push(format!("A proposal would publish {main}, {others}."));
    }
    notes.extend(script.left_out_note());
    for sample in &samples.all {
        let format = sample.raw_path().map(|file| format_of(&file.to_string_lossy()));
        notes.extend(format.and_then(|format| unpacking_note(&sample.identifier, &format)));
    }
    notes
}

impl TryArgs {
    /// Checks the arguments other than the inputs, and returns them as options of `python3 -m cgs_jobs try`.
    fn runner_options(&self) -> Result<Vec<OsString>> {
        let engine = self.engine.select()?;
        let mut limits = self.limits.limits(engine);
        if engine.is_spark() {
            limits.check_spark().map_err(TaskError::Argument)?;
        }
        limits.check().map_err(TaskError::Argument)?;
        limits.output_kib += self.private_outputs()?.values().map(PrivateOutput::archive_kib).sum::<u64>();
        limits.check().map_err(TaskError::Argument)?;
        let values = self.typed_values()?;
        Ok(vec![
            format!("--limits={}", json!(limits)).into(),
            format!("--parameters={}", Value::Object(values)).into(),
            with_path("--to=", &self.to),
        ])
    }

    fn input_option(&self, sample: &Sample, file: &InputFile) -> Result<OsString> {
        let format = &file.format;
        if self.engine.select()?.is_spark() && format == "tar" {
            return Err(argument!(
                "--input {}: Spark cannot read a tar archive. Pass the unpacked directory",
                sample.name
            ));
        }
        let dot = if format.is_empty() { "" } else { "." };
        Ok(with_path(&format!("--input={}{dot}{format}=", sample.identifier), &file.path))
    }

    fn private_outputs(&self) -> Result<BTreeMap<String, PrivateOutput>> {
        unresolved_private_outputs(&self.project.private_outputs).map_err(TaskError::Argument)
    }

    /// Fails if a proposal of this project would publish a sample, such as a code input that lies among its modules.
    fn require_separate_samples(&self, script: &Script, samples: &Samples) -> Result {
        let project = self.script.canonicalize().map_err(TaskError::file(&self.script))?;
        for Sample { name, path, .. } in &samples.all {
            let Some(sample) = path else { continue };
            let sample = sample.canonicalize().map_err(TaskError::file(sample))?;
            if let Some(file) = script.files.keys().find(|file| project.join(file).starts_with(&sample)) {
                return Err(argument!(
                    "--input {name}: {file} is also part of the project, so a proposal would publish it. Move the \
                     sample out of the project's directory"
                ));
            }
        }
        Ok(())
    }

    fn typed_values(&self) -> Result<Map<String, Value>> {
        let ranges = parse_parameters(&self.parameter).map_err(TaskError::Argument)?;
        let mut values = Map::new();
        for (name, text) in &self.values {
            let range = ranges.get(name);
            let value = range.map_or_else(|| guess_value(text), |range| range.value_from_text(text));
            if let Some(range) = range.filter(|range| !range.admits(&value)) {
                return Err(argument!("--set: the parameter {name} must be {range}, but is {value}"));
            }
            if values.insert(name.clone(), value).is_some() {
                return Err(argument!("--set: the parameter {name} is given more than once"));
            }
        }
        for (name, range) in ranges {
            let value = values.remove(&name).or_else(|| range.only_value());
            let value = value.ok_or_else(|| argument!("the parameter {name} is missing. Set it to {range}"))?;
            values.insert(name, value);
        }
        Ok(values)
    }
}

fn with_path(prefix: &str, path: &Path) -> OsString {
    let mut option = OsString::from(prefix);
    option.push(path);
    option
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;
    use protocol::jobs::ScriptKind;
    use tasks::reporter::Reporter;

    use super::*;

    #[derive(clap::Parser)]
    struct Line {
        #[command(flatten)]
        args: TryArgs,
    }

    fn options(line: &str) -> Result<Vec<OsString>> {
        let args = Line::parse_from(line.split(' ')).args;
        let mut options = args.runner_options()?;
        let script = Script::new(ScriptKind::Python, "pass").unwrap();
        for sample in &args.samples.resolve_in(None, &script)?.all {
            let file = sample.file(Path::new("unused"), &Reporter::silent())?;
            options.push(args.input_option(sample, &file)?);
        }
        Ok(options)
    }

    #[test]
    fn runner_gets_identifiers_formats_and_typed_values() {
        let found = options("try a.py --input ada/Ward-7=Cargo.toml --set age=60 --set code=007 --seconds 5").unwrap();
        assert_eq!(
            found,
            [
                r#"--limits={"seconds":5,"memoryMiB":2048,"processes":64,"scratchMiB":512,"outputKiB":128}"#,
                r#"--parameters={"age":60,"code":"007"}"#,
                "--to=job-output",
                "--input=ward_7.toml=Cargo.toml",
            ]
        );
    }

    #[test]
    fn range_gives_a_value_the_type_that_it_has_in_a_run() {
        let found = options("try a.py --parameter age=1..90 --parameter year=2023,2024 --set age=07 --set year=2024");
        assert_eq!(found.unwrap()[1], r#"--parameters={"age":7,"year":"2024"}"#);
        assert_eq!(options("try a.py --parameter k=5").unwrap()[1], r#"--parameters={"k":"5"}"#);
    }

    #[test]
    fn invalid_arguments_are_refused_before_the_installation() {
        for (line, expected) in [
            ("try a.py --set a=1 --set a=2", "more than once"),
            ("try a.py --parameter a=1..3 --set a=4", "from 1 to 3, but is 4"),
            ("try a.py --parameter a=1..3", "a is missing"),
            ("try a.py --memory-mib 1", "memory limit"),
            ("try a.py --engine spark --memory-mib 512", "at least 1024"),
            ("try a.py --engine spark --workers 129", "128"),
            ("try a.py --workers 2", "workers"),
            ("try a.py --input ada/patients=absent", "absent is not a file"),
            ("try a.py --input ada/patients", "add --contract"),
        ] {
            let why = options(line).unwrap_err().to_string();
            assert!(why.contains(expected), "{why}");
        }
    }
}
