//! The form for a job, and its conversion to the options that `cgs job propose` also takes.

use std::{collections::BTreeMap, str::FromStr};

use askama::{Template, filters::Safe};
use client::Member;
use itertools::Itertools;
use protocol::{
    imported_tables::is_imported,
    jobs::{
        ErrorOutput, JobEnvironment, JobLimits, MAX_FILES, MAX_PROJECT_BYTES, MAX_RUNS, MAX_SCRIPT_BYTES,
        MAX_SERVICE_OUTPUT_KIB, MAX_WORKERS, OutputStore, PrivateOutput,
    },
};
use tasks::{
    jobs::{
        Engine, EnvironmentChoice, FileSelection, InputName, JobDefinition, JobOptions, Lock, Script, StoreChoice,
        environment_label, environment_name, format_label,
    },
    parameters::{ParameterText, parse_parameters},
};

use crate::{context::PartContext, error_page::Result, form::MultipartForm, jobs::urls, page::render_part};

/// Prefix of the fields that say how a granted data set is used. `OWNER/NAME` follows it.
const INPUT_PREFIX: &str = "input.";

/// Prefixes of the field with an additional file's text, and of the checkbox that removes it. Its path follows them.
const SOURCE_PREFIX: &str = "source.";
const REMOVE_PREFIX: &str = "remove.";

/// The field that asks for whole error messages.
const ERROR_DETAILS: &str = "error_details";

/// The values of an input's field, with their labels.
const INPUT_USES: [(&str, &str); 4] = [
    ("", "Not used"),
    (PINNED, "Current version only"),
    (LATER, "Current and later versions"),
    (CODE, "Code or a model, current version only"),
];
const PINNED: &str = "pinned";
const LATER: &str = "later";
const CODE: &str = "code";

/// The field name and label of each limit.
const LIMITS: [(&str, &str); 5] = [
    ("seconds", "Time in seconds"),
    ("memory", "Memory in MiB"),
    ("processes", "Processes"),
    ("scratch", "Scratch space in MiB"),
    ("output", "Output in KiB"),
];

/// The form's values as they were typed, keyed by field name.
#[derive(Debug)]
pub(super) struct JobFields(BTreeMap<String, String>);

impl Default for JobFields {
    fn default() -> Self {
        let mut fields = Self(BTreeMap::new());
        fields.set("runs", "1");
        fields
    }
}

impl JobFields {
    pub(super) fn from_form(form: &MultipartForm) -> Self {
        Self(form.texts().iter().cloned().collect())
    }

    pub(super) fn from_definition(name: &str, definition: &JobDefinition, members: &[Member]) -> Self {
        let job = &definition.job;
        let mut fields = Self::default();
        fields.set("name", name);
        fields.set("title", definition.title.as_deref().unwrap_or_default());
        fields.set_script(&Script::of_definition(definition));
        if let Some(environment) = &job.environment {
            fields.set_environment(environment);
        }
        let mut private = job.private_outputs.iter().map(|(file, output)| {
            let recipient = typed_name(members, &output.recipient);
            format!("{file}={recipient}:{}KiB:{}", output.size_kib, output.key)
        });
        fields.set("private", &private.join("\n"));
        fields.set("runs", &job.runs.to_string());
        // A single asker is normally the previous author, whose place the new author takes.
        if let Some(askers) = definition.askers.as_ref().filter(|askers| askers.len() > 1) {
            fields.set("askers", &askers.iter().map(|id| typed_name(members, id)).join("\n"));
        }
        if job.errors == Some(ErrorOutput::Details) {
            fields.set(ERROR_DETAILS, "on");
        }
        let engine = Engine::of(job);
        fields.set("engine", engine.name());
        if let Some(workers) = engine.workers() {
            fields.set("workers", &workers.to_string());
        }
        // Preparing the job adds the private outputs' space again.
        let private_kib = job.private_outputs.values().map(PrivateOutput::archive_kib).sum();
        fields.set_limits(
            engine,
            JobLimits { output_kib: job.limits.output_kib.saturating_sub(private_kib), ..job.limits },
        );
        let parameters = definition.parameters.iter();
        let mut lines = parameters.map(|(name, range)| format!("{name}={}", range.to_text()));
        fields.set("parameters", &lines.join("\n"));
        if matches!(job.store, OutputStore::Host {}) {
            fields.set("store", "host");
        }
        for (identifier, input) in &job.inputs {
            let key = format!("{}/{}", input.owner, input.data);
            let usage = match (input.is_code, input.later_versions) {
                (true, _) => CODE,
                (false, true) => LATER,
                (false, false) => PINNED,
            };
            fields.set(&format!("{INPUT_PREFIX}{key}"), usage);
            if matches!(&job.store, OutputStore::Owner { input, .. } if input == identifier) {
                fields.set("store", &key);
            }
        }
        fields
    }

