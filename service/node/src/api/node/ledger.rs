//! Endpoints that read the ledger files.

use application::{
    history::{HistoryEndpoint, HistoryError, LedgerHandler},
    statements::REGISTERED_STATEMENT,
};
use crypto::{Digest, cose::Sign1};
use governance::service;
use handler::{ApiError, Body, Caller, Input, Output, Result};
use kv::{Tx, TxId, UNIT_KEY};
use ledger::{
    receipt::{SERVICE_ENDORSEMENTS, attach_to_cose},
    signature::NodeSignature,
};
use protocol::{api::TransactionStatus, codes};
use replication::{IndexProgress, QueryError};

use crate::{
    NodeService,
    api::{
        context::{ApiReply, HandlerResult, NodeContext},
        history::{KeyWriteHistory, Ledger},
    },
    error::retry_later,
};

/// How often, and at which interval, a read of an archived value looks whether the ledger has been indexed.
const INDEX_ATTEMPTS: u32 = 100;
const INDEX_POLL_INTERVAL: std::time::Duration = std::time::Duration::from_millis(200);

/// The formats in which a receipt, or the ledger entry that it covers, can be returned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReceiptFormat {
    Json,
    Cose,
    /// The raw ledger entry whose digest the receipt contains.
    Entry,
    /// Proof that this ledger contains the signature on which a receipt is based. The proof needs no ledger secret, so
    /// it is available during disaster recovery.
    Continuity,
    /// The COSE receipt for the signed statement that the transaction registered.
    Registration,
    /// The signed statement that the transaction registered, with its receipt in the unprotected header.
    Statement,
}

/// Content type of receipts and statements.
const COSE: &str = "application/cose";

/// Serves a receipt or a related ledger item in the given `format`. Handles these routes:
///
/// - `GET /{actor}/receipt?transaction_id=`
/// - `GET /{actor}/receipt/cose?transaction_id=`
/// - `GET /app/receipt/entry?transaction_id=`
/// - `GET /node/service/continuity?transaction_id=`
/// - `GET /app/entries/{entryId}`
/// - `GET /app/entries/{entryId}/statement`
pub(crate) async fn receipt(context: &NodeContext, input: &Input, format: ReceiptFormat) -> HandlerResult {
    let entry = Some(input.param("entryId")).filter(|id| !id.is_empty());
    let id = parse_transaction_id(entry.or_else(|| input.query.get("transaction_id")))?;
    Ok(ApiReply { output: receipt_response(context, id, format).await?, tx_id: Some(input.committed) })
}

pub(super) fn parse_transaction_id(text: Option<&str>) -> Result<TxId> {
    let id = text.and_then(|text| text.parse().ok());
    id.ok_or_else(|| ApiError::not_found(codes::TRANSACTION_INVALID, "Could not extract Transaction Id"))
}

/// Returns the receipt of a transaction, or 202 while the ledger is being indexed.
pub(super) async fn receipt_response(context: &NodeContext, id: TxId, format: ReceiptFormat) -> Result<Output> {
    if !matches!(format, ReceiptFormat::Entry | ReceiptFormat::Continuity) {
        check_recovered(context, id)?;
    }
    let service = context.service.clone();
    match context.service.read_files(move || read_receipt(&service, id, format)).await? {
        Ok(output) => output,
        Err(QueryError::Indexing(progress)) => Ok(match format {
            ReceiptFormat::Registration => retry_redirect(format!("/entries/{id}")),
            ReceiptFormat::Statement => retry_redirect(format!("/entries/{id}/statement")),
            _ => indexing_response(progress),
        }),
        Err(why) => Err(unavailable(id, &why)),
    }
}

/// While a disaster recovery is in progress, rejects receipt requests for transactions that a previous service identity
/// signed. A receipt contains commit evidence, which cannot be produced until the previous ledger secrets have been
/// recovered.
fn check_recovered(context: &NodeContext, id: TxId) -> Result {
    let state = context.service.state();
    if context.is_open(&state) || context.service.tx_status(id) != TransactionStatus::Committed {
        return Ok(());
    }
    let first = service::record(&mut Tx::new(state))?.current_service_create_txid;
    if first.and_then(|first| first.parse::<TxId>().ok()).is_none_or(|first| id.view >= first.view) {
        return Ok(());
    }
    let text = format!(
        "Historical transaction {id} is not signed by the current service identity key and cannot be retrieved until \
         recovery is complete."
    );
    Err(ApiError::not_found(codes::TRANSACTION_INVALID, text))
}

