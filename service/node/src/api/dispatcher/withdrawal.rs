//! The response to a withdrawal during an unconfirmed restart (D124).

use handler::{Output, Result};
use protocol::codes;
use serde_json::json;

use crate::{
    api::context::{ApiReply, HandlerResult},
    execute::executor::TransactionOutput,
};

/// Reports a withdrawal's outcome as 503 `ServiceResuming`, because the host may discard this copy of the service. The
/// restart's `nonce` lets a member check that it confirms the copy which processed the withdrawal.
pub(super) fn pending_reply(outcome: Result<TransactionOutput>, nonce: &str) -> HandlerResult {
    let (refusal, effect) = match outcome {
        Ok(_) => (
            None,
            "The withdrawal is pending, because the service that recorded it could be a copy that the host will discard.".to_owned(),
        ),
        Err(why) if matches!(why.status, 400 | 403 | 404) => {
            (Some(why.code), format!("The withdrawal changed nothing: {}", why.message))
        }
        Err(why) => return Err(why),
    };
    let message = format!("{effect} The members have yet to confirm the service's restart.");
    let withdrawal = json!({ "restartNonce": nonce, "refusal": refusal });
    let error = json!({ "code": codes::SERVICE_RESUMING, "message": message, "withdrawal": withdrawal });
    let mut output = Output::json(&json!({ "error": error })).with_header("retry-after", "5");
    output.status = 503;
    Ok(ApiReply { output, tx_id: None })
}
