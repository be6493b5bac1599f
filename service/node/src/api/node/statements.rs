//! Transparency ledger endpoints, compatible with the SCITT Reference APIs (SCRAPI) and the CCF-based SCITT ledger.

use application::statements;
use attestation::statement::LedgerKey;
use crypto::{PublicKey, cose};
use handler::{ApiError, Body, Input, Output};
use kv::TxId;
use ledger::tables::SERVICE_INFO;
use protocol::codes;
use serde_json::{Value, json};

use super::ledger::{ReceiptFormat, receipt_response};
use crate::api::{
    context::{ApiReply, HandlerResult, NodeContext, without_tx_id},
    routes::{HandlerFuture, WaitingRequest},
};

const CBOR: &str = "application/cbor";

/// `POST /app/entries`: registers a signed statement. Like other transparency ledgers, the service responds with the
/// receipt's URL, or with the receipt itself if `waitForCommit=true`.
pub(crate) fn register(request: WaitingRequest<'_>) -> HandlerFuture<'_> {
    Box::pin(async move {
        let WaitingRequest { context, caller, input, .. } = request;
        let id = context.service.register_statement(&caller, input).await?;
        let location = format!("/entries/{id}");
        if input.query.get("waitForCommit") != Some("true") {
            return Ok(see_other(location, id));
        }
        let mut receipt = receipt_response(context, id, ReceiptFormat::Registration).await?;
        if receipt.status != 200 {
            return Ok(see_other(location, id));
        }
        receipt.status = 201;
        Ok(reply_for_transaction(receipt.with_header("location", location), id))
    })
}

/// `POST /app/proposals/{proposalId}/statement`: returns the service's statement about an accepted proposal, together
/// with its receipt.
pub(crate) fn decision(request: WaitingRequest<'_>) -> HandlerFuture<'_> {
    Box::pin(async move {
        let WaitingRequest { context, caller, input, .. } = request;
        let id = context.service.register_decision_statement(&caller, input.param("proposalId")).await?;
        let statement = receipt_response(context, id, ReceiptFormat::Statement).await?;
        if statement.status != 200 {
            return Ok(see_other(format!("/entries/{id}/statement"), id));
        }
        Ok(reply_for_transaction(statement, id))
    })
}

/// Returns a 303 redirect to a transaction's receipt or statement.
fn see_other(location: String, id: TxId) -> ApiReply {
    let output = Output::new(303, Body::Empty)
        .with_header("location", location)
        // Set the transaction ID header explicitly, because it is added automatically only to 2xx responses.
        .with_header("x-ms-ccf-transaction-id", id.to_string());
    reply_for_transaction(output, id)
}

fn reply_for_transaction(output: Output, id: TxId) -> ApiReply {
    ApiReply { output, tx_id: Some(id) }
}

/// `GET /app/.well-known/scitt-keys`: returns the keys that verify receipts, including keys from before a disaster
/// recovery.
pub(crate) fn keys(context: &NodeContext, _: &Input) -> HandlerResult {
    cbor(cose::key_set(&service_keys(context)?))
}

/// `GET /app/.well-known/scitt-keys/{keyId}`
pub(crate) fn key(context: &NodeContext, input: &Input) -> HandlerResult {
    let id = input.param("keyId");
    let keys = service_keys(context)?;
    let key = keys.iter().find(|key| key.id() == id);
    let missing =
        || ApiError::not_found(codes::RESOURCE_NOT_FOUND, format!("The service has never signed with key {id}."));
    cbor(cose::single_key(key.ok_or_else(missing)?))
}

/// `GET /app/jwks`: returns the keys that verify receipts as JSON Web Keys.
pub(crate) fn json_keys(context: &NodeContext, _: &Input) -> HandlerResult {
    let keys = service_keys(context)?.into_iter().map(|key| LedgerKey::of(key).to_jwk());
    without_tx_id(Output::json(&json!({ "keys": keys.collect::<Vec<Value>>() })))
}

/// `GET /app/.well-known/transparency-configuration`: returns the issuer name used in the ledger's receipts and the URL
/// of its key set.
pub(crate) fn configuration(context: &NodeContext, _: &Input) -> HandlerResult {
    let issuer = context.service.receipt_issuer();
    let keys = format!("https://{issuer}/jwks");
    cbor(cose::text_map(&[("issuer", &issuer), ("jwks_uri", &keys)]))
}

fn service_keys(context: &NodeContext) -> Result<Vec<PublicKey>, ApiError> {
    statements::service_keys(&mut context.committed_tx())
}

fn cbor(encoded: crypto::Result<Vec<u8>>) -> HandlerResult {
    let bytes = encoded.map_err(|why| ApiError::internal(format!("the keys in {SERVICE_INFO}: {why}")))?;
    without_tx_id(Output::new(200, Body::Raw(bytes.into())).with_header("content-type", CBOR))
}