    /// Moves the uploads into the fields, because a browser does not keep files when the form is shown again. Returns
    /// the job's code.
    pub(super) fn take_uploads(&mut self, form: &MultipartForm) -> Result<Script, String> {
        let script = self.script(form)?;
        if let Some(file) = form.file("lock") {
            let lock = Lock::parse(file.content.to_vec()).map_err(|why| format!("{}: {why}", file.name))?;
            self.set_environment(lock.environment());
        }
        self.set_script(&script);
        if self.get("name").trim().is_empty() && form.file("file").is_some() {
            self.set("name", &script.default_name);
        }
        Ok(script)
    }

    /// Combines the fields with the uploads. A file stays until its author removes it, or uploads one with its path.
    fn script(&self, form: &MultipartForm) -> Result<Script, String> {
        let kept = self.sources().filter(|(path, _)| !self.is_removed(path));
        let mut files: BTreeMap<String, Vec<u8>> = kept.map(|(path, text)| (path.into(), text.into())).collect();
        let main = match form.file("file") {
            Some(file) => file.name.clone(),
            None => {
                let stem = self.get("main").rsplit_once('.').map_or("script", |(stem, _)| stem);
                let main = format!("{stem}.{}", if self.get("kind") == "sql" { "sql" } else { "py" });
                if files.insert(main.clone(), self.get("text").into()).is_some() {
                    return Err(format!("the script and an additional file are both named {main}"));
                }
                main
            }
        };
        let folder = self.get("folder").trim().trim_matches('/');
        let separator = if folder.is_empty() { "" } else { "/" };
        for file in form.files_in("files") {
            files.insert(format!("{folder}{separator}{}", file.name), file.content.to_vec());
        }
        if let Some(file) = form.file("file") {
            if files.is_empty() {
                return Script::from_file(&main, file.content.to_vec());
            }
            files.insert(main.clone(), file.content.to_vec());
        }
        let selection = FileSelection { main: Some(main), include: files.keys().cloned().collect() };
        Script::from_files(files, &selection)
    }