fn read_receipt(service: &NodeService, id: TxId, format: ReceiptFormat) -> Result<Result<Output>, QueryError> {
    let binary = |bytes: Vec<u8>, kind| Output::new(200, Body::Raw(bytes.into())).with_header("content-type", kind);
    let json = |text: serde_json::Result<String>| {
        text.map(|text| Output::new(200, Body::Json(text))).map_err(ApiError::internal)
    };
    let replica = service.replica();
    Ok(match format {
        ReceiptFormat::Json => {
            let mut receipt = replica.receipt(id)?;
            let endorsement = service.endorsements().certificate(&service.committed().state, id.seqno);
            endorsement.and_then(|endorsement| {
                receipt.service_endorsements.extend(endorsement);
                json(serde_json::to_string(&receipt))
            })
        }
        ReceiptFormat::Continuity => json(serde_json::to_string(&replica.continuity(id)?)),
        ReceiptFormat::Cose => cose_receipt(service, id)?.map(|receipt| binary(receipt, COSE)),
        ReceiptFormat::Registration | ReceiptFormat::Statement => {
            let bytes = replica.entry(id)?;
            let entry = ledger::entry::decode(&bytes)?;
            let Some(statement) = entry.public.get(REGISTERED_STATEMENT, &UNIT_KEY).flatten() else {
                let text = format!("Transaction {id} did not register a statement.");
                return Ok(Err(ApiError::not_found(codes::STATEMENT_NOT_FOUND, text)));
            };
            cose_receipt(service, id)?.and_then(|receipt| {
                if format == ReceiptFormat::Registration {
                    return Ok(binary(receipt, COSE));
                }
                let transparent =
                    Sign1::from_bytes(statement).and_then(|statement| statement.with_receipts(&[receipt]));
                let transparent = transparent.map_err(ApiError::internal);
                transparent.map(|transparent| binary(transparent, COSE))
            })
        }
        ReceiptFormat::Entry => {
            let bytes = replica.entry(id)?;
            let is_public = ledger::entry::decode(&bytes)?.private.is_empty();
            if is_public { Ok(binary(bytes, "application/octet-stream")) } else { Err(private_entry_error(id)) }
        }
    })
}

/// Returns a transaction's COSE receipt. If a previous service identity signed the receipt, the endorsement of that
/// identity is attached.
fn cose_receipt(service: &NodeService, id: TxId) -> Result<Result<Vec<u8>>, QueryError> {
    let receipt = service.replica().cose_receipt(id)?;
    let root = |last| signed_root(service, last).map_err(|why| unavailable(id, &why));
    let endorsement = service.endorsements().message(&service.committed().state, id.seqno, root);
    Ok(endorsement.and_then(|endorsement| match endorsement {
        None => Ok(receipt),
        Some(endorsement) => attach_to_cose(&receipt, SERVICE_ENDORSEMENTS, &[endorsement]).map_err(ApiError::internal),
    }))
}

/// Returns the Merkle root signed by the signature transaction `id`.
fn signed_root(service: &NodeService, id: TxId) -> Result<Digest, QueryError> {
    let bytes = service.replica().entry(id)?;
    let entry = ledger::entry::decode(&bytes)?;
    let signature = entry.public.get(ledger::tables::SIGNATURES, &UNIT_KEY).flatten();
    Ok(NodeSignature::from_json(signature.map_or(&[], |signature| signature.as_ref()))?.root()?)
}

/// Returns the 403 error for a request to download a ledger entry that writes to private tables. Members hold shares of
/// the secret that encrypts those tables, so such entries are not served and stay with the host.
fn private_entry_error(id: TxId) -> ApiError {
    let text = format!(
        "The ledger entry for transaction {id} is not available because the transaction writes to private tables."
    );
    ApiError::new(403, codes::PRIVATE_TRANSACTION, text)
}

fn unavailable(id: TxId, why: &QueryError) -> ApiError {
    let QueryError::NotCommitted(status) = why else {
        tracing::error!(%id, error = %why, "failed to create a receipt");
        return ApiError::internal(format!("Failed to create a receipt for transaction {id}: {why}."));
    };
    let text = format!("Only committed transactions can be queried. Transaction {id} is {status}");
    match status {
        TransactionStatus::Invalid => ApiError::not_found(codes::TRANSACTION_INVALID, text),
        _ => ApiError::not_found(codes::TRANSACTION_PENDING_OR_UNKNOWN, text).with_header("cache-control", "no-cache"),
    }
}

