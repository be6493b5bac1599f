//! Endpoints for proposing, reading and approving jobs. The agent never executes a script.

use std::{collections::BTreeMap, sync::Arc};

use base64::prelude::*;
use client::{Names, Service, UserBallot};
use protocol::jobs::JobLimits;
use serde::Deserialize;
use serde_json::{Map, Value, json};
use workflows::jobs::{
    ApprovalFacts, Catalogue, InputName, JobOptions, JobVersion, NewJob, Parameter, Script, changed_facts,
    visible_script,
};

use crate::{
    call::Call,
    reply::{EndpointResult, Failure, Reply},
    routes::{Route, routes},
};

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/contracts/{id}/jobs" => list;
    POST "/contracts/{id}/jobs" => propose;
    GET "/contracts/{id}/jobs/{job}" => show;
    POST "/contracts/{id}/jobs/{job}/approve" => decide(UserBallot::Accepted);
    POST "/contracts/{id}/jobs/{job}/reject" => decide(UserBallot::Rejected);
};

/// A job to propose. Unknown fields are refused, because a misspelt restriction would otherwise be lost.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct JobRequest {
    /// The name of the script's file, which gives its language and the job's default name.
    file_name: String,
    /// The content of that file, in base64.
    script: String,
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
    /// The limits that differ from the defaults.
    #[serde(default)]
    limits: Map<String, Value>,
    store: Option<String>,
}

/// Identifies exactly what the member has read.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Decision {
    version: u32,
    digest: String,
}

impl JobRequest {
    fn parse(self) -> Result<(Script, JobOptions), String> {
        let script = BASE64_STANDARD.decode(&self.script);
        let script = script.map_err(|_| "script must be the content of the script's file, in base64")?;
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
        let mut limits = json!(JobLimits::default());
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
            limits: JobLimits::deserialize(limits).map_err(|why| format!("limits: {why}"))?,
            store: self.store.as_deref().map(str::parse).transpose()?.unwrap_or_default(),
        };
        Ok((Script::from_file(&self.file_name, script)?, options))
    }
}

/// Lists the newest version of each job, without its script.
async fn list(call: Call) -> EndpointResult {
    let contract = call.param("id");
    let service = call.upstream.service().await?;
    let jobs = Catalogue::read(&service, contract).await?.jobs().await?;
    if jobs.is_empty() {
        // Fetch the contract so that an unknown contract produces the service's error rather than an empty list.
        service.contract(contract).await?;
    }
    let names = Names::new(&service.members().await?);
    let mut value = Vec::new();
    for job in jobs {
        let approved = job.approved.map(|approved| version_json(&approved, &names, json!({})));
        value.push(json!({ "newest": version_json(&job.newest, &names, json!({})), "approved": approved }));
    }
    Ok(Reply::value(&json!({ "value": value })))
}

async fn propose(call: Call) -> EndpointResult {
    let contract = call.param("id");
    let (script, options) = call
        .parse_body::<JobRequest>()?
        .parse()
        .map_err(|why| Failure::invalid("InvalidJob", format!("The job is invalid: {why}.")))?;
    let proposing = call.upstream.signed(|service: Arc<Service>| async move {
        let job = NewJob::prepare(&service, contract, script, &options).await?;
        job.propose(&service).await
    });
    let version = proposing.await?.version;
    describe(&call, &version.name, Some(version.number)).await
}

/// Returns a version, `?version=N` or the newest, with everything that an owner must read before approving it.
async fn show(call: Call) -> EndpointResult {
    let number = call.query_param("version").map(|number| number.parse()).transpose();
    let number = number.map_err(|_| Failure::invalid("InvalidInput", "version must be a positive whole number."))?;
    describe(&call, call.param("job"), number).await
}

async fn decide(call: Call, ballot: UserBallot) -> EndpointResult {
    let contract = call.param("id");
    let name = call.param("job");
    let Decision { version, digest } = call.parse_body()?;
    let deciding = call.upstream.signed(|service: Arc<Service>| async move {
        let catalogue = Catalogue::read(&service, contract).await?;
        let job = catalogue.version(name, Some(version)).await?;
        job.decide(&service, &digest, ballot).await
    });
    deciding.await?;
    describe(&call, name, Some(version)).await
}

async fn describe(call: &Call, name: &str, number: Option<u32>) -> EndpointResult {
    let service = call.upstream.service().await?;
    let names = Names::new(&service.members().await?);
    let catalogue = Catalogue::read(&service, call.param("id")).await?;
    let version = catalogue.version(name, number).await?;
    let baseline = catalogue.baseline(&version, call.upstream.member_id()).await?;
    let shown = visible_script(&version.definition.script);
    let changes = baseline.map(|baseline| {
        let earlier = &baseline.version.definition;
        let (removed, added) = changed_facts(earlier, &version.definition, &names);
        json!({
            "version": baseline.version.number, "isSignedByViewer": baseline.is_signed_by_viewer,
            "label": baseline.label(), "visibleScript": visible_script(&earlier.script),
            "removedFacts": removed, "addedFacts": added,
        })
    });
    let details = json!({
        "script": version.definition.script, "visibleScript": shown, "baseline": changes,
        "approval": ApprovalFacts::read(&service, &version, &names).await?,
    });
    Ok(Reply::value(&version_json(&version, &names, details)))
}

/// Serialises a version with the fields of `details`, and with the names of the members that it mentions.
fn version_json(version: &JobVersion, names: &Names, details: Value) -> Value {
    let owners = version.definition.job.owners().into_iter();
    let members = owners.chain(version.paused_by.iter().map(String::as_str));
    let members = members.chain([version.document.proposer_id.as_str()]);
    let named = members.filter_map(|id| Some((id.to_owned(), Value::from(names.get(id)?))));
    let mut shown = version.to_json();
    if let (Some(shown), Value::Object(details)) = (shown.as_object_mut(), details) {
        shown.insert("names".into(), Value::Object(named.collect()));
        shown.extend(details);
    }
    shown
}
