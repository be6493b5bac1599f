//! Endpoints for proposing, reading and approving jobs. The agent never executes a script.
//!
//! All paths for jobs and their runs start with `/contracts/CONTRACT`, and file contents are in base64:
//!
//! - `GET /jobs` returns the newest version and the newest approved version of each job.
//! - `POST /jobs` returns the proposed version, with `notes`. The body has `fileName`, `script`, `inputs` (unless they
//!   can be inferred), and optionally `codeInputs`, `laterVersions`, `parameters`, `runs`, `askers`, `name`, `title`, `limits`,
//!   `store`, `engine`, `workers`, `privateOutputs`, `errorDetails`, and `environment` (a name) or `lock` (a file). A
//!   project has `files` (by path), `main` and `include` instead of the first two.
//! - `POST /jobkey` returns the member's public `key` for private outputs.
//! - `GET /jobs/NAME?version=N` returns a version with its `digest`, `script`, `files`, `approval` (facts and warnings)
//!   and `baseline`.
//! - `POST /jobs/NAME/approve` or `/reject` returns the version after the vote. The body has `version`, `digest`, and
//!   optionally a public `reason` for a rejection.
//! - `GET /runs?job=NAME` returns the runs, newest first.
//! - `PUT /runs/ID` returns the run. Repeating the request starts no second run. The body has `job`, and optionally
//!   `version` and `parameters`.
//! - `GET /runs/ID` returns the run with its `stage`, and the `code` and `message` in `blocked`.
//! - `POST /runs/ID/cancel` returns the cancelled run.
//! - `POST /runs/ID/output` returns `record`, `files`, `privateFiles`, `stdout`, `stderr`, and the `result` to approve
//!   or reject. The body can have `archive`.
//! - `POST /runs/ID/statement` returns the `statement` as text. The body has `output`, and optionally `archive`.

mod request;

use std::sync::Arc;

use client::{Names, Service, UserBallot};
use serde::Deserialize;
use serde_json::{Value, json};
use tasks::jobs::{ApprovalFacts, Catalogue, JobVersion, changed_facts, changed_files, visible_script};

use self::request::JobRequest;
use super::{member_names, names_for_list};
use crate::{
    call::Call,
    reply::{EndpointResult, Failure, Reply},
    routes::{Route, routes},
};

/// Maximum body size of a proposal: 32 MiB in base64, because a notebook's file includes its outputs.
const MAX_PROPOSAL_BODY_BYTES: usize = 44 << 20;

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/contracts/{id}/jobs" => list;
    POST "/contracts/{id}/jobs" [MAX_PROPOSAL_BODY_BYTES] => propose;
    POST "/contracts/{id}/jobkey" => output_key;
    GET "/contracts/{id}/jobs/{job}" => show;
    POST "/contracts/{id}/jobs/{job}/approve" => decide(UserBallot::Accepted);
    POST "/contracts/{id}/jobs/{job}/reject" => decide(UserBallot::Rejected);
};

/// Identifies exactly what the member has read.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Decision {
    version: u32,
    digest: String,
    /// The public explanation of a rejection.
    reason: Option<String>,
}

/// Lists the newest version of each job, without its script.
async fn list(call: Call) -> EndpointResult {
    let contract = call.param("id");
    let service = call.upstream.service().await?;
    let jobs = Catalogue::read(&service, contract).await?.jobs().await?;
    let names = names_for_list(&service, contract, &jobs).await?;
    let jobs = jobs.into_iter().map(|job| {
        let approved = job.approved.map(|approved| version_json(&approved, &names, json!({})));
        json!({ "newest": version_json(&job.newest, &names, json!({})), "approved": approved })
    });
    Ok(Reply::list(jobs))
}

