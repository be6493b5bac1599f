//! Signed member requests that have been authenticated.

use bytes::Bytes;
use handler::{ApiError, Result};
use protocol::{api::SigningRole, codes};

/// Maximum `created_at` of a proposal, in Unix seconds. This is the largest ten-digit value.
pub const MAX_CREATED_AT: i64 = 9_999_999_999;

/// The type of a request (header `ccf.gov.msg.type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageType {
    /// The payload is a proposal.
    Proposal,
    /// The payload is `{"ballot":"<script>"}`.
    Ballot,
    /// Withdraws a proposal. The payload is ignored.
    Withdrawal,
    /// Requests the state digest that the member is to acknowledge. The payload is ignored.
    StateDigest,
    /// The payload is `{"stateDigest":"<hex>"}`.
    Ack,
    /// The payload is `{"share":"<base64>"}`.
    RecoveryShare,
    /// Proves, in a recovery drill, that the member can decrypt its recovery share. The payload is `{"proof":"<hex>"}`.
    Rehearsal,
    /// The payload is a [`KeyApproval`](protocol::handover::KeyApproval).
    ServiceKey,
    /// The payload is a statement about a service restart.
    Resume,
    /// The payload is a new certificate, signed with that certificate's key ([`renew`](crate::member_keys::renew)).
    Certificate,
    /// The payload is a spare key, signed with that same key ([`set_spare_key`](crate::member_keys::set_spare_key)).
    SpareKey,
}

impl MessageType {
    /// Returns the value of the `ccf.gov.msg.type` header for this type.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Proposal => "proposal",
            Self::Ballot => "ballot",
            Self::Withdrawal => "withdrawal",
            Self::StateDigest => "state_digest",
            Self::Ack => "ack",
            Self::RecoveryShare => "recovery_share",
            Self::Rehearsal => "recovery_rehearsal",
            Self::ServiceKey => protocol::handover::APPROVAL_TYPE,
            Self::Resume => "resume",
            Self::Certificate => "certificate",
            Self::SpareKey => "spare_key",
        }
    }

    /// Returns whether a member's spare key may sign a request of this type.
    pub(super) fn allows_spare_key(self) -> bool {
        matches!(self, Self::Certificate | Self::SpareKey)
    }

    /// Returns the maximum payload size, in bytes. Even ignored payloads are limited, because the ledger stores every
    /// payload in full.
    pub fn max_payload_bytes(self) -> usize {
        match self {
            Self::Proposal => 2 << 20,
            Self::Ballot => 256 << 10,
            Self::Certificate => 32 << 10,
            Self::Withdrawal
            | Self::StateDigest
            | Self::Ack
            | Self::RecoveryShare
            | Self::Rehearsal
            | Self::ServiceKey
            | Self::Resume
            | Self::SpareKey => 4 << 10,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedRequest {
    pub member_id: String,
    /// The member key that signed the request. A spare key can only sign changes to the member's keys.
    pub signed_by: SigningRole,
    pub msg_type: MessageType,
    /// The signing time claimed by the signer, in Unix seconds. Never negative.
    pub created_at: i64,
    /// The proposal ID from the protected header, if any.
    pub proposal_id: Option<String>,
    pub payload: Bytes,
    /// The ECDSA signature, encoded as r ‖ s.
    pub signature: Vec<u8>,
    /// The complete encoded COSE_Sign1 message.
    pub raw: Bytes,
}

impl SignedRequest {
    /// Checks that `member_id`, taken from the request path, is the member that signed the request.
    pub(crate) fn check_signer(&self, member_id: &str) -> Result {
        if self.member_id == member_id {
            return Ok(());
        }
        let message = format!(
            "Member ID from path parameter (m[{member_id}]) does not match member ID from body signature (m[{}]).",
            self.member_id
        );
        Err(ApiError::bad_request(codes::INVALID_AUTHENTICATION_INFO, message))
    }
}
