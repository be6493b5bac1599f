//! Describes governance decisions in plain language, including their actions and the members involved.

use std::collections::BTreeMap;

use client::Action;
use governance::{envelope::MessageType, proposals::ProposalInfo, recovery};
use itertools::Itertools;
use kv::{TxId, WriteSet};
use ledger::{entry::Entry, tables};
use protocol::{
    JsonFields as _,
    api::{ProposalState, ScriptFailure},
};
use serde_json::Value;

use crate::{
    compare::key_text,
    decision::{Decision, DecisionTrigger, ReplayBase},
    formatting::{ID_DIGITS, display_time, format_phrase, quoted, quoted_up_to, readable_bytes, short_id, utc},
    records::{json, text, utf8, written_value},
    report::{Detail, Fact, Kind, Member, Witness},
    request::RecordedRequest,
    timeline::Description,
};

/// Maximum number of changed records listed for a proposal.
const MAX_CHANGES: usize = 30;

/// Maximum size of a ballot's reason that the service accepts, in bytes.
const MAX_REASON: usize = 4000;

/// Label of the fact that holds the proposal id of a decision.
pub(crate) const PROPOSAL_ID: &str = "Proposal";

/// Label of the fact that holds the reason given with a ballot.
pub(crate) const BALLOT_REASON: &str = "Reason";

/// Label for the time at which a member signed, according to the signer's own clock.
pub(crate) const SIGNED_AT: &str = "Signed (signer’s clock)";

/// Tables that the service writes with every decision.
const DECISION_TABLES: [&str; 8] = [
    protocol::tables::CUSTODY_TIP,
    tables::COSE_HISTORY,
    tables::COSE_RECENT_PROPOSALS,
    tables::PROPOSALS,
    tables::PROPOSALS_INFO,
    recovery::REQUESTS,
    recovery::SHARE_DIGESTS,
    recovery::SHARE_PROOFS,
];

/// Returns a proposal's raw text, from the transaction if it is written there, and otherwise from the preceding state.
pub(crate) fn proposal_text(base: ReplayBase<'_>, entry: &Entry<'_>, proposal: &str) -> Vec<u8> {
    let here = written_value(entry, tables::PROPOSALS, proposal.as_bytes());
    here.or_else(|| base.record(tables::PROPOSALS, proposal.as_bytes())).map(|text| text.to_vec()).unwrap_or_default()
}

/// Returns the proposal's record, if the transaction writes it.
pub(crate) fn written_proposal_info(entry: &Entry<'_>, proposal: &str) -> Option<ProposalInfo> {
    serde_json::from_slice(entry.public.get(tables::PROPOSALS_INFO, proposal.as_bytes())??).ok()
}

/// Returns the IDs of the members whose final vote on a proposal was `choice`.
pub(crate) fn voters(record: &ProposalInfo, choice: bool) -> impl Iterator<Item = &str> {
    record.final_votes.iter().flatten().filter(move |(_, vote)| **vote == choice).map(|(id, _)| id.as_str())
}

pub(crate) fn describe_decision(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    decision: &Decision,
    members: &Members,
) -> Description {
    let text = proposal_text(base, entry, &decision.proposal);
    let actions = describe_proposal(&text, members);
    let record = written_proposal_info(entry, &decision.proposal);
    let (kind, title) = headline(base, decision, &actions, members);
    let state = record.as_ref().map_or(ProposalState::Open, |record| record.state);
    let mut description = Description::new(kind, format!("{title}{}", outcome(state)));
    description.voter = (kind == Kind::Vote).then(|| members.display_name(&decision.request.member));
    description.fact(PROPOSAL_ID, decision.proposal.clone());
    description.facts.extend(signed_at(&decision.request));
    let reason = decision.request.reason().filter(|_| kind == Kind::Vote);
    description.facts.extend(reason.map(|reason| Fact::new(BALLOT_REASON, quoted_up_to(&reason, MAX_REASON))));
    if let Some(record) = record.as_ref().filter(|record| record.state != ProposalState::Open) {
        description.facts.extend(votes(record, members));
        description.facts.extend(changes(entry));
    }
    if kind == Kind::Proposal {
        description.details.push(Detail::new("Proposal", readable_bytes(&text)));
    }
    if let Some(ballot) = record.as_ref().and_then(|record| record.ballots.get(&decision.request.member))
        && kind == Kind::Vote
    {
        description.details.push(Detail::new("Ballot (a script that returns the vote)", ballot.clone()));
    }
    description.checked = passed_checks(decision, kind);
    description.unchecked = decision.unchecked();
    description.differences.clone_from(&decision.differences);
    description
}

pub(crate) fn signed_at(request: &RecordedRequest) -> Option<Fact> {
    utc(request.signed_at).map(|time| Fact::new(SIGNED_AT, display_time(&time)))
}

