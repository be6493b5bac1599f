//! Checks the origin of the key that a recovery or handover introduced, and the members' approvals of it (D82).

use attestation::Proven;
use base64::prelude::*;
use crypto::{Certificate, cose::Sign1};
use key_origin::{Admission, BASELINE};
use protocol::{
    custody::{AttestedOrigin, Binding, CustodyChain, CustodyEvent},
    handover::{APPROVAL_TYPE, KeyApproval, UpgradeTerms},
};
use text_diff::one_line;

use super::Recovery;
use crate::{
    API_VERSION, Body, NodePolicy, Result, Service, Witness, Witnesses,
    custody::{RequiredProof, is_trusted},
    protection::TrustedPrograms,
    witnesses::key_id,
};

pub(super) const NOT_BOUND: &str = "its new key is not bound to a program, although the previous key was";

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

pub(super) fn verify_evidence(key: &AttestedOrigin) -> Result<Option<Proven>, String> {
    key_origin::verify(key).map_err(|why| format!("the origin of its new key is invalid, because {}", one_line(&why)))
}

impl Recovery {
    /// Returns the origin of the new key, if it has one, after checking that it specifies both identities.
    pub(super) fn linked_key(&self) -> Result<Option<&AttestedOrigin>, String> {
        let Some(key) = &self.key else { return Ok(None) };
        let id = |pem: &str| key_id(&Certificate::from_pem(pem).ok()?).ok();
        let is_linked = key.origin.previous_key.is_some()
            && key.origin.previous_key == id(&self.previous_service_identity)
            && Some(&key.origin.service_key) == id(&self.service_identity).as_ref();
        if is_linked {
            Ok(Some(key))
        } else {
            Err(format!("the origin in recovery {} describes other keys", self.recovery))
        }
    }

    pub(super) fn binding(&self) -> Option<&Binding> {
        self.key.as_ref()?.origin.binding.as_ref()
    }

    /// Returns the known voters that approved the new key, who must be a majority.
    pub(super) fn verify_approvals<'a>(&self, witnesses: &'a Witnesses) -> Result<Vec<&'a Witness>, String> {
        let key = self.linked_key()?.ok_or(NOT_BOUND)?;
        if verify_evidence(key)?.is_none() && witnesses.binding.is_some() {
            return Err(NOT_BOUND.into());
        }
        let has_approved = |voter: &&Witness| {
            Certificate::from_pem(&voter.certificate)
                .is_ok_and(|certificate| self.approval_by(&voter.id, &certificate).is_some())
        };
        let (signers, others): (Vec<_>, Vec<_>) =
            witnesses.members.iter().filter(|member| member.is_counted).partition(has_approved);
        if signers.len() > others.len() {
            return Ok(signers);
        }
        let names: Vec<&str> = others.iter().map(|voter| voter.label()).collect();
        Err(format!(
            "only {} of the {} voting members have approved its new key, and a majority must do so with `cgs member \
             recover`. Missing: {}",
            signers.len(),
            signers.len() + others.len(),
            one_line(&names.join(", "))
        ))
    }

    /// Returns the message in which a member approved the new key, if `certificate` verifies it.
    pub(super) fn approval_by(&self, member: &str, certificate: &Certificate) -> Option<Sign1> {
        let message = verified_message(self.approvals.get(member)?, APPROVAL_TYPE, certificate)?;
        let approval: KeyApproval = serde_json::from_slice(message.payload()?).ok()?;
        (approval.origin == self.key.as_ref()?.origin).then_some(message)
    }
}

/// Returns a base64-encoded request if it has the type `kind` and the key of `certificate` has signed it.
pub(super) fn verified_message(request: &str, kind: &str, certificate: &Certificate) -> Option<Sign1> {
    let message = Sign1::from_bytes(&BASE64_STANDARD.decode(request).ok()?).ok()?;
    message.verify(&certificate.public_key().ok()?).ok()?;
    (message.text_header("ccf.gov.msg.type") == Some(kind)).then_some(message)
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