    /// Parses everything except the script. The error is a phrase that identifies the field.
    pub(super) fn options(&self) -> Result<JobOptions, String> {
        let text = |field| Some(self.get(field).trim().to_owned()).filter(|text| !text.is_empty());
        let lines = |field| self.get(field).lines().map(str::trim).filter(|line| !line.is_empty());
        let parameters: Vec<String> = lines("parameters").map(str::to_owned).collect();
        let workers = text("workers").map(|_| self.number("workers", "Spark workers")).transpose()?;
        let engine = Engine::parse(text("engine").as_deref(), workers)?;
        let [seconds, memory, processes, scratch, output] =
            LIMITS.map(|(field, label)| text(field).map(|_| self.number(field, label)).transpose());
        let defaults = engine.default_limits();
        let mut options = JobOptions {
            name: Some(text("name").ok_or("enter a name for the job")?),
            title: text("title"),
            parameters: parse_parameters(&parameters)?,
            runs: Some(self.number("runs", "Number of runs")?),
            askers: lines("askers").map(str::to_owned).collect(),
            engine,
            limits: JobLimits {
                seconds: seconds?.unwrap_or(defaults.seconds),
                memory_mib: memory?.unwrap_or(defaults.memory_mib),
                processes: processes?.unwrap_or(defaults.processes),
                scratch_mib: scratch?.unwrap_or(defaults.scratch_mib),
                output_kib: output?.unwrap_or(defaults.output_kib),
            },
            store: text("store").map_or(Ok(StoreChoice::Service), |store| store.parse())?,
            environment: self.environment()?,
            private_outputs: lines("private").map(str::parse).collect::<Result<_, String>>()?,
            error_details: text(ERROR_DETAILS).is_some(),
            ..JobOptions::default()
        };
        for (field, usage) in &self.0 {
            let Some(key) = field.strip_prefix(INPUT_PREFIX) else {
                continue;
            };
            let list = match usage.as_str() {
                PINNED => &mut options.inputs,
                LATER => &mut options.later_versions,
                CODE => &mut options.code_inputs,
                _ => continue,
            };
            list.push(key.parse::<InputName>()?);
        }

        Ok(options)
    }

    fn environment(&self) -> Result<EnvironmentChoice, String> {
        let chosen = match self.get("environment") {
            "" => Some(EnvironmentChoice::Announced),
            name => Lock::named(name).map(EnvironmentChoice::Lock),
        };
        let chosen = chosen.or_else(|| self.custom_environment().map(EnvironmentChoice::Same));
        chosen.ok_or_else(|| "choose the libraries from the list, or upload a lock file".into())
    }

    fn custom_environment(&self) -> Option<JobEnvironment> {
        let environment: JobEnvironment = serde_json::from_str(self.get("environment")).ok()?;
        environment.check().is_ok().then_some(environment)
    }

    /// Returns the path and text of each additional file.
    fn sources(&self) -> impl Iterator<Item = (&str, &str)> {
        let fields = self.0.iter();
        fields.filter_map(|(field, text)| Some((field.strip_prefix(SOURCE_PREFIX)?, text.as_str())))
    }

    fn is_removed(&self, path: &str) -> bool {
        self.0.contains_key(&format!("{REMOVE_PREFIX}{path}"))
    }

    fn number<T: FromStr>(&self, field: &str, label: &str) -> Result<T, String> {
        let typed = self.get(field).trim();
        let problem = |_| format!("“{label}” must be a whole number, but is “{typed}”");
        typed.parse().map_err(problem)
    }

    fn get(&self, field: &str) -> &str {
        self.0.get(field).map_or("", String::as_str)
    }

    fn set(&mut self, field: &str, value: &str) {
        self.0.insert(field.to_owned(), value.to_owned());
    }

    fn set_script(&mut self, script: &Script) {
        self.set("kind", if script.kind.is_sql() { "sql" } else { "python" });
        self.set("text", &script.text);
        self.set("main", script.main.as_deref().unwrap_or_default());
        self.0.retain(|field, _| !field.starts_with(SOURCE_PREFIX) && !field.starts_with(REMOVE_PREFIX));
        for (path, text) in &script.files {
            self.set(&format!("{SOURCE_PREFIX}{path}"), text);
        }
    }

    fn set_environment(&mut self, environment: &JobEnvironment) {
        match environment_name(environment) {
            Some(name) => self.set("environment", name),
            None => self.set("environment", &serde_json::json!(environment).to_string()),
        }
    }

    /// A default stays blank, so that it follows a change of the engine.
    fn set_limits(&mut self, engine: Engine, limits: JobLimits) {
        let values = limit_values(limits).into_iter().zip(limit_values(engine.default_limits()));
        for ((field, _), (value, default)) in LIMITS.into_iter().zip(values) {
            if value != default {
                self.set(field, &value.to_string());
            }
        }
    }
}