/// Handles a query for the write history of one key.
pub(crate) async fn history(
    context: &NodeContext,
    query: &'static HistoryEndpoint,
    caller: &Caller,
    input: Input,
) -> HandlerResult {
    let writes = KeyWriteHistory::new(context.service.replica().clone(), (query.location)(&input));
    run_ledger_query(context, caller, input, move |tx, caller, input| (query.respond)(tx, caller, input, &writes)).await
}

/// Handles a query that may read any committed transaction.
pub(crate) async fn query_ledger(
    context: &NodeContext,
    handler: LedgerHandler,
    caller: &Caller,
    input: Input,
) -> HandlerResult {
    let ledger = Ledger(context.service.replica().clone());
    run_ledger_query(context, caller, input, move |tx, caller, input| handler(tx, caller, input, &ledger)).await
}

/// Like [`query_ledger`], but waits for the index, because the route's clients do not expect status 202. Each attempt
/// checks the state that is committed by then.
pub(crate) async fn read_archived(
    context: &NodeContext,
    handler: LedgerHandler,
    caller: &Caller,
    input: Input,
) -> HandlerResult {
    for _ in 0..INDEX_ATTEMPTS {
        let reply = query_ledger(context, handler, caller, input.clone()).await?;
        if reply.output.status != 202 {
            return Ok(reply);
        }
        tokio::time::sleep(INDEX_POLL_INTERVAL).await;
    }
    let message = "The node is still indexing its ledger. Try again later.";
    Err(retry_later(codes::LEDGER_INDEXING, message, 1))
}

/// Runs a ledger query against the committed state, on a thread that may block on file reads.
async fn run_ledger_query(
    context: &NodeContext,
    caller: &Caller,
    input: Input,
    query: impl FnOnce(&mut Tx, &Caller, &Input) -> Result<Output, HistoryError> + Send + 'static,
) -> HandlerResult {
    let state = context.service.state();
    let tx_id = state.tx_id();
    let caller = caller.clone();
    let input = Input { committed: tx_id, ..input };
    let read = move || query(&mut Tx::new(state), &caller, &input);
    let output = match context.service.read_files(read).await? {
        Ok(output) => output,
        Err(HistoryError::NotIndexed { done, total }) => indexing_response(IndexProgress { done, total }),
        Err(HistoryError::Refused(why)) => return Err(why),
    };
    Ok(ApiReply { output, tx_id: Some(tx_id) })
}

/// Returns the 302 response that asks a transparency ledger client to retry while the ledger is being indexed (SCRAPI,
/// "registration is running").
fn retry_redirect(location: String) -> Output {
    Output::new(302, Body::Empty).with_header("location", location).with_header("retry-after", "1")
}

/// Returns the 202 response that reports progress while the ledger is still being indexed (D22).
fn indexing_response(IndexProgress { done, total }: IndexProgress) -> Output {
    let progress = serde_json::json!({ "indexing": { "done": done, "total": total } });
    Output::new(202, Body::Json(progress.to_string())).with_header("retry-after", "1")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uncommitted_transaction_errors_match_ccf() {
        let error = unavailable(TxId::new(2, 9), &QueryError::NotCommitted(TransactionStatus::Unknown));
        assert_eq!((error.status, error.code), (404, "TransactionPendingOrUnknown"));
        assert_eq!(error.message, "Only committed transactions can be queried. Transaction 2.9 is Unknown");
        assert_eq!(error.headers, [("cache-control", "no-cache".to_owned())]);
        let error = unavailable(TxId::new(1, 9), &QueryError::NotCommitted(TransactionStatus::Invalid));
        assert_eq!((error.code, error.headers.len()), ("TransactionInvalid", 0));
    }

    #[test]
    fn d22_indexing_in_progress_returns_202() {
        let output = indexing_response(IndexProgress { done: 3, total: 9 });
        assert_eq!((output.status, &output.headers[..]), (202, &[("retry-after", "1".to_owned())][..]));
        let Body::Json(text) = output.body else { panic!("not JSON") };
        assert_eq!(text, r#"{"indexing":{"done":3,"total":9}}"#);
    }
}
