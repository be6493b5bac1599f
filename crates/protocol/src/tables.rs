//! Names of the tables that more than one part of the service reads or writes. `ledger::tables` has those of CCF.

/// Contract id to `{data, terms?, proposalId, finalVotes}`. The constitution writes it.
pub const ACCEPTED_CONTRACTS: &str = "public:ccf.gov.accepted_contracts";

/// Contract id to its terms in force, which the parties can extend: `{terms?, unanimous?, proposalId?, replacedBy?, formerParties?}`.
/// Contracts without terms have no record until they are replaced. The constitution writes it.
pub const CONTRACT_TERMS: &str = "public:ccf.gov.contract_terms";

/// Contract id to the policy that replaces the present one from a date on: `{from, claims, proposalId}`. The record stays until the
/// next change of the policy. The constitution writes it.
pub const NEXT_POLICIES: &str = "public:ccf.gov.next_policies";

/// Prefix of the tables with the policies of clean rooms, one for each contract: claim to its accepted values. The constitution writes
/// them.
pub const POLICIES: &str = "public:ccf.gov.policies.cleanroom-";

/// Prefix of the tables, one for each contract, with policies that its clean rooms set for delegates.
pub const DELEGATES: &str = "public:policies.cleanroom-delegates-";

/// Prefixes of the tables, one for each contract, with events without and with a scope.
pub const EVENTS: [&str; 2] = ["public:events-", "public:scoped_events-"];

/// Consent to the execution of a contract, by contract id.
pub const EXECUTION_CONSENT: &str = "public:contracts_execution_status";

/// Consent to the use of user documents, by document, underscore and option.
pub const DOCUMENT_CONSENT: &str = "public:user_documents_runtime_option_status";

/// Document id to `{contractId, data, proposalId, finalVotes}`, for documents of members. The constitution writes it.
pub const ACCEPTED_MEMBER_DOCUMENTS: &str = "public:ccf.gov.accepted_member_documents";

/// Document id to the accepted document of a user, of which some are analyses.
pub const ACCEPTED_USER_DOCUMENTS: &str = "public:accepted_user_documents";

/// Options of the service to `{status}`. The constitution writes it.
pub const SERVICE_OPTIONS: &str = "public:ccf.gov.cgs_runtime_options";

/// Ledgers whose receipts prove releases of software: the name in their receipts to `{keys}`, JSON Web Keys. Without one, no policy
/// can admit them.
pub const TRANSPARENCY_LEDGERS: &str = "public:ccf.gov.transparency_ledgers";

/// Index of the Open proposals (D5): proposal id to 8 zero bytes, the form of sets in CCF. The constitution uses it too; scripts can
/// read internal tables, and only the service writes them.
pub const OPEN_PROPOSALS: &str = "public:ccf.internal.cgs_open_proposals";

/// Decisions that wait before they take effect: proposal id to `{members, since, until, endedBy?, over?}`.
pub const WAITING_DECISIONS: &str = "public:cgs.waiting_decisions";

/// Member id to the last change of its keys, `{change, certificate, signedBy, spareKey?, request}`.
pub const MEMBER_KEYS: &str = "public:cgs.member_keys";

/// Latest time in a signed request of a member since the first contract with terms: `{createdAt}`, in seconds since 1970. Ends of
/// contracts no longer depend on it.
pub const SIGNED_TIME: &str = "public:cgs.signed_time";

/// Token issuers whose keys cannot be fetched: the name of the issuer to `{since}`, in seconds since 1970. Their users are locked out
/// once the keys change, so members are told.
pub const ISSUER_FAILURES: &str = "public:cgs.issuer_failures";

/// Member id to its last rehearsal of a recovery, [`Rehearsal`](crate::Rehearsal).
pub const RECOVERY_REHEARSALS: &str = "public:cgs.recovery_rehearsals";

/// Number of a restart to its record, the evidence for members and auditors.
pub const RESTARTS: &str = "public:cgs.resumes";

/// Members who must confirm the last restart of the service: member id to `{counter, request?}`, where `request` is the signature with
/// which the member has done so. Empty unless the resume mode is `witnessed`.
pub const RESUME_WITNESSES: &str = "public:cgs.resume_witnesses";

/// Number of a recovery to `{createTransactionId, lastTransactionId, …}`: the identities before and after it, and the transactions
/// between which the earlier one was in use.
pub const RECOVERIES: &str = "public:cgs.recoveries";

/// Member id to `{createTransactionId}`, the first transaction of the last recovery whose state it has signed.
pub const RECOVERY_CONFIRMATIONS: &str = "public:cgs.recovery_confirmations";

/// Members without whom a recovered service was opened, and who have not confirmed its state since: member id to `{recovery}`, its
/// number. The constitution writes it, and the service adds the members in [`ACCEPTED_ROLLBACKS`].
pub const UNCONFIRMED_RECOVERY: &str = "public:ccf.gov.members.unconfirmed_recovery";

/// Members that have accepted a rollback and have not yet confirmed their consents: member id to `{}`. The service writes this table
/// when a member signs either statement, whatever its constitution is.
pub const ACCEPTED_ROLLBACKS: &str = "public:ccf.gov.members.accepted_rollbacks";