/// Returns the choices of libraries, with their labels. Any other value of the field is a custom environment as JSON.
fn environments() -> Vec<(&'static str, String)> {
    let shipped = Lock::SHIPPED_NAMES.map(|name| {
        let content = match name {
            "sql" => ": only DuckDB",
            "standard" => ": statistics and charts",
            "ml" => ": adds gradient boosting and ONNX",
            "spark" => ": adds PySpark",
            _ => "",
        };
        (name, format!("{name}{content}"))
    });
    [("", "The contract's default".to_owned())].into_iter().chain(shipped).collect()
}

/// Returns the limits in the order of [`LIMITS`].
fn limit_values(limits: JobLimits) -> [u64; 5] {
    [limits.seconds, limits.memory_mib, limits.processes, limits.scratch_mib, limits.output_kib]
}

/// Returns a member's name if it identifies only that member and fits on a line, and otherwise its ID.
fn typed_name<'a>(members: &'a [Member], id: &'a str) -> &'a str {
    let is_unique = |name: &str| {
        let mut others = members.iter().filter(|member| member.id != id);
        others.all(|member| member.id != name && member.name() != Some(name))
    };
    let name = members.iter().find(|member| member.id == id).and_then(Member::name);
    name.filter(|name| is_unique(name) && !name.contains(char::is_control)).unwrap_or(id)
}

#[derive(Template)]
#[template(path = "jobs/form.html")]
pub(super) struct JobForm<'a> {
    address: String,
    form_token: &'a str,
    fields: &'a JobFields,
    inputs: Vec<InputRow>,
    allows_spark: bool,
    /// Whether any data set is an imported table, on which a job shows no error messages by default.
    has_tables: bool,
}

/// A granted data set that the form offers.
struct InputRow {
    /// The owner's member ID and the data name, as `OWNER/NAME`.
    key: String,
    owner: String,
    data: String,
    format: String,
    /// Whether the grant identifies a file, without which no job can read the data set.
    is_versioned: bool,
    /// The address of the owner's storage, if jobs can write their outputs there.
    store: Option<String>,
}

impl JobForm<'_> {
    /// Renders the form with a row for each data set that is granted to the contract.
    pub(super) async fn html(context: &PartContext, contract: &str, fields: &JobFields) -> Result<Safe<String>> {
        let granted = context.service().granted_inputs(contract).await?;
        let has_tables = granted.iter().any(|input| is_imported(&input.format));
        let rows = granted.into_iter().map(|input| InputRow {
            key: format!("{}/{}", input.owner, input.data),
            owner: context.names.of(&input.owner).to_owned(),
            format: format_label(&input.format).to_owned(),
            data: input.data,
            is_versioned: input.version.is_some(),
            store: input.store,
        });
        let inputs: Vec<InputRow> =
            rows.sorted_by(|first, other| (&first.owner, &first.data).cmp(&(&other.owner, &other.data))).collect();
        let terms = tasks::agreement::terms::in_force(&context.service().contract_terms(contract).await?);
        render_part(&JobForm {
            allows_spark: terms.spark,
            has_tables,
            address: urls::new_job(contract),
            form_token: context.site.form_token(),
            fields,
            inputs,
        })
    }

    /// Returns each limit's field name and label, and the default that applies if the field is blank.
    fn limits(&self) -> Vec<(&'static str, &'static str, String)> {
        let defaults = limit_values(JobLimits::default()).into_iter().zip(limit_values(JobLimits::spark()));
        let rows = LIMITS.into_iter().zip(defaults).map(|((field, label), (plain, spark))| {
            match self.allows_spark && plain != spark {
                true => (field, label, format!("{plain}, or {spark} on Spark")),
                false => (field, label, plain.to_string()),
            }
        });
        rows.collect()
    }

    fn custom_environment_label(&self) -> Option<String> {
        self.fields.custom_environment().as_ref().map(environment_label)
    }

    fn is_chosen(&self, input: &InputRow, usage: &str) -> bool {
        self.fields.get(&format!("{INPUT_PREFIX}{}", input.key)) == usage
    }

    /// Returns whether a limit or the store differs from the default, in which case the form shows them unfolded.
    fn has_custom_limits(&self) -> bool {
        let is_changed = |field: &str| !self.fields.get(field).is_empty();
        is_changed("store") || LIMITS.iter().any(|(field, _)| is_changed(field))
    }
}

