//! Displays contract terms for the command line.

use client::TermsStatus;
use protocol::terms::TermsDocument;
use serde_json::Value;
use tasks::{agreement::terms::comparison::overview, members::directory::MemberDirectory};

use crate::{
    context::Context,
    hints::with_advice,
    output::{Table, one_line},
};
pub(crate) use tasks::format_moment;

/// Extracts the terms from a contract's JSON, or returns `None` if they are missing or empty.
pub(crate) fn from_contract(contract: &Value) -> Option<&Value> {
    contract.get("terms").filter(|terms| terms.as_object().is_some_and(|terms| !terms.is_empty()))
}

/// Adds a contract's terms to a name-value table. `status` is the terms' status if the contract has been accepted.
pub(crate) fn describe(table: &mut Table, terms: &Value, status: Option<&TermsStatus>, people: &MemberDirectory) {
    let in_force = status.and_then(|status| status.terms.clone());
    let Some(document) =
        in_force.or_else(|| TermsDocument::read(terms)).or_else(|| terms.is_null().then(TermsDocument::default))
    else {
        // Terms that cannot be parsed come from a newer cgs version. Show them as raw JSON rather than omitting them.
        table.pair("terms", terms);
        return;
    };
    for term in overview(&document, status, people.names()) {
        for provision in term.phrases.iter().map(ToString::to_string).chain(term.value) {
            table.pair(&one_line(&term.label.to_lowercase()), one_line(&provision));
        }
    }
    if let Some(status) = status {
        describe_obstacle(table, status, people);
    }
}

/// Adds a row explaining why key releases to the contract's clean rooms are blocked, if they are.
pub(crate) fn describe_obstacle(table: &mut Table, status: &TermsStatus, people: &MemberDirectory) {
    if let Some(reason) = &status.reason {
        table.pair(
            "status",
            format!(
                "key releases are blocked: {}",
                people.replace_ids_with_names(&with_advice(&reason.code, &reason.message))
            ),
        );
    }
}

/// Adds a row about the scheduled replacement of the contract's attestation policy, if there is one.
pub(crate) fn describe_next_policy(table: &mut Table, contract: &str, status: &TermsStatus, context: &Context) {
    if let Some(next) = &status.next_policy {
        let keep = context.command(&format!("policy cancel-replacement {contract}"));
        table.pair(
            "policy",
            format!(
                "will be replaced at {}. Until then, any party can keep it by running: {keep}",
                format_moment(&next.from)
            ),
        );
    }
}

pub(crate) fn parties(terms: &Value) -> Option<Vec<String>> {
    TermsDocument::read(terms)?.known.parties
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::people;

    #[test]
    fn terms_are_described_in_plain_text() {
        let terms = json!({
            "parties": ["aaaa1111", "bbbb"],
            "validUntil": "2027-06-30T00:00:00Z",
            "limits": [{"kind": "secret", "item": "aaaa1111_key", "most": 20}, {"kind": "token", "most": 1, "perSeconds": 3600}],
            "moon": {"full": true},
            "sealed": true,
            "results": {
                "reviewers": ["aaaa1111", "bbbb"], "needs": 2, "recipients": [{"id": "bbbb", "idType": "member"}],
            },
        });
        let mut table = Table::pairs();
        describe(&mut table, &terms, None, &people());
        let text = strict_input::visible::collapse_whitespace(&table.to_string());
        for line in [
            "parties: ada and birch (bbbb) (only they vote; each can stop the contract)",
            "end: the last day is 29 June 2027; the contract expires at midnight UTC",
            "release limits: 20 releases of secret key of ada",
            "release limits: 1 token an hour",
            "moon: {\"full\":true}",
            "text: sealed, so only the parties and their clean rooms can read it",
            "results: each result is released only after ada and birch (bbbb) have approved it; results go to \
             birch (bbbb)",
        ] {
            assert!(text.contains(line), "{text}");
        }
    }

    #[test]
    fn empty_terms_are_none() {
        assert_eq!(from_contract(&json!({"terms": {}})), None);
        assert!(from_contract(&json!({"terms": {"validUntil": "x"}})).is_some());
    }
}
