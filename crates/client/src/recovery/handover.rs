//! A member's part in a handover, which is a planned recovery that needs no shares (D81).

use connection::witnesses::key_id;
use protocol::handover::{KeyApproval, ListedSuccessor, Offer, Successors, UpgradeTerms, WaitingSuccessor};

use super::new_key::KeyRequirements;
use crate::{ClientError, NodePolicy, Result, Service, Witnesses, custody::RequiredProof, protection::TrustedPrograms};

impl Service {
    /// Returns the nodes that offer to take over the service. Their evidence has not been verified.
    ///
    /// # Errors
    /// Fails if the request fails.
    pub async fn successors(&self) -> Result<Vec<WaitingSuccessor>> {
        Ok(self.listed_successors().await?.into_iter().map(|listed| listed.waiting).collect())
    }

    pub(super) async fn listed_successors(&self) -> Result<Vec<ListedSuccessor>> {
        let answer = self.connection().get("/node/handover").await?;
        Ok(answer.json::<Successors>("the list of successors")?.successors)
    }

    /// Approves a successor. Once every voting member has done so, it receives the whole ledger.
    ///
    /// # Errors
    /// [`ClientError::NotProven`] if the profile does not trust the successor's program or firmware, or
    /// [`ClientError::Refused`] if the service is not ready to hand over.
    pub async fn approve_successor(&self, offer: &Offer) -> Result<()> {
        self.check_successor(offer, &self.gate_programs()?, self.connection().required()).await?;
        self.sign_successor(offer, None).await
    }

    /// Checks a successor's evidence, program and firmware against what a profile trusts.
    pub(super) async fn check_successor(
        &self,
        offer: &Offer,
        trusted: &TrustedPrograms,
        policy: Option<&NodePolicy>,
    ) -> Result<()> {
        let refusal = |why: String| ClientError::NotProven { url: text_diff::one_line(&offer.url).into_owned(), why };
        let origin = &offer.key.origin;
        if !origin.is_handover() || origin.previous_key != Some(key_id(self.connection().service())?) {
            return Err(refusal("its key was not generated for this service".into()));
        }
        if policy.is_some() && origin.binding.is_none() {
            return Err(refusal("it runs on a machine without a TEE".into()));
        }
        let pinned = Witnesses::of(self).await?.binding;
        let proof = self.gate_profile().map(|(profiles, name)| profiles.required_proof(name, pinned.as_ref(), &[]));
        let chain = match pinned {
            Some(_) => self.custody().await?.chain,
            None => protocol::custody::CustodyChain::default(),
        };
        let requirements = KeyRequirements {
            pinned: pinned.as_ref(),
            chain: &chain,
            pinned_key: &key_id(self.connection().service())?,
            trusted,
            policy,
            proof: proof.transpose()?.unwrap_or(RequiredProof::Pinned),
        };
        requirements.check(Some(&offer.key)).map_err(refusal)
    }

    pub(super) async fn sign_successor(&self, offer: &Offer, terms: Option<&UpgradeTerms>) -> Result<()> {
        // After the handover, the key that it replaces can no longer be approved.
        self.approve_missed_recovery().await;
        self.deliver_withdrawals().await?;
        let approval = KeyApproval { origin: offer.key.origin.clone(), custody: self.custody().await?.head() };
        self.send_approval(&approval, terms).await
    }
}
