//! Signed consent, and the conditions that an owner attaches to a deposit.
//!
//! A *deposit* is a secret, a grant or a sealed text. A conditional deposit has the body `{deposit, conditions,
//! request?}`, where `deposit` is the route's ordinary body. An older node finds no value in such a body and rejects it,
//! instead of storing the deposit without its conditions.

mod message;
mod policy;
mod policy_edit;
mod precondition;
mod stored;
mod votes;

pub use message::{ConsentAction, ConsentItem, ConsentMessage, service_key_digest};
pub use policy::{DelegatedClaims, ReleasePolicy, ScheduledClaims, claims_digest};
pub use policy_edit::{PolicyEdit, change_policy};
pub use precondition::{has_policy_changed, policy_digest};
use serde::{Deserialize, Serialize};
pub use stored::{InvalidRecord, SOFTWARE_RULES, VOTED_OPTIONS};
pub use votes::{AppliedProposal, PolicyVote, RecordedVote, VotedChange, policy_votes_since, record_policy_votes};

use crate::{Reason, custody::CustodyHead};

/// Maps a member ID to `{request}`, its latest signed [`ConsentMessage`] other than a deposit, as base64-encoded
/// `COSE_Sign1`. The transaction that writes the record also makes the change, so a change without one is unsigned.
pub const SIGNED_CONSENT: &str = "public:cgs.signed_consent";

/// Prefix of the per-contract tables that map a proposal ID to the members that voted for it and to its effect on the
/// contract's [`ReleasePolicy`]. Written by the service, in the transaction that applies the proposal.
pub const POLICY_VOTES: &str = "public:cgs.policy_votes-";

/// Error codes that concern deposits and signed consent.
pub mod code {
    /// 412: the custody chain does not end at the head that the deposit specifies.
    pub const CUSTODY_CHANGED: &str = "CustodyChanged";
    /// 412: the contract's release policy does not have the digest that the deposit specifies.
    pub const POLICY_CHANGED: &str = "PolicyChanged";
    /// 503: the service accepts no deposits until it has replaced the ledger secret.
    pub const REKEY_PENDING: &str = "RekeyPending";
    /// 403: the secret is tied to a policy, and its owner has not approved the policy in force.
    pub const POLICY_NOT_APPROVED: &str = "PolicyNotApproved";
    /// 400: the signed message is malformed, has an invalid signature or does not match the request.
    pub const CONSENT_INVALID: &str = "ConsentInvalid";
    /// 409: the signed message has already been used.
    pub const CONSENT_REPLAYED: &str = "ConsentReplayed";
}

/// The conditions under which the service may store and release a deposit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct DepositConditions {
    /// The head of the custody chain that the owner checked, as `LENGTH.HASH`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>"))]
    pub custody: Option<CustodyHead>,
    /// The digest of the release policy that the owner checked. The secret is then released only under that policy, or
    /// under a policy for which the owner later votes. Not allowed for a sealed text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
}

/// A secret or grant that the caller has stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Deposit {
    /// The contract under which it was stored.
    #[serde(rename = "contractId")]
    pub contract: String,
    /// The secret's name, without the owner's ID.
    pub name: String,
    /// The sequence number at which the caller first stored this value, or a data key in it, under any name or contract.
    /// It is 0 if the service only knows that the value was deleted before it kept these records.
    pub seqno: u64,
    pub state: DepositState,
    /// Whether the secret is released only under a policy that its owner approved.
    #[serde(default)]
    pub tied: bool,
    /// Whether the ledger has these values only under a lock.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub locked: bool,
    /// Why a tied secret is not released under the policy in force.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withheld: Option<Reason>,
}

/// Whether a deposit's value is still in use. Every value remains in the encrypted ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub enum DepositState {
    /// The value is stored.
    Stored,
    /// The secret now has another value. Only the oldest of its previous values is listed, because every group that can
    /// decrypt a later value can also decrypt that value.
    Replaced,
    /// The secret was deleted. Only its oldest value is listed.
    Deleted,
}

#[cfg(test)]
mod tests;
