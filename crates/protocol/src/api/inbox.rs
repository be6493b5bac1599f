//! The items that await a caller's decision.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::Extensible;

/// An inbox item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "InboxItem"))]
#[serde(rename_all = "camelCase")]
pub struct InboxEntry {
    /// The kind of item.
    pub kind: Extensible<InboxKind>,
    /// Identifies the item's subject. Depending on the kind, this is a member, proposal, document or result ID; the
    /// name of a token issuer, budget or software product line; or a restart number. For a key release limit, it is the
    /// secret ID or the kind of item that is limited. For a blocked contract, it is the error code that its clean rooms
    /// receive. For a missing key, it is `oidc`, `signing` or `ca`.
    pub id: String,
    /// The contract that the item belongs to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub contract_id: Option<String>,
    /// The software version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<u64>,
    /// The hex-encoded software digest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub digest: Option<String>,
    /// The percentage of the budget that has been spent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub share: Option<u64>,
    /// The kind of item that the limit counts.
    #[cfg_attr(feature = "schema", schemars(extend("enum" = ["secret", "token", "certificate", "signature"])))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub released: Option<String>,
    /// The number of key releases that the limit allows, in total or per window.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub most: Option<u64>,
    /// The number of key releases remaining under the limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left: Option<u64>,
    /// The length of the limit's window, in seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub per_seconds: Option<u64>,
    /// The proposer, or the party that blocked the clean rooms or rejected the job or result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The result's name, or the ID of the deleted secret that blocks a contract.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// A sequence number before which the caller cannot have opened the result. Present only with `recent=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub openable_from: Option<u64>,
    /// The first few actions in the proposal.
    #[cfg_attr(feature = "schema", schemars(length(max = 4)))]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub actions: Option<Vec<InboxAction>>,
    /// The total number of actions in the proposal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub action_count: Option<usize>,
    /// Whether another member has voted against the open proposal. The constitution decides whether it can still pass.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub opposed: Option<bool>,
    /// The member that all other members are removing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member_id: Option<String>,
    /// When the removal or the replacement spare key takes effect, in Unix seconds. If the caller's last signed request
    /// is dated in the future, this is the date of that request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until: Option<i64>,
    /// When fetching the token issuer's keys began to fail, or when the job or result was rejected, in Unix seconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<i64>,
}

impl InboxEntry {
    pub fn new(kind: InboxKind, id: impl Into<String>) -> Self {
        Self {
            kind: kind.into(),
            id: id.into(),
            contract_id: None,
            version: None,
            digest: None,
            share: None,
            released: None,
            most: None,
            left: None,
            per_seconds: None,
            by: None,
            name: None,
            openable_from: None,
            actions: None,
            action_count: None,
            opposed: None,
            member_id: None,
            until: None,
            since: None,
        }
    }

    /// Creates an item that belongs to a contract.
    pub fn in_contract(kind: InboxKind, id: impl Into<String>, contract: impl Into<String>) -> Self {
        Self { contract_id: Some(contract.into()), ..Self::new(kind, id) }
    }
}

/// An action in a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct InboxAction {
    /// The action's name.
    pub name: String,
    /// The arguments that identify the action's subject. Other arguments are omitted.
    pub args: Map<String, Value>,
}

