//! The endpoints of a handover.

use crypto::PublicKey;
use handler::Input;
use serde_json::Value;

use super::files::number_param;
use crate::{
    api::context::{HandlerResult, NodeContext, json, with_tx_id, without_tx_id},
    execute::admission,
    startup::join::protocol::invalid,
};

/// `GET /node/handover`
pub(crate) fn successors(context: &NodeContext, _: &Input) -> HandlerResult<Value> {
    let mut tx = context.committed_tx();
    let successors = context.service.successors(&mut tx)?;
    with_tx_id(json(&serde_json::json!(successors)), &tx)
}

/// `POST /node/handover`
pub(super) async fn offer(context: &NodeContext, key: &PublicKey, input: &Input) -> HandlerResult {
    admission::check_public(&input.body)?;
    let request = serde_json::from_slice(&input.body).map_err(invalid)?;
    without_tx_id(json(&context.service.consider_offer(key, request).await?).untyped())
}

/// `GET /node/handover/ledger`
pub(super) async fn ledger_part(context: &NodeContext, key: &PublicKey, input: &Input) -> HandlerResult {
    let first = number_param(input, "since")?.unwrap_or(1);
    let offset = number_param(input, "offset")?.unwrap_or(0);
    without_tx_id(json(&context.service.ledger_part(key, first, offset).await?).untyped())
}
