//! Loads everything that pages show about a proposal: its actions, votes, effect and personal data.

use client::{Action, ClientError, Effect, LogEntry, Member, PersonalValue, PersonalValueState, Proposal, Write};

use super::deciders::{self, Electorate};
use crate::state::Site;

/// A proposal with its actions, votes and effect.
#[derive(Debug)]
pub(crate) struct ProposalDetails {
    pub(crate) proposal: Proposal,
    pub(crate) actions: Vec<Action>,
    /// The effect of accepting the proposal now, or the reason why it is unknown. `None` for a decided proposal.
    pub(crate) effect: Option<Result<Effect, String>>,
    /// IDs of the members that must approve an open proposal, or `None` if a custom constitution decides that.
    deciders: Option<Vec<String>>,
    /// The proposal's log of signed requests and its decision, newest first.
    log: Vec<LogEntry>,
    /// The personal data that the actions refer to by digest.
    pub(crate) personal: Vec<PersonalValue>,
}

/// The parts of a proposal's details that need further requests to the service, such as its actions, log and personal
/// data.
struct ProposalExtras {
    actions: Vec<Action>,
    log: Vec<LogEntry>,
    personal: Vec<PersonalValue>,
    deciders: Option<Vec<String>>,
}

/// A member's vote on a proposal, whether cast or still missing.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Voter {
    pub(crate) id: String,
    /// `None` if the member has not voted.
    pub(crate) vote: Option<bool>,
    pub(crate) time: Option<i64>,
    pub(crate) reason: Option<String>,
    /// Whether the proposal needs this member's approval.
    pub(crate) is_needed: bool,
}

impl ProposalDetails {
    /// Fetches a proposal and its details by ID.
    pub(crate) async fn load(site: &Site, electorate: &Electorate<'_>, id: &str) -> client::Result<Self> {
        let service = electorate.service();
        let (proposal, effect, rest) =
            tokio::join!(service.proposal(id), service.effect(id), Self::load_extras(site, electorate, id));
        Self::new(proposal?, Some(effect), rest?)
    }

    /// Fetches the details of a proposal that the service has already listed, which takes fewer requests than
    /// [`Self::load`].
    pub(crate) async fn from_listed(
        site: &Site,
        electorate: &Electorate<'_>,
        proposal: Proposal,
    ) -> client::Result<Self> {
        let (effect, rest) = tokio::join!(
            async { if proposal.is_open() { Some(electorate.service().effect(&proposal.id).await) } else { None } },
            Self::load_extras(site, electorate, &proposal.id)
        );
        Self::new(proposal, effect, rest?)
    }

    async fn load_extras(site: &Site, electorate: &Electorate<'_>, id: &str) -> client::Result<ProposalExtras> {
        let service = electorate.service();
        let (actions, log) = tokio::join!(service.proposal_actions(id), service.proposal_log(id));
        let actions = actions?;
        let log = log?;
        let is_decided = log.iter().any(|entry| entry.kind == "decision" || entry.kind == "withdrawal");
        let deciders = async {
            if is_decided || !site.has_default_constitution(service).await? {
                return Ok(None);
            }
            deciders::required_approvers(&actions, electorate).await.map(Some)
        };
        // `personal_data` makes no request if the actions contain no digests.
        let (deciders, personal) = tokio::join!(deciders, service.personal_data(id, &actions));
        let personal = match personal {
            Err(ClientError::Refused { status: 401 | 403, .. }) => Vec::new(),
            values => values?,
        };
        Ok(ProposalExtras { deciders: deciders?, actions, log, personal })
    }

    fn new(proposal: Proposal, effect: Option<client::Result<Effect>>, rest: ProposalExtras) -> client::Result<Self> {
        let ProposalExtras { actions, log, personal, deciders } = rest;
        let effect = match effect.filter(|_| proposal.is_open()) {
            None => None,
            Some(Ok(effect)) => Some(Ok(effect)),
            Some(Err(ClientError::Refused { status: 401 | 403, .. })) => {
                Some(Err("Only members can see this information.".into()))
            }
            Some(Err(refused @ ClientError::Refused { .. })) => Some(Err(refused.to_string())),
            Some(Err(other)) => return Err(other),
        };
        Ok(Self { deciders: deciders.filter(|_| proposal.is_open()), proposal, actions, effect, log, personal })
    }

    /// Returns the proposal's effect, if the service could compute it.
    pub(crate) fn known_effect(&self) -> Option<&Effect> {
        self.effect.as_ref()?.as_ref().ok()
    }

    /// Returns the records that an open proposal would change.
    pub(crate) fn writes(&self) -> &[Write] {
        self.known_effect().map_or(&[], |effect| &effect.writes)
    }

    pub(crate) fn created_at(&self) -> Option<i64> {
        self.log.iter().find(|entry| entry.kind == "proposal")?.time
    }

    /// Returns when the proposal was decided or withdrawn.
    pub(crate) fn decided_at(&self) -> Option<i64> {
        self.log.iter().find(|entry| matches!(entry.kind.as_str(), "decision" | "withdrawal"))?.time
    }

    /// Returns the reason that the proposer gave with its vote.
    pub(crate) fn reason(&self) -> Option<&str> {
        self.ballot(&self.proposal.proposer_id)?.reason.as_deref()
    }

