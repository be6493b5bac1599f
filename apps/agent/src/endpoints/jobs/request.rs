//! The body of a request that proposes a job.

use std::collections::BTreeMap;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use protocol::jobs::JobLimits;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use tasks::{
    jobs::{Engine, EnvironmentChoice, FileSelection, InputName, JobOptions, Lock, Script},
    parameters::{Parameter, ParameterText},
};

/// A job to propose. Unknown fields are refused, because a misspelt restriction would otherwise be lost.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(super) struct JobRequest {
    /// The name of the script's file, which gives its language and the job's default name.
    file_name: Option<String>,
    /// The content of that file, in base64.
    script: Option<String>,
    /// Instead of a script, a project's files in base64, by path. A file that is `null` is reported as left out.
    files: Option<BTreeMap<String, Option<String>>>,
    main: Option<String>,
    #[serde(default)]
    include: Vec<String>,
    /// The name of a built-in environment.
    environment: Option<String>,
    /// The content of a lock file, in base64.
    lock: Option<String>,
    /// Each has the form `FILE=MEMBER:SIZE[:KEY]`.
    #[serde(default)]
    private_outputs: Vec<String>,
    name: Option<String>,
    title: Option<String>,
    #[serde(default)]
    inputs: Vec<String>,
    #[serde(default)]
    code_inputs: Vec<String>,
    #[serde(default)]
    later_versions: Vec<String>,
    /// Each range is text such as `1..10`, or an object as in the job's document.
    #[serde(default)]
    parameters: BTreeMap<String, Value>,
    runs: Option<u64>,
    #[serde(default)]
    askers: Vec<String>,
    engine: Option<String>,
    workers: Option<u32>,
    /// The limits that differ from the defaults.
    #[serde(default)]
    limits: Map<String, Value>,
    store: Option<String>,
    #[serde(default)]
    error_details: bool,
}

impl JobRequest {
    pub(super) fn parse(self) -> Result<(Script, JobOptions), String> {
        let script = self.source()?;
        let environment = self.environment()?;
        let private_outputs = self.private_outputs.iter().map(|text| text.parse());
        let names =
            |texts: &[String]| -> Result<Vec<InputName>, String> { texts.iter().map(|text| text.parse()).collect() };
        let mut parameters = BTreeMap::new();
        for (name, range) in self.parameters {
            let parameter = match range {
                Value::String(text) => Parameter::parse(&text),
                other => Parameter::deserialize(other).map_err(|why| why.to_string()),
            };
            let parameter = parameter.map_err(|why| format!("parameter {name}: {why}"))?;
            parameters.insert(name, parameter);
        }
        let engine = Engine::parse(self.engine.as_deref(), self.workers)?;
        let mut limits = json!(engine.default_limits());
        if let Some(defaults) = limits.as_object_mut() {
            defaults.extend(self.limits);
        }
        let options = JobOptions {
            name: self.name,
            title: self.title,
            inputs: names(&self.inputs)?,
            code_inputs: names(&self.code_inputs)?,
            later_versions: names(&self.later_versions)?,
            parameters,
            runs: self.runs,
            askers: self.askers,
            engine,
            limits: JobLimits::deserialize(limits).map_err(|why| format!("limits: {why}"))?,
            store: self.store.as_deref().map(str::parse).transpose()?.unwrap_or_default(),
            environment,
            private_outputs: private_outputs.collect::<Result<_, String>>()?,
            error_details: self.error_details,
        };
        Ok((script, options))
    }

    fn source(&self) -> Result<Script, String> {
        let selection = FileSelection { main: self.main.clone(), include: self.include.clone() };
        match (&self.file_name, &self.script, &self.files) {
            (Some(name), Some(script), None) if selection == FileSelection::default() => {
                Script::from_file(name, decode("script", script)?)
            }
            (None, None, Some(files)) => project(files, &selection),
            _ => Err("specify either fileName and script, or files with an optional main and include".into()),
        }
    }

    fn environment(&self) -> Result<EnvironmentChoice, String> {
        let lock = match (&self.environment, &self.lock) {
            (None, None) => return Ok(EnvironmentChoice::Announced),
            (Some(name), None) => {
                let names = Lock::SHIPPED_NAMES.join(", ");
                Lock::named(name).ok_or(format!("environment must be one of {names}. Pass any other as lock"))?
            }
            (None, Some(lock)) => Lock::parse(decode("lock", lock)?)?,
            (Some(_), Some(_)) => return Err("specify either environment or lock, but not both".into()),
        };
        Ok(EnvironmentChoice::Lock(lock))
    }
}

fn project(files: &BTreeMap<String, Option<String>>, selection: &FileSelection) -> Result<Script, String> {
    let mut sent = BTreeMap::new();
    let mut withheld = Vec::new();
    for (path, content) in files {
        match content {
            Some(content) => {
                sent.insert(path.clone(), decode(path, content)?);
            }
            None => withheld.push(path.clone()),
        }
    }
    let mut script = Script::from_files(sent, selection)?;
    script.left_out.extend(withheld);
    script.left_out.sort();
    Ok(script)
}

fn decode(field: &str, content: &str) -> Result<Vec<u8>, String> {
    let content = BASE64_STANDARD.decode(content);
    content.map_err(|_| format!("{field} must be the content of a file, in base64"))
}
