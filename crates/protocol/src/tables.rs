//! Names of the key-value tables that several parts of the service read or write. CCF's own tables are listed in
//! `ledger::tables`.

/// Maps a contract ID to `{data, terms?, proposalId, finalVotes}`. Written by the constitution.
pub const ACCEPTED_CONTRACTS: &str = "public:ccf.gov.accepted_contracts";

/// Maps a contract ID to its current terms, which the parties can extend: `{terms?, unanimous?, proposalId?,
/// replacedBy?, formerParties?}`. A contract without terms has no record until it is replaced. Written by the
/// constitution.
pub const CONTRACT_TERMS: &str = "public:ccf.gov.contract_terms";

/// Maps a contract ID to a scheduled attestation policy that replaces the current policy on a given date:
/// `{from, claims, proposalId}`. The record remains until the policy is next changed. Written by the constitution.
pub const NEXT_POLICIES: &str = "public:ccf.gov.next_policies";

/// Prefix of the per-contract attestation policy tables, which map each claim to its accepted values. Written by the
/// constitution.
pub const POLICIES: &str = "public:ccf.gov.policies.cleanroom-";

/// Prefix of the per-contract tables that hold the policies that clean rooms set for their delegates.
pub const DELEGATES: &str = "public:policies.cleanroom-delegates-";

/// Prefixes of the per-contract tables for unscoped and scoped events, respectively.
pub const EVENTS: [&str; 2] = ["public:events-", "public:scoped_events-"];

/// The format level in use, as a decimal number. The entry is absent for level 1. Written by the primary.
pub const FORMAT: &str = "public:cgs.format";

/// Consent to execute a contract, keyed by contract ID.
pub const EXECUTION_CONSENT: &str = "public:contracts_execution_status";

/// Consent to use a user document, keyed by the document ID and the option name joined with an underscore.
pub const DOCUMENT_CONSENT: &str = "public:user_documents_runtime_option_status";

/// Maps the ID of an accepted member document to `{contractId, data, proposalId, finalVotes}`. Written by the
/// constitution.
pub const ACCEPTED_MEMBER_DOCUMENTS: &str = "public:ccf.gov.accepted_member_documents";

/// Maps a document ID to the accepted user document. Some of these documents are analyses.
pub const ACCEPTED_USER_DOCUMENTS: &str = "public:accepted_user_documents";

/// Maps each runtime option of the service to `{status}`. Written by the constitution.
pub const SERVICE_OPTIONS: &str = "public:ccf.gov.cgs_runtime_options";

/// Transparency ledgers whose receipts prove that a software version was published. Maps the ledger name used in
/// receipts to `{keys}`, a list of JSON Web Keys. Unless such a ledger is registered, no policy can admit published
/// software versions.
pub const TRANSPARENCY_LEDGERS: &str = "public:ccf.gov.transparency_ledgers";

/// Index of the Open proposals (D5). Maps a proposal ID to 8 zero bytes, which is how CCF represents sets. The
/// constitution also reads this index: scripts can read internal tables, but only the service can write them.
pub const OPEN_PROPOSALS: &str = "public:ccf.internal.cgs_open_proposals";

/// Decisions that take effect only after a waiting period. Maps a proposal ID to
/// `{members, since, until, endedBy?, over?}`.
pub const WAITING_DECISIONS: &str = "public:cgs.waiting_decisions";

/// Maps a member ID to its most recent key change: `{change, certificate, signedBy, spareKey?, request}`.
pub const MEMBER_KEYS: &str = "public:cgs.member_keys";

/// The latest timestamp in any member's signed request, recorded once the service has a contract with terms:
/// `{createdAt}`, in seconds since the Unix epoch. Contract expiry does not depend on this value.
pub const SIGNED_TIME: &str = "public:cgs.signed_time";

/// Token issuers whose signing keys cannot be fetched. Maps the issuer name to `{since}`, in seconds since the Unix
/// epoch. Members are notified, because the issuer's users will be locked out when it rotates its keys.
pub const ISSUER_FAILURES: &str = "public:cgs.issuer_failures";

/// Maps a member ID to its most recent recovery drill, a [`Rehearsal`](crate::Rehearsal).
pub const RECOVERY_REHEARSALS: &str = "public:cgs.recovery_rehearsals";

