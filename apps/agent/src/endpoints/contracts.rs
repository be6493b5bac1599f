//! Endpoints for contracts and their deployments, clean room policies and certificate authorities.

use client::Ballot;
use serde_json::{Value, json};

use super::{
    drafts::{CONTRACT, propose_draft, vote, vote_with_script, write},
    relay::{get, id, list, post, propose, require_object},
};
use crate::{
    call::Call,
    reply::{EndpointResult, Failure},
    routes::{Route, routes},
};

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/contracts" => list("contracts", "state");
    GET "/contracts/{id}" => post("contracts/{id}");
    PUT "/contracts/{id}" => write(&CONTRACT);
    POST "/contracts/{id}/propose" => propose_draft(&CONTRACT);
    POST "/contracts/{id}/vote_accept" => vote(&CONTRACT, Ballot::Accept);
    POST "/contracts/{id}/vote_reject" => vote(&CONTRACT, Ballot::Reject);
    POST "/contracts/{id}/vote" => vote_with_script(&CONTRACT);
    GET "/contracts/{id}/budgets" => post("contracts/{id}/budgets");
    GET "/contracts/{id}/deploymentspec" => post("contracts/{id}/deploymentspec");
    GET "/contracts/{id}/deploymentinfo" => post("contracts/{id}/deploymentinfo");
    POST "/contracts/{id}/deploymentspec/propose" => propose_deployment("set_deployment_spec", "spec");
    POST "/contracts/{id}/deploymentinfo/propose" => propose_deployment("set_deployment_info", "info");
    GET "/contracts/{id}/cleanroompolicy" => post("contracts/{id}/cleanroompolicy");
    POST "/contracts/{id}/cleanroompolicy/propose" => propose_policy;
    GET "/contracts/{id}/cleanroompolicy/delegates" => get("contracts/{id}/cleanroompolicy/delegates");
    GET "/contracts/{id}/cleanroompolicy/delegates/{type}/{delegate}"
        => post("contracts/{id}/cleanroompolicy/delegates/{type}/{delegate}");
    // Azure CGS has removed this route, but its clients still call it (D29).
    GET "/contracts/{id}/oauth/federation/subjects/{subject}/cleanroompolicy"
        => post("contracts/{id}/cleanroompolicy/delegates/oauth-federation-subjects/{subject}");
    POST "/contracts/{id}/ca/generateSigningKey" => post("contracts/{id}/ca/generateSigningKey");
    GET "/contracts/{id}/ca/info" => post("contracts/{id}/ca/status");
};

async fn propose_deployment(call: Call, action: &str, field: &str) -> EndpointResult {
    let data = require_object(&call.body)?;
    let args = json!({ "contractId": id(&call, "id")?, field: { "data": data } });
    propose(&call, action, &args).await
}

/// Proposes a clean room policy for the contract. The request body is `{"type", "policyType"?, "claims"}`.
async fn propose_policy(call: Call) -> EndpointResult {
    if call.field("type").is_none() {
        return Err(Failure::invalid("TypeMissing", "The type field is missing. Specify add, remove or replace."));
    }
    if !call.field("claims").is_some_and(Value::is_object) {
        return Err(Failure::invalid(
            "ClaimsMissing",
            "The claims field is missing. Specify an object that maps claims to their values.",
        ));
    }
    let id = id(&call, "id")?;
    let mut args = call.body.clone();
    match call.field("contractId") {
        Some(named) if *named != id.as_str() => {
            let message = format!("The request body refers to the contract {named}, but the path refers to {id:?}.");
            return Err(Failure::invalid("ContractIdMismatch", message));
        }
        _ => args.as_object_mut().map(|args| args.insert("contractId".into(), id.into())),
    };
    propose(&call, "set_clean_room_policy", &args).await
}