#[cfg(test)]
mod tests {
    use protocol::jobs::ScriptKind;
    use serde_json::json;

    use super::*;

    #[test]
    fn next_version_starts_with_the_options_of_the_previous_version() {
        let version = "ab".repeat(32);
        let input = |data: &str, flag: &str| {
            let mut input = json!({"owner": "ada", "data": data, "format": "", "version": version});
            input[flag] = true.into();
            input
        };
        let limits = json!({"seconds": 5, "memoryMiB": 64, "processes": 9, "scratchMiB": 2, "outputKiB": 47});
        let job = json!({
            "kind": "sql", "limits": limits, "runs": 7, "errors": "details",
            "inputs": {"claims": input("Claims", "laterVersions"), "model": input("model", "isCode")},
            "results": {"reviewers": ["ada"], "needs": 1, "recipients": []},
            "main": "overlap.sql", "files": {"codes/a.csv": "1\n", "empty.txt": ""},
            "environment": {"digest": version, "packages": {"duckdb": "1.0"}},
            "store": {"kind": "owner", "input": "claims", "location": "s3://bucket"},
        });
        let parameters = json!({"low": {"type": "integer", "least": -1, "most": 9}});
        let data = json!({"analysis": {"language": "job_2", "text": "select 1", "parameters": parameters, "job": job}});
        let mut definition = JobDefinition::from_document(&data).unwrap();
        let key = crypto::age::Identity::generate().unwrap().recipient();
        let private = json!({"m.json": {"recipient": "ada", "key": key.to_string(), "sizeKiB": 10}});
        definition.job.private_outputs = serde_json::from_value(private).unwrap();
        let mut on_spark = definition.clone();
        on_spark.job.kind = ScriptKind::SparkSql;
        on_spark.job.workers = Some(8);
        on_spark.job.limits = JobLimits::spark();
        let fields = JobFields::from_definition("overlap", &on_spark, &[]);
        assert_eq!((fields.get("kind"), fields.get("processes")), ("sql", ""));
        let options = fields.options().unwrap();
        assert_eq!(
            (options.engine, options.limits.processes),
            (Engine::Spark { workers: 8 }, JobLimits::spark().processes)
        );

        let mut fields = JobFields::from_definition("overlap", &definition, &[]);
        let script = fields.take_uploads(&MultipartForm::default()).unwrap();
        assert_eq!((script.kind, script.text.trim()), (ScriptKind::Sql, "select 1"));
        let options = fields.options().unwrap();
        let limits = JobLimits { output_kib: 33, ..definition.job.limits };
        assert_eq!((options.runs, options.limits), (Some(7), limits));
        assert_eq!((script.main, script.files), (definition.job.main, definition.job.files));
        assert_eq!(options.environment, EnvironmentChoice::Same(definition.job.environment.unwrap()));
        assert_eq!(options.private_outputs[0].key, Some(key));
        assert!(options.error_details);
        assert_eq!(options.parameters, definition.parameters);
        let names = |inputs: &[InputName]| inputs.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        let chosen = [&options.inputs, &options.later_versions, &options.code_inputs].map(|inputs| names(inputs));
        assert_eq!(chosen, ["", "ada/Claims", "ada/model"]);
        assert!(matches!(&options.store, StoreChoice::Owner(input) if input.data == "Claims"));
        fields.set("memory", "1.5");
        assert_eq!(fields.options().err().unwrap(), "“Memory in MiB” must be a whole number, but is “1.5”");
    }
}