/// Maps a restart's sequence number to its record, which members and auditors use as proof of the restart.
pub const RESTARTS: &str = "public:cgs.resumes";

/// The resume mode (D31), as a single JSON string. It changes only if a stored service reaches format level 9 (D215).
pub const RESUME_MODE: &str = "public:cgs.resume_mode";

/// Members that must confirm the latest service restart. Maps a member ID to `{counter, request?}`, where `request` is
/// the member's signed confirmation.
pub const RESUME_WITNESSES: &str = "public:cgs.resume_witnesses";

/// Maps a recovery's sequence number to `{createTransactionId, lastTransactionId, …}`. The record holds the service
/// identities before and after the recovery, and the range of transactions in which the previous identity was used.
pub const RECOVERIES: &str = "public:cgs.recoveries";

/// Maps a member ID to `{createTransactionId}`, the first transaction of the latest recovery whose state the member has
/// signed.
pub const RECOVERY_CONFIRMATIONS: &str = "public:cgs.recovery_confirmations";

/// Members that did not take part in opening a recovered service and have not confirmed its state since. Maps a member
/// ID to `{recovery}`, the recovery's sequence number. Written by the constitution, and the service also adds the
/// members in [`ACCEPTED_ROLLBACKS`].
pub const UNCONFIRMED_RECOVERY: &str = "public:ccf.gov.members.unconfirmed_recovery";

/// Members that have accepted a rollback but have not yet confirmed their consents. Maps a member ID to `{}`. The
/// service itself updates this table, regardless of the constitution, when a member signs that it accepts a rollback or
/// that it confirms its consents.
pub const ACCEPTED_ROLLBACKS: &str = "public:ccf.gov.members.accepted_rollbacks";

/// The custody chain. Maps an entry's number, counted from 0, to a [`CustodyRecord`](crate::custody::CustodyRecord).
/// Entries are permanent, and constitutions cannot write them.
pub const CUSTODY: &str = "public:cgs.custody";

/// The end of the custody chain, a single [`CustodyTip`](crate::custody::CustodyTip).
pub const CUSTODY_TIP: &str = "public:cgs.custody_tip";

/// Maps a member ID to its [`MemberConfirmation`](crate::custody::MemberConfirmation).
pub const MEMBER_CONFIRMATIONS: &str = "public:cgs.member_confirmations";

/// Members that were removed or lost their vote at format level 3 or later. Maps a member ID to `{}`. The record is
/// permanent, and its version is the transaction of the member's latest departure.
pub const DEPARTURES: &str = "public:cgs.departures";

/// Maps the ID of a service key to the number of the custody entry that holds its origin.
pub const ORIGINS: &str = "public:cgs.origins";

/// Maps `RECOVERY.MEMBER` to the member's signed [`KeyApproval`](crate::handover::KeyApproval), in base64. A handover
/// has a number like a recovery.
pub const KEY_APPROVALS: &str = "public:cgs.key_approvals";

/// The [`Offer`](crate::handover::Offer) that the service accepted in its final transaction. While this single record
/// exists, nodes order only the transaction that removes it, which is the first one under a new key.
pub const HANDOVER: &str = "public:cgs.handover";

/// A recovering node's entries for the join policy, as a single list of `[table, key, value]`, until the members have
/// approved its program.
pub const AWAITED_JOIN_POLICY: &str = "public:cgs.awaited_join_policy";

/// Maps the ID of each node that the members have approved with a successor to the ID of that successor's key, until the
/// node joins.
pub const HANDOVER_NODES: &str = "public:cgs.handover_nodes";

/// The single record `true`, from a member's request to retire the anchors until the next handover retires them.
pub const RETIREMENT_DUE: &str = "public:cgs.retirement_due";

/// Maps to `true` the ID of each service key whose anchors, and all earlier anchors, a member has retired in a handover.
pub const RETIRED_ANCHORS: &str = "public:cgs.retired_anchors";

/// Maps `MEMBER.FINGERPRINT` to the [`Renewal`](crate::anchor::Renewal) that this certificate's own key signed.
pub const RENEWALS: &str = "public:cgs.renewals";

pub(crate) fn format_level(tx: &mut kv::Tx) -> Option<u64> {
    std::str::from_utf8(&tx.get(FORMAT, &kv::UNIT_KEY)?).ok()?.parse().ok()
}
