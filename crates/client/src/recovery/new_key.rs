//! Checks the key that a recovery or handover introduced, before a member approves it (D82).

use connection::recovery::{NOT_BOUND, verify_evidence};
use key_origin::{Admission, BASELINE};
use protocol::{
    custody::{AttestedOrigin, Binding, CustodyChain, CustodyEvent},
    handover::{APPROVAL_TYPE, KeyApproval, UpgradeTerms},
};
use text_diff::one_line;

use crate::{
    API_VERSION, Body, NodePolicy, Result, Service,
    custody::{RequiredProof, is_trusted},
    protection::TrustedPrograms,
};

/// What a member requires of a key before it approves the key or sends its recovery share.
pub(crate) struct KeyRequirements<'a> {
    /// The binding of the key that the member has used so far.
    pub(crate) pinned: Option<&'a Binding>,
    /// A custody chain that may hold the origin of that key. The origin's evidence shows which flaws the key tolerates.
    pub(crate) chain: &'a CustodyChain,
    /// The ID of that key.
    pub(crate) pinned_key: &'a str,
    pub(crate) trusted: &'a TrustedPrograms,
    pub(crate) policy: Option<&'a NodePolicy>,
    pub(crate) proof: RequiredProof,
}

impl KeyRequirements<'_> {
    /// Checks a new key's evidence, program and firmware.
    ///
    /// # Errors
    /// Describes the failed check, as a clause about the node.
    pub(crate) fn check(&self, key: Option<&AttestedOrigin>) -> Result<(), String> {
        let proven = key.map(verify_evidence).transpose()?.flatten();
        let Some((binding, proven)) = key.and_then(|key| key.origin.binding.as_ref()).zip(proven) else {
            return if self.pinned.is_some() { Err(NOT_BOUND.into()) } else { Ok(()) };
        };
        let program = &binding.program;
        let meets_policy = self.policy.map(|policy| matches!(policy.check(&proven), Ok(Ok(()))));
        // The service or its founder may have supplied both the pinned program and the policy.
        let is_familiar = |pinned: &Binding| {
            let is_expected = !is_trusted(&pinned.program, self.trusted) && meets_policy == Some(true);
            pinned.program.admits(program) || is_expected
        };
        let is_known = is_trusted(program, self.trusted)
            || (self.proof == RequiredProof::Pinned && self.pinned.is_none_or(is_familiar));
        if !is_known || meets_policy == Some(false) {
            return Err(format!("its new key is bound to {program}, which your profile does not trust"));
        }
        let Some(pinned) = self.pinned else { return Ok(()) };
        let origin = self.chain.entries().iter().find_map(|entry| match &entry.event {
            CustodyEvent::Origin(attested) if attested.origin.service_key == self.pinned_key => Some(attested),
            _ => None,
        });
        let shown = origin.and_then(|origin| key_origin::verify(origin).ok().flatten());
        let admission = |binding, proven| Admission::new(binding, proven, Some(&BASELINE.date));
        let checked = check_no_downgrade(&admission(pinned, shown.as_ref()), &admission(binding, Some(&proven)));
        checked.map_err(|why| format!("its new key can reach {}", one_line(&why)))
    }
}

/// Describes the machines that only the new key admits.
pub(super) fn check_no_downgrade(previous: &Admission, new: &Admission) -> Result<(), String> {
    let checked = previous.check_next(new);
    checked.map_err(|added| format!("machines that are exposed to {added}, but the previous key could not"))
}

impl Service {
    /// Signs and sends an approval, which the caller must have checked against the [`KeyRequirements`].
    pub(super) async fn send_approval(&self, approval: &KeyApproval, terms: Option<&UpgradeTerms>) -> Result<()> {
        let identity = self.connection().identity()?;
        let payload = serde_json::json!(approval).to_string();
        let terms = terms.map(|terms| serde_json::json!(terms).to_string());
        let message =
            identity.sign_with_headers(APPROVAL_TYPE, None, None, None, terms.as_deref(), payload.as_bytes()).await?;
        let path = format!("/gov/recovery/members/{}:approve?{API_VERSION}", identity.id());
        self.connection().post(&path, Body::Cose(message)).await.map(drop)
    }
}
