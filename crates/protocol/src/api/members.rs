//! Members and users.

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// A member's status.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub enum MemberStatus {
    /// Added by vote, but has not yet acknowledged the service state. The member has read-only access.
    Accepted,
    /// Can propose and vote.
    Active,
}

/// A member's role in disaster recovery.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub enum RecoveryRole {
    /// Holds no recovery share.
    NonParticipant,
    /// Holds one recovery share.
    Participant,
    /// Holds the whole secret and can recover the service alone.
    Owner,
}

/// A consortium member.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// The PEM-encoded certificate. Empty if the member was admitted with only a public key.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[cfg_attr(feature = "schema", schemars(!default, !skip_serializing_if))]
    pub certificate: String,
    /// The accepted contracts that stop if the member leaves. Only returned with `contracts=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contracts: Option<MemberContracts>,
    /// Metadata that the consortium has assigned to the member.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub member_data: Value,
    /// The hex-encoded SHA-256 hash of the member's certificate. Services running newer CCF versions may instead use
    /// the member's key, as `did:key:z…`.
    #[serde(rename = "memberId")]
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]*$")))]
    pub id: String,
    /// PEM-encoded public key to which the member's recovery share is encrypted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub public_encryption_key: Option<String>,
    /// The part that the member has in a recovery.
    pub recovery_role: RecoveryRole,
    /// A pending decision by all other members to remove this member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub removal: Option<Removal>,
    /// Whether the member has activated its membership.
    pub status: MemberStatus,
}

impl Member {
    /// Creates an inactive member without keys, such as one that a proposal would add.
    pub fn newcomer(id: String, member_data: Value) -> Self {
        Self {
            certificate: String::new(),
            contracts: None,
            member_data,
            id,
            public_encryption_key: None,
            recovery_role: RecoveryRole::NonParticipant,
            removal: None,
            status: MemberStatus::Accepted,
        }
    }

    /// Returns the member's name, from the `identifier` or `name` field of its member data.
    pub fn name(&self) -> Option<&str> {
        crate::given_name(&self.member_data)
    }

    /// Returns whether the given field of the member data is truthy by JavaScript's rules.
    pub fn flag(&self, name: &str) -> bool {
        self.member_data.get(name).is_some_and(crate::is_truthy)
    }

    /// Returns whether the member has an application role, such as `cgsOperator`.
    pub fn has_role(&self, role: &str) -> bool {
        self.member_data.get("cgsRoles").and_then(|roles| roles.get(role)).and_then(Value::as_str) == Some("true")
    }

    /// Returns whether the member's vote is required on proposals under the bundled constitution.
    pub fn is_counted(&self) -> bool {
        crate::is_counted(&self.member_data)
    }

    /// Returns whether the member has activated its membership.
    pub fn is_active(&self) -> bool {
        self.status == MemberStatus::Active
    }

    /// Returns whether this is a voting member, meaning that it is active and its vote counts.
    pub fn decides(&self) -> bool {
        self.is_active() && self.is_counted()
    }

    /// Returns whether the member holds a recovery share. Members receive their share when they become active.
    pub fn holds_share(&self) -> bool {
        self.is_active() && self.recovery_role == RecoveryRole::Participant
    }

    /// Returns whether the member holds the whole recovery secret.
    pub fn holds_recovery_secret(&self) -> bool {
        self.is_active() && self.recovery_role == RecoveryRole::Owner
    }
}

/// A pending removal that all the other members voted for. The member can cancel it by signing any request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "camelCase")]
pub struct Removal {
    /// ID of the removal proposal.
    pub proposal_id: String,
    /// Unix time of the decision, in seconds.
    pub since: i64,
    /// Unix time, in seconds, at which the removal takes effect.
    pub until: i64,
}

/// The accepted contracts to which a member is a party.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[serde(rename_all = "camelCase")]
pub struct MemberContracts {
    /// Contracts that list the member as a party. They stop when the member leaves.
    pub named: Vec<String>,
    /// Contracts that list no parties and therefore bind all voting members. They stop if the member is removed without
    /// its own vote.
    pub of_all: Vec<String>,
}

/// A user that authenticates with a certificate.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct User {
    /// The user's PEM-encoded certificate.
    pub certificate: String,
    /// The complete record, `{"user_data":…}`, as in CCF. Null if the user has no data.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub user_data: Value,
    /// Hex-encoded SHA-256 hash of the user's certificate.
    #[serde(rename = "userId")]
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]*$")))]
    pub id: String,
}

impl User {
    /// Returns the data that the members have assigned to the user.
    pub fn data(&self) -> &Value {
        self.user_data.get("user_data").unwrap_or(&Value::Null)
    }
}

/// The state of an invitation to become a user.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub enum InvitationState {
    /// Nobody has accepted the invitation.
    Open,
    /// A token holder has accepted the invitation.
    Accepted,
    /// The members have added the user.
    Finalized,
}

/// A personal data value and the digest that replaces it in a proposal.
#[derive(Clone, derive_more::Debug, Serialize, Deserialize)]
#[debug("{digest}")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "PersonalValue"))]
pub struct DigestOpening {
    /// The HMAC-SHA-256 of `["invitation" or "identity", id, field, value]`, serialised as JSON without whitespace and
    /// keyed with the salt.
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^hmac-sha256:[0-9a-f]{64}$")))]
    pub digest: String,
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]{64}$")))]
    pub salt: String,
    #[cfg_attr(feature = "schema", schemars(length(max = DigestOpening::MAX_VALUE_BYTES)))]
    pub value: String,
}

impl DigestOpening {
    /// Maximum size of a value, in bytes.
    pub const MAX_VALUE_BYTES: usize = 1024;
}
