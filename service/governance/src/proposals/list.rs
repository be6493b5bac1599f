//! The list of proposals, and the index that keeps the cost of a page independent of the number of earlier proposals.

use std::collections::BTreeSet;

use handler::{
    Output, Result,
    paging::{ListOrder, PageFields, Paging, Selection, ordered_ids, ordered_key},
};
use kv::{Index, Tx, Versioned};
use ledger::tables::PROPOSALS_INFO;
use protocol::api::{Proposal, ProposalState};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::ProposalInfo;
use crate::stored::json_response;

/// The index of proposals. A node registers it before it loads its state.
pub static INDEX: Index = Index { maps: PROPOSALS_INFO, keys };

// The first byte of an index key identifies one of these lists. Each list is ordered by the proposals' last changes.

const ALL: &[u8] = b"a";
const OPEN: &[u8] = b"o";

fn keys(id: &[u8], stored: &Versioned) -> Vec<Vec<u8>> {
    #[derive(Deserialize)]
    struct OnlyState {
        state: ProposalState,
    }
    let key = |list: &[u8]| ordered_key(list, stored.written.seqno, id);
    match serde_json::from_slice(&stored.value) {
        Ok(OnlyState { state: ProposalState::Open }) => vec![key(ALL), key(OPEN)],
        _ => vec![key(ALL)],
    }
}

/// A list of proposals.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Proposals {
    value: Vec<Proposal>,
    #[serde(flatten)]
    page: PageFields,
}

/// Handles `GET /gov/members/proposals`, which lists all proposals, including resolved proposals (D5).
pub fn list(tx: &mut Tx) -> Result<Output<Proposals>> {
    list_part(tx, &Paging::default())
}

/// Handles `GET /gov/members/proposals?limit=&after=&order=&ids=&state=`. `oldest` and `newest` order the proposals by
/// their last change.
pub fn list_part(tx: &mut Tx, paging: &Paging) -> Result<Output<Proposals>> {
    let Selection { ids, last } = if paging.only_open {
        let open: BTreeSet<String> = ordered_ids(&tx.index(PROPOSALS_INFO, &INDEX), OPEN, 0, u64::MAX).collect();
        Selection::complete(open)
    } else if paging.ids.is_some() || paging.order == ListOrder::Id {
        paging.select_by_id(tx, &[PROPOSALS_INFO])
    } else {
        paging.take_page(paging.positions(&tx.index(PROPOSALS_INFO, &INDEX), ALL))
    };
    let describe = |id: &String| Ok(ProposalInfo::existing(tx, id)?.describe(id));
    let value = ids.iter().map(describe).collect::<Result<_>>()?;
    let total = Some(tx.len(PROPOSALS_INFO));
    let page = paging.fields(total, last.as_ref(), "/gov/members/proposals", "");
    Ok(json_response(&Proposals { value, page }))
}

#[cfg(test)]
mod tests {
    use handler::{Body, Input, Query};
    use kv::{State, TxId, WriteSet};
    use serde_json::{Value, json};

    use super::*;

    /// Lists part of `count` proposals, of which only `p7` is open. Returns the body and the number of entries read.
    fn read(count: u64, query: &str) -> (Value, usize) {
        INDEX.register();
        let mut state = State::default();
        for number in 1..=count {
            let proposal_state = if number == 7 { "Open" } else { "Accepted" };
            let info = json!({"ballots": {}, "proposer_id": "a", "state": proposal_state});
            let mut writes = WriteSet::default();
            writes.put(PROPOSALS_INFO, format!("p{number}"), info.to_string());
            state.apply(TxId::new(2, number), &writes);
        }
        let input = Input { query: Query::parse(query), ..Input::default() };
        let mut tx = Tx::new(state);
        let Body::Json(text) = list_part(&mut tx, &Paging::parse(&input).unwrap()).unwrap().body else {
            panic!("the body is not JSON")
        };
        (serde_json::from_str(&text).unwrap(), tx.entries_read())
    }

    #[test]
    fn page_reads_only_its_own_proposals() {
        let ids = |page: &Value| {
            json!(Vec::from_iter(page["value"].as_array().unwrap().iter().map(|one| &one["proposalId"])))
        };
        let (first, _) = read(12, "limit=2&order=newest");
        assert_eq!((ids(&first), &first["total"]), (json!(["p12", "p11"]), &json!(12)));
        let (_, next) = first["nextLink"].as_str().unwrap().split_once('?').unwrap();
        assert_eq!(ids(&read(12, next).0), json!(["p10", "p9"]));
        assert_eq!(ids(&read(12, "state=open").0), json!(["p7"]));
        for query in ["limit=2&order=newest", "limit=2", "state=open"] {
            assert_eq!(read(12, query).1, read(200, query).1, "{query}");
        }
    }
}
