use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use crypto::cose::{REASON, Sign1};
use handler::to_js_text;
use kv::{Tx, lossy};
use ledger::{
    ballots,
    tables::{COSE_HISTORY, MEMBERS_INFO, PROPOSALS, PROPOSALS_INFO, SERVICE_INFO},
};
use protocol::{
    PrincipalKind,
    api::LogEntry,
    tables::{DELEGATES, DOCUMENT_CONSENT, EVENTS, RECOVERY_REHEARSALS},
};
use serde_json::Value;
use strict_input::visible::shorten;

use super::{MAX_TEXT_CHARS, ProposalSummaryCache, contract_from_table_name};
use crate::{
    charges,
    drafts::{CONTRACT, MEMBER_DOCUMENT, USER_DOCUMENT},
    history::{HistoryError, Keys, LedgerHistory, Search, Transaction, parse_or_null},
    option_status::EXECUTION_STATUS,
    records::{
        ACCEPTANCES, BallotRecord, CHARGES, DELETED_SECRETS, DocumentRecord, JsonFields, MEMBER_KEYS, MEMBERS_CERTS,
        QUESTIONS, RELEASES, RESTARTS, RESULT_STEPS, RecordedCharge, UserProposalRecord,
    },
    run_record,
    statements::STATEMENTS,
    user_proposals,
};

/// Converts a transaction to log entries, one for each thing that happened, latest first.
pub(super) fn describe(
    transaction: &Transaction,
    tx: &Tx,
    proposals: &mut ProposalSummaryCache,
    ledger: &dyn LedgerHistory,
) -> Result<Vec<LogEntry>, HistoryError> {
    let author = transaction.author();
    let mut entries = Vec::new();
    let request = signed_request(transaction);
    for (table, writes) in transaction.writes.maps() {
        for (key, value) in writes {
            let Some(mut entry) = describe_write(tx, table, key, value.as_ref()) else {
                continue;
            };
            if [EXECUTION_STATUS.table.name, DOCUMENT_CONSENT].contains(&table) {
                add_consent(&mut entry, table, key, value.as_ref(), transaction, ledger)?;
            }
            if entry.kind == "decision" && entry.text.as_deref() == Some("Withdrawn") && request.is_some() {
                continue;
            }
            if matches!(&*entry.kind, "draft" | "result" | "documentProposal" | "documentBallot" | "documentWithdrawal")
            {
                entry.by = author.as_ref().map(|author| author.id.clone());
                entry.by_type = author.as_ref().map(|author| author.kind);
            }
            entries.push(entry);
        }
    }
    entries.extend(request);
    entries.extend(activation(transaction));
    entries.extend(key_change(transaction));
    for entry in &mut entries {
        entry.transaction_id = transaction.tx_id.to_string();
        entry.time = transaction.time;
        if let Some(id) =
            entry.proposal.as_ref().filter(|_| ["proposal", "ballot", "withdrawal", "decision"].contains(&&*entry.kind))
        {
            let summary = proposals.get(tx, id);
            entry.contract.clone_from(&summary.contract);
            entry.subject = Some(truncate_text(&summary.actions));
        }
    }
    Ok(entries)
}

/// Builds the log entry for the signed request recorded in a transaction.
fn signed_request(transaction: &Transaction) -> Option<LogEntry> {
    let (member, value) = transaction.writes.map(COSE_HISTORY)?.first_key_value()?;
    let message: String = serde_json::from_slice(value.as_ref()?).ok()?;
    let message = Sign1::from_bytes(&STANDARD.decode(message).ok()?).ok()?;
    let written = |table| transaction.writes.map(table)?.first_key_value().map(|(id, _)| lossy(id));
    let named = message.text_header("ccf.gov.msg.proposal_id").map(str::to_owned);
    let mut entry = LogEntry { by: Some(lossy(member)), by_type: Some(PrincipalKind::Member), ..LogEntry::default() };
    match message.text_header("ccf.gov.msg.type")? {
        "proposal" => (entry.kind, entry.proposal) = ("proposal".into(), written(PROPOSALS)),
        "ballot" => {
            (entry.kind, entry.proposal) = ("ballot".into(), named);
            entry.text = Some(classify_ballot(&parse_or_null(message.payload().unwrap_or_default())).to_owned());
            entry.reason = message.text_header(REASON).map(truncate_reason);
        }
        "withdrawal" => (entry.kind, entry.proposal) = ("withdrawal".into(), named),
        _ => return None,
    }
    Some(entry)
}

