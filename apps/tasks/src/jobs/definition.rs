//! The content of a job's document, which is what the owners sign.

use std::collections::BTreeMap;

use client::{Approver, ApproverKind};
use protocol::{
    imported_tables::is_imported,
    jobs::{ErrorOutput, Job, is_job_language},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::parameters::{Parameter, ParameterText};

/// A script with everything that its approval covers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobDefinition {
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    #[serde(rename = "text")]
    pub script: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub parameters: BTreeMap<String, Parameter>,
    /// The members that can start a run, or `None` if every party can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub askers: Option<Vec<String>>,
    /// The time from which the job can no longer run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<String>,
    pub job: Job,
}

/// Returns whether a document's data is an analysis in a language of jobs, and therefore not a query.
pub fn is_job(data: &Value) -> bool {
    let language = data.pointer("/analysis/language").and_then(Value::as_str);
    language.is_some_and(is_job_language)
}

/// Returns what a failed run of a job shows. It is `None` for a stored job that has only raw inputs and lacks the
/// field `errors`. Such a job shows whole messages.
pub fn error_output(job: &Job) -> Option<ErrorOutput> {
    job.errors.or(reads_imported_table(job).then_some(ErrorOutput::Summary))
}

pub(super) fn reads_imported_table(job: &Job) -> bool {
    job.inputs.values().any(|input| is_imported(&input.format))
}

impl JobDefinition {
    /// Parses a document's data. Returns `None` unless it is a valid job. An unknown field makes it invalid, because an
    /// owner would sign that field without seeing it.
    pub fn from_document(data: &Value) -> Option<Self> {
        let fields = data.as_object().filter(|fields| fields.len() == 1 && is_job(data))?;
        let mut analysis = fields.get("analysis")?.as_object()?.clone();
        let language = analysis.remove("language")?;
        let definition: Self = serde_json::from_value(analysis.into()).ok()?;
        (language == definition.job.language() && definition.job.check(&definition.script).is_ok())
            .then_some(definition)
    }

    /// Returns the data of the job's document.
    pub fn to_document(&self) -> Value {
        let mut analysis = Map::from_iter([("language".to_owned(), self.job.language().into())]);
        if let Value::Object(fields) = json!(self) {
            analysis.extend(fields);
        }
        json!({ "analysis": analysis })
    }

    /// Returns the document's approvers, which are the owners of the inputs.
    pub(super) fn approvers(&self) -> Vec<Approver> {
        let approver = |id: &str| Approver { id: id.to_owned(), kind: ApproverKind::Member };
        self.job.owners().into_iter().map(approver).collect()
    }

    /// Converts typed names and values to the parameters' types, and [checks](Self::check_values) them.
    ///
    /// # Errors
    /// A phrase that identifies the parameter and its approved range.
    pub fn values_from_text(&self, pairs: &[(String, String)]) -> Result<Map<String, Value>, String> {
        let mut values = Map::new();
        for (name, text) in pairs {
            let parameter = self.parameters.get(name);
            let value = parameter.map_or_else(|| text.as_str().into(), |parameter| parameter.value_from_text(text));
            if values.insert(name.clone(), value).is_some() {
                return Err(format!("the parameter {name} is set more than once"));
            }
        }
        self.check_values(&values)
    }

    /// Returns an approved value for every parameter. A parameter whose range has only one value can be omitted.
    ///
    /// # Errors
    /// A phrase that identifies the parameter and its approved range.
    pub fn check_values(&self, values: &Map<String, Value>) -> Result<Map<String, Value>, String> {
        if let Some(unknown) = values.keys().find(|name| !self.parameters.contains_key(*name)) {
            let known: Vec<&str> = self.parameters.keys().map(String::as_str).collect();
            return Err(match known.as_slice() {
                [] => format!("the job has no parameters, but {unknown:?} is set"),
                _ => format!("the job has no parameter named {unknown:?}. Its parameters are: {}", known.join(", ")),
            });
        }
        let check = |(name, parameter): (&String, &Parameter)| {
            let value = values.get(name).cloned().or_else(|| parameter.only_value());
            match value {
                Some(value) if parameter.admits(&value) => Ok((name.clone(), value)),
                Some(value) => Err(format!("the parameter {name} must be {parameter}, but is {value}")),
                None => Err(format!("the parameter {name} is missing. Set it to {parameter}")),
            }
        };
        self.parameters.iter().map(check).collect()
    }
}