    /// Returns the members that have voted, in voting order, followed by those whose votes are missing.
    pub(crate) fn voters(&self) -> Vec<Voter> {
        let counted = self.known_effect().map(|effect| &effect.votes).or(self.proposal.final_votes.as_ref());
        let voted =
            self.log.iter().rev().filter(|entry| entry.kind == "ballot").filter_map(|entry| entry.by.as_deref());
        let mut voters: Vec<Voter> = Vec::new();
        for id in voted.chain(counted.into_iter().flatten().map(|(id, _)| id.as_str())) {
            if voters.iter().any(|voter| voter.id == id) {
                continue;
            }
            let entry = self.ballot(id);
            let logged = entry.and_then(|entry| entry.text.as_deref()).map(|text| text == "accept");
            voters.push(Voter {
                id: id.to_owned(),
                vote: counted.and_then(|votes| votes.get(id)).copied().or(logged),
                time: entry.and_then(|entry| entry.time),
                reason: entry.and_then(|entry| entry.reason.clone()),
                is_needed: self.deciders.as_ref().is_none_or(|deciders| deciders.iter().any(|decider| decider == id)),
            });
        }
        let missing = self.missing_voters().unwrap_or_default().into_iter();
        let missing: Vec<Voter> = missing
            .filter(|id| voters.iter().all(|voter| voter.id != *id))
            .map(|id| Voter { id, vote: None, time: None, reason: None, is_needed: true })
            .collect();
        voters.extend(missing);
        voters
    }

    /// Returns the members whose votes an open proposal still needs, or `None` if the constitution does not say.
    pub(crate) fn missing_voters(&self) -> Option<Vec<String>> {
        let Some(deciders) = &self.deciders else {
            return self.known_effect()?.waiting_for.clone();
        };
        let missing = deciders.iter().filter(|id| self.ballot(id).is_none());
        Some(missing.cloned().collect())
    }

    /// Returns whether it is known whose votes an open proposal needs.
    pub(crate) fn has_known_deciders(&self) -> bool {
        self.missing_voters().is_some()
    }

    /// Returns whether a member can still vote and its vote could affect the outcome.
    pub(crate) fn awaits(&self, member: &Member) -> bool {
        let decides = self.missing_voters().is_none_or(|missing| missing.contains(&member.id));
        self.proposal.is_open() && member.is_active() && self.ballot(&member.id).is_none() && decides
    }

    /// Returns a member's vote, if it has voted.
    pub(crate) fn vote_of(&self, member: &str) -> Option<bool> {
        let logged = self.ballot(member).map(|ballot| ballot.text.as_deref() != Some("reject"));
        // The service's log may not contain the ballot yet, so fall back to the final votes stored with the proposal.
        logged.or_else(|| self.proposal.final_votes.as_ref()?.get(member).copied())
    }

    /// Returns a member's first ballot. Later ballots do not count.
    fn ballot(&self, member: &str) -> Option<&LogEntry> {
        self.log.iter().rfind(|entry| entry.kind == "ballot" && entry.by.as_deref() == Some(member))
    }

    /// Returns the content that a ballot covers, for hashing with [`crate::form::seen`].
    pub(crate) fn signed_content(&self) -> impl serde::Serialize {
        (&self.proposal.id, &self.actions, &self.personal)
    }

    /// Returns the service state on which the proposal's previewed effect depends, so that a vote can detect that this
    /// state has changed. The values that the proposal would write are excluded, because some contain the time or the
    /// ledger's latest signature.
    pub(crate) fn basis(&self) -> impl serde::Serialize {
        let effect = self.known_effect();
        let records = effect.into_iter().flat_map(|effect| &effect.writes);
        let records: Vec<_> = records.map(|write| (&write.table, &write.key, &write.before)).collect();
        (records, effect.map(|effect| (&effect.effects, effect.failure.is_some())))
    }

    /// Returns an error message unless the service returned every personal value that the proposer signed.
    pub(crate) fn personal_data_error(&self) -> Option<String> {
        let unknown = self.personal.iter().find(|value| value.state != PersonalValueState::Verified)?;
        let name = format!("{} of {} {}", unknown.field, unknown.kind, unknown.id);
        Some(match unknown.state {
            PersonalValueState::Forged => {
                format!("The {name} that the service returned does not match what the proposer signed.")
            }
            _ => format!("The service does not have the {name}, so the person cannot be identified."),
        })
    }
}

#[cfg(test)]
pub(crate) mod tests {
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
        }
    }

    fn member(id: &str) -> Member {
        let member =
            json!({"memberId": id, "certificate": "", "memberData": {}, "recoveryRole": "", "status": "Active"});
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
        decided.proposal.state = "Withdrawn".into();
        assert!(!decided.awaits(&member("b")));
    }

    #[test]
    fn basis_covers_only_state_before_proposal() {
        let basis = |before: u8, after: u8| {
            let writes = json!({"writes": [{"table": "t", "before": before, "after": after, "format": "json"}]});
            crate::form::seen(&details(&json!([]), &writes, &[]).basis())
        };
        assert_eq!(basis(1, 2), basis(1, 3));
        assert_ne!(basis(1, 2), basis(2, 2));
    }

    #[test]
    fn missing_or_forged_personal_data_is_reported() {
        let mut details = details(&json!([]), &json!({}), &[]);
        let value = |state: &str| {
            let value = json!({"digest": "d", "kind": "invitation", "id": "analyst", "field": "email", "state": state});
            vec![serde_json::from_value(value).unwrap()]
        };
        details.personal = value("verified");
        assert_eq!(details.personal_data_error(), None);
        for (state, says) in [
            ("missing", "does not have the email of invitation analyst"),
            ("forged", "does not match what the proposer signed"),
        ] {
            details.personal = value(state);
            assert!(details.personal_data_error().unwrap().contains(says));
        }
    }
}
