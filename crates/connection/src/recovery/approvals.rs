//! Verifies the origin of the key that a recovery or handover introduced, and the members' approvals of it (D82).

use attestation::Proven;
use base64::prelude::*;
use crypto::{Certificate, cose::Sign1};
use protocol::{
    custody::{AttestedOrigin, Binding},
    handover::{APPROVAL_TYPE, KeyApproval},
};
use strict_input::visible::one_line;

use super::Recovery;
use crate::{Witness, Witnesses, witnesses::key_id};

pub const NOT_BOUND: &str = "its new key is not bound to a program, although the previous key was";

pub fn verify_evidence(key: &AttestedOrigin) -> Result<Option<Proven>, String> {
    key_origin::verify(key).map_err(|why| format!("the origin of its new key is invalid, because {}", one_line(&why)))
}

impl Recovery {
    /// Returns the origin of the new key, if it has one, after checking that it specifies both identities.
    pub fn linked_key(&self) -> Result<Option<&AttestedOrigin>, String> {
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

    pub fn binding(&self) -> Option<&Binding> {
        self.key.as_ref()?.origin.binding.as_ref()
    }

    /// Returns the known voters that approved the new key, who must be a majority.
    pub fn verify_approvals<'a>(&self, witnesses: &'a Witnesses) -> Result<Vec<&'a Witness>, String> {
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
            "only {} of the {} voting members have approved its new key, and a majority must do so by taking part in \
             the recovery. Missing: {}",
            signers.len(),
            signers.len() + others.len(),
            one_line(&names.join(", "))
        ))
    }

    /// Returns the message in which a member approved the new key, if `certificate` verifies it.
    pub fn approval_by(&self, member: &str, certificate: &Certificate) -> Option<Sign1> {
        let message = verified_message(self.approvals.get(member)?, APPROVAL_TYPE, certificate)?;
        let approval: KeyApproval = serde_json::from_slice(message.payload()?).ok()?;
        (approval.origin == self.key.as_ref()?.origin).then_some(message)
    }
}

/// Returns a base64-encoded request if it has the type `kind` and the key of `certificate` has signed it.
pub fn verified_message(request: &str, kind: &str, certificate: &Certificate) -> Option<Sign1> {
    let message = Sign1::from_bytes(&BASE64_STANDARD.decode(request).ok()?).ok()?;
    message.verify(&certificate.public_key().ok()?).ok()?;
    (message.text_header("ccf.gov.msg.type") == Some(kind)).then_some(message)
}
