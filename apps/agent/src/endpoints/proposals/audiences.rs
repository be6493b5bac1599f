//! Completes the proposals in which Azure's clients trust Microsoft Entra. They name no audience, without which the
//! default constitution refuses a new issuer (D224).

use protocol::JsonFields as _;
use serde_json::{Value, json};

use crate::{call::Call, reply::Failure};

const SET_AUDIENCES: &str = "set_jwt_issuer_audiences";

/// The audiences of the tokens that Azure's clients send: Azure Resource Manager, and their Microsoft account sign-in.
const AZURE_AUDIENCES: [&str; 3] =
    ["https://management.azure.com", "https://management.azure.com/", "8a3849c1-81c5-4d62-b83e-3bb2bb11251a"];

/// Returns the proposal in the request body, with Azure's audiences for each new Entra issuer that has no others.
pub(super) async fn complete(call: &Call) -> Result<Value, Failure> {
    let mut proposal = call.body.clone();
    let issuers = undecided_issuers(call.body.list("actions"));
    if issuers.is_empty() {
        return Ok(proposal);
    }
    let service = call.upstream.service().await?;
    let (known, constitution) = tokio::try_join!(service.token_issuers(), service.constitution())?;
    // Azure CGS has no such action.
    if constitution.contains(SET_AUDIENCES)
        && let Some(Value::Array(actions)) = proposal.get_mut("actions")
    {
        let new = issuers.into_iter().filter(|issuer| !known.issuers.contains_key(*issuer));
        let choose =
            |issuer| json!({ "name": SET_AUDIENCES, "args": { "issuer": issuer, "audiences": AZURE_AUDIENCES } });
        actions.extend(new.map(choose));
    }
    Ok(proposal)
}

/// Returns the Entra issuers that the actions trust without a choice of audiences.
fn undecided_issuers(actions: &[Value]) -> Vec<&str> {
    let arguments = |name: &'static str| {
        actions.iter().filter(move |action| action.text("name") == Some(name)).filter_map(|action| action.get("args"))
    };
    let trusted = arguments("set_jwt_issuer").filter(|args| args.get("any_audience").is_none());
    trusted
        .filter_map(|args| args.text("issuer"))
        .filter(|issuer| issuer.starts_with("https://login.microsoftonline.com/"))
        .filter(|issuer| arguments(SET_AUDIENCES).all(|args| args.text("issuer") != Some(issuer)))
        .collect()
}
