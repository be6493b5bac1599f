//! Describes the ballots on user documents, such as analyses and table descriptions, and verifies their signatures.

use application::user_proposals::audit::{self, PROPOSALS, PROPOSALS_INFO};
use bytes::Bytes;
use ledger::entry::Entry;
use protocol::JsonFields as _;
use serde_json::Value;

use crate::{
    decision::ReplayBase,
    formatting::{quoted, readable},
    jobs,
    narrative::Members,
    records::{ANALYSES, AuditScope, json, json_or_null, proposed_contract, table_writes, text, utf8, written_value},
    report::{Detail, Kind},
    timeline::Description,
};

/// Describes the ballots that a transaction adds, and reports any record that contradicts a signed ballot.
pub(crate) fn describe(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    scope: AuditScope<'_>,
    members: &Members,
) -> Vec<Description> {
    let mut descriptions = Vec::new();
    // A signature is verified against the proposal when the ballot is cast, so the proposal must never change.
    for (id, _) in table_writes(entry, PROPOSALS) {
        if base.record(PROPOSALS, id).is_some() {
            let mut description = inconsistent("user document proposal", id);
            description.contradict("user document proposal", "no change after it is made", "a change");
            descriptions.push(description);
        }
    }
    for (id, info) in table_writes(entry, PROPOSALS_INFO) {
        let proposal = base.record(PROPOSALS, id).or(written_value(entry, PROPOSALS, id));
        if let Some(proposal) = proposal.filter(|proposal| scope.has(&proposed_contract(proposal))) {
            let info = json_or_null(info.as_ref());
            descriptions.extend(describe_ballots(base, members, (id, &json(proposal)), &info));
        }
    }
    for (id, record) in table_writes(entry, ANALYSES) {
        let record = json_or_null(record.as_ref());
        if scope.has(text(&record, "contractId")) {
            let failure = check_acceptance(base, entry, id, &record);
            descriptions.extend(failure.or_else(|| jobs::describe_acceptance(&utf8(id), &record, members)));
        }
    }
    descriptions
}

fn describe_ballots(
    base: ReplayBase<'_>,
    members: &Members,
    (id, proposal): (&Bytes, &Value),
    info: &Value,
) -> Vec<Description> {
    let found = audit::ballot_inconsistency(&mut base.tx(), &utf8(id), info);
    let mut failure = inconsistent("user document proposal", id);
    if !failure.record_check("ballot on a user document", "the approver's own ballot", found) {
        return vec![failure];
    }
    let before = json_or_null(base.record(PROPOSALS_INFO, id));
    let document = proposal.pointer("/actions/0/args/documentId").and_then(Value::as_str);
    let document = quoted(document.unwrap_or_default());
    let describe = |ballot: &Value| {
        let approver = text(ballot, "approverId");
        let who = match text(ballot, "approverIdType") {
            "user" => format!("The user {}", quoted(approver)),
            _ => members.display_name(approver),
        };
        let did = if text(ballot, "ballot") == "accepted" { "approved" } else { "rejected" };
        let is_signed = ballot.get("request").is_some();
        let how = if is_signed { "a signed" } else { "an unsigned" };
        let title = format!("{who} {did} document {document} with {how} ballot.");
        let mut description = Description::new(Kind::DocumentVote, title);
        description.details.extend(ballot.get("reason").map(|reason| Detail::new("Reason", readable(reason))));
        if is_signed {
            description.confirm("The member's signature covers the contract, the document's content and this choice.");
        } else {
            description.fact("Signature", "none, so only the service vouches for this ballot");
        }
        description
    };
    info.list("ballots").iter().skip(before.list("ballots").len()).map(describe).collect()
}

fn check_acceptance(base: ReplayBase<'_>, entry: &Entry<'_>, id: &Bytes, record: &Value) -> Option<Description> {
    let info = entry.public.get(PROPOSALS_INFO, text(record, "proposalId").as_bytes());
    let info = info.flatten().map(|info| json(info));
    let mut tx = base.tx();
    let found = audit::acceptance_inconsistency(&mut tx, &utf8(id), record, info.as_ref());
    let mut failure = inconsistent("user document", id);
    let is_consistent = failure.record_check("accepted user document", "the document that was signed", found);
    (!is_consistent).then_some(failure)
}

fn inconsistent(noun: &str, id: &Bytes) -> Description {
    let title = format!("The records of {noun} {} are inconsistent.", quoted(&utf8(id)));
    Description::new(Kind::DocumentVote, title)
}
