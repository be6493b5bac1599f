//! Signed requests of members, once they are authenticated.

use bytes::Bytes;
use handler::{ApiError, Result};

use crate::member_keys::SigningRole;

/// The largest `created_at` of a proposal, in seconds since 1970: ten digits.
pub const MAX_CREATED_AT: i64 = 9_999_999_999;

/// The type of a request (header `ccf.gov.msg.type`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageType {
    /// The payload is a proposal.
    Proposal,
    /// The payload is `{"ballot":"<script>"}`.
    Ballot,
    /// The payload is ignored.
    Withdrawal,
    /// The payload is ignored.
    StateDigest,
    /// The payload is `{"stateDigest":"<hex>"}`.
    Ack,
    /// The payload is `{"share":"<base64>"}`.
    RecoveryShare,
    /// The payload is `{"proof":"<hex>"}`.
    Rehearsal,
    /// The payload is the statement about a restart.
    Resume,
    /// The payload is a new certificate, signed by its key ([`renew`](crate::member_keys::renew)).
    Certificate,
    /// The payload is a spare key, signed by itself ([`name_spare`](crate::member_keys::name_spare)).
    SpareKey,
}

impl MessageType {
    /// Returns the header's value.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Proposal => "proposal",
            Self::Ballot => "ballot",
            Self::Withdrawal => "withdrawal",
            Self::StateDigest => "state_digest",
            Self::Ack => "ack",
            Self::RecoveryShare => "recovery_share",
            Self::Rehearsal => "recovery_rehearsal",
            Self::Resume => "resume",
            Self::Certificate => "certificate",
            Self::SpareKey => "spare_key",
        }
    }

    /// Returns whether the spare key of a member may sign such a request.
    pub(super) fn allows_spare_key(self) -> bool {
        matches!(self, Self::Certificate | Self::SpareKey)
    }

    /// Returns the limit of the payload's size. The ledger keeps the whole payload, also of types whose payload is
    /// ignored.
    #[must_use]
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
            | Self::Resume
            | Self::SpareKey => 4 << 10,
        }
    }
}

/// An authenticated request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Signed {
    /// The signer.
    pub member_id: String,
    /// The key of the signer: its spare key can sign changes of its keys only.
    pub signed_by: SigningRole,
    /// The type in the header.
    pub msg_type: MessageType,
    /// The signer's time of signing: seconds since 1970, not negative.
    pub created_at: i64,
    /// The proposal named in the header, if any.
    pub proposal_id: Option<String>,
    /// The signed bytes.
    pub payload: Bytes,
    /// r ‖ s
    pub signature: Vec<u8>,
    /// The whole message.
    pub raw: Bytes,
}

impl Signed {
    /// Checks that the path of the request, which names a member, names its signer.
    pub(crate) fn check_signer(&self, member_id: &str) -> Result {
        if self.member_id == member_id {
            return Ok(());
        }
        let message = format!(
            "Member ID from path parameter (m[{member_id}]) does not match member ID from body signature (m[{}]).",
            self.member_id
        );
        Err(ApiError::bad_request("InvalidAuthenticationInfo", message))
    }
}
