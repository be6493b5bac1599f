//! Endpoints for execution consent and for the runtime options that members vote on.

use client::{AccessWithdrawal, Body, Switch};
use http::Method;
use protocol::JsonFields as _;
use serde_json::json;

use super::{
    drafts::USER_DOCUMENT,
    relay::{id, pass, post, propose, reply, segment},
};
use crate::{
    call::Call,
    reply::{EndpointResult, Failure},
    routes::{Route, routes},
};

pub(crate) static OPTION_ROUTES: &[Route] = routes! {
    POST "/contracts/{id}/execution/enable" => set_consent(Switch::Enabled);
    POST "/contracts/{id}/execution/disable" => set_consent(Switch::Disabled);
    POST "/contracts/{id}/logging/propose-enable" => propose_option("enable_logging");
    POST "/contracts/{id}/logging/propose-disable" => propose_option("disable_logging");
    POST "/contracts/{id}/telemetry/propose-enable" => propose_option("enable_telemetry");
    POST "/contracts/{id}/telemetry/propose-disable" => propose_option("disable_telemetry");
    POST "/contracts/{id}/checkstatus/{option}" => post("contracts/{id}/runtimeoptions/{option}/status");
    POST "/runtimeoptions/{option}/{action}" => propose_service_option;
    POST "/runtimeoptions/checkstatus/{option}" => post("runtimeoptions/{option}/status");
    // The Azure CGS samples use this path, although cgs-client does not implement it.
    POST "/runtimeoptions/{option}/status" => post("runtimeoptions/{option}/status");
    POST "/userdocuments/{id}/runtimeoptions/{option}/enable" => document_option(Some(Switch::Enabled));
    POST "/userdocuments/{id}/runtimeoptions/{option}/disable" => document_option(Some(Switch::Disabled));
    POST "/userdocuments/{id}/checkstatus/{option}" => document_option(None);
};

async fn set_consent(call: Call, to: Switch) -> EndpointResult {
    let contract = id(&call, "id")?;
    Ok(reply(&call.upstream.consent(&contract, None, "execution", to).await?))
}

async fn propose_option(call: Call, change: &str) -> EndpointResult {
    let action = format!("set_contract_runtime_options_{change}");
    propose(&call, &action, &json!({ "contractId": id(&call, "id")? })).await
}

async fn propose_service_option(call: Call) -> EndpointResult {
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

/// Sets an option of a user document, or reads it if `to` is `None`. The document is fetched first, because the service's path includes its
/// contract ID.
async fn document_option(call: Call, to: Option<Switch>) -> EndpointResult {
    let option = id(&call, "option")?;
    let id = id(&call, "id")?;
    let document = USER_DOCUMENT.current(&call).await.inspect_err(|why| {
        if to == Some(Switch::Disabled) && why.code().as_deref() != Some("UserDocumentNotFound") {
            // The service finds a document under any contract ID.
            call.upstream.keep_withdrawal(&AccessWithdrawal::document("-", &id, &option));
        }
    })?;
    let contract = segment(document.text("contractId").unwrap_or_default())?;
    if let Some(to) = to {
        return Ok(reply(&call.upstream.consent(&contract, Some(&id), &option, to).await?));
    }
    let path = format!("contracts/{contract}/userdocuments/{id}/runtimeoptions/{option}/status");
    pass(&call, Method::POST, &path, Body::Empty).await
}
