//! What the parties agreed: the audited contract's terms in plain language, and who signed it and when.

use client::Names;
use itertools::Itertools;
use protocol::terms::TermsDocument;
use strict_input::visible::shorten;
use tasks::{Phrase, agreement::terms::label};

use crate::{
    formatting::{format_phrase, short_id},
    narrative::{BALLOT_REASON, PROPOSAL_ID, SIGNED_AT},
    people::PERSON,
    report::{ContractSummary, ContractVote, Fact, Kind, Member, Report, TimelineEntry, VoteChoice},
};

/// Maximum displayed length of a member name, in characters.
const MAX_NAME_CHARS: usize = 40;

/// A member's signed vote on the contract.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ContractSignature {
    /// The member's name, followed by a prefix of its ID.
    pub(crate) name: String,
    pub(crate) approved: bool,
    /// The user who signed for the member, if the member's team portal audit log was supplied.
    pub(crate) person: Option<String>,
    /// The signing time according to the signer's clock, or `None` if the vote was omitted from the report's timeline.
    pub(crate) time: Option<String>,
    pub(crate) reason: Option<String>,
}

/// Returns the signed votes on a contract, in ledger order.
pub(crate) fn signatures(report: &Report, contract: &ContractSummary) -> Vec<ContractSignature> {
    let fact = |entry: &TimelineEntry, name: &str| {
        let found = entry.facts.iter().find(|fact| fact.name == name);
        found.map(|fact| fact.value.clone())
    };
    let is_on_it = |entry: &&TimelineEntry| entry.kind == Kind::Vote && fact(entry, PROPOSAL_ID) == contract.proposal;
    let signed = |vote: &ContractVote| {
        let mut votes = report.timeline.iter().filter(is_on_it);
        let entry = votes.find(|entry| entry.voter.as_ref() == Some(&vote.name));
        let fact = |name: &str| entry.and_then(|entry| fact(entry, name));
        let signed = ContractSignature {
            name: vote.name.clone(),
            approved: vote.value == VoteChoice::For,
            person: fact(PERSON),
            time: fact(SIGNED_AT),
            reason: fact(BALLOT_REASON),
        };
        // Votes that were omitted from a long timeline sort last.
        (entry.map_or(u64::MAX, |entry| entry.seqno), signed)
    };
    contract.votes.iter().map(signed).sorted_by_key(|(seqno, _)| *seqno).map(|(_, signed)| signed).collect()
}

/// Returns a contract's terms in plain language, worded as in the web UI.
pub(crate) fn terms(report: &Report, contract: &ContractSummary) -> Vec<Fact> {
    let text = contract.terms.as_deref().unwrap_or("{}");
    let json = serde_json::from_str(text).ok();
    let Some(terms) = json.as_ref().and_then(TermsDocument::read) else {
        return vec![Fact::new("Terms", text)];
    };
    facts(&terms, &report.members)
}

fn facts(terms: &TermsDocument, members: &[Member]) -> Vec<Fact> {
    let names = members.iter().map(|member| (member.id.clone(), member_label(member)));
    let names = Names::chosen(names.collect());
    let facts = tasks::agreement::terms::facts(terms, None, &names).into_iter();
    let fact = facts.map(|fact| {
        // The usual wording says that the contract remains in force, which only its position can say.
        if fact.label == label::END && terms.expiry_text().is_none() {
            return Fact::new(label::END, "No end date.");
        }
        let sentences = fact.phrases.into_iter().map(sentence).join(" ");
        // Show terms from a newer software version verbatim rather than omitting them.
        Fact::new(&fact.label, fact.value.unwrap_or(sentences))
    });
    fact.collect()
}

/// Returns a member's name followed by a prefix of its ID, which, unlike the name, cannot be chosen freely.
fn member_label(member: &Member) -> String {
    let short = short_id(&member.id);
    let Some(name) = &member.name else { return short };
    format!("{} ({short})", shorten(name, MAX_NAME_CHARS))
}

/// Formats a phrase as a capitalised sentence with a full stop.
fn sentence(phrase: Phrase) -> String {
    format_phrase(&phrase.capitalized()) + "."
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn terms_are_rendered_in_plain_language() {
        let member = |id: &str, name: &str| Member {
            id: id.repeat(64),
            name: Some(name.into()),
            status: "Active".into(),
            since: "2.1".into(),
            witness: None,
        };
        let members = [member("a", "Ada Hospital"), member("b", "Birch")];
        let [ada, birch] = ["a", "b"].map(|id| id.repeat(64));
        let terms = json!({
            "parties": [ada, birch], "validUntil": "2027-07-01T00:00:00Z", "moon": {"full": true},
            "limits": [{"kind": "secret", "item": format!("{ada}_vitals"), "most": 2}],
            "budgets": [{"name": "privacy", "most": 8000, "owners": [birch], "onlyApproved": true}],
        });
        let facts = facts(&TermsDocument::read(&terms).unwrap(), &members);
        let said: Vec<String> = facts.iter().map(|fact| format!("{}: {}", fact.name, fact.value)).collect();
        let expected = [
            "Parties: “Ada Hospital (aaaaaaaaaaaa)” and “Birch (bbbbbbbbbbbb)” (only they vote; each \
             can stop the contract).",
            "End: The last day is 30 June 2027; the contract expires at midnight UTC, after which clean rooms no \
             longer receive keys.",
            "Release limits: 2 releases of secret “vitals” of “Ada Hospital (aaaaaaaaaaaa)”.",
            "Budgets: “privacy”: 8; protects “Birch (bbbbbbbbbbbb)”; only approved analyses.",
            "moon: {\"full\":true}",
        ];
        assert_eq!(said, expected);
    }
}