/// Builds the log entry for a member's first acknowledgement, which makes the member Active.
fn activation(transaction: &Transaction) -> Option<LogEntry> {
    let member = transaction.acknowledged_by()?;
    transaction.writes.get(MEMBERS_INFO, member.as_bytes())?;
    Some(LogEntry {
        kind: "activation".into(),
        by: Some(member),
        by_type: Some(PrincipalKind::Member),
        ..LogEntry::default()
    })
}

/// Builds the log entry for a change to a member's keys. The entry states which key is new, and whether the change was
/// signed with the member's certificate or its spare key.
fn key_change(transaction: &Transaction) -> Option<LogEntry> {
    let (member, record) = transaction.writes.map(MEMBER_KEYS)?.first_key_value()?;
    let signed_by = parse_or_null(record.as_ref()?).text("signedBy").map(truncate_text);
    let is_renewal = transaction.writes.map(MEMBERS_CERTS).is_some();
    let subject = Some(if is_renewal { "certificate" } else { "spareKey" }.to_owned());
    Some(LogEntry {
        kind: "keys".into(),
        by: Some(lossy(member)),
        by_type: Some(PrincipalKind::Member),
        subject,
        text: signed_by,
        ..LogEntry::default()
    })
}

/// Classifies a ballot as `accept` or `reject` if it matches a standard ballot from CCF's tools, ignoring white space
/// differences, and as `script` otherwise.
fn classify_ballot(payload: &Value) -> &'static str {
    let text = payload.text("ballot").unwrap_or_default();
    let is = |known: &str| known.split_whitespace().eq(text.split_whitespace());
    if is(ballots::ACCEPT) {
        "accept"
    } else if is(ballots::REJECT) {
        "reject"
    } else {
        "script"
    }
}

/// Truncates the reason that a member gave for a vote, for display in the log. This service already limits the length
/// of reasons, but a ledger from another implementation may not.
fn truncate_reason(reason: &str) -> String {
    reason.chars().take(2 * MAX_TEXT_CHARS).collect()
}

fn describe_write(tx: &Tx, table: &str, key: &[u8], value: Option<&Bytes>) -> Option<LogEntry> {
    let id = truncate_text(&lossy(key));
    let record = value.map(|value| parse_or_null(value)).unwrap_or_default();
    let text = |name: &str| record.text(name).map(truncate_text);
    let entry = |kind: &'static str| LogEntry { kind: kind.into(), ..LogEntry::default() };
    let of_contract = |kind| LogEntry { contract: Some(id.clone()), ..entry(kind) };
    let deleted = || value.is_none().then(|| "deleted".to_owned());
    Some(match table {
        PROPOSALS_INFO => {
            let state = text("state").filter(|state| state != "Open")?;
            LogEntry { proposal: Some(id), text: Some(state), ..entry("decision") }
        }
        SERVICE_INFO => LogEntry { text: Some(text("status")?), ..entry("service") },
        RESTARTS => entry("restart"),
        RECOVERY_REHEARSALS => LogEntry { by: Some(id), by_type: Some(PrincipalKind::Member), ..entry("rehearsal") },
        RELEASES => LogEntry { subject: text("item"), text: text("kind"), ..of_contract("release") },
        CHARGES => LogEntry {
            subject: text("analysis").or_else(|| text("purpose")),
            text: Some(truncate_text(&charges::format_amounts(&record))),
            job: text("analysis").filter(|_| is_for_job(tx, key, &record)),
            ..of_contract("charge")
        },
        DELETED_SECRETS => LogEntry {
            by: text("id"),
            by_type: Some(record.get("idType").and_then(PrincipalKind::of_json).unwrap_or(PrincipalKind::Member)),
            subject: text("secretId"),
            text: Some("deleted".to_owned()),
            ..of_contract("secret")
        },
        RESULT_STEPS => LogEntry { subject: text("resultId"), text: text("step"), ..of_contract("result") },
        STATEMENTS => describe_statement(id, &record),
        _ if table == ACCEPTANCES.name => {
            let by = record.pointer("/userInfo/userId").and_then(Value::as_str).map(truncate_text);
            let by_type = by.as_ref().map(|_| PrincipalKind::User);
            LogEntry { by, by_type, subject: Some(id), text: text("status"), ..entry("invitation") }
        }
        _ if table == CONTRACT.drafts.name => LogEntry { text: deleted(), ..of_contract("draft") },
        _ if [MEMBER_DOCUMENT.drafts.name, USER_DOCUMENT.drafts.name].contains(&table) => {
            LogEntry { contract: text("contractId"), subject: Some(id), text: deleted(), ..entry("draft") }
        }
        _ if table == EXECUTION_STATUS.table.name => of_contract("consent"),
        DOCUMENT_CONSENT => {
            let document = id.rsplit_once('_').map_or(&*id, |(document, _)| document);
            LogEntry {
                contract: contract_of_document(tx, document),
                subject: Some(document.to_owned()),
                ..entry("consent")
            }
        }
        user_proposals::PROPOSALS_INFO => describe_user_proposal(tx, id, &record),
        _ => describe_contract_write(table, id, value.is_some(), &record)?,
    })
}

