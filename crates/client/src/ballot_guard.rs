//! The check that runs before a member signs a ballot that lets others decrypt its secrets (D63).
//!
//! A new ledger secret decrypts all earlier ones, so a smaller quorum can also read the secrets that the member has
//! already stored or deleted. The deposit gate cannot prevent that afterwards.

use std::pin::Pin;

use protocol::custody::CustodyChain;
use serde::Deserialize;

use crate::{
    Action, Ballot, ClientError, CopyWatch, Result, Service,
    custody::{
        Condition, EVERY_CONTRACT, RiskFinding, changes_membership, proposed_policies, replaced_in, replay_risk,
        rule_risks, unchecked,
    },
    pin::Fork,
};

/// How often the members are read if the custody chain grows in the meantime.
const MAX_ATTEMPTS: u32 = 3;

#[derive(Deserialize)]
struct BallotPayload {
    ballot: String,
}

impl Service {
    /// Returns how a proposal with these actions would let others decrypt the caller's secrets without the caller, by
    /// changing the rules, a policy or the membership. Open proposals for which the caller has voted count as if they
    /// could take effect too. The list is empty for a caller that is not a member.
    ///
    /// # Errors
    /// See [`Self::custody`].
    pub async fn ballot_risks(&self, actions: &[Action]) -> Result<Vec<RiskFinding>> {
        let Ok(me) = self.connection().identity() else {
            return Ok(Vec::new());
        };
        let mut findings = Vec::new();
        if changes_membership(actions) {
            findings = self.membership_risks_on_one_copy(me.id(), actions).await?;
            findings.retain(RiskFinding::is_blocking);
        }
        let chain = if actions.iter().any(|action| action.name == "set_constitution") {
            self.custody().await?.chain
        } else {
            CustodyChain::default()
        };
        findings.extend(rule_risks("this proposal", actions, &chain));
        findings.extend(Box::pin(self.clean_room_risks(actions)).await?);
        Ok(findings)
    }

    /// Returns what a member should know before it votes for these actions, but need not accept: the groups that could
    /// newly decrypt its deposits without it, and the [exposure to copies](Self::copy_exposure) under new terms. A check
    /// that fails becomes a finding too.
    pub async fn ballot_warnings(&self, actions: &[Action]) -> Vec<RiskFinding> {
        let mut findings = Vec::new();
        let Some(me) = self.calling_member() else {
            return findings;
        };
        if changes_membership(actions) {
            match self.membership_risks_on_one_copy(me, actions).await {
                Ok(risks) => findings.extend(risks.into_iter().filter(|risk| !risk.is_blocking())),
                Err(why) => findings.push(unchecked("the groups that could decrypt without you", &why)),
            }
        }
        for action in actions {
            match self.proposed_copy_exposure(action).await {
                Ok(exposure) => findings.extend(exposure),
                Err(why) => findings.push(unchecked("the order of result reviews", &why)),
            }
        }
        findings
    }

    /// Reads everything from the copy of the service whose custody chain the profile follows. An old copy's members could
    /// make a proposal look harmless.
    async fn membership_risks_on_one_copy(&self, me: &str, actions: &[Action]) -> Result<Vec<RiskFinding>> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let custody = self.custody().await?;
            let known = custody.chain.head();
            let watch = CopyWatch::new(known);
            let findings = Box::pin(self.watched(&watch).membership_risks(me, &custody, actions)).await?;
            let Some(reported) = watch.other_copy() else {
                return Ok(findings);
            };
            if attempts == MAX_ATTEMPTS {
                let fork = Fork::OtherCopy { known, reported };
                return Err(ClientError::Forked { fork });
            }
        }
    }

    /// Checks that the caller may vote for a proposal with these actions. Every ballot passes this check when it is
    /// signed, so call it only to fail before the proposal is created.
    ///
    /// # Errors
    /// [`ClientError::Blocked`] unless this handle [accepts](Self::accepting) every
    /// [risk](Self::ballot_risks), or any error that prevents the check.
    pub async fn check_vote_for(&self, actions: &[Action]) -> Result<()> {
        self.require_acceptance(self.ballot_risks(actions).await?)
    }

    /// Checks the JSON `payload` of a ballot that is about to be signed. Any ballot script may be a vote in favour.
    ///
    /// The future is boxed because callers nest it in their own, and the compiler limits the nesting depth of types.
    pub(crate) fn check_ballot<'a>(
        &'a self,
        proposal: &'a str,
        payload: &'a str,
    ) -> Pin<Box<dyn Future<Output = Result<()>> + Send + 'a>> {
        Box::pin(async move {
            let ballot = serde_json::from_str(payload).map(|BallotPayload { ballot }| Ballot::from_script(ballot));
            if matches!(ballot, Ok(Ballot::Reject)) {
                return Ok(());
            }
            let (actions, risks) = self.proposal_risks(proposal).await?;
            let broken = Condition::broken_by(&risks);
            self.require_acceptance(risks)?;
            for condition in broken {
                if condition == Condition::CleanRoom {
                    for (id, _) in proposed_policies(&actions) {
                        self.note_exposure(replaced_in(&actions, id).unwrap_or(id), condition)?;
                    }
                } else {
                    // A copy that applies the vote reveals the ledger secret, which also protects later deposits.
                    self.note_exposure(EVERY_CONTRACT, condition)?;
                }
            }
            Ok(())
        })
    }

    async fn proposal_risks(&self, proposal: &str) -> Result<(Vec<Action>, Vec<RiskFinding>)> {
        let actions = self.proposal_actions(proposal).await?;
        let mut risks = self.ballot_risks(&actions).await?;
        if changes_membership(&actions) {
            risks.extend(replay_risk(&self.custody().await?, proposal, &actions));
        }
        Ok((actions, risks))
    }
}
