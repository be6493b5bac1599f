//! Endpoints about the service itself: its constitution, application, software and members, and the keys that it uses
//! on behalf of clean rooms.

use client::Answer;
use protocol::JsonFields as _;
use serde_json::{Map, Value, json};

use super::{
    governance_reads::{gov_json, gov_text},
    members::{acknowledge, list_members, update_state_digest},
    proposals::{actions_of, open_proposals},
    relay::{post, send},
};
use crate::{
    call::Call,
    reply::{EndpointResult, Failure, Reply},
    routes::{Route, routes},
};

pub(crate) static ROUTES: &[Route] = routes! {
    GET "/constitution" => gov_text("service/constitution");
    GET "/service/info" => gov_text("service/info");
    GET "/network/show" => gov_json("service/info");
    GET "/jsapp/endpoints" => gov_text("service/javascript-app");
    GET "/jsapp/modules" => modules;
    GET "/jsapp/modules/list" => gov_json("service/javascript-modules");
    GET "/jsapp/modules/{name}" => module;
    GET "/jsapp/bundle" => bundle;
    GET "/checkUpdates" => updates;
    GET "/node/ready/app" => is_ready("/node/ready/app");
    GET "/node/ready/gov" => is_ready("/node/ready/gov");
};

/// Actions that replace the service's software.
const UPDATE_ACTIONS: [&str; 4] = ["set_constitution", "set_js_app", "add_snp_host_data", "remove_snp_host_data"];

pub(crate) static MEMBER_ROUTES: &[Route] = routes! {
    GET "/members" => list_members;
    POST "/members/statedigests/update" => update_state_digest;
    POST "/members/statedigests/ack" => acknowledge;
};

/// Relays the status code of a readiness probe. A ready node returns 204.
async fn is_ready(call: Call, path: &str) -> EndpointResult {
    let answer = call.upstream.get(path).await?;
    let status = http::StatusCode::from_u16(answer.status).unwrap_or_default();
    Ok(Reply::empty(&answer).with_status(status))
}

async fn module(call: Call) -> EndpointResult {
    let answer = read_module(&call, call.raw_param("name")).await?;
    Ok(Reply::text(answer.body))
}

async fn read_module(call: &Call, encoded_name: &str) -> Result<Answer, Failure> {
    call.upstream.gov(&format!("service/javascript-modules/{encoded_name}")).await
}

/// Returns the name and source of every JavaScript module, sorted by name.
async fn module_sources(call: &Call) -> Result<Vec<(String, String)>, Failure> {
    let answer: Value = call.upstream.gov("service/javascript-modules").await?.json("the module list")?;
    let names = answer.list("value").iter();
    let mut names: Vec<&str> = names.filter_map(|module| module.text("moduleName")).collect();
    names.sort_unstable();
    let mut modules = Vec::new();
    for name in names {
        let encoded = percent_encoding::utf8_percent_encode(name, percent_encoding::NON_ALPHANUMERIC).to_string();
        modules.push((name.to_owned(), read_module(call, &encoded).await?.text("a module")?));
    }
    Ok(modules)
}

async fn modules(call: Call) -> EndpointResult {
    let modules: Map<String, Value> =
        module_sources(&call).await?.into_iter().map(|(name, text)| (name, text.into())).collect();
    Ok(Reply::value(&modules.into()))
}

/// Returns the application bundle in the format in which it was proposed.
async fn bundle(call: Call) -> EndpointResult {
    let app: Value = call.upstream.gov("service/javascript-app?case=original").await?.json("the application")?;
    let endpoints = app.get("endpoints").and_then(Value::as_object).cloned().unwrap_or_default();
    let endpoints: Map<String, Value> =
        endpoints.into_iter().map(|(path, verbs)| (path, to_proposal_format(verbs))).collect();
    let modules = module_sources(&call).await?.into_iter();
    let modules = modules.map(|(name, text)| json!({ "name": name.trim_start_matches('/'), "module": text }));
    let bundle = json!({ "metadata": { "endpoints": endpoints }, "modules": modules.collect::<Vec<_>>() });
    Ok(Reply::value(&bundle))
}

/// Converts an endpoint's HTTP methods to the format used in a proposal.
fn to_proposal_format(verbs: Value) -> Value {
    let Value::Object(verbs) = verbs else { return verbs };
    let endpoint = |(verb, mut endpoint): (String, Value)| {
        let verb = verb.to_ascii_lowercase();
        if let Some(endpoint) = endpoint.as_object_mut() {
            if let Some(Value::String(module)) = endpoint.get_mut("js_module") {
                *module = module.trim_start_matches('/').to_owned();
            }
            if matches!(verb.as_str(), "put" | "post") && !endpoint.contains_key("mode") {
                endpoint.insert("mode".into(), "readwrite".into());
            }
        }
        (verb, endpoint)
    };
    Value::Object(verbs.into_iter().map(endpoint).collect())
}

/// Returns the open proposals that would replace the service's software.
async fn updates(call: Call) -> EndpointResult {
    let mut updates = Vec::new();
    for id in open_proposals(&call).await? {
        let actions = actions_of(&call, &id).await?;
        let names = actions.iter().filter_map(|action| action.text("name"));
        let of_software = names.filter(|name| UPDATE_ACTIONS.contains(name));
        updates.extend(of_software.map(|name| json!({ "proposalId": id, "actionName": name })));
    }
    Ok(Reply::value(&json!({ "proposals": updates })))
}

// The ID token issuer and the payload signing key.

pub(crate) static ISSUER_ROUTES: &[Route] = routes! {
    POST "/oidc/generateSigningKey" => post("oidc/generateSigningKey");
    POST "/oidc/setIssuerUrl" => send("oidc/setIssuerUrl");
    GET "/oidc/issuerInfo" => post("oidc/issuerInfo");
    POST "/signing/generateSigningKey" => post("signing/generateSigningKey");
    POST "/signing/info" => post("signing/info");
};

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_converted_to_proposal_format() {
        let verbs = json!({"GET": {"js_module": "/a.js"}, "POST": {"js_module": "a.js"}, "PUT": {"mode": "readonly"}});
        let expected = json!({
            "get": {"js_module": "a.js"}, "post": {"js_module": "a.js", "mode": "readwrite"}, "put": {"mode": "readonly"},
        });
        assert_eq!(to_proposal_format(verbs), expected);
    }
}
