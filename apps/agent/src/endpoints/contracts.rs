//! Contracts and what belongs to them: deployments, clean room policies, certificate authorities, options and secrets.

use client::{Ballot, Body};
use http::Method;
use protocol::JsonFields as _;
use serde_json::{Value, json};

use super::{
    drafts::{CONTRACT, USER_DOCUMENT, propose_text, vote, vote_with_script, write},
    relay::{fill, get, id, list, parse, pass, post, propose, reply, require_object, segment},
};
use crate::{
    call::Call,
    pods::note_for_pods,
    reply::{Failure, Replied, Reply},
    routes::{Route, routes},
};

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/contracts" => list("contracts", "state");
    GET "/contracts/{id}" => post("contracts/{id}");
    PUT "/contracts/{id}" => write(&CONTRACT);
    POST "/contracts/{id}/propose" => propose_text(&CONTRACT);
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
    // The reference has no such route any more, and its clients still call it (D29).
    GET "/contracts/{id}/oauth/federation/subjects/{subject}/cleanroompolicy"
        => post("contracts/{id}/cleanroompolicy/delegates/oauth-federation-subjects/{subject}");
    POST "/contracts/{id}/ca/generateSigningKey" => post("contracts/{id}/ca/generateSigningKey");
    GET "/contracts/{id}/ca/info" => post("contracts/{id}/ca/status");
};

async fn propose_deployment(call: Call, action: &str, field: &str) -> Replied {
    let data = require_object(&call.body)?;
    let args = json!({ "contractId": id(&call, "id")?, field: { "data": data } });
    propose(&call, action, &args).await
}

/// Proposes the body, `{"type", "policyType"?, "claims"}`, as the action of the contract.
async fn propose_policy(call: Call) -> Replied {
    if call.field("type").is_none() {
        return Err(Failure::invalid(
            "TypeMissing",
            "The type field is missing. Specify add, remove or replace.",
        ));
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
        _ => args
            .as_object_mut()
            .map(|args| args.insert("contractId".into(), id.into())),
    };
    propose(&call, "set_clean_room_policy", &args).await
}

// Consent to executions, and options that the members vote on.

pub(crate) static OPTION_ROUTES: &[Route] = routes! {
    POST "/contracts/{id}/execution/enable" => give_consent;
    POST "/contracts/{id}/execution/disable" => post("contracts/{id}/runtimeoptions/execution/disable");
    POST "/contracts/{id}/logging/propose-enable" => propose_option("enable_logging");
    POST "/contracts/{id}/logging/propose-disable" => propose_option("disable_logging");
    POST "/contracts/{id}/telemetry/propose-enable" => propose_option("enable_telemetry");
    POST "/contracts/{id}/telemetry/propose-disable" => propose_option("disable_telemetry");
    POST "/contracts/{id}/checkstatus/{option}" => post("contracts/{id}/runtimeoptions/{option}/status");
    POST "/runtimeoptions/{option}/{action}" => propose_service_option;
    POST "/runtimeoptions/checkstatus/{option}" => post("runtimeoptions/{option}/status");
    // The path in the samples of the reference, which its client does not have.
    POST "/runtimeoptions/{option}/status" => post("runtimeoptions/{option}/status");
    POST "/userdocuments/{id}/runtimeoptions/{option}/enable" => document_option("enable");
    POST "/userdocuments/{id}/runtimeoptions/{option}/disable" => document_option("disable");
    POST "/userdocuments/{id}/checkstatus/{option}" => document_option("status");
};

async fn give_consent(call: Call) -> Replied {
    let contract = id(&call, "id")?;
    let path = format!("contracts/{contract}/runtimeoptions/execution/enable");
    Ok(reply(
        &call.upstream.grant(&contract, Method::POST, &path, Body::Empty).await?,
    ))
}

async fn propose_option(call: Call, change: &str) -> Replied {
    let action = format!("set_contract_runtime_options_{change}");
    propose(&call, &action, &json!({ "contractId": id(&call, "id")? })).await
}

async fn propose_service_option(call: Call) -> Replied {
    let status = match call.param("action").to_ascii_lowercase().as_str() {
        "propose-enable" => "enabled",
        "propose-disable" => "disabled",
        other => {
            let message = format!("{other:?} is not a valid action: use propose-enable or propose-disable.");
            return Err(Failure::invalid("InvalidActionValue", message));
        }
    };
    let args = json!({ "option": call.param("option"), "status": status });
    propose(&call, "set_cgs_runtime_options", &args).await
}

/// Reads or sets an option of a user document, whose path contains the contract.
async fn document_option(call: Call, what: &str) -> Replied {
    let document = USER_DOCUMENT.current(&call).await?;
    let contract = segment(document.text("contractId").unwrap_or_default())?;
    let option = id(&call, "option")?;
    let id = id(&call, "id")?;
    let path = format!("contracts/{contract}/userdocuments/{id}/runtimeoptions/{option}/{what}");
    if what == "enable" {
        return Ok(reply(
            &call.upstream.grant(&contract, Method::POST, &path, Body::Empty).await?,
        ));
    }
    pass(&call, Method::POST, &path, Body::Empty).await
}

// Secrets of contracts.

pub(crate) static SECRET_ROUTES: &[Route] = routes! {
    GET "/contracts/{id}/secrets" => get("contracts/{id}/secrets");
    PUT "/contracts/{id}/secrets/{secret}" => put_secret;
    GET "/contracts/{id}/secrets/{secret}/cleanroompolicy" => show_secret_policy;
};

/// Stores a secret, unless it is the private key of a member. The answer has a `note` if pods do not get it by its name.
async fn put_secret(call: Call) -> Replied {
    let values = ["value", "valueIfAbsent"]
        .into_iter()
        .filter_map(|name| call.field(name));
    let values: Vec<&str> = values.filter_map(Value::as_str).collect();
    if !values.is_empty() {
        let service = call.upstream.service().await?;
        for value in values {
            service.check_secret(value).await?;
        }
    }
    let path = fill(&call, "contracts/{id}/secrets/{secret}")?;
    let body = require_object(&call.body)?.clone();
    let contract = id(&call, "id")?;
    let answer = call
        .upstream
        .grant(&contract, Method::PUT, &path, Body::Json(body))
        .await?;
    let mut stored = parse(&answer)?;
    let service = call.upstream.service().await?;
    let id = stored.text("secretId").unwrap_or_default();
    let note = note_for_pods(&service, call.param("id"), id).await;
    match (note, stored.as_object_mut()) {
        (Some(note), Some(members)) => {
            members.insert("note".into(), note.into());
            Ok(Reply::value(&stored).with_transaction_of(&answer))
        }
        _ => Ok(reply(&answer)),
    }
}

/// Returns the policy of the delegates for a secret. The reference has no such route any more, and its clients still call it
/// (D29), with the name of a secret of the caller in place of its id.
async fn show_secret_policy(call: Call) -> Replied {
    let contract = id(&call, "id")?;
    let secret = id(&call, "secret")?;
    let delegates = format!("contracts/{contract}/cleanroompolicy/delegates/secrets");
    let path = format!("{delegates}/{secret}");
    let answer = call.upstream.app(Method::POST, &path, Body::Empty).await?;
    let policy = parse(&answer)?;
    let claims = policy.get("claims").and_then(Value::as_object);
    match call.upstream.member_id() {
        Some(member) if claims.is_none_or(serde_json::Map::is_empty) && !secret.starts_with(member) => {
            let own = format!("{delegates}/{member}_{secret}");
            pass(&call, Method::POST, &own, Body::Empty).await
        }
        _ => Ok(reply(&answer)),
    }
}
