//! Lists all proposals.

use bytes::Bytes;
use governance::proposals;
use handler::{ApiError, Body, Result};
use kv::{State, Tx, TxId};
use ledger::tables;
use tokio::sync::Mutex;

/// Caches the serialised list of all proposals until a proposal changes.
///
/// Proposals are never deleted (D5), and any caller can request the whole list. The list is therefore built once per
/// change, on a separate thread, while other callers wait. All in-flight responses share the same buffer.
#[derive(Default)]
pub(crate) struct ProposalListCache {
    known: Mutex<Option<(TxId, Bytes)>>,
}

impl ProposalListCache {
    /// Returns the serialised list of all proposals, rebuilding it if a proposal has changed. The `state` callback
    /// supplies the key-value state to read. Also returns a transaction on that state.
    pub(crate) async fn list(&self, state: impl FnOnce() -> State) -> Result<(Bytes, Tx)> {
        let mut known = self.known.lock().await;
        let state = state();
        let changed = state.changed(tables::PROPOSALS_INFO);
        let tx = Tx::new(state.clone());
        if let Some((at, text)) = &*known
            && *at == changed
        {
            return Ok((text.clone(), tx));
        }
        let list = tokio::task::spawn_blocking(move || proposals::list(&mut Tx::new(state)));
        let list = list.await.map_err(ApiError::internal)??;
        let text = match list.body {
            Body::Json(text) => Bytes::from(text),
            _ => Bytes::new(),
        };
        *known = Some((changed, text.clone()));
        Ok((text, tx))
    }
}

#[cfg(test)]
mod tests {
    use kv::WriteSet;

    use super::*;

    fn with(state: &State, table: &'static str, key: &'static str) -> State {
        let mut writes = WriteSet::default();
        let mut state = state.clone();
        let info = r#"{"ballots":{},"proposer_id":"a","state":"Accepted"}"#;
        writes.put(table, key, info);
        state.apply(TxId::new(2, state.tx_id().seqno + 1), &writes);
        state
    }

    #[tokio::test]
    async fn proposal_list_is_built_once_per_change() {
        let proposals = ProposalListCache::default();
        let ask = async |state: &State| proposals.list(|| state.clone()).await.unwrap().0;
        let one = with(&State::default(), tables::PROPOSALS_INFO, "one");
        let first = ask(&one).await;
        let again = ask(&with(&one, "public:other", "k")).await;
        assert!(std::str::from_utf8(&first).unwrap().contains(r#""proposalId":"one""#));
        assert_eq!(first.as_ptr(), again.as_ptr(), "the answers share one text");
        let two = ask(&with(&one, tables::PROPOSALS_INFO, "two")).await;
        assert!(std::str::from_utf8(&two).unwrap().contains(r#""proposalId":"two""#));
    }
}
