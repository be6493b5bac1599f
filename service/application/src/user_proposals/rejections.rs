//! Rejected jobs and queries. A rejection turns a document back into a draft, which does not refer to its proposal, so this module
//! keeps that link for the draft's readers and for the proposer's inbox.

use handler::{
    Result, Table,
    paging::{ordered_ids, ordered_key},
};
use kv::{Index, Tx, Versioned};
use protocol::{
    api::{InboxEntry, InboxKind, JobRejection},
    jobs::{document_id, parse_document_id},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{Proposal, find_proposal};
use crate::{
    drafts::USER_DOCUMENT,
    records::{self, BallotRecord, DocumentRecord},
};

/// Maps a document ID to its [`RejectedProposal`]. This is only an index. The ballots are authoritative.
const REJECTED_JOBS: Table<RejectedProposal> = Table::new("public:cgs.rejected_jobs");

/// How long a rejection stays in the proposer's inbox, in seconds.
const INBOX_SECONDS: u64 = 7 * 86_400;

/// Orders the rejected jobs by proposer and time.
pub(crate) static INDEX: Index = Index { maps: REJECTED_JOBS.name, keys };

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RejectedProposal {
    proposal_id: String,
    proposer_id: String,
    time: u64,
}

/// Returns the rejection of the job `document`, unless its draft has changed since it was proposed.
pub(crate) fn find(tx: &mut Tx, document: &str) -> Result<Option<JobRejection>> {
    let Some(rejected) = REJECTED_JOBS.get(tx, document)? else {
        return Ok(None);
    };

    let proposal = find_proposal(tx, &rejected.proposal_id)?;
    let proposal = proposal.ok_or_else(|| REJECTED_JOBS.invalid("the proposal is missing"))?;
    let proposed = DocumentRecord::new(proposal.document()).version.and_then(Value::as_str);
    if records::version(tx, &USER_DOCUMENT.drafts, document).as_deref() != proposed {
        return Ok(None);
    }
    let ballot = proposal.record().ballots.last().map(BallotRecord::new);
    Ok(ballot.filter(|ballot| !ballot.accepts()).map(|ballot| JobRejection {
        by: ballot.approver_id.unwrap_or_default().to_owned(),
        reason: ballot.reason.and_then(Value::as_str).map(str::to_owned),
        proposal_id: rejected.proposal_id,
        time: rejected.time,
    }))
}

/// Returns inbox items for the member's recently rejected queries, and jobs without a next version. `clock` is the node's clock,
/// in milliseconds since the Unix epoch.
pub(crate) fn inbox_items(tx: &mut Tx, member: &str, clock: u64) -> Result<Vec<InboxEntry>> {
    let now = clock / 1000;
    let index = tx.index(REJECTED_JOBS.name, &INDEX);
    let mut items = Vec::new();
    for id in ordered_ids(&index, &list_of(member), now.saturating_sub(INBOX_SECONDS), now + INBOX_SECONDS) {
        let draft = USER_DOCUMENT.drafts.get(tx, &id)?.unwrap_or_default();
        let contract = DocumentRecord::new(&draft).contract_id.unwrap_or_default();
        let next = parse_document_id(contract, &id).map(|(name, version)| document_id(contract, name, version + 1));
        if next.is_some_and(|next| USER_DOCUMENT.drafts.has(tx, &next)) {
            continue;
        }
        if let Some(JobRejection { by, time, .. }) = find(tx, &id)?.filter(|rejection| rejection.by != member) {
            let item = InboxEntry::in_contract(InboxKind::JobRejection, id, contract);
            items.push(InboxEntry { by: Some(by), since: Some(time.cast_signed()), ..item });
        }
    }
    Ok(items)
}

pub(super) fn record(tx: &mut Tx, proposal: &Proposal, clock: u64) {
    let rejected = RejectedProposal {
        proposal_id: proposal.id.clone(),
        proposer_id: proposal.record().proposer_id.and_then(Value::as_str).unwrap_or_default().to_owned(),
        time: clock / 1000,
    };
    REJECTED_JOBS.put(tx, proposal.document_id(), &rejected);
}

/// Drops the link when the document is proposed again.
pub(super) fn forget(tx: &mut Tx, document: &str) {
    tx.remove_existing(REJECTED_JOBS.name, document);
}

fn keys(id: &[u8], stored: &Versioned) -> Vec<Vec<u8>> {
    let key = |rejected: RejectedProposal| ordered_key(&list_of(&rejected.proposer_id), rejected.time, id);
    REJECTED_JOBS.parse(&stored.value).into_iter().map(key).collect()
}

fn list_of(member: &str) -> Vec<u8> {
    format!("{member} ").into_bytes()
}
