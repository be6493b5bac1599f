//! Builds ledger copies in which one decision is forged. Each copy ends with the forged transaction.

use std::path::Path;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::cose::Sign1;
use serde_json::Value;
use suites::chunks::{self, Entry};
use suites::forge::{Tables, entry_with};

use crate::recompute::{Result, recompute};

const CONSTITUTION: &str = "public:ccf.gov.constitution";
const HISTORY: &str = "public:ccf.gov.cose_history";
const INFO: &str = "public:ccf.gov.proposals_info";
const MEMBERS: &str = "public:ccf.gov.members.info";
/// Tables that the service itself writes when it records a decision.
const SERVICE_WRITTEN_TABLES: [&str; 4] =
    [HISTORY, INFO, "public:ccf.gov.cose_recent_proposals", "public:ccf.gov.proposals"];

/// A named forgery. `forge` modifies a transaction's tables if it applies to them, and returns the finding that the
/// audit should report.
struct Forgery {
    name: &'static str,
    forge: fn(&mut Tables) -> Option<String>,
}

const FORGERIES: [Forgery; 9] = [
    Forgery { name: "a final vote", forge: forge_final_vote },
    Forgery { name: "a state", forge: forge_state },
    Forgery { name: "the reason of a failed ballot", forge: forge_vote_failure },
    Forgery { name: "a ballot", forge: forge_ballot },
    Forgery { name: "what was applied", forge: forge_applied_write },
    Forgery { name: "something more that was applied", forge: add_member_to_decision },
    Forgery { name: "the constitution that was voted", forge: forge_constitution },
    Forgery { name: "a signed request", forge: forge_request },
    Forgery { name: "a member without a decision", forge: add_member_without_decision },
];

/// Applies each forgery to a copy of the ledger, and checks that `recompute.mjs` locates it.
pub fn assert_forgeries_are_located(ledger: &Path, copies: &Path) -> Result<()> {
    let entries = chunks::read(ledger)?;
    for (number, Forgery { name, forge }) in FORGERIES.iter().enumerate() {
        let copy = copies.join(number.to_string());
        let (seqno, expected) =
            write_forged_ledger(&entries, *forge, &copy)?.ok_or_else(|| format!("nowhere to forge {name}"))?;
        let found = recompute(&copy, &["--json"])?;
        let report: Value = serde_json::from_str(&found.stdout).map_err(|why| format!("{why}: {found:?}"))?;
        let first = &report["differences"][0];
        let what = first["what"].as_str().unwrap_or_default();
        println!("forged {name} at {seqno}: named at {}: {what}", first["transaction"]);
        assert_eq!(found.code, 1, "{name}: {report}");
        assert_eq!(first["seqno"], seqno, "{name}: {first}");
        // When the service resolves a proposal without a new request, the transaction records an earlier request again.
        // For such a transaction, the audit may instead report that the proposal was already decided.
        assert!(what.contains(&expected) || what == "state before the decision", "{name}: {first}");
    }
    Ok(())
}

/// For each kind of recorded request, removes the payload in a copy of the ledger. Checks that `recompute.mjs` still
/// replays the decision, because the transaction contains the same content.
pub fn assert_detached_payloads_are_accepted(ledger: &Path, copies: &Path) -> Result<()> {
    let entries = chunks::read(ledger)?;
    let kinds: [fn(&mut Tables) -> Option<String>; 3] =
        [|tables| detach(tables, "proposal"), |tables| detach(tables, "ballot"), |tables| detach(tables, "withdrawal")];
    for (number, detach) in kinds.into_iter().enumerate() {
        let copy = copies.join(number.to_string());
        let (seqno, kind) = write_forged_ledger(&entries, detach, &copy)?.ok_or("no such request")?;
        let found = recompute(&copy, &["--json"])?;
        assert_eq!(found.code, 0, "{kind} at {seqno}: {found:?}");
    }
    Ok(())
}

fn detach(tables: &mut Tables, kind: &str) -> Option<String> {
    let value = tables.get_mut(HISTORY)?.values_mut().next()?.as_mut()?;
    let text: String = serde_json::from_slice(value).ok()?;
    let message = Sign1::from_bytes(&STANDARD.decode(text).ok()?).ok()?;
    if message.text_header("ccf.gov.msg.type") != Some(kind) {
        return None;
    }
    let detached = STANDARD.encode(message.with_payload(None).ok()?);
    *value = Value::from(detached).to_string().into_bytes();
    Some(kind.into())
}

