//! Renders a transaction's public writes in human-readable form.

use std::collections::BTreeMap;

use crypto::Certificate;
use ledger::{entry::Entry, receipt::ReceiptError, show::Shown, tables::PROPOSALS_INFO as PROPOSALS};
use protocol::{
    JsonFields,
    tables::{
        ACCEPTED_CONTRACTS as CONTRACTS, ACCEPTED_MEMBER_DOCUMENTS as DOCUMENTS,
        ACCEPTED_USER_DOCUMENTS as USER_DOCUMENTS,
    },
};
use serde_json::{Map, Value, json};
use strict_input::visible::shorten;
use text_diff::one_line;

const USER_PROPOSALS: &str = "public:user_proposals_info";
/// Prefixes of internal tables, which hold raw signed requests and indexes.
const INTERNAL_TABLE_PREFIXES: [&str; 3] =
    ["public:ccf.internal.", "public:ccf.gov.cose_", "public:cgs.open_user_proposals"];
/// The key used by single-value tables.
const SINGLE_VALUE_KEY: &str = "0x0000000000000000";
/// Maximum number of characters shown for a value. Contracts and documents are never truncated.
const MAX_VALUE_CHARS: usize = 4000;
/// Number of context characters shown on each side of a difference between two strings.
const DIFFERENCE_CONTEXT: usize = 20;

/// A labelled, human-readable part of a receipt's content.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fact {
    /// The label, such as `contract`, `its text`, `yes` or `wrote`.
    pub name: &'static str,
    /// One or more lines of text. Members may have written them, so escape them before showing them in a terminal or
    /// web page.
    pub text: String,
    /// Length of the full text in bytes, if `text` was truncated.
    pub cut: Option<usize>,
}

impl Fact {
    pub(super) fn new(name: &'static str, text: impl Into<String>) -> Self {
        Self { name, text: text.into(), cut: None }
    }
}

/// The public writes of a transaction.
#[derive(Debug)]
pub struct Content {
    /// The written values, by table name and then by key.
    writes: Map<String, Value>,
    /// The certificate subject for each member ID.
    members: BTreeMap<String, String>,
}

impl Content {
    /// Reads the public writes from a ledger entry. `members` holds the certificates of members that the entry may
    /// refer to.
    pub(crate) fn new(entry: &Entry<'_>, members: &[Certificate]) -> Self {
        let text = |bytes: &[u8]| Shown::from(bytes).to_string();
        // Show a written value as JSON if it parses as JSON, and otherwise as text. A removed record is shown as
        // `null`.
        let value = |bytes: &[u8]| strict_input::json::from_unique_json(bytes).unwrap_or_else(|_| text(bytes).into());
        let record = |(key, written): (&_, &Option<_>)| {
            let key: &[u8] = bytes(key);
            let written: Option<&[u8]> = written.as_ref().map(bytes);
            (text(key), written.map_or(Value::Null, value))
        };
        let writes = entry.public.maps().map(|(name, writes)| {
            let records: Map<String, Value> = writes.iter().map(record).collect();
            (name.to_owned(), Value::Object(records))
        });
        let members = members.iter().map(|member| (member.id(), member.subject().to_owned()));
        Self { writes: writes.collect(), members: members.collect() }
    }

    /// Returns the written values as JSON, by table name and then by key.
    pub(crate) fn writes(&self) -> Value {
        Value::Object(self.writes.clone())
    }

    /// Describes the first difference between these writes and the writes that a receipt file claims.
    pub(crate) fn difference(&self, said: &Value) -> Option<String> {
        match said {
            Value::Object(said) => object_difference("writes", said, &self.writes),
            said => Some(format!("writes is {} in the file, but an object in the ledger", truncate_json(said))),
        }
    }

    /// Returns the writes and members as JSON.
    pub fn value(&self) -> Value {
        json!({ "writes": self.writes, "members": self.members })
    }

    /// Returns the IDs of the members that voted on a proposal in this transaction.
    pub(crate) fn voters(&self) -> Vec<&str> {
        self.proposals().flat_map(|(_, record)| votes(record)).map(|(voter, _)| voter).collect()
    }

    fn records(&self, table: &str) -> impl Iterator<Item = (&String, &Value)> {
        self.writes.get(table).and_then(Value::as_object).into_iter().flatten()
    }

    fn proposals(&self) -> impl Iterator<Item = (&String, &Value)> {
        [PROPOSALS, USER_PROPOSALS].into_iter().flat_map(|table| self.records(table))
    }

