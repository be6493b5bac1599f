//! The endpoint that countersigners poll.

use std::{collections::BTreeMap, time::Duration};

use application::countersigning::status;
use handler::{ApiError, Request};
use protocol::{
    countersigning::{CHAIN_LENGTHS, ChainQuery, ChainStatus, KeyStatus, LastLink},
    custody,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;
use tokio::time::Instant;

use super::restart::seen_transaction;
use crate::api::{
    context::{json, with_tx_id},
    routes::{HandlerFuture, WaitingRequest},
};

/// How long a poll waits for a new link.
const POLL_WAIT: Duration = Duration::from_secs(4);

/// The chains of all contracts that have countersigners.
#[derive(Debug, Serialize, JsonSchema)]
pub(crate) struct Chains {
    value: Vec<ChainStatus>,
    /// The head of the custody chain in the same state.
    custody: String,
    /// `{transactionId, receipt}` for the query's `seen`.
    #[serde(skip_serializing_if = "Option::is_none")]
    seen: Option<Value>,
    /// The caller's latest last link, by the ID of each lineage's first contract. Present from format level 8.
    #[serde(rename = "lastLinks", skip_serializing_if = "Option::is_none")]
    last_links: Option<BTreeMap<String, LastLink>>,
    /// The caller's keys under the query's `keys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    keys: Option<Vec<KeyStatus>>,
    /// The members that have left the lineage of the query's `keys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    departed: Option<Vec<String>>,
}

/// `POST /app/countersigners`. The chains and the receipt come in one response, so that they describe the same copy.
pub(crate) fn countersigners(request: WaitingRequest<'_>) -> HandlerFuture<'_> {
    Box::pin(async move {
        let context = request.context;
        application::authorise(&mut context.committed_tx(), &request.caller)?;
        let query = Request::<ChainQuery>::from(request.input).read()?;
        let seen = match seen_transaction(context, request.input, query.seen.as_deref()).await? {
            Ok(seen) => seen,
            Err(pending) => return Ok(pending),
        };
        if let Some(after) = query.after {
            let deadline = Instant::now() + POLL_WAIT;
            context.service.executor().wait_for_change(CHAIN_LENGTHS, after, deadline).await;
        }
        let mut tx = context.committed_tx();
        let value = status::chains(&mut tx, &request.caller, &query.withdrawals, crate::clock::now_millis())?;
        let custody = custody::tip(&mut tx).map_err(ApiError::internal)?.head.to_string();
        let last_links = status::last_links(&mut tx, &request.caller)?;
        let departed = query.keys.as_ref().map(|contract| status::departed(&mut tx, contract)).transpose()?;
        let keys = query.keys.map(|contract| status::keys(&mut tx, &request.caller, &contract)).transpose()?;
        with_tx_id(json(&Chains { value, custody, seen, last_links, keys, departed }).untyped(), &tx)
    })
}