async fn propose(call: Call) -> EndpointResult {
    let contract = call.param("id");
    let (script, options) = call
        .parse_body::<JobRequest>()?
        .parse()
        .map_err(|why| Failure::invalid("InvalidJob", format!("The job is invalid: {why}.")))?;
    let service = call.upstream.service().await?;
    let prepared = Box::pin(tasks::jobs::check::prepare(&service, contract, script, &options, None)).await;
    let prepared = prepared.map_err(|why| why.cause)?;
    let job = prepared.job;
    let proposing = call.upstream.signed(|service: Arc<Service>| async move { job.propose(&service).await });
    let version = proposing.await?.version;
    describe(&call, &version.name, Some(version.number), &prepared.notes).await
}

/// Returns the public key to which the member's private outputs are encrypted. Deriving it uses the member's key.
async fn output_key(call: Call) -> EndpointResult {
    let contract = call.param("id");
    let deriving = call.upstream.signed(|service: Arc<Service>| async move {
        // A misspelt contract would give a valid key that no job can use.
        service.contract(contract).await?;
        service.output_public_key(contract).await
    });
    let key = deriving.await?.to_string();
    Ok(Reply::value(&json!({ "contractId": contract, "key": key })))
}

/// Returns a version, `?version=N` or the newest, with everything that an owner must read before approving it.
async fn show(call: Call) -> EndpointResult {
    let number = call.query_param("version").map(|number| number.parse()).transpose();
    let number = number.map_err(|_| Failure::invalid("InvalidInput", "version must be a positive whole number."))?;
    describe(&call, call.param("job"), number, &[]).await
}

async fn decide(call: Call, ballot: UserBallot) -> EndpointResult {
    let contract = call.param("id");
    let name = call.param("job");
    let Decision { version, digest, reason } = call.parse_body()?;
    if reason.is_some() && ballot != UserBallot::Rejected {
        return Err(Failure::invalid("InvalidInput", "Only a rejection can have a reason."));
    }
    let deciding = call.upstream.signed(|service: Arc<Service>| async move {
        let catalogue = Catalogue::read(&service, contract).await?;
        let job = catalogue.version(name, Some(version)).await?;
        job.vote(&service, &digest, ballot, reason.as_deref()).await
    });
    deciding.await?;
    describe(&call, name, Some(version), &[]).await
}

async fn describe(call: &Call, name: &str, number: Option<u32>, notes: &[String]) -> EndpointResult {
    let service = call.upstream.service().await?;
    let names = member_names(&service).await?;
    let catalogue = Catalogue::read(&service, call.param("id")).await?;
    let version = catalogue.version(name, number).await?;
    let baseline = catalogue.baseline(&version, call.upstream.member_id()).await?;
    let code = version.definition.whole_code();
    let changes = baseline.map(|baseline| {
        let earlier = &baseline.version.definition;
        let (removed, added) = changed_facts(earlier, &version.definition, &names);
        json!({
            "version": baseline.version.number, "isSignedByViewer": baseline.is_signed_by_viewer,
            "label": baseline.label(), "visibleScript": visible_script(&earlier.whole_code()),
            "removedFacts": removed, "addedFacts": added, "files": changed_files(earlier, &version.definition),
        })
    });
    let details = json!({
        "script": code, "visibleScript": visible_script(&code), "baseline": changes,
        "files": version.definition.source_files(), "notes": notes,
        "approval": ApprovalFacts::read(&service, &version, &names).await?,
    });
    Ok(Reply::value(&version_json(&version, &names, details)))
}

/// Serialises a version with the fields of `details`, and with the names of the members that it mentions.
fn version_json(version: &JobVersion, names: &Names, details: Value) -> Value {
    let owners = version.definition.job.owners().into_iter();
    let members = owners.chain(version.paused_by.iter().map(String::as_str));
    let members = members.chain([version.document.proposer_id.as_str()]);
    let members = members.chain(version.rejection.iter().map(|rejection| rejection.by.as_str()));
    let named = members.filter_map(|id| Some((id.to_owned(), Value::from(names.get(id)?))));
    let mut shown = version.to_json();
    if let (Some(shown), Value::Object(details)) = (shown.as_object_mut(), details) {
        shown.insert("names".into(), Value::Object(named.collect()));
        shown.extend(details);
    }
    shown
}
