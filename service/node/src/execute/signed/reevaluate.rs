//! Re-evaluates open proposals after a change to the voting members or the rules: a member joins, becomes active (D20),
//! leaves or changes role, or the constitution or a setting changes. The existing ballots may then be sufficient, and
//! there may never be another ballot to trigger resolution.

use std::{collections::HashMap, sync::atomic::Ordering::SeqCst, time::Duration};

use base64::prelude::*;
use crypto::cose::Sign1;
use governance::{proposals, running_time};
use handler::{Body, Output, Result};
use kv::{ReadSet, State, Tx, Versioned, lossy};
use ledger::tables;
use parking_lot::Mutex;
use protocol::JsonFields;
use serde_json::Value;

use super::Governance;
use crate::{clock, execute::service::ReevaluationProgress};

const GOVERNANCE_TABLE_PREFIX: &str = "public:ccf.gov.";

/// The service's governance tables that do not affect how proposals resolve. Tables that belong to an action are
/// declared by the built-in constitution (`ownTable`) instead.
///
/// A custom constitution may read any other table, so a write to one of those re-evaluates all open proposals. Omitting
/// a table from this list costs time, but changes no decision.
const IRRELEVANT_TABLES: [&str; 8] = [
    tables::COSE_HISTORY,
    tables::COSE_RECENT_PROPOSALS,
    tables::JWT_PUBLIC_SIGNING_KEYS_METADATA,
    tables::MEMBERS_ACKS,
    tables::NODES_ENDORSED_CERTIFICATES,
    tables::NODES_INFO,
    tables::PROPOSALS,
    tables::PROPOSALS_INFO,
];

/// Maximum number of re-evaluation rounds. An accepted proposal may change the voting members again, which requires
/// another round. Each round leaves fewer open proposals, unless new ones are created.
const MAX_ROUNDS: usize = 200;

/// Maximum number of attempts to re-evaluate a proposal while all script hosts are busy. The attempts are `BUSY_PAUSE`
/// apart.
const MAX_BUSY_ATTEMPTS: usize = 5;

const BUSY_PAUSE: Duration = Duration::from_secs(1);

/// Returns the seqno of the last transaction after `known` that may have changed the voting members or the rules.
fn last_change(state: &State, known: u64) -> Option<u64> {
    // Filter by seqno before the table name check. There can be many tables, because each contract has its own, but a
    // governance decision changes only a few of them.
    let changes = state
        .maps()
        .map(|(table, map)| (table, map.changed().seqno))
        .filter(|(table, change)| *change > known && affects_resolution(table));
    changes.map(|(_, change)| change).max()
}

/// Returns whether the resolution of open proposals may depend on `table`.
fn affects_resolution(table: &str) -> bool {
    let Some(name) = table.strip_prefix(GOVERNANCE_TABLE_PREFIX) else {
        // A member's earlier votes count again once it has confirmed a restart.
        return table == protocol::tables::RESUME_WITNESSES;
    };
    let mut own = protocol::shipped_actions().values().filter_map(|action| action.own_table.as_ref());
    !IRRELEVANT_TABLES.contains(&table) && !own.any(|table| table_name_matches(name, table))
}

/// Returns whether a table name matches the name that an action declares. The declared name is either fixed or a
/// per-contract template.
fn table_name_matches(name: &str, given: &str) -> bool {
    match given.split_once('{') {
        Some((prefix, _)) => name.starts_with(prefix),
        None => name == given,
    }
}

/// Returns the signer and creation time of the signed request that transaction `seqno` recorded.
///
/// The tables store only each member's latest request. If the request has been overwritten, the latest request from any
/// member is used instead. Returns `None` if no request has been recorded yet.
fn triggering_request(state: &State, seqno: u64) -> Option<(String, i64)> {
    let last = |table: &str| state.iter(table).max_by_key(|(_, record)| record.written.seqno);
    let is_of = |record: &Versioned| record.written.seqno == seqno;
    let decided = last(tables::COSE_HISTORY);
    let acknowledged = last(tables::MEMBERS_ACKS).filter(|(_, record)| is_of(record) && message(record).is_some());
    let (member, record) = match decided {
        Some((_, record)) if is_of(record) => decided,
        _ => acknowledged.or(decided),
    }?;
    let message = Sign1::from_bytes(&BASE64_STANDARD.decode(message(record)?).ok()?).ok()?;
    Some((lossy(member), message.int_header("ccf.gov.msg.created_at")?))
}

/// Extracts the base64-encoded signed request from a `cose_history` or `members.acks` record.
fn message(record: &Versioned) -> Option<String> {
    let record: Value = serde_json::from_slice(&record.value).ok()?;
    record.as_str().or_else(|| record.text("cose_sign1_req")).map(str::to_owned)
}

