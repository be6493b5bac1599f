//! Checks that transactions without a governance decision do not change records that only a decision may change.
//!
//! The following writes are allowed without a decision:
//!
//! - `nodes.info`, `nodes.endorsed_certificates` and `nodes.claims`, when a node asks to join, restarts or renews its
//!   certificate. A node can become trusted without a decision only if its evidence satisfies the join policy and the
//!   service is not yet open, or the members have approved it with a successor.
//! - `jwt.public_signing_keys_metadata_v2`, when the service refreshes the keys of an issuer with `auto_refresh`.
//! - `members.acks` and the resulting changes (see [`crate::acknowledgement`]).
//! - Approvals of a new service key, and handovers (see [`crate::service_keys`]).
//! - Recovery steps (see [`crate::recovery`]).
//! - Members' confirmations of a restart, and the switch of the resume mode (see [`crate::resumes`]).
//! - Certificates and keys that members renew themselves (see [`crate::acknowledgement`]).
//! - The custody chain's entries for a restart, an upgrade or a rekey after a recovery (see [`crate::custody`]).

use application::{
    CHARGES, RELEASES, software,
    terms::{BUDGETS, SIGNED_TIME},
};
use bytes::Bytes;
use governance::{
    APPLICATION, OPEN_PROPOSALS, OPEN_SUBJECTS, RECENT_PROPOSERS,
    join::{self, Claims},
    member_keys::{MEMBER_CERTIFICATES, MEMBER_KEYS},
    proposals::WAITS,
    recovery,
    running_time::RUNNING_TIME,
};
use kv::{State, Tx};
use ledger::{entry::Entry, tables};
use protocol::{
    consent::POLICY_VOTES,
    nodes::NodeRecord,
    tables::{
        AWAITED_JOIN_POLICY, DEPARTURES, HANDOVER, HANDOVER_NODES, KEY_APPROVALS, MEMBER_CONFIRMATIONS, ORIGINS,
        RENEWALS, RETIRED_ANCHORS, RETIREMENT_DUE,
    },
};
use serde_json::Value;

use crate::{
    compare::{Difference, key_text},
    consent_changes, custody,
    decision::ReplayBase,
    records::{json, stored_json, table_writes, text, utf8, writes_to, written_value},
    resumes, statements,
};

const GOVERNANCE: &str = "public:ccf.gov.";
/// Tables in which the service tracks proposals, signed requests and member keys. Like the governance tables, they are
/// checked for writes that no governance decision explains.
const PROPOSAL_RECORDS: [&str; 19] = [
    OPEN_PROPOSALS,
    // The service computes `OPEN_SUBJECTS` on demand for scripts and never stores it, so any write to it in the ledger
    // is forged.
    OPEN_SUBJECTS,
    RECENT_PROPOSERS,
    SIGNED_TIME,
    WAITS,
    recovery::CONFIRMATIONS,
    recovery::REQUESTS,
    MEMBER_CERTIFICATES,
    MEMBER_KEYS,
    MEMBER_CONFIRMATIONS,
    DEPARTURES,
    ORIGINS,
    KEY_APPROVALS,
    HANDOVER,
    AWAITED_JOIN_POLICY,
    HANDOVER_NODES,
    RETIRED_ANCHORS,
    RETIREMENT_DUE,
    RENEWALS,
];
const NODE_TABLES: [&str; 3] = [tables::NODES_INFO, tables::NODES_ENDORSED_CERTIFICATES, join::CLAIMS];

/// Returns a difference for each write that would have required a governance decision.
pub(crate) fn check(base: ReplayBase<'_>, entry: &Entry<'_>) -> Vec<Difference> {
    let mut found = Vec::new();
    let is_recorded = [RELEASES, CHARGES].iter().any(|table| writes_to(entry, table));
    if writes_to(entry, BUDGETS) && !is_recorded {
        found.push(Difference::new(BUDGETS, "a key release or charge that accounts for the change", "none"));
    }
    found.extend(custody::check_restart(base, entry));
    found.extend(resumes::check_mode(base, entry));
    found.extend(consent_changes::check_voteless_withdrawals(base, entry));
    found.extend(check_running_time(base, entry));
    found.extend(statements::check(base, entry));
    found.extend(check_unapproved_software(base, entry));
    let mut recorded = table_writes(entry, RELEASES).chain(table_writes(entry, CHARGES));
    found.extend(recorded.find_map(|(contract, _)| resumes::early_release(base, &utf8(contract))));
    for (node, record) in table_writes(entry, tables::NODES_INFO) {
        if is_trusted(record.as_ref()) && !may_trust(base.state, entry, node) {
            let what = format!("{}[{}]", tables::NODES_INFO, key_text(node));
            found.push(Difference::new(what, "a decision by the members to trust this node", "none"));
        }
    }
    for (table, writes) in entry.public.maps() {
        let is_kept = PROPOSAL_RECORDS.contains(&table) || table == APPLICATION;
        let needs_decision = table.starts_with(GOVERNANCE) || table.starts_with(POLICY_VOTES) || is_kept;
        if !needs_decision || NODE_TABLES.contains(&table) {
            continue;
        }
        for (key, value) in writes {
            if table == tables::JWT_PUBLIC_SIGNING_KEYS_METADATA && keeps_fixed_keys(base.state, key, value.as_ref()) {
                continue;
            }
            if table == HANDOVER_NODES && value.is_none() && is_trusted(written_value(entry, tables::NODES_INFO, key)) {
                continue;
            }
            let what = format!("{table}[{}]", key_text(key));
            found.push(Difference::new(what, "a decision by the members", "none"));
        }
    }
    found
}

