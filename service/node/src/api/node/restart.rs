//! Endpoints for the most recent restart, which the members confirm.

use governance::resume::{self, Confirmation};
use handler::{ApiError, Body, Input, Output};
use serde_json::{Map, Value, json};

use super::ledger::{ReceiptFormat, receipt_of, transaction_id};
use crate::api::{
    context::{ApiReply, HandlerResult, NodeContext, json, with_tx_id},
    routes::{Answering, WaitingRequest},
};

/// `GET /node/service/resume?seen=`: the statement that members sign, and the receipt of the last transaction that the caller
/// has seen. One response has both: a host that runs two copies of the service cannot have one show the receipt and the
/// statement of the other signed.
pub(crate) fn resumed(request: WaitingRequest<'_>) -> Answering<'_> {
    Box::pin(describe_restart(request.context, request.input))
}

async fn describe_restart(context: &NodeContext, input: &Input) -> HandlerResult {
    let seen = match input.query.get("seen") {
        None => None,
        Some(text) => {
            let id = transaction_id(Some(text))?;
            let receipt = receipt_of(context, id, ReceiptFormat::Json).await?;
            let Output {
                status: 200,
                body: Body::Json(text),
                ..
            } = &receipt
            else {
                return Ok(ApiReply {
                    output: receipt,
                    tx_id: Some(input.committed),
                });
            };
            let receipt: Value = serde_json::from_str(text).map_err(ApiError::internal)?;
            Some(json!({ "transactionId": id.to_string(), "receipt": receipt }))
        }
    };
    let mut tx = context.committed_tx();
    let mut body = Map::new();
    body.insert(
        "resume".into(),
        resume::confirmation(&mut tx)?.map_or(Value::Null, describe_confirmation),
    );
    body.extend(seen.map(|seen| ("seen".to_owned(), seen)));
    with_tx_id(json(&Value::from(body)).untyped(), &tx)
}

fn describe_confirmation(confirmation: Confirmation) -> Value {
    let Confirmation {
        counter,
        statement,
        awaited,
        leaving,
        signed,
    } = confirmation;
    json!({ "counter": counter, "statement": statement, "awaited": awaited, "leaving": leaving, "signed": signed })
}
