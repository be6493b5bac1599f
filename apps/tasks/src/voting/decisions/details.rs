//! Loads a proposal's actions, votes, effect and personal data.

use client::{Action, ClientError, Effect, LogEntry, Member, Names, PersonalValue, Proposal, Service, Write};
use itertools::Itertools;

use super::departures::why_removal_needs_own_vote;
use crate::{
    departing_voters,
    voting::check::{has_action, unless_refused},
};

/// Whoever reads a decision, with what it already knows about the service.
#[derive(Clone, Copy)]
pub struct Viewer<'a> {
    pub service: &'a Service,
    /// The viewer's member ID, or `None` for a user.
    pub me: Option<&'a str>,
    pub members: &'a [Member],
    pub names: &'a Names,
    /// Whether cgs knows the constitution. Custom rules can give an action any meaning.
    pub has_shipped_rules: bool,
}

/// Returns the sorted IDs of the members that must approve `actions` under the shipped rules.
pub async fn required_approvers(actions: &[Action], viewer: Viewer<'_>) -> client::Result<Vec<String>> {
    let voters = viewer.members.iter().filter(|member| member.decides()).map(|member| member.id.as_str());
    Ok(viewer.service.deciders(actions).await?.among(voters).into_iter().collect())
}

/// Returns whether an open proposal replaces a node, and does not need all of the `missing` votes (D194).
pub async fn is_majority_enough(
    service: &Service,
    proposal: &str,
    actions: &[Action],
    missing: usize,
) -> client::Result<bool> {
    Ok(has_action(actions, &["remove_node"])
        && can_spare_vote(unless_refused(service.effect(proposal).await)?.as_ref(), missing))
}

/// The preview lists the votes without which the service's own constitution would not accept the proposal.
fn can_spare_vote(effect: Option<&Effect>, missing: usize) -> bool {
    effect.and_then(|effect| effect.waiting_for.as_ref()).is_some_and(|needed| needed.len() < missing)
}

/// A proposal with its actions, votes and effect.
#[derive(Debug)]
pub struct ProposalDetails {
    pub proposal: Proposal,
    pub actions: Vec<Action>,
    /// The effect of accepting the proposal now, or the reason why it is unknown. `None` for a decided proposal.
    pub effect: Option<Result<Effect, String>>,
    /// IDs of the members that must approve an open proposal, or `None` if a custom constitution decides that.
    pub deciders: Option<Vec<String>>,
    /// The proposal's log of signed requests and its decision, newest first.
    pub log: Vec<LogEntry>,
    /// The personal data that the actions refer to by digest.
    pub personal: Vec<PersonalValue>,
    /// Whether the service has refused to supply that data.
    pub hides_personal_data: bool,
    /// Whether the other members' votes are known to suffice for a removal, after the waiting period.
    pub can_remove_after_wait: bool,
}

/// A member's vote on a proposal, whether cast or still missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Voter {
    pub id: String,
    /// `None` if the member has not voted.
    pub vote: Option<bool>,
    pub time: Option<i64>,
    pub reason: Option<String>,
    /// Whether the proposal needs this member's approval.
    pub is_needed: bool,
}

impl ProposalDetails {
    pub async fn load(id: &str, viewer: Viewer<'_>) -> client::Result<Self> {
        Self::from_listed(viewer.service.proposal(id).await?, viewer).await
    }

    /// Fetches the details of a proposal that the caller already has.
    pub async fn from_listed(proposal: Proposal, viewer: Viewer<'_>) -> client::Result<Self> {
        let service = viewer.service;
        let id = &proposal.id;
        let effect = async {
            if !proposal.is_open() {
                return Ok(None);
            }
            match service.effect(id).await {
                Err(ClientError::Refused { status: 401 | 403, .. }) => {
                    Ok(Some(Err("only members can preview the effect".into())))
                }
                Err(refused @ ClientError::Refused { .. }) => Ok(Some(Err(refused.to_string()))),
                effect => effect.map(|effect| Some(Ok(effect))),
            }
        };
        let (actions, log, effect) = tokio::try_join!(service.proposal_actions(id), service.proposal_log(id), effect)?;
        let deciders = async {
            match proposal.is_open() && viewer.has_shipped_rules {
                true => required_approvers(&actions, viewer).await.map(Some),
                false => Ok(None),
            }
        };
        // `personal_data` makes no request if the actions contain no digests.
        let (deciders, personal) = tokio::join!(deciders, service.personal_data(id, &actions));
        let hides_personal_data = matches!(personal, Err(ClientError::Refused { status: 401 | 403, .. }));
        let personal = if hides_personal_data { Vec::new() } else { personal? };
        let leaving = departing_voters(&actions, viewer.members.iter());
        let can_remove_after_wait = proposal.is_open()
            && viewer.has_shipped_rules
            && matches!(why_removal_needs_own_vote(&leaving, viewer).await, Ok(None));
        let deciders = deciders?;
        Ok(Self { proposal, actions, effect, deciders, log, personal, hides_personal_data, can_remove_after_wait })
    }

