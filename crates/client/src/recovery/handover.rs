//! A member's part in a handover, which is a planned recovery that needs no shares (D81).

use protocol::handover::{KeyApproval, Offer, Successors, WaitingSuccessor};

use super::new_key::KeyRequirements;
use crate::{ClientError, Result, Service, Witnesses, custody::RequiredProof, witnesses::key_id};

impl Service {
    /// Returns the nodes that offer to take over the service. Their evidence has not been verified.
    ///
    /// # Errors
    /// Fails if the request fails. An older service has no successors.
    pub async fn successors(&self) -> Result<Vec<WaitingSuccessor>> {
        match self.connection().get("/node/handover").await {
            Err(ClientError::Refused { status: 404, .. }) => Ok(Vec::new()),
            answer => Ok(answer?.json::<Successors>("the list of successors")?.successors),
        }
    }

    /// Approves a successor. Once every voting member has done so, it receives the whole ledger.
    ///
    /// # Errors
    /// [`ClientError::NotProven`] if the profile does not trust the successor's program or firmware, or
    /// [`ClientError::Refused`] if the service is not ready to hand over.
    pub async fn approve_successor(&self, offer: &Offer) -> Result<()> {
        let refusal = |why: String| ClientError::NotProven {
            url: text_diff::one_line(&offer.url).into_owned(),
            why,
        };
        let origin = offer.key.origin.clone();
        if !origin.is_handover() || origin.previous_key != Some(key_id(self.connection().service())?) {
            return Err(refusal("its key was not generated for this service".into()));
        }
        let policy = self.connection().required();
        if policy.is_some() && origin.binding.is_none() {
            return Err(refusal("it runs on a machine without a TEE".into()));
        }
        self.deliver_withdrawals().await?;
        let custody = self.custody().await?.head();
        let pinned = Witnesses::of(self).await?.binding;
        let proof = self
            .gate_profile()
            .map(|(profiles, name)| profiles.required_proof(name, pinned.as_ref(), &[]));
        let requirements = KeyRequirements {
            pinned: pinned.as_ref(),
            trusted: &self.gate_programs()?,
            policy,
            proof: proof.transpose()?.unwrap_or(RequiredProof::Pinned),
        };
        requirements.check(Some(&offer.key)).map_err(refusal)?;
        self.send_approval(&KeyApproval { origin, custody }).await
    }
}
