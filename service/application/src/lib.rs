//! The application's request handlers: contracts and documents, users, consent, and key releases to clean rooms.
//!
//! A handler, such as [`contracts::put_contract`], is a plain function of a transaction, a caller and a request. Its
//! only effects are its writes and its response, because it may be rerun against newer state. [`authorise`] and
//! [`authorise_write`] decide who may call it.
//!
//! Handlers for clean rooms also take an [`AttestedContext`]. They return [`HandlerError::Needs`] to have evidence
//! verified or a key generated, and are then rerun with the result. An [`AttestedOutput`] may contain a
//! [`PendingRelease`]: data that the node encrypts for the clean room once the key release record is committed.
//!
//! Suggested reading order:
//!
//! 1. `records` defines the table names, and reads and writes their records. Tables under `public:ccf.gov.` are written
//!    by governance and only read here. The application owns the rest.
//! 2. [`contracts`] and [`documents`] handle content that members write together ([`drafts`]) and accept by vote.
//!    [`terms`] covers the parts of a contract that the service enforces.
//! 3. [`attested`] is the path that every clean room request takes. [`signing`] is the shortest example of a key
//!    release, and [`secrets`], [`oidc`], [`ca`] and [`results`] contain others. [`key_broker`] and [`dstack`] serve
//!    machines that use third-party protocols.
//! 4. [`runs`] combines these: members run approved analyses with parameter values, and a clean room delivers each
//!    answer as a result. `jobs` adds the rules for analyses that read raw rows.
//! 5. [`inbox`], [`log`] and [`history`] show callers what needs their attention and what has happened.
//!
//! # Invariants
//!
//! `attested`, `terms`, `questions`, `jobs` and several other modules state their own invariants. In addition:
//!
//! - A handler never accesses clocks, randomness, sockets or files.
//! - IDs are always compared together with their kind.
//! - Only `oidc::owner_tokens` issues a token with an owner's subject, and it derives the subject from the grant's ID.
//!   The clean room chooses none of the claims, and no other route accepts a subject with the reserved prefix.
//! - A secret is withheld if its owner has left since storing it (`terms::departures`), or if it is tied to a policy
//!   that is no longer in force and its owner has not voted for the change.
//! - A strict service never uses or publishes a stale token, signing or event key (`stale_keys`).
//! - A policy that is scheduled to replace another takes effect by its date alone (`attested::matching`). No
//!   transaction is needed, and no permission granted by the previous policy outlives that policy.
//! - A request cannot choose the claims digest of its transaction. The only exception is a verified signed statement,
//!   whose digest becomes the claims digest. No caller can register a statement in the name of the service.
//! - No single clock decides an outcome (`terms::dates`, `uptime`). Expiry is evaluated against both the node's clock
//!   and the last date that each party signed. A party's next date replaces its previous one, so a wrong date has no
//!   permanent effect. Rate limit windows are measured in elapsed time and never end on a date.
//! - A request that a clean room retries is counted or recorded only once (`idempotency`). Retries are identified by
//!   the digest in the record, so audits can apply the same rule to all release records.
//! - Whatever is computed for a query goes only to the reviewers, even if the outcome is a failure.
//! - The handlers for one query never scan a contract's queries or results, because audits replay them for every query.
//!   They use the indexes that the node and the audit register (`runs::register_indexes`).
//! - A single check covers a query's analysis, tables and keys, from the time the query starts until its answer is
//!   opened (`run_consent`). Rejecting an answer does not require this check. Deleting a key closes the earlier
//!   queries on its data and their answers for good, whatever the owner stores afterwards.
//! - A request that gives consent or stores a secret specifies a transaction, and fails if its sender has withdrawn the
//!   same grant since then (`withdrawals`). Withdrawals are unconditional and always recorded, even when repeated.
//! - If a request omits a secret's owner, only the parties' secrets are considered (`terms::Owners`). If it omits the
//!   contract, only contracts that all members decided on are considered (`dstack`). Otherwise, anyone else could store
//!   a secret or propose a contract that matches the request.

pub mod attested;
mod authorisation;
pub mod ca;
pub mod changes;
pub mod charges;
pub mod contracts;
pub mod countersigning;
pub mod delegates;
pub mod delivery;
mod deposit_request;
pub mod deposits;
pub mod documents;
pub mod drafts;
pub mod dry_run;
pub mod dstack;
pub mod events;
pub mod evidence;
pub mod exclusions;
mod format_level;
mod groups;
pub mod history;
mod idempotency;
pub mod inbox;
pub mod invitations;
mod jobs;
mod key_age;
pub mod key_broker;
mod languages;
pub mod log;
pub mod member_list;
pub mod oidc;
mod option_status;
pub mod permissions;
pub mod personal_data;
mod principal;
pub mod profiles;
pub mod proposals;
mod queries;
mod records;
mod rehearsals;
pub mod release_policy;
mod result_record;
pub mod results;
mod run_consent;
mod run_record;
pub mod runs;
pub mod runtime_options;
pub mod schemas;
pub mod sealed_text;
pub mod secrets;
mod service_key;
mod signed_ballot;
pub mod signed_consent;
mod signed_message;
mod signed_run;
pub mod signing;
pub mod software;
pub mod stale_keys;
pub mod statements;
mod table_documents;
pub mod terms;
mod trusted_host;
mod unconfirmed_members;
pub mod uptime;
pub mod user_proposals;
mod withdrawals;

pub use attested::{
    AttestedContext, AttestedOutput, AttestedResult, Caches, Dependency, HandlerError, PendingRelease, ReleaseRecord,
    ResolvedDependency, VerifiedEvidence,
};
pub use authorisation::{authorise, authorise_write, require_active_member};
pub use option_status::{OptionStatus, replay_execution_consent, suspended_by};
pub use records::{
    ACCEPTED_CONTRACTS, Application, CHARGES, CONTRACTS, DELETED_SECRETS, GROUPS, LEASES, QUESTIONS, RELEASES,
    RESULT_STEPS, RESULTS, SEATS, USER_IDENTITIES, app_version,
};

#[cfg(test)]
mod testing;
