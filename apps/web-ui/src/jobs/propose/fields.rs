//! The form for a job, and its conversion to the options that `cgs job propose` also takes.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use protocol::jobs::{JobLimits, MAX_RUNS, MAX_SCRIPT_BYTES, MAX_SERVICE_OUTPUT_KIB, OutputStore, ScriptKind};
use workflows::jobs::{InputName, JobDefinition, JobOptions, Script, StoreChoice, parse_parameters};

use crate::{context::PartContext, error_page::Result, form::MultipartForm, jobs::urls, page::render};

/// Prefix of the fields that say how a granted data set is used. `OWNER/NAME` follows it.
const INPUT_PREFIX: &str = "input.";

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
        fields.set_limits(JobLimits::default());
        fields
    }
}

impl JobFields {
    pub(super) fn from_form(form: &MultipartForm) -> Self {
        Self(form.texts().iter().cloned().collect())
    }

    pub(super) fn from_definition(name: &str, definition: &JobDefinition) -> Self {
        let job = &definition.job;
        let mut fields = Self::default();
        fields.set("name", name);
        fields.set("title", definition.title.as_deref().unwrap_or_default());
        fields.set_script(job.kind, &definition.script);
        fields.set("runs", &job.runs.to_string());
        fields.set_limits(job.limits);
        let parameters = definition.parameters.iter();
        let lines = parameters.map(|(name, range)| format!("{name}={}", range.to_text()));
        fields.set("parameters", &lines.collect::<Vec<_>>().join("\n"));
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

    /// Returns the uploaded script, or else the typed script. An uploaded script replaces the typed script in the
    /// fields, because a browser does not keep the file when the form is shown again.
    pub(super) fn take_script(&mut self, form: &MultipartForm) -> Result<Script, String> {
        let Some(file) = form.file("file") else {
            let kind = match self.get("kind") {
                "sql" => ScriptKind::Sql,
                _ => ScriptKind::Python,
            };
            return Script::new(kind, self.get("text"));
        };
        let script = Script::from_file(&file.name, file.content.to_vec())?;
        self.set_script(script.kind, &script.text);
        if self.get("name").trim().is_empty() {
            self.set("name", &script.default_name);
        }
        Ok(script)
    }

    /// Parses everything except the script. The error is a phrase that identifies the field.
    pub(super) fn options(&self) -> Result<JobOptions, String> {
        let text = |field| Some(self.get(field).trim().to_owned()).filter(|text| !text.is_empty());
        let lines = self.get("parameters").lines().map(str::trim);
        let parameters: Vec<String> = lines.filter(|line| !line.is_empty()).map(str::to_owned).collect();
        let [seconds, memory, processes, scratch, output] = LIMITS.map(|(field, label)| self.number(field, label));
        let mut options = JobOptions {
            name: Some(text("name").ok_or("enter a name for the job")?),
            title: text("title"),
            parameters: parse_parameters(&parameters)?,
            runs: Some(self.number("runs", "Number of runs")?),
            limits: JobLimits {
                seconds: seconds?,
                memory_mib: memory?,
                processes: processes?,
                scratch_mib: scratch?,
                output_kib: output?,
            },
            store: text("store").map_or(Ok(StoreChoice::Service), |store| store.parse())?,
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
        if options.inputs.is_empty() && options.later_versions.is_empty() && options.code_inputs.is_empty() {
            return Err("choose at least one input".into());
        }
        Ok(options)
    }

    fn number(&self, field: &str, label: &str) -> Result<u64, String> {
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

    fn set_script(&mut self, kind: ScriptKind, text: &str) {
        self.set("kind", if kind == ScriptKind::Sql { "sql" } else { "python" });
        self.set("text", text);
    }

    fn set_limits(&mut self, limits: JobLimits) {
        let values = [
            limits.seconds,
            limits.memory_mib,
            limits.processes,
            limits.scratch_mib,
            limits.output_kib,
        ];
        for ((field, _), value) in LIMITS.into_iter().zip(values) {
            self.set(field, &value.to_string());
        }
    }
}

#[derive(Template)]
#[template(path = "jobs/form.html")]
pub(super) struct JobForm<'a> {
    address: String,
    form_token: &'a str,
    fields: &'a JobFields,
    inputs: Vec<InputRow>,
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
        let rows = granted.into_iter().map(|input| InputRow {
            key: format!("{}/{}", input.owner, input.data),
            owner: context.names.of(&input.owner).to_owned(),
            data: input.data,
            format: input.format,
            is_versioned: input.version.is_some(),
            store: input.store,
        });
        let mut inputs: Vec<InputRow> = rows.collect();
        inputs.sort_by(|first, other| (&first.owner, &first.data).cmp(&(&other.owner, &other.data)));
        Ok(Safe(render(&JobForm {
            address: urls::new_job(contract),
            form_token: context.site.form_token(),
            fields,
            inputs,
        })?))
    }

    fn is_chosen(&self, input: &InputRow, usage: &str) -> bool {
        self.fields.get(&format!("{INPUT_PREFIX}{}", input.key)) == usage
    }

    /// Returns whether a limit or the store differs from the default, in which case the form shows them unfolded.
    fn has_custom_limits(&self) -> bool {
        let defaults = JobFields::default();
        let is_changed = |field: &str| self.fields.get(field) != defaults.get(field);
        is_changed("store") || LIMITS.iter().any(|(field, _)| is_changed(field))
    }
}

#[cfg(test)]
mod tests {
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
        let limits = json!({"seconds": 5, "memoryMiB": 64, "processes": 9, "scratchMiB": 2, "outputKiB": 33});
        let job = json!({
            "kind": "sql", "limits": limits, "runs": 7,
            "inputs": {"claims": input("Claims", "laterVersions"), "model": input("model", "isCode")},
            "results": {"reviewers": ["ada"], "needs": 1, "recipients": []},
            "store": {"kind": "owner", "input": "claims", "location": "s3://bucket"},
        });
        let parameters = json!({"low": {"type": "integer", "least": -1, "most": 9}});
        let data = json!({"analysis": {"language": "job_1", "text": "select 1", "parameters": parameters, "job": job}});
        let definition = JobDefinition::from_document(&data).unwrap();
        let mut fields = JobFields::from_definition("overlap", &definition);
        let script = fields.take_script(&MultipartForm::default()).unwrap();
        assert_eq!((script.kind, script.text.trim()), (ScriptKind::Sql, "select 1"));
        let options = fields.options().unwrap();
        assert_eq!((options.runs, options.limits), (Some(7), definition.job.limits));
        assert_eq!(options.parameters, definition.parameters);
        let names = |inputs: &[InputName]| inputs.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ");
        let chosen = [&options.inputs, &options.later_versions, &options.code_inputs].map(|inputs| names(inputs));
        assert_eq!(chosen, ["", "ada/Claims", "ada/model"]);
        assert!(matches!(&options.store, StoreChoice::Owner(input) if input.data == "Claims"));
        fields.set("memory", "1.5");
        assert_eq!(
            fields.options().err().unwrap(),
            "“Memory in MiB” must be a whole number, but is “1.5”"
        );
    }
}
