//! The check that runs before a member signs a ballot that lets others decrypt its secrets (D63).
//!
//! A new ledger secret decrypts all earlier ones, so a smaller quorum can also read the secrets that the member has
//! already stored or deleted. The deposit gate cannot prevent that afterwards.

mod shares;

use std::pin::Pin;

use serde::Deserialize;

use crate::{
    Action, Ballot, ClientError, Names, Result, Service,
    custody::{Concern, RiskFinding, collects_warnings},
    pin::Fork,
    same_copy,
};
use shares::{Exposure, Shares};

/// How often the members are read if the custody chain grows in the meantime.
const MAX_ATTEMPTS: u32 = 3;

#[derive(Deserialize)]
struct BallotPayload {
    ballot: String,
}

impl Service {
    /// Returns how a proposal with these actions would let others decrypt the caller's secrets without the caller: by
    /// the caller's own departure, or because one other member could then decrypt alone. The list is empty for a caller
    /// that is not a member.
    ///
    /// # Errors
    /// See [`Self::service_info`] and [`Self::custody`].
    pub async fn ballot_risks(&self, actions: &[Action]) -> Result<Vec<RiskFinding>> {
        let identity = self.connection().identity().ok();
        let Some(me) = identity.filter(|_| actions.iter().any(shares::is_relevant)) else {
            return Ok(Vec::new());
        };
        let before = self.current_shares().await?;
        let after = before.after(actions);
        let exposure = before.exposure(&after, me.id());
        Ok(Vec::from_iter(exposure.map(|exposure| finding(&exposure, &after))))
    }

    /// Reads the members and the threshold from the copy of the service whose custody chain the profile follows. An old
    /// copy's members could make a proposal look harmless.
    async fn current_shares(&self) -> Result<Shares> {
        let mut attempts = 0;
        loop {
            attempts += 1;
            let custody = self.custody().await?;
            let known = custody.chain.head();
            let reading = async { tokio::try_join!(self.members(), self.service_info()) };
            let (read, other) = same_copy::watch(known, Box::pin(reading)).await;
            let (members, info) = read?;
            let Some(reported) = other else {
                return Ok(Shares {
                    members,
                    threshold: info.configuration.recovery_threshold,
                    // A service without a chain does not report this, so assume the default.
                    threshold_follows: custody.threshold_follows || custody.head().is_none(),
                });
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
    /// For a strict profile, [`ClientError::Blocked`] unless the call runs
    /// [with](crate::custody::with_gate) an acceptance of every [risk](Self::ballot_risks), or any error that prevents
    /// the check. Other callers receive the risks as warnings.
    pub async fn check_vote_for(&self, actions: &[Action]) -> Result<()> {
        match self.ballot_risks(actions).await {
            Err(_) if !self.is_strict()? => Ok(()),
            risks => self.require_acceptance(risks?),
        }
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
            let is_strict = self.is_strict()?;
            if matches!(ballot, Ok(Ballot::Reject)) || !(is_strict || collects_warnings()) {
                return Ok(());
            }
            match self.proposal_actions(proposal).await {
                Err(_) if !is_strict => Ok(()),
                actions => self.check_vote_for(&actions?).await,
            }
        })
    }
}

fn finding(exposure: &Exposure, after: &Shares) -> RiskFinding {
    let names = Names::new(&after.members);
    match exposure {
        Exposure::Departure => {
            let others = after.members.iter().filter(|member| member.decides());
            let others: Vec<&str> = others.map(|member| member.id.as_str()).collect();
            let who = match others.as_slice() {
                [one] => format!("{} alone", names.of(one)),
                _ => "the remaining members".to_owned(),
            };
            let text = format!(
                "once you give up your vote or your recovery share, {who} can decrypt every secret that you have \
                 stored, including deleted secrets. To stop releases and keep your share, withdraw your consent \
                 instead: cgs consent withdraw CONTRACT"
            );
            RiskFinding::caused_by(
                Concern::SoleDecryptor,
                text,
                [format!("departure:{}", others.join(","))],
            )
        }
        Exposure::SoleReaders(readers) => {
            let who: Vec<&str> = readers.iter().map(|id| names.of(id)).collect();
            let text = format!(
                "this proposal lets {} alone decrypt every secret that you have stored, including deleted secrets",
                who.join(" or ")
            );
            let causes = readers.iter().map(|id| format!("ballot:{id}"));
            RiskFinding::caused_by(Concern::SoleDecryptor, text, causes)
        }
    }
}