/// Builds the log entry for the registration of a signed statement. For a statement about a decision, `id` is the
/// proposal ID.
fn describe_statement(id: String, record: &Value) -> LogEntry {
    let text = |name: &str| record.text(name).map(truncate_text);
    let subject = text("subject").unwrap_or_default();
    let is_decision = text("digest").as_ref() != Some(&id);
    let contract = subject.strip_prefix("contracts/").filter(|_| is_decision);
    LogEntry {
        kind: "statement".into(),
        by: text("by"),
        by_type: record.get("byType").and_then(PrincipalKind::of_json),
        contract: contract.map(str::to_owned),
        proposal: Some(id).filter(|_| is_decision),
        text: record.get("svn").map(|svn| format!("version {svn}")),
        subject: Some(subject),
        ..LogEntry::default()
    }
}

/// Builds the log entry for a write to a per-contract table.
fn describe_contract_write(table: &str, id: String, is_written: bool, record: &Value) -> Option<LogEntry> {
    let contract = Some(contract_from_table_name(table)?);
    if table.starts_with(DELEGATES) {
        let text = |name: &str| record.text(name).map(truncate_text);
        let done = if is_written { "granted" } else { "revoked" };
        let delegate = text("delegateType").zip(text("delegateId"));
        return Some(LogEntry {
            kind: "delegation".into(),
            contract,
            subject: delegate.map(|(kind, id)| format!("{kind}/{id}")),
            text: Some(done.into()),
            ..LogEntry::default()
        });
    }
    if table.starts_with(QUESTIONS) {
        return Some(describe_run(contract, id, record));
    }
    let data = record.get("data").map(|data| match data {
        Value::String(text) => truncate_text(text),
        other => truncate_text(&to_js_text(other)),
    });
    Some(LogEntry {
        kind: "event".into(),
        contract,
        // Scoped events have a binary key, so only unscoped events show their ID.
        subject: table.starts_with(EVENTS[0]).then_some(id),
        text: data,
        ..LogEntry::default()
    })
}

/// Builds the log entry for a change in a question's state. Only the entries for asking and cancelling identify a
/// member.
fn describe_run(contract: Option<String>, id: String, record: &Value) -> LogEntry {
    let text = |name: &str| record.text(name).map(truncate_text);
    let state = text("state").unwrap_or_default().to_lowercase();
    let asker = text("by").filter(|_| state == "asked");
    let by = asker.or_else(|| record.get("cancelled")?.text("by").map(truncate_text));
    LogEntry {
        kind: "question".into(),
        by_type: by.as_ref().map(|_| PrincipalKind::Member),
        by,
        contract,
        subject: Some(id),
        text: Some(state),
        reason: text("failure"),
        job: text("analysis").filter(|_| record.get("job").is_some()),
        ..LogEntry::default()
    }
}