/// The kind of an inbox item.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub enum InboxKind {
    /// The caller has been accepted as a member and must acknowledge the service state.
    Membership,
    /// An open proposal that needs the caller's vote.
    Proposal,
    /// A proposed user document that the caller has to approve or reject.
    UserDocument,
    /// A clean room result that awaits the caller's review.
    Review,
    /// An approved result that the caller has neither opened nor approved.
    Result,
    /// The service has restarted, and the caller must confirm that no transactions are missing.
    Resume,
    /// All the other members have voted to remove the caller. The caller can cancel the removal by signing any request.
    OwnRemoval,
    /// All the other members have voted to remove a member, which can still cancel the removal.
    Removal,
    /// The caller's signing key was used to register a replacement for a lost spare key. If an attacker did this, only
    /// the existing spare key can cancel the replacement.
    SpareKey,
    /// The service was recovered, and a contract's clean rooms receive nothing until the caller signs the recovered
    /// state. If the item has no contract, the service was recovered without the caller, and nothing that belongs to
    /// the caller is released.
    Recovery,
    /// A budget that protects the caller's data is almost exhausted. The parties can agree to raise it or let it run
    /// out.
    Budget,
    /// A contract's clean rooms have used most of a key release limit, for example because a workload keeps crashing
    /// and restarting. The parties can raise the limit or investigate the cause.
    Limit,
    /// A contract's clean rooms are running a new software version. Any party can withdraw the version unilaterally, or
    /// require a vote on future versions.
    Software,
    /// Another party has withdrawn software that a contract's clean rooms run.
    Withdrawal,
    /// A token issuer's keys cannot be fetched, for example because it switched to another certificate authority. Its
    /// users will be locked out when the keys are rotated.
    TokenIssuer,
    /// The caller's last signed request is dated in the future. Its contracts are evaluated against that date until it
    /// signs another request.
    Date,
    /// The service runs an older constitution, under which reopening it after the loss of its nodes requires all
    /// members.
    Rules,
    /// The caller should run a recovery drill to prove that it can decrypt its recovery share. It has not done so in
    /// eleven months, or not with its current key.
    Rehearsal,
    /// The caller has accepted a rollback. None of its data is released until it has reviewed
    /// and confirmed its consents.
    Rollback,
    /// Another party has blocked a contract's clean rooms, for example by withdrawing consent, or has deleted a secret.
    Blocked,
    /// An owner has rejected a job that the caller proposed.
    JobRejection,
    /// The caller has paused its data before a removal, and has neither removed nor kept it.
    Pause,
    /// A member has rejected the caller's proposal, which cannot be accepted, but stays open until it is withdrawn.
    ProposalRejection,
    /// A reviewer has rejected a result that the caller has requested, or would have received without a request.
    ResultRejection,
    /// The members have approved a key of the service that nobody has generated yet.
    MissingKey,

    // Only clients create the following kinds.
    /// An invitation that the caller's token can accept.
    #[cfg_attr(feature = "schema", schemars(skip))]
    Invitation,
    /// The caller's certificate has expired or will expire soon, and must be renewed.
    #[cfg_attr(feature = "schema", schemars(skip))]
    Certificate,
    /// The service certificate has expired or will expire soon. Renewing it requires a vote.
    #[cfg_attr(feature = "schema", schemars(skip))]
    ServiceCertificate,
    /// The CA certificates that authenticate token issuers have expired or will expire soon. Replacing them requires a
    /// vote. Without them, the service cannot refresh the issuers' keys.
    #[cfg_attr(feature = "schema", schemars(skip))]
    CaBundle,
    /// One other member can decrypt a secret that the caller has stored, or may be able to. The caller must replace it.
    #[cfg_attr(feature = "schema", schemars(skip))]
    ExposedDeposit,
    /// A secret that the caller has stored is not released, because the caller has not approved the policy in force.
    #[cfg_attr(feature = "schema", schemars(skip))]
    WithheldDeposit,
    /// A group that is no longer a recovery quorum could read one of the service's keys, which must be replaced.
    #[cfg_attr(feature = "schema", schemars(skip))]
    StaleKey,
    /// The service's token keys differ from those that the caller's key service or storage trusts.
    #[cfg_attr(feature = "schema", schemars(skip))]
    TokenKeys,
    /// The custody chain, the caller's deposits or the stale keys could not be checked.
    #[cfg_attr(feature = "schema", schemars(skip))]
    Custody,
    /// The caller has not confirmed its recovery key, which can stop the other members' deposits.
    #[cfg_attr(feature = "schema", schemars(skip))]
    RecoveryKey,
    /// New nodes wait for the caller's approval to take over the service.
    #[cfg_attr(feature = "schema", schemars(skip))]
    Upgrade,
    /// A spare key is still in the profile directory, and must be moved off this machine.
    #[cfg_attr(feature = "schema", schemars(skip))]
    SpareKeyInProfile,
}
