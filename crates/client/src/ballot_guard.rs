//! The check that runs before a member signs a ballot that changes the rules or admits a clean room (D63). The deposit
//! gate cannot undo such a vote afterwards.

use std::pin::Pin;

use protocol::custody::CustodyChain;
use serde::Deserialize;

use crate::{
    Action, Ballot, Result, Service,
    custody::{EVERY_CONTRACT, Exposure, RiskFinding, proposed_policies, replaced_in, rule_risks},
};

#[derive(Deserialize)]
struct BallotPayload {
    ballot: String,
}

impl Service {
    /// Returns how a proposal with these actions would expose the caller's secrets, by changing the rules or a policy. The
    /// list is empty for a caller that is not a member.
    ///
    /// # Errors
    /// See [`Self::custody`].
    pub async fn ballot_risks(&self, actions: &[Action]) -> Result<Vec<RiskFinding>> {
        if self.calling_member().is_none() {
            return Ok(Vec::new());
        }
        let chain = if actions.iter().any(|action| action.name == "set_constitution") {
            self.custody().await?.chain
        } else {
            CustodyChain::default()
        };
        let mut findings = rule_risks("this proposal", actions, &chain);
        findings.extend(Box::pin(self.clean_room_risks(actions)).await?);
        Ok(findings)
    }

    /// Checks that the caller may vote for a proposal with these actions. Every ballot passes this check when it is
    /// signed, so call it only to fail before the proposal is created.
    ///
    /// # Errors
    /// [`Blocked`](crate::ClientError::Blocked) unless this handle [accepts](Self::accepting) every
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
            let actions = self.proposal_actions(proposal).await?;
            let risks = self.ballot_risks(&actions).await?;
            let broken = Exposure::caused_by(&risks);
            self.require_acceptance(risks)?;
            for condition in broken {
                if condition == Exposure::CleanRoom {
                    for (id, _) in proposed_policies(&actions) {
                        self.note_exposure(replaced_in(&actions, id).unwrap_or(id), condition)?;
                    }
                } else {
                    // A copy can apply the vote, which the host need never show.
                    self.note_exposure(EVERY_CONTRACT, condition)?;
                }
            }
            Ok(())
        })
    }
}
