//! Open proposals that a rejection has ruled out. The constitution closes only some kinds of proposal at the first vote
//! against them, and leaves the others open until they are withdrawn.

use protocol::{Deciders, JsonFields as _};

use super::{InboxItem, InboxKind};
use crate::{Action, Effect, LogEntry, Member, Names, ProposalState, Service};

impl Service {
    /// Returns the vote against an open proposal that keeps it from being accepted, however the others vote. Makes no
    /// request if the proposal's `log` has no vote against it. If in doubt, returns `None`, which hides no vote.
    pub async fn blocking_ballot<'a>(
        &self,
        proposal: &str,
        actions: &[Action],
        log: &'a [LogEntry],
        members: &[Member],
    ) -> Option<&'a LogEntry> {
        log.iter().find(|entry| is_vote_against(entry))?;
        let (effect, deciders) = tokio::try_join!(self.effect(proposal), self.deciders(actions)).ok()?;
        find_blocking(actions, log, members, (&effect, &deciders))
    }

    /// Settles an item about a proposal that a member opposes. The proposer is told if the proposal is ruled out, and
    /// the other members are asked to vote if it is not.
    pub(super) async fn settle_opposed(&self, item: InboxItem, members: &[Member], names: &Names) -> Option<InboxItem> {
        let (actions, log) =
            tokio::try_join!(self.proposal_actions(&item.id), self.proposal_log(&item.id)).unwrap_or_default();
        let Some(ballot) = self.blocking_ballot(&item.id, &actions, &log, members).await else {
            return (item.kind == InboxKind::Proposal).then_some(item);
        };
        let by_name = ballot.by.as_deref().map(|by| names.of(by).to_owned());
        let mut item = InboxItem { by: ballot.by.clone(), by_name, since: ballot.time, ..item };
        item.set_reason(ballot.reason.as_deref());
        (item.kind == InboxKind::ProposalRejection).then_some(item)
    }
}

fn is_vote_against(entry: &LogEntry) -> bool {
    entry.kind == "ballot" && entry.text.as_deref() == Some("reject")
}

fn find_blocking<'a>(
    actions: &[Action],
    log: &'a [LogEntry],
    members: &[Member],
    (effect, deciders): (&Effect, &Deciders),
) -> Option<&'a LogEntry> {
    // The preview runs the service's own constitution, which can be content with a majority.
    if !matches!(effect.would_be, ProposalState::Open | ProposalState::Rejected) {
        return None;
    }
    // A preview also stays open during a waiting period, after which a member is removed against its will.
    let removals = actions.iter().filter(|action| action.name == "remove_member");
    let leaving: Vec<&str> = removals.filter_map(|action| action.args.as_ref()?.text("member_id")).collect();
    let is_needed = |id: &str| {
        deciders.includes(id) && !leaving.contains(&id) && members.iter().any(|one| one.id == id && one.decides())
    };
    log.iter().rfind(|entry| is_vote_against(entry) && entry.by.as_deref().is_some_and(is_needed))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::types;

    #[test]
    fn only_a_needed_vote_rules_a_proposal_out() {
        let members = [
            types::member("ada", "Active", json!({})),
            types::member("birch", "Active", json!({})),
            types::member("operator", "Active", json!({"isOperator": true})),
        ];
        let is_blocked = |by: &str, (name, args): (&str, Value), would_be: &str, consortium: bool| {
            let log = json!([{"transactionId": "2.9", "kind": "ballot", "text": "reject", "by": by}]);
            let log: Vec<LogEntry> = serde_json::from_value(log).unwrap();
            let effect = serde_json::from_value(json!({"proposalId": "p", "wouldBe": would_be})).unwrap();
            let deciders = Deciders { consortium, parties: ["birch".to_owned()].into() };
            find_blocking(&[Action::new(name, args)], &log, &members, (&effect, &deciders)).is_some()
        };
        let admission = || ("set_member", json!({}));
        let removal = || ("remove_member", json!({"member_id": "ada"}));
        assert!(is_blocked("ada", admission(), "Open", true));
        assert!(!is_blocked("ada", admission(), "Accepted", true), "a custom constitution needs only a majority");
        assert!(!is_blocked("ada", admission(), "Open", false), "ada is not a party");
        assert!(!is_blocked("operator", admission(), "Open", true));
        assert!(!is_blocked("ada", removal(), "Open", true));
        assert!(is_blocked("birch", removal(), "Open", true));
    }
}
