//! Serves the custody chain, and tells clients which chain a response comes from.

use handler::{ApiError, Input, Output, Result};
use http::HeaderMap;
use kv::{State, Tx};
use protocol::{
    codes,
    consent::code,
    custody::{self, CustodyPage},
};

use crate::api::{
    context::{ApiReply, HandlerResult, NodeContext, with_tx_id},
    custody_header::head,
};

/// `GET /node/custody`
pub(crate) fn page(context: &NodeContext, input: &Input) -> HandlerResult<CustodyPage> {
    let mut tx = context.committed_tx();
    let page = governance::custody::page(&mut tx, first_entry(input)?)?;
    with_tx_id(Output::from_body(&page)?, &tx)
}

/// `GET /node/custody` for anonymous callers under members-only governance.
pub(crate) fn links(context: &NodeContext, input: &Input) -> HandlerResult {
    let mut tx = context.committed_tx();
    let page = governance::custody::links(&mut tx, first_entry(input)?)?;
    with_tx_id(Output::from_body(&page)?, &tx).map(ApiReply::untyped)
}

/// Adds the head of the committed custody chain to a response, unless the chain is empty. A forwarded response keeps the
/// primary's head.
pub(crate) fn add_head(context: &NodeContext, headers: &mut HeaderMap) {
    if let Some(value) = context.custody_header.get(&context.service.committed().state) {
        headers.entry(custody::HEADER).or_insert(value);
    }
}

/// Rejects a request that specifies another head than the committed one, so that a caller whose connection the host has
/// switched to a copy of the service changes nothing there.
///
/// # Errors
/// 412 `CustodyChanged`
pub(crate) fn check_expected_head(context: &NodeContext, state: &State, headers: &HeaderMap) -> Result {
    let Some(expected) = headers.get(custody::HEADER) else {
        return Ok(());
    };
    if context.custody_header.get(state).as_ref() == Some(expected) {
        return Ok(());
    }
    // An empty chain has a head, but no cached header.
    let head = head(state)?;
    if *expected == head.to_string() {
        return Ok(());
    }
    let message = format!(
        "The custody chain ends at {head}, which is not the head in the request's {} header. Verify the chain, then \
         send the request again.",
        custody::HEADER
    );
    Err(ApiError::new(412, code::CUSTODY_CHANGED, message))
}

/// Rejects a request whose head precedes a constitution. The host can delay a request after [`check_expected_head`], so
/// each run of a clean room's request needs this too (D243).
///
/// # Errors
/// 412 `CustodyChanged`
pub(crate) fn check_constitution(tx: &mut Tx, headers: &HeaderMap) -> Result {
    let expected = headers.get(custody::HEADER).and_then(|head| head.to_str().ok()?.parse().ok());
    match expected.map(|head| custody::has_same_constitution_since(tx, head)).transpose().map_err(ApiError::internal)? {
        Some(false) => {
            Err(ApiError::new(412, code::CUSTODY_CHANGED, "The constitution has changed during the request."))
        }
        _ => Ok(()),
    }
}

fn first_entry(input: &Input) -> Result<u64> {
    let number = input.query.get("from").map_or(Ok(0), str::parse);
    number.map_err(|_| {
        let message = "The query parameter 'from' must be the number of an entry, counted from 0.";
        ApiError::bad_request(codes::INVALID_QUERY_PARAMETER_VALUE, message)
    })
}

#[cfg(test)]
mod tests {
    use protocol::custody::{CustodyEvent, CustodyRecord};

    use super::*;

    #[test]
    fn d243_delayed_request_is_not_run_under_a_later_constitution() {
        let mut state = State::default();
        let mut headers = HeaderMap::new();
        let constitution = || CustodyEvent::Constitution { digest: "00".into() };
        for (event, seqno) in [constitution(), CustodyEvent::Term, constitution()].into_iter().zip(1..) {
            let mut tx = Tx::new(state.clone());
            custody::append(&mut tx, &CustodyRecord { event, nonce: String::new() }).unwrap();
            state.apply(kv::TxId::new(1, seqno), tx.writes());
            headers.entry(custody::HEADER).or_insert(head(&state).unwrap().to_string().parse().unwrap());
            assert_eq!(check_constitution(&mut Tx::new(state.clone()), &headers).is_ok(), seqno < 3);
        }
    }
}