    /// Returns the proposal's effect, if the service could compute it.
    pub fn known_effect(&self) -> Option<&Effect> {
        self.effect.as_ref()?.as_ref().ok()
    }

    /// Like [`Self::known_effect`], but returns `None` if the proposal would fail.
    pub(super) fn successful_effect(&self) -> Option<&Effect> {
        self.known_effect().filter(|effect| effect.failure.is_none())
    }

    /// Returns the records that an open proposal would change.
    pub fn writes(&self) -> &[Write] {
        self.known_effect().map_or(&[], |effect| &effect.writes)
    }

    pub fn created_at(&self) -> Option<i64> {
        self.log.iter().find(|entry| entry.kind == "proposal")?.time
    }

    /// Returns when the proposal was decided or withdrawn.
    pub fn decided_at(&self) -> Option<i64> {
        self.log.iter().find(|entry| matches!(&*entry.kind, "decision" | "withdrawal"))?.time
    }

    /// Returns the reason that the proposer gave with its vote.
    pub fn reason(&self) -> Option<&str> {
        self.ballot(&self.proposal.proposer_id)?.reason.as_deref()
    }

    /// Returns the members that have voted, in voting order, followed by those whose votes are missing.
    pub fn voters(&self) -> Vec<Voter> {
        let counted = self.known_effect().map(|effect| &effect.votes).or(self.proposal.final_votes.as_ref());
        let voted =
            self.log.iter().rev().filter(|entry| entry.kind == "ballot").filter_map(|entry| entry.by.as_deref());
        let missing = self.missing_voters().unwrap_or_default();
        let others = counted.into_iter().flatten().map(|(id, _)| id).chain(&missing);
        let voter = |id: &str| {
            let entry = self.ballot(id);
            // Only the service's count says what a ballot script means.
            let logged = match entry.and_then(|entry| entry.text.as_deref()) {
                Some("accept") => Some(true),
                Some("reject") => Some(false),
                _ => None,
            };
            Voter {
                id: id.to_owned(),
                vote: counted.and_then(|votes| votes.get(id)).copied().or(logged),
                time: entry.and_then(|entry| entry.time),
                reason: entry.and_then(|entry| entry.reason.clone()),
                is_needed: self.deciders.as_ref().is_none_or(|deciders| deciders.iter().any(|decider| decider == id)),
            }
        };
        voted.chain(others.map(String::as_str)).unique().map(voter).collect()
    }

    /// Returns the members whose votes an open proposal still needs, or `None` if the constitution does not say.
    pub fn missing_voters(&self) -> Option<Vec<String>> {
        let Some(deciders) = &self.deciders else {
            return self.known_effect()?.waiting_for.clone();
        };
        let missing = deciders.iter().filter(|id| self.ballot(id).is_none());
        Some(missing.cloned().collect())
    }

    /// Like [`is_majority_enough`], for the votes of [`Self::missing_voters`].
    pub fn is_majority_enough(&self) -> bool {
        let missing = self.missing_voters().unwrap_or_default();
        has_action(&self.actions, &["remove_node"]) && can_spare_vote(self.known_effect(), missing.len())
    }

    /// Returns whether it is known whose votes an open proposal needs.
    pub fn has_known_deciders(&self) -> bool {
        self.missing_voters().is_some()
    }

    /// Returns whether a member can still vote and its vote could affect the outcome.
    pub fn awaits(&self, member: &Member) -> bool {
        let decides = self.missing_voters().is_none_or(|missing| missing.contains(&member.id));
        self.proposal.is_open() && member.is_active() && self.ballot(&member.id).is_none() && decides
    }

    /// Returns a member's vote, if it has voted.
    pub fn vote_of(&self, member: &str) -> Option<bool> {
        self.voters().into_iter().find(|voter| voter.id == member)?.vote
    }

    /// Returns a member's first ballot. Later ballots do not count.
    pub fn ballot(&self, member: &str) -> Option<&LogEntry> {
        self.log.iter().rfind(|entry| entry.kind == "ballot" && entry.by.as_deref() == Some(member))
    }

    /// Returns the content that a ballot covers.
    pub fn signed_content(&self) -> impl serde::Serialize {
        (&self.proposal.id, &self.actions, &self.personal)
    }

    /// Returns the service state on which the proposal's previewed effect depends, so that a vote can detect that this
    /// state has changed. The values that the proposal would write are excluded, because some contain the time or the
    /// ledger's latest signature.
    pub fn basis(&self) -> impl serde::Serialize {
        let effect = self.known_effect();
        let records = effect.into_iter().flat_map(|effect| &effect.writes);
        let records: Vec<_> = records.map(|write| (&write.table, &write.key, &write.before)).collect();
        (records, effect.map(|effect| (&effect.effects, effect.failure.is_some())))
    }
}

#[cfg(test)]
pub(super) mod tests {
    use client::ProposalState;
    use serde_json::{Value, json};

    use super::*;

