//! The members' signatures in a statement: the owners' ballots and the reviewers' decisions.

use std::collections::BTreeSet;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::MemberMessage;
use crypto::{Certificate, cose::Sign1};
use protocol::JsonFields as _;
use serde::Serialize;
use strict_input::json::from_unique_json;

use super::format::StatementError;

/// A member whose approval the job requires.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberApproval {
    pub member_id: String,
    /// Whether the statement contains the member's valid signature. A member's ID is the digest of its first
    /// certificate, so a signature cannot be attributed offline after the member has replaced that certificate.
    pub signed: bool,
}

/// The message that each member of a group must have signed.
pub(super) struct ExpectedMessage {
    /// The message's name in errors.
    pub(super) name: &'static str,
    pub(super) message_type: &'static str,
    /// The fields that the payload must contain.
    pub(super) fields: Vec<(&'static str, String)>,
    pub(super) members: BTreeSet<String>,
}

impl ExpectedMessage {
    /// Verifies every message, and returns the group's members with whether each has signed.
    pub(super) fn verify_all(&self, messages: &[MemberMessage]) -> Result<Vec<MemberApproval>, StatementError> {
        let mut signers = BTreeSet::new();
        for (message, number) in messages.iter().zip(1_usize..) {
            let invalid = |why: &str| StatementError::Mismatch(format!("{} {number} {why}", self.name));
            if !signers.insert(self.signer_of(message).map_err(invalid)?) {
                return Err(invalid("is the second one from the same member"));
            }
        }
        let approval = |member: &String| MemberApproval { member_id: member.clone(), signed: signers.contains(member) };
        Ok(self.members.iter().map(approval).collect())
    }

    /// Returns the ID of the member that signed this message, or a phrase that says why the message is invalid.
    pub(super) fn signer_of(&self, signed: &MemberMessage) -> Result<String, &'static str> {
        let certificate = Certificate::from_pem(&signed.certificate).map_err(|_| "has an invalid certificate")?;
        // Only the certificate's digest counts. Its subject, and the member ID in a renewed certificate, are whatever
        // its creator chose.
        let member = certificate.id();
        if !self.members.contains(&member) {
            return Err("is from a member that the job does not list for this approval");
        }
        let message = STANDARD.decode(&signed.message).map_err(|_| "is not valid base64")?;
        let message = Sign1::from_bytes(&message).map_err(|_| "is not a COSE_Sign1 message")?;
        let verified = certificate.public_key().and_then(|key| message.verify(&key));
        verified.map_err(|_| "does not have a valid signature")?;
        if message.text_header("ccf.gov.msg.type") != Some(self.message_type) {
            return Err("is a message of another type");
        }
        let payload = from_unique_json(message.payload().unwrap_or_default()).map_err(|_| "is not JSON")?;
        let has_field = |(name, value): &(&str, String)| payload.text(name) == Some(value);
        if !self.fields.iter().all(has_field) {
            return Err("is a rejection, or belongs to another job or run");
        }
        Ok(member)
    }
}
