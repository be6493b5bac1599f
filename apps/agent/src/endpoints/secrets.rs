//! Endpoints for contract secrets.

use std::sync::Arc;

use client::{Body, Service};
use http::Method;
use protocol::JsonFields as _;
use serde_json::Value;

use super::relay::{get, id, parse, pass, reply, require_object};
use crate::{
    call::Call,
    reply::{EndpointResult, Reply},
    routes::{Route, routes},
};

pub(crate) static SECRET_ROUTES: &[Route] = routes! {
    GET "/contracts/{id}/secrets" => get("contracts/{id}/secrets");
    PUT "/contracts/{id}/secrets/{secret}" => put_secret;
    GET "/contracts/{id}/secrets/{secret}/cleanroompolicy" => show_secret_policy;
};

/// Stores a secret that passes the deposit gate, refusing a member's private key. The response includes a `note` if pods cannot retrieve the secret
/// by its name.
async fn put_secret(call: Call) -> EndpointResult {
    let values = ["value", "valueIfAbsent"].into_iter().filter_map(|name| call.field(name));
    let values: Vec<&str> = values.filter_map(Value::as_str).collect();
    if !values.is_empty() {
        let service = call.upstream.service().await?;
        for value in values {
            service.check_secret(value).await?;
        }
    }
    let contract = &id(&call, "id")?;
    let name = &id(&call, "secret")?;
    let body = &require_object(&call.body)?.as_object().cloned().unwrap_or_default();
    let deposit =
        |service: Arc<Service>| async move { Box::pin(service.send_secret(contract, name, body.clone())).await };
    let answer = call.upstream.grant(contract, deposit).await?;
    let mut stored = parse(&answer)?;
    let service = call.upstream.service().await?;
    let id = stored.text("secretId").unwrap_or_default();
    let note = tasks::policies::pods::note_for_pods(&service, call.param("id"), id).await;
    match (note, stored.as_object_mut()) {
        (Some(note), Some(members)) => {
            members.insert("note".into(), note.into());
            Ok(Reply::value(&stored).with_transaction_of(&answer))
        }
        _ => Ok(reply(&answer)),
    }
}

/// Returns the delegate policy for a secret. Azure CGS has removed this route, but its clients still call it (D29),
/// passing the name of one of the caller's secrets instead of the secret's ID.
async fn show_secret_policy(call: Call) -> EndpointResult {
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