/// Checks writes to the counters of how long the service has been running during a waiting period, which is the delay
/// before a member can be removed. Each write must apply to an existing counter and must not decrease it.
fn check_running_time(base: ReplayBase<'_>, entry: &Entry<'_>) -> Vec<Difference> {
    let ran = |value: &Bytes| serde_json::from_slice::<i64>(value).ok();
    let written = table_writes(entry, RUNNING_TIME);
    let wrong = written.filter(|(id, value)| {
        let before = base.state.get(RUNNING_TIME, id).and_then(|before| ran(&before.value));
        let step = match value {
            Some(value) => ran(value).zip(before).map(|(after, before)| after - before),
            None => before.map(|_| 0),
        };
        step.is_none_or(|step| step < 0)
    });
    let expected = "the service's running time since the previous record";
    wrong
        .map(|(id, _)| Difference::new(format!("{RUNNING_TIME}[{}]", key_text(id)), expected, "a different time"))
        .collect()
}

/// Returns a difference for each contract whose current software version the transaction changes, although a new
/// version required a vote under that contract at the time.
fn check_unapproved_software(base: ReplayBase<'_>, entry: &Entry<'_>) -> Vec<Difference> {
    let mut before = base.tx();
    let written = table_writes(entry, software::CURRENT);
    let contracts = written.map(|(contract, _)| key_text(contract));
    let early = contracts.filter(|contract| software::is_held(&mut before, contract).unwrap_or(true));
    early
        .map(|contract| {
            let what = format!("{}[{contract}]", software::CURRENT);
            Difference::new(what, "no new software version, because new versions required a vote", "a new version")
        })
        .collect()
}

fn is_trusted(record: Option<&Bytes>) -> bool {
    record.is_some_and(|record| NodeRecord::new(&json(record)).is_trusted())
}

/// Returns whether a node may be trusted without a decision: either it was already trusted, or it needs no vote and
/// its evidence satisfies the join policy.
fn may_trust(state: &State, entry: &Entry<'_>, node: &[u8]) -> bool {
    if is_trusted(state.get(tables::NODES_INFO, node).map(|before| &before.value)) {
        return true;
    }
    // An approval admits a node only once.
    if state.get(HANDOVER_NODES, node).is_some() && entry.public.get(HANDOVER_NODES, node) != Some(None) {
        return false;
    }
    let mut before = Tx::new(state.clone());
    let claims = written_value(entry, join::CLAIMS, node);
    let claims = claims.and_then(|claims| serde_json::from_slice::<Claims>(claims).ok());
    claims.is_some_and(|claims| {
        join::needs_no_vote(&mut before, &key_text(node), &claims) == Ok(true) && claims.check(&mut before).is_ok()
    })
}

/// Returns whether the write leaves the keys of all JWT issuers without `auto_refresh` unchanged.
fn keeps_fixed_keys(state: &State, key: &[u8], after: Option<&Bytes>) -> bool {
    let is_fixed = |entry: &Value| {
        let issuer = stored_json(state, tables::JWT_ISSUERS, text(entry, "issuer"));
        issuer.get("auto_refresh") != Some(&Value::Bool(true))
    };
    let fixed = |value: Option<&Bytes>| -> Option<Vec<Value>> {
        let keys: Vec<Value> = value.map_or(Ok(Vec::new()), |value| serde_json::from_slice(value)).ok()?;
        Some(keys.into_iter().filter(is_fixed).collect())
    };
    let before = state.get(tables::JWT_PUBLIC_SIGNING_KEYS_METADATA, key).map(|stored| &stored.value);
    fixed(after).is_some_and(|after| fixed(before) == Some(after))
}
