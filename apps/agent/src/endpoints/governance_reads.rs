//! Handlers that read a governance path from the service and return the response.

use crate::{
    call::Call,
    reply::{EndpointResult, Reply},
};

pub(super) async fn gov_text(call: Call, path: &str) -> EndpointResult {
    let answer = call.upstream.gov(path).await?;
    Ok(Reply::text(answer.body.clone()).with_transaction_of(&answer))
}

/// Relays the JSON response of the governance API at `path`.
pub(super) async fn gov_json(call: Call, path: &str) -> EndpointResult {
    Ok(Reply::json(&call.upstream.gov(path).await?))
}