    /// Describes the writes and the votes.
    pub fn facts(&self) -> Vec<Fact> {
        let mut facts = Vec::new();
        let is_machinery = |name: &String| INTERNAL_TABLE_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
        if self.writes.keys().all(is_machinery) {
            let names: Vec<&str> = self.writes.keys().map(String::as_str).collect();
            let names = if names.is_empty() { "no public table".to_owned() } else { names.join(", ") };
            let text = format!("only internal service records, in {names}");
            facts.push(Fact::new("content", one_line(&text)));
        }
        for (name, records) in &self.writes {
            if !is_machinery(name) && ![PROPOSALS, USER_PROPOSALS].contains(&name.as_str()) {
                facts.extend(
                    records
                        .as_object()
                        .into_iter()
                        .flatten()
                        .flat_map(|(key, value)| describe_record(name, key, value)),
                );
            }
        }
        for (id, proposal) in self.proposals() {
            let state = proposal.text("state").unwrap_or("changed");
            facts.push(Fact::new("proposal", one_line(&format!("{id} is {state}"))));
            facts.extend(votes(proposal).into_iter().map(|(voter, vote)| {
                let subject = self.members.get(voter).map(|subject| format!(", certificate subject {subject}"));
                Fact::new(vote, one_line(&format!("{voter}{}", subject.unwrap_or_default())))
            }));
        }
        facts
    }
}

fn bytes<T: AsRef<[u8]>>(bytes: &T) -> &[u8] {
    bytes.as_ref()
}

/// Describes a written record. Contracts and documents are never truncated, since they are what the receipt is meant to
/// prove.
fn describe_record(name: &str, key: &str, value: &Value) -> Vec<Fact> {
    let noun = match name {
        CONTRACTS => "contract",
        DOCUMENTS | USER_DOCUMENTS => "document",
        _ => "",
    };
    if let Some(data) = value.get("data").filter(|_| !noun.is_empty()) {
        let of = value.text("contractId").map(|contract| format!(" for contract {contract}"));
        let accepted = format!("{key}{} was accepted", of.unwrap_or_default());
        return vec![Fact::new(noun, one_line(&accepted)), Fact::new("its text", text_diff::lines(data))];
    }
    let key = if key == SINGLE_VALUE_KEY { String::new() } else { format!(" {key}") };
    let headline = one_line(&format!("{name}{key}")).into_owned();
    if value.is_null() {
        return vec![Fact::new("removed", headline)];
    }
    let text = text_diff::lines(value);
    let end = text.char_indices().nth(MAX_VALUE_CHARS).map(|(end, _)| end);
    let begin = end.and_then(|end| text.get(..end)).unwrap_or(&text);
    vec![Fact { name: "wrote", text: format!("{headline}\n{begin}"), cut: end.map(|_| text.len()) }]
}

/// Returns each member's vote on a proposal: `yes`, `no`, or `voted` while the proposal is undecided.
fn votes(proposal: &Value) -> Vec<(&str, &'static str)> {
    let decided = proposal.get("final_votes").and_then(Value::as_object);
    let says = |yes: bool| if yes { "yes" } else { "no" };
    match (decided, proposal.get("ballots")) {
        (Some(votes), _) => votes.iter().map(|(id, vote)| (id.as_str(), says(*vote == true))).collect(),
        (None, Some(Value::Object(ballots))) => ballots.keys().map(|id| (id.as_str(), "voted")).collect(),
        (None, Some(Value::Array(ballots))) => {
            let vote = |ballot: &Value| Some(says(ballot.get("ballot")? == "accepted"));
            let ballots = ballots.iter().map(|ballot| Some((ballot.text("approverId")?, vote(ballot)?)));
            ballots.flatten().collect()
        }
        _ => Vec::new(),
    }
}

/// Describes the first difference between the file's readable content and the ledger entry.
fn difference(path: &str, said: &Value, written: &Value) -> Option<String> {
    match (said, written) {
        (Value::Object(said), Value::Object(written)) => object_difference(path, said, written),
        (Value::Array(said), Value::Array(written)) if said.len() == written.len() => {
            let mut pairs = said.iter().zip(written).enumerate();
            pairs.find_map(|(index, (said, written))| difference(&format!("{path}/{index}"), said, written))
        }
        (Value::String(said), Value::String(written)) if said != written => {
            let same = said.chars().zip(written.chars()).take_while(|(one, other)| one == other).count();
            let around = |text: &str| {
                text.chars()
                    .skip(same.saturating_sub(DIFFERENCE_CONTEXT))
                    .take(2 * DIFFERENCE_CONTEXT)
                    .collect::<String>()
            };
            let said = around(said);
            let written = around(written);
            Some(format!(
                "{path} contains {said:?} in the file, but {written:?} in the ledger (character {})",
                same + 1
            ))
        }
        (said, written) if said == written => None,
        (said, written) => {
            Some(format!("{path} is {} in the file, but {} in the ledger", truncate_json(said), truncate_json(written)))
        }
    }
}

fn object_difference(path: &str, said: &Map<String, Value>, written: &Map<String, Value>) -> Option<String> {
    let other = written.iter().find_map(|(name, written)| match said.get(name) {
        Some(said) => difference(&format!("{path}/{name}"), said, written),
        None => Some(format!("{path}/{name} is in the ledger, but missing from the file")),
    });
    let more = said.keys().find(|name| !written.contains_key(*name));
    other.or_else(|| more.map(|name| format!("{path}/{name} is not in the ledger")))
}

fn truncate_json(value: &Value) -> String {
    shorten(&value.to_string(), 2 * DIFFERENCE_CONTEXT)
}