impl Governance {
    /// Re-evaluates all open proposals if the voting members or the rules have changed since the last run. Also runs at
    /// startup, in case the node stopped between such a change and the re-evaluation.
    pub(crate) async fn resolve_open_again(&self, resolved_again: &ReevaluationProgress) {
        self.resolve_due_again(resolved_again).await;
        let up_to = &resolved_again.up_to;
        let state = self.executor.state();
        if last_change(&state, up_to.load(SeqCst)).is_none() {
            up_to.fetch_max(state.tx_id().seqno, SeqCst);
            return;
        }
        // Drop the state now, so that its memory is not retained during the potentially long work below.
        drop(state);
        let _turn = resolved_again.turn.lock().await;
        for _ in 0..MAX_ROUNDS {
            let state = self.executor.state();
            let change = last_change(&state, up_to.load(SeqCst));
            up_to.fetch_max(state.tx_id().seqno, SeqCst);
            let Some(change) = change else { return };
            if let Some((member, created_at)) = triggering_request(&state, change) {
                self.resolve_each_again(state, &member, created_at).await;
            }
            if let Err(error) = self.executor.write(application::user_proposals::reconsider).await {
                tracing::warn!(%error, "failed to re-evaluate user documents");
            }
        }
    }

    /// Credits the time for which this primary has been running to the waiting periods that depend on running time.
    pub(crate) async fn add_running_time(&self, ran: Duration) {
        let seconds = i64::try_from(ran.as_secs()).unwrap_or(i64::MAX);
        let add = |tx: &mut Tx| {
            running_time::add(tx, seconds)?;
            Ok(Output::no_content())
        };
        if let Err(error) = self.executor.write(add).await {
            tracing::warn!(%error, "failed to record the service's running time; this interval is not counted");
        }
    }

    /// Re-evaluates the proposals whose waiting period has ended. No request triggers this, so the scripts run as if
    /// for the most recent signed request.
    async fn resolve_due_again(&self, resolved_again: &ReevaluationProgress) {
        let due = |state: State| {
            proposals::due(state, clock::now()).unwrap_or_else(|error| {
                tracing::error!(%error, "failed to read the decisions that are in a waiting period");
                Vec::new()
            })
        };
        if due(self.executor.state()).is_empty() {
            return;
        }
        let _turn = resolved_again.turn.lock().await;
        let state = self.executor.state();
        let Some((member, created_at)) = triggering_request(&state, 0) else {
            return;
        };
        self.resolve_all_again(due(state), &member, created_at).await;
    }

    async fn resolve_each_again(&self, state: State, member: &str, created_at: i64) {
        let waiting = proposals::open_ids(&mut Tx::new(state)).unwrap_or_else(|error| {
            tracing::error!(%error, "failed to re-evaluate open proposals");
            Vec::new()
        });
        self.resolve_all_again(waiting, member, created_at).await;
    }

    async fn resolve_all_again(&self, proposals: Vec<String>, member: &str, created_at: i64) {
        for proposal in proposals {
            if let Err(error) = self.resolve_with_retries(&proposal, member, created_at).await {
                let next = "retrying at the next ballot or restart";
                tracing::warn!(proposal, %error, next, "failed to re-evaluate an open proposal");
            }
        }
    }

    async fn resolve_with_retries(&self, proposal: &str, member: &str, created_at: i64) -> Result {
        for _ in 0..MAX_BUSY_ATTEMPTS {
            match self.resolve_again(proposal, member, created_at).await {
                Err(busy) if busy.status == 503 => tokio::time::sleep(BUSY_PAUSE).await,
                decided => return decided,
            }
        }
        self.resolve_again(proposal, member, created_at).await
    }
}

const MAX_CACHED_PREVIEWS: usize = 64;

/// Maximum size of a cached preview, in bytes.
const MAX_CACHED_PREVIEW_BYTES: usize = 256 << 10;

/// Caches previews of open proposals. An entry is valid until something in its read set changes.
///
/// A preview runs scripts at no cost to the caller. For that reason only members may request previews, only one is
/// computed at a time, and each member has one slot in the preview queue.
#[derive(Default)]
pub(super) struct PreviewCache {
    /// Held while a proposal preview is computed, so that previews occupy at most one script host and the others stay
    /// available for governance requests.
    pub(super) turn: tokio::sync::Mutex<()>,
    known: Mutex<HashMap<String, CachedProposalPreview>>,
}

struct CachedProposalPreview {
    output: Output,
    reads: ReadSet,
}

impl PreviewCache {
    /// Returns a proposal's cached preview if it is still valid for `state`.
    pub(super) fn get(&self, proposal: &str, state: &State) -> Option<Output> {
        let known = self.known.lock();
        known.get(proposal).filter(|known| known.reads.check(state).is_ok()).map(|known| known.output.clone())
    }