/// Copies the ledger up to and including the first transaction that `forge` can modify. Returns that transaction's
/// sequence number and the expected finding.
pub fn write_forged_ledger(
    entries: &[Entry],
    forge: fn(&mut Tables) -> Option<String>,
    copy: &Path,
) -> Result<Option<(u64, String)>> {
    std::fs::create_dir_all(copy)?;
    // Skip the first transaction, which is not a decision.
    for (at, entry) in entries.iter().enumerate().skip(1) {
        let mut tables = entry.public_tables()?;
        let Some(expected) = forge(&mut tables) else { continue };
        let mut chunk = vec![0; 8];
        entries[..at].iter().for_each(|entry| chunk.extend(&entry.bytes));
        chunk.extend(entry_with(entry, &tables, None));
        std::fs::write(copy.join("ledger_1"), chunk)?;
        return Ok(Some((entry.seqno, expected)));
    }
    Ok(None)
}

/// Applies `change` to the first proposal record for which it returns `Some`.
fn change_proposal_record(tables: &mut Tables, change: impl Fn(&mut Value) -> Option<()>) -> Option<()> {
    tables.get_mut(INFO)?.values_mut().find_map(|value| {
        let mut record: Value = serde_json::from_slice(value.as_ref()?).ok()?;
        change(&mut record)?;
        *value = Some(record.to_string().into_bytes());
        Some(())
    })
}

fn forge_final_vote(tables: &mut Tables) -> Option<String> {
    change_proposal_record(tables, |record| {
        let vote = record["final_votes"].as_object_mut()?.values_mut().find(|vote| **vote == true)?;
        *vote = false.into();
        Some(())
    })?;
    Some("final_votes".into())
}

fn forge_state(tables: &mut Tables) -> Option<String> {
    change_proposal_record(tables, |record| {
        let is_accepted = record["state"] == "Accepted";
        record["state"] = "Rejected".into();
        is_accepted.then_some(())
    })?;
    Some("state".into())
}

fn forge_vote_failure(tables: &mut Tables) -> Option<String> {
    change_proposal_record(tables, |record| {
        let failure = record["vote_failures"].as_object_mut()?.values_mut().next()?;
        failure["reason"] = "Error: something else".into();
        Some(())
    })?;
    Some("vote_failures".into())
}

fn forge_ballot(tables: &mut Tables) -> Option<String> {
    change_proposal_record(tables, |record| {
        let ballot = record["ballots"].as_object_mut()?.values_mut().next()?;
        *ballot = "export function vote() { return 1 > 0 }".into();
        Some(())
    })?;
    Some("ballots".into())
}

fn forge_applied_write(tables: &mut Tables) -> Option<String> {
    tables.get(INFO)?;
    let applied =
        |name: &&String| name.starts_with("public:ccf.gov.") && !SERVICE_WRITTEN_TABLES.contains(&name.as_str());
    let name = tables.keys().find(applied)?.clone();
    let value =
        tables.get_mut(&name)?.values_mut().find_map(|value| value.as_mut().filter(|value| !value.is_empty()))?;
    let last = value.last_mut()?;
    *last ^= 1;
    Some(name)
}

fn add_member_to_decision(tables: &mut Tables) -> Option<String> {
    tables.get(INFO)?;
    let key = "ef".repeat(32).into_bytes();
    let value = br#"{"member_data":{},"status":"Active"}"#.to_vec();
    tables.entry(MEMBERS.to_owned()).or_default().insert(key, Some(value));
    Some(MEMBERS.into())
}

fn forge_constitution(tables: &mut Tables) -> Option<String> {
    tables.get(INFO)?;
    let value = tables.get_mut(CONSTITUTION)?.values_mut().next()?.as_mut()?;
    let text: String = serde_json::from_slice(value).ok()?;
    *value = Value::from(text + "\n").to_string().into_bytes();
    Some(CONSTITUTION.into())
}

fn forge_request(tables: &mut Tables) -> Option<String> {
    let value = tables.get_mut(HISTORY)?.values_mut().next()?.as_mut()?;
    let middle = value.len() / 2;
    value[middle] = if value[middle] == b'A' { b'B' } else { b'A' };
    Some("signed request".into())
}

fn add_member_without_decision(tables: &mut Tables) -> Option<String> {
    if tables.contains_key(INFO) {
        return None;
    }
    let value = br#"{"member_data":{},"status":"Active"}"#.to_vec();
    tables.entry(MEMBERS.to_owned()).or_default().insert("ef".repeat(32).into_bytes(), Some(value));
    Some(MEMBERS.into())
}