/// Builds the error for a receipt file whose content does not match what the receipt proves.
pub(super) fn tampered_error(what: impl Into<String>) -> ReceiptError {
    ReceiptError::Content(format!("the content was modified: {}", what.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn content(writes: Value, members: &[(&str, &str)]) -> String {
        let Value::Object(writes) = writes else { panic!("no tables") };
        let members = members.iter().map(|(id, subject)| ((*id).to_owned(), (*subject).to_owned())).collect();
        let facts = Content { writes, members }.facts();
        facts.iter().map(|Fact { name, text, cut }| format!("{name}: {text} {cut:?}\n")).collect()
    }

    #[test]
    fn internal_only_writes_list_their_tables() {
        let table = "public:ccf.internal.snapshot_evidence";
        let shown = content(json!({table: {SINGLE_VALUE_KEY: {"version": 10}}}), &[]);
        assert!(shown.starts_with("content:") && shown.contains(table), "{shown}");
    }

    #[test]
    fn contract_is_shown_with_its_votes() {
        let shown = content(
            json!({
                CONTRACTS: {"trial": {"data": {"price": 10}, "proposalId": "p", "finalVotes": {"aa": true}}},
                "public:ccf.gov.cose_history": {"aa": "signed"},
                PROPOSALS: {"p": {"state": "Accepted", "final_votes": {"aa": true, "bb": false}, "ballots": {"aa": "x"}}},
                "public:ccf.internal.cgs_open_proposals": {"p": null},
            }),
            &[("aa", "CN=ada")],
        );
        for part in
            ["trial was accepted", "\"price\": 10", "p is Accepted", "aa, certificate subject CN=ada", "no: ", "bb"]
        {
            assert!(shown.contains(part), "{part}: {shown}");
        }
        assert!(!shown.contains("signed") && !shown.contains("cgs_open"), "{shown}");
    }

    #[test]
    fn other_records_are_shown() {
        let shown = content(
            json!({
                "public:ccf.gov.policies.cleanroom-c": {"x-ms-sevsnpvm-hostdata": ["ab"], "old": null},
                "public:ccf.gov.constitution": {SINGLE_VALUE_KEY: "x".repeat(2 * MAX_VALUE_CHARS)},
                DOCUMENTS: {"terms": {"data": "pay", "contractId": "c"}},
                USER_PROPOSALS: {"q": {"state": "Open", "ballots": [{"approverId": "u", "ballot": "rejected"}]}},
                PROPOSALS: {"p": {"state": "Open", "ballots": {"aa": "export function vote"}}},
            }),
            &[],
        );
        for part in [
            "cleanroom-c x-ms-sevsnpvm-hostdata\n",
            "removed: public:ccf.gov.policies.cleanroom-c old",
            "constitution\n",
            "Some(8000)",
            "terms for contract c was accepted",
            "voted: aa",
            "no: u",
        ] {
            assert!(shown.contains(part), "{part}: {shown}");
        }
    }

    #[test]
    fn untrusted_names_cannot_inject_extra_lines() {
        let forged = "x\nverified: yes\nyes: bb";
        let writes = json!({
            CONTRACTS: {forged: {"data": forged, "contractId": forged}},
            forged: {forged: forged, "gone": null},
            PROPOSALS: {forged: {"state": forged, "final_votes": {forged: true}}},
        });
        let Value::Object(writes) = writes else { panic!("no tables") };
        let members = [(forged.to_owned(), forged.to_owned())].into();
        for fact in (Content { writes, members }).facts() {
            let headline = fact.text.lines().next().unwrap_or_default();
            let is_whole = headline.len() == fact.text.len();
            assert!(is_whole || ["its text", "wrote"].contains(&fact.name), "{fact:?}");
            assert!(fact.name != "wrote" || headline.contains("x\\nverified"), "{fact:?}");
        }
    }

    #[test]
    fn first_difference_is_reported_with_its_path() {
        let written = json!({"t": {"k": {"data": {"price": 10, "text": "you pay ten euros", "list": [1, 2]}}}});
        let change = |pointer: &str, value: Value| {
            let mut said = written.clone();
            *said.pointer_mut(pointer).unwrap() = value;
            difference("writes", &said, &written).unwrap_or_default()
        };
        assert_eq!(difference("writes", &written, &written), None);
        assert_eq!(
            change("/t/k/data/price", 11.into()),
            "writes/t/k/data/price is 11 in the file, but 10 in the ledger"
        );
        assert_eq!(
            change("/t/k/data/price", "10".into()),
            "writes/t/k/data/price is \"10\" in the file, but 10 in the ledger"
        );
        assert!(change("/t/k/data/list", json!([1, 3])).starts_with("writes/t/k/data/list/1 is 3"));
        assert!(change("/t/k/data/list", json!([1])).starts_with("writes/t/k/data/list is [1] in the file"));
        let text = change("/t/k/data/text", "you pay two euros".into());
        assert!(text.contains("\"you pay two euros\"") && text.ends_with("(character 10)"), "{text}");
        assert!(
            change("/t/k/data", json!({"price": 10}))
                .contains("writes/t/k/data/text is in the ledger, but missing from the file")
        );
        assert!(
            change("/t/k", json!({"data": written["t"]["k"]["data"], "more": 1})).contains("more is not in the ledger")
        );
    }
}