    /// Caches a preview with its read set.
    pub(super) fn insert(&self, proposal: &str, output: &Output, reads: ReadSet) {
        if !matches!(&output.body, Body::Json(text) if text.len() <= MAX_CACHED_PREVIEW_BYTES) {
            return;
        }
        let mut known = self.known.lock();
        if known.len() >= MAX_CACHED_PREVIEWS {
            known.clear();
        }
        known.insert(proposal.to_owned(), CachedProposalPreview { output: output.clone(), reads });
    }
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey, cose};
    use kv::{Tx, TxId, WriteSet};
    use serde_json::json;

    use super::*;

    fn after(state: &State, writes: &[(&str, &str, String)]) -> State {
        let mut set = WriteSet::default();
        let mut state = state.clone();
        writes.iter().for_each(|(table, key, value)| set.put(table, (*key).to_owned(), value.clone()));
        state.apply(TxId::new(2, state.tx_id().seqno + 1), &set);
        state
    }

    #[test]
    fn tables_that_may_affect_voting_count_as_changes() {
        let changes = |table: &str| {
            let state = after(&State::default(), &[(table, "k", "v".into())]);
            assert_eq!(last_change(&state, 1), None, "{table}");
            last_change(&state, 0) == Some(1)
        };
        for table in [
            tables::MEMBERS_INFO,
            tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS,
            tables::CONSTITUTION,
            tables::SERVICE_CONFIG,
            "public:ccf.gov.cgs_runtime_options",
            "public:ccf.gov.a_table_of_another_constitution",
        ] {
            assert!(changes(table), "{table}");
        }
        for table in [
            tables::PROPOSALS_INFO,
            "public:ccf.gov.accepted_contracts",
            "public:ccf.gov.policies.cleanroom-trial",
            "public:ccf.internal.cgs_open_proposals",
            "public:contracts",
        ] {
            assert!(!changes(table), "{table}");
        }
    }

    #[test]
    fn triggering_request_comes_from_changing_transaction() {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let signed =
            |at: i64| BASE64_STANDARD.encode(cose::sign_governance(&key, "m", "ballot", at, None, b"{}").unwrap());
        let decided = |member, at| (tables::COSE_HISTORY, member, json!(signed(at)).to_string());
        let asked = (tables::MEMBERS_ACKS, "new", json!({ "state_digest": "00" }).to_string());
        let acknowledged = (tables::MEMBERS_ACKS, "new", json!({ "cose_sign1_req": signed(3) }).to_string());
        assert_eq!(triggering_request(&State::default(), 0), None);
        // A ballot admits a new member, who acknowledges the service state later.
        let taken_in = after(&after(&State::default(), &[decided("ada", 1)]), &[decided("birch", 2), asked]);
        assert_eq!(triggering_request(&taken_in, 2), Some(("birch".into(), 2)));
        let active = after(&taken_in, &[acknowledged]);
        assert_eq!(triggering_request(&active, 3), Some(("new".into(), 3)));
        assert_eq!(
            triggering_request(&active, 1),
            Some(("birch".into(), 2)),
            "that of ada is not the last one any more"
        );
    }

    fn changed(state: &State, key: &'static str) -> State {
        let mut writes = WriteSet::default();
        let mut state = state.clone();
        writes.put("m", key, "v");
        state.apply(TxId::new(2, state.tx_id().seqno + 1), &writes);
        state
    }

    #[test]
    fn preview_is_cached_until_read_set_changes() {
        let cache = PreviewCache::default();
        let state = State::default();
        let mut tx = Tx::new(state.clone());
        tx.get("m", b"k");
        let output = Output::json(&json!({ "a": 1 }));
        cache.insert("p", &output, tx.into_parts().0);
        assert_eq!(cache.get("p", &changed(&state, "other")), Some(output));
        assert_eq!(cache.get("p", &changed(&state, "k")), None);
        assert_eq!(cache.get("q", &state), None);
    }

    #[test]
    fn preview_cache_memory_is_bounded() {
        let cache = PreviewCache::default();
        let state = State::default();
        let remember = |name: String, text: &str| {
            cache.insert(&name, &Output::json(&json!(text)), ReadSet::default());
            cache.get(&name, &state).is_some()
        };
        assert!(!remember("long".into(), &"x".repeat(MAX_CACHED_PREVIEW_BYTES)));
        assert!((0..3 * MAX_CACHED_PREVIEWS).all(|number| remember(number.to_string(), "x")));
        assert!(cache.known.lock().len() <= MAX_CACHED_PREVIEWS);
    }
}