/// Returns whether a contract's charge record is for the run of a job.
fn is_for_job(tx: &Tx, contract: &[u8], charge: &Value) -> bool {
    let table = run_record::table(&lossy(contract)).name;
    let question = RecordedCharge::new(charge).question.and_then(|id| tx.base().get(&table, id.as_bytes()));
    question.is_some_and(|question| parse_or_null(&question.value).get("job").is_some())
}

fn contract_of_document(tx: &Tx, document: &str) -> Option<String> {
    let record = parse_or_null(&tx.base().get(USER_DOCUMENT.accepted.name, document.as_bytes())?.value);
    DocumentRecord::new(&record).contract_id.map(str::to_owned)
}

/// Builds the log entry for a change to a user document proposal: its submission, its withdrawal, or a vote that may
/// also have decided it.
fn describe_user_proposal(tx: &Tx, id: String, info: &Value) -> LogEntry {
    let proposal = tx.base().get(user_proposals::PROPOSALS, id.as_bytes()).map(|text| parse_or_null(&text.value));
    let args = proposal.as_ref().and_then(|proposal| proposal.pointer("/actions/0/args"));
    let text = |at: &str| args.and_then(|args| args.pointer(at)?.as_str()).map(truncate_text);
    let stored = UserProposalRecord::new(info);
    let state = stored.state.unwrap_or_default();
    let last = stored.ballots.last().and_then(|ballot| BallotRecord::new(ballot).choice);
    let (kind, done) = match last {
        _ if state == "Withdrawn" => ("documentWithdrawal", None),
        None => ("documentProposal", None),
        Some(ballot) => ("documentBallot", Some(if ballot == "accepted" { "accept" } else { "reject" }.to_owned())),
    };
    let contract = text("/document/contractId");
    let subject = text("/documentId");
    LogEntry { kind: kind.into(), contract, subject, proposal: Some(id), text: done, ..LogEntry::default() }
}

/// Determines whose consent a transaction changed, by comparing the consent record with its previous version in the
/// ledger, and adds that to the log entry.
fn add_consent(
    entry: &mut LogEntry,
    table: &str,
    key: &[u8],
    value: Option<&Bytes>,
    transaction: &Transaction,
    ledger: &dyn LedgerHistory,
) -> Result<(), HistoryError> {
    let only = [key.to_vec()].into();
    let keys = |other: &str| if other == table { Keys::Only(&only) } else { Keys::None };
    let to = transaction.tx_id.seqno.saturating_sub(1);
    let before = match ledger.search(&Search { to, since: None, at_most: 1, keys: &keys }) {
        Ok((found, _)) => {
            found.first().and_then(|found| found.writes.get(table, key)?.map(|record| consent_statuses(record)))
        }
        Err(HistoryError::NotIndexed { .. }) => return Ok(()),
        Err(refused) => return Err(refused),
    };
    let before = before.unwrap_or_default();
    let after = value.map(|value| consent_statuses(value)).unwrap_or_default();
    let Some(changed) = after.iter().find(|switch| !before.contains(switch)) else {
        return Ok(());
    };
    let part = |at: usize| changed.get(at).and_then(Value::as_str);
    entry.by = part(0).map(str::to_owned);
    entry.by_type = Some(changed.get(2).and_then(PrincipalKind::of_json).unwrap_or(PrincipalKind::Member));
    entry.text = Some(if part(1) == Some("disabled") { "withdrawn" } else { "given" }.to_owned());
    Ok(())
}

/// Parses the `[[id, status, …], …]` list in a consent record.
fn consent_statuses(record: &[u8]) -> Vec<Value> {
    let record = parse_or_null(record);
    let mut lists = record.as_object().into_iter().flat_map(serde_json::Map::values).filter_map(Value::as_str);
    lists.find_map(|list| serde_json::from_str(list).ok()).unwrap_or_default()
}

fn truncate_text(text: &str) -> String {
    shorten(text, MAX_TEXT_CHARS)
}