fn headline(base: ReplayBase<'_>, decision: &Decision, actions: &str, members: &Members) -> (Kind, String) {
    let who = members.display_name(&decision.request.member);
    if decision.reason == DecisionTrigger::Changed {
        let after = describe_earlier_request(base, &decision.request, members);
        return (Kind::Proposal, format!("The proposal to {actions} was re-evaluated after {who} {after}."));
    }
    match decision.request.kind {
        MessageType::Proposal => (Kind::Proposal, format!("{who} proposed to {actions}.")),
        MessageType::Ballot => {
            let said = match decision.notes.votes.get(&decision.request.member) {
                _ if decision.notes.unable.is_some() => "voted on",
                Some(Some(true)) => "voted for",
                Some(Some(false)) => "voted against",
                _ => "submitted a ballot without a valid vote on",
            };
            (Kind::Vote, format!("{who} {said} the proposal to {actions}."))
        }
        MessageType::Withdrawal => (Kind::Withdrawal, format!("{who} withdrew the proposal to {actions}.")),
        _ => {
            let why = format!("because {who} became an active member");
            (Kind::Proposal, format!("The proposal to {actions} was re-evaluated {why}."))
        }
    }
}

/// Describes in words a member's signed request that a previous transaction recorded, such as
/// `voted on the proposal to …`.
fn describe_earlier_request(base: ReplayBase<'_>, request: &RecordedRequest, members: &Members) -> String {
    let named = || {
        let text = request.proposal().and_then(|id| base.record(tables::PROPOSALS, id.as_bytes()));
        describe_proposal(&text.cloned().unwrap_or_default(), members)
    };
    match request.kind {
        MessageType::Proposal => format!("proposed to {}", describe_proposal(&request.payload(), members)),
        MessageType::Ballot => format!("voted on the proposal to {}", named()),
        MessageType::Withdrawal => format!("withdrew the proposal to {}", named()),
        _ => "acknowledged the service state".into(),
    }
}

fn outcome(state: ProposalState) -> &'static str {
    match state {
        ProposalState::Accepted => " As a result, the proposal was accepted.",
        ProposalState::Rejected => " As a result, the proposal was rejected.",
        ProposalState::Failed => " The proposal was accepted, but could not be applied.",
        ProposalState::Open | ProposalState::Withdrawn | ProposalState::Dropped => "",
    }
}

fn votes(record: &ProposalInfo, members: &Members) -> Vec<Fact> {
    let side = |choice| voters(record, choice).map(|id| members.display_name(id)).join(", ");
    let failures = record.vote_failures.iter().flatten();
    let without =
        |(id, failure): (&String, &ScriptFailure)| format!("{}: {}", members.display_name(id), quoted(&failure.reason));
    let facts = [
        ("Votes for", side(true)),
        ("Votes against", side(false)),
        ("Invalid ballots", failures.map(without).join("; ")),
        ("Failure", record.failure.as_ref().map(|failure| failure.reason.clone()).unwrap_or_default()),
    ];
    facts.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| Fact::new(name, value)).collect()
}

/// Lists the records that a proposal changed, omitting the tables that every decision writes.
fn changes(entry: &Entry<'_>) -> Option<Fact> {
    let tables =
        entry.public.maps().filter(|(name, _)| !DECISION_TABLES.contains(name) && !name.contains(".internal."));
    let changed: Vec<String> = tables
        .flat_map(|(name, writes)| writes.keys().map(move |key| (name, key)))
        .map(|(name, key)| match name.trim_start_matches("public:ccf.gov.") {
            name if key.as_ref() == kv::UNIT_KEY => name.to_owned(),
            name => format!("{name} {}", key_text(key)),
        })
        .collect();
    let more = changed.len().saturating_sub(MAX_CHANGES);
    let mut listed = changed.into_iter().take(MAX_CHANGES).join(", ");
    if more > 0 {
        listed = format!("{listed} and {more} more");
    }
    (!listed.is_empty()).then(|| Fact::new("Changed records", listed))
}

fn passed_checks(decision: &Decision, kind: Kind) -> Vec<String> {
    let mut checked = Vec::new();
    if decision.reason == DecisionTrigger::Changed {
        checked.push(
            "This decision follows from a previous request, which was verified in its own transaction.".to_owned(),
        );
    } else if decision.is_signed {
        checked.push("The request is signed with the certificate that the member held at that time.".to_owned());
    }
    // If a script hit a resource limit, the replay confirms only the consequences of that failure, not the whole
    // decision.
    if decision.is_confirmed() && decision.notes.limits.is_empty() {
        checked.push(match kind {
            Kind::Withdrawal => "The proposal was withdrawn by its proposer.".into(),
            _ => "Replaying the decision under the constitution in force at that time produced the same outcome and \
                 the same changes."
                .into(),
        });
    }
    checked
}

/// Describes a proposal's actions as a verb phrase, such as `agree on the contract “trial” and open the service`.
pub(crate) fn describe_proposal(proposal: &[u8], members: &Members) -> String {
    describe_actions(&parse_actions(proposal), members)
}