    /// Creates an open proposal by member `a`. `effect` overrides fields of the effect preview, and `ballots` lists
    /// `(member, vote, reason)`, oldest first.
    pub(crate) fn details(actions: &Value, effect: &Value, ballots: &[(&str, &str, Option<&str>)]) -> ProposalDetails {
        let mut whole = json!({"proposalId": "p", "wouldBe": "Accepted", "waitingFor": []});
        whole.as_object_mut().unwrap().extend(effect.as_object().unwrap().clone());
        let entry = |(at, (by, vote, reason)): (usize, &(&str, &str, Option<&str>))| {
            let entry =
                json!({"transactionId": "2.1", "kind": "ballot", "by": by, "text": vote, "reason": reason, "time": at});
            serde_json::from_value(entry).unwrap()
        };
        let proposal = json!({"proposalId": "p", "proposalState": "Open", "proposerId": "a", "ballotCount": 0});
        ProposalDetails {
            proposal: serde_json::from_value(proposal).unwrap(),
            actions: serde_json::from_value(actions.clone()).unwrap(),
            effect: Some(Ok(serde_json::from_value(whole).unwrap())),
            deciders: None,
            log: ballots.iter().enumerate().rev().map(entry).collect(),
            personal: Vec::new(),
            hides_personal_data: false,
            can_remove_after_wait: true,
        }
    }

    /// Runs `read` as the member `me`, on a service that is never contacted.
    pub(crate) fn as_member<T>(me: &str, read: impl FnOnce(Viewer<'_>) -> T) -> T {
        let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
        let validity = crypto::issue::Validity { from: 0, days: 1 };
        let certificate = crypto::issue::self_signed(&key, "service", &[], validity).unwrap();
        let service = Service::without_pin(client::Connection::new("https://127.0.0.1:1", certificate, None).unwrap());
        read(Viewer {
            service: &service,
            me: Some(me),
            members: &[],
            names: &Names::default(),
            has_shipped_rules: true,
        })
    }

    fn member(id: &str) -> Member {
        let member = json!({"memberId": id, "certificate": "", "memberData": {}, "recoveryRole": "Participant", "status": "Active"});
        serde_json::from_value(member).unwrap()
    }

    #[test]
    fn first_ballots_are_listed_before_missing_votes() {
        let effect = json!({"votes": {"a": true, "b": false}, "waitingFor": ["c"]});
        let ballots = [("b", "reject", Some("no")), ("a", "accept", None), ("b", "accept", Some("second"))];
        let voters = details(&json!([]), &effect, &ballots).voters();
        let shown: Vec<_> =
            voters.iter().map(|voter| (&*voter.id, voter.vote, voter.time, voter.reason.as_deref())).collect();
        assert_eq!(
            shown,
            [("b", Some(false), Some(0), Some("no")), ("a", Some(true), Some(1), None), ("c", None, None, None)]
        );
    }

    #[test]
    fn ballot_script_means_only_what_the_service_has_counted() {
        let ballots = ["a", "b", "c"].map(|id| (id, "script", None));
        let scripted = details(&json!([]), &json!({"votes": {"a": true, "b": false}}), &ballots);
        assert_eq!(["a", "b", "c"].map(|id| scripted.vote_of(id)), [Some(true), Some(false), None]);
    }

    #[test]
    fn vote_from_non_party_is_not_needed() {
        let mut between_two = details(&json!([]), &json!({}), &[("a", "accept", None), ("c", "accept", None)]);
        between_two.deciders = Some(vec!["a".into(), "b".into()]);
        let voters = between_two.voters();
        let needed: Vec<_> = voters.iter().map(|voter| (&*voter.id, voter.vote, voter.is_needed)).collect();
        assert_eq!(needed, [("a", Some(true), true), ("c", Some(true), false), ("b", None, true)]);
    }

    #[test]
    fn proposal_awaits_only_members_with_missing_votes() {
        let of = |effect: Value| details(&json!([]), &effect, &[("a", "accept", None)]);
        let waits = of(json!({"votes": {"a": true}, "waitingFor": ["b"]}));
        assert_eq!(["a", "b", "c"].map(|id| waits.awaits(&member(id))), [false, true, false]);
        // A custom constitution does not report whose votes are missing.
        assert!(of(json!({"waitingFor": null})).awaits(&member("c")));
        // The service also omits `waitingFor` if many votes are missing. Under the default constitution, the missing
        // voters can then be derived from `deciders`.
        let mut between_two = of(json!({"waitingFor": null}));
        between_two.deciders = Some(vec!["a".into(), "b".into()]);
        assert_eq!(["a", "b", "c"].map(|id| between_two.awaits(&member(id))), [false, true, false]);
        assert_eq!(between_two.missing_voters(), Some(vec!["b".into()]));
        let mut decided = waits;
        decided.proposal.state = ProposalState::Withdrawn;
        assert!(!decided.awaits(&member("b")));
    }

    #[test]
    fn basis_covers_only_state_before_proposal() {
        let basis = |before: u8, after: u8| {
            let writes = json!({"writes": [{"table": "t", "before": before, "after": after, "format": "json"}]});
            json!(details(&json!([]), &writes, &[]).basis())
        };
        assert_eq!(basis(1, 2), basis(1, 3));
        assert_ne!(basis(1, 2), basis(2, 2));
    }
}