/// Returns the contract that each action concerns, or `None` if the action concerns the whole consortium.
pub(crate) fn concerned_contracts(proposal: &[u8]) -> Vec<Option<String>> {
    parse_actions(proposal).iter().map(|action| contract_id_of(action).map(str::to_owned)).collect()
}

/// Parses a proposal's actions leniently, since a custom constitution can accept any shape.
pub(crate) fn parse_actions(proposal: &[u8]) -> Vec<Action> {
    let parse = |action: &Value| Action { name: text(action, "name").to_owned(), args: action.get("args").cloned() };
    json(proposal).list("actions").iter().map(parse).collect()
}

/// Describes actions as a verb phrase.
pub(crate) fn describe_actions(actions: &[Action], members: &Members) -> String {
    if actions.is_empty() {
        return "perform actions that could not be read".into();
    }
    format_phrase(&tasks::request_with(actions, &|id| members.plain_name(id)))
}

/// Returns the contract ID in an action's arguments. This also works for actions defined by a custom constitution.
pub(crate) fn contract_id_of(action: &Action) -> Option<&str> {
    let args = action.args.as_ref()?;
    args.get("contractId").or_else(|| args.get("document")?.get("contractId"))?.as_str()
}

/// All current and former members.
#[derive(Debug, Default)]
pub(crate) struct Members {
    members: BTreeMap<String, Member>,
    /// Member IDs, in the order in which the members joined.
    order: Vec<String>,
}

impl Members {
    /// Applies a transaction's writes to the member list.
    pub(crate) fn update(&mut self, tx_id: TxId, writes: &WriteSet) {
        for (id, value) in writes.map(tables::MEMBERS_INFO).into_iter().flatten() {
            let id = utf8(id);
            let member = self.members.entry(id.clone()).or_insert_with(|| {
                self.order.push(id.clone());
                Member { id, name: None, status: String::new(), since: tx_id.to_string(), witness: None }
            });
            match value {
                Some(value) => {
                    let record = json(value);
                    text(&record, "status").clone_into(&mut member.status);
                    member.name = name(&record);
                }
                None => member.status = "Removed".into(),
            }
        }
    }

    /// Returns whether `id` is a current or former member.
    pub(crate) fn has(&self, id: &str) -> bool {
        self.members.contains_key(id)
    }

    /// Records that the member's signature in transaction `by` covers the Merkle root of all transactions up to
    /// `up_to`.
    pub(crate) fn witness(&mut self, id: &str, up_to: u64, by: TxId) {
        let Some(member) = self.members.get_mut(id) else { return };
        if member.witness.as_ref().is_none_or(|witness| witness.up_to < up_to) {
            member.witness = Some(Witness { up_to, by: by.to_string() });
        }
    }

    /// Returns a member's quoted name and short ID, for use in a sentence.
    pub(crate) fn display_name(&self, id: &str) -> String {
        let short = short_id(id);
        match self.members.get(id).and_then(|member| member.name.as_deref()) {
            Some(name) => format!("{} ({short})", quoted(name)),
            None => short,
        }
    }

    /// Returns a member's name and short ID, without quotation marks.
    pub(crate) fn plain_name(&self, id: &str) -> String {
        let short = id.get(..ID_DIGITS).unwrap_or(id);
        match self.members.get(id).and_then(|member| member.name.as_deref()) {
            Some(name) => format!("{name} ({short})"),
            None => short.to_owned(),
        }
    }

    /// Returns the members in the order in which they joined.
    pub(crate) fn into_members(mut self) -> Vec<Member> {
        self.order.iter().filter_map(|id| self.members.remove(id)).collect()
    }
}

fn name(record: &Value) -> Option<String> {
    protocol::given_name(record.get("member_data")?).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actions_are_described_in_one_sentence() {
        let actions = |text: &str| {
            (describe_proposal(text.as_bytes(), &Members::default()), concerned_contracts(text.as_bytes()))
        };
        let (words, contracts) =
            actions(r#"{"actions":[{"name":"set_contract","args":{"contractId":"t","contract":{}}}]}"#);
        assert_eq!((words.as_str(), contracts), ("agree on the contract “t”", vec![Some("t".into())]));
        let (words, contracts) = actions(
            r#"{"actions":[{"name":"set_member","args":{"member_data":{"identifier":"ada"}}},{"name":"x_y"}]}"#,
        );
        assert_eq!((words.as_str(), contracts), ("admit the member “ada” and run the action “x_y”", vec![None, None]));
        let removal = r#"{"actions":[{"name":"remove_member","args":{"member_id":"0123456789abcdef"}}]}"#;
        assert_eq!(actions(removal).0, "remove the member “0123456789ab”");
        assert_eq!(actions("no").0, "perform actions that could not be read");
    }

    #[test]
    fn action_names_cannot_forge_quotation_marks() {
        let named = r#"{"actions":[{"name":"open the service”, and “Bob” agreed, to “x"}]}"#;
        assert_eq!(
            describe_proposal(named.as_bytes(), &Members::default()),
            "run the action “open the service’, and ’Bob’ agreed, to ’x”"
        );
    }
}
