//! An async client for a Clean Room Governance Service.
//!
//! ```no_run
//! use client::{PinPolicy, Profiles, Service};
//!
//! # async fn example() -> client::Result<()> {
//! // `cgs login trial --url https://HOST:PORT --service-cert service_cert.pem` writes the profile.
//! let profiles = Profiles::in_directory("profiles".into());
//! let service = Service::open(&profiles, "trial", PinPolicy::Enforce).await?;
//! for id in service.contracts(None).await? {
//!     println!("{id} is {}", service.contract(&id).await?.state);
//! }
//! service.keep_pin().await?;
//! # Ok(())
//! # }
//! ```
//!
//! A [`Profile`] specifies a service and the caller's identity. A [`Connection`] sends requests to that service over
//! TLS. A [`Service`] provides a typed method for each endpoint. A [`LiveService`] is for long-running programs: it
//! reconnects when necessary and retries requests.
//!
//! # Trust
//!
//! - The service certificate in the profile is the only trust anchor. No trust is placed in system roots, proxies or
//!   redirects.
//! - Opening a service checks the [`pin`], which is the receipt for the latest transaction that this client has seen. A
//!   service that was rolled back to an older disk, or that has forked, cannot produce this receipt (D31).
//! - A recovered service has a new certificate. The profile switches to that certificate only if the members vouch for
//!   it ([`recovery`]).
//! - If the profile has a [`NodePolicy`], each node must present attestation evidence that satisfies the policy before
//!   any request is sent to it. Whether that evidence identifies the node's program is a matter of [`protection`].
//!
//! # Invariants
//!
//! - A profile replaces its stored members with those in a recovered ledger only if the trusted service identity signed
//!   that ledger, and the ledger contains the pinned transaction (`recovery::member_history`).
//! - A request is sent to a second node only if the first node cannot have received it, or if repeating it has no
//!   effect.
//! - A failed write reports whether a node may have received it in any attempt (`ClientError::is_outcome_unknown`).
//! - While a majority of the previous service's nodes respond, the client neither helps to open a recovered service nor
//!   switches a profile to one. `recovery::check_ended` enforces this for every signed proposal or ballot
//!   (`Service::sign`), every recovery share and every move to another service identity.
//! - Every request that gives consent or stores a secret carries a `Precondition`. A retry keeps the same precondition,
//!   and a request that fails its precondition is never resent.
//! - No byte of a secret, grant or sealed text is sent before the deposit gate has run, and the owner has
//!   accepted each risk that it found ([`Service::accepting`]).
//! - A profile records a rollback before it discards its pinned receipt, and reports the rollback to the service before
//!   it signs any confirmation (`recovery::rollback`). The record is kept until the member confirms its consents.
//! - A profile keeps a withdrawal from before it is sent until a pinned receipt covers it, and sends it again before it
//!   signs any confirmation. If the service cannot accept it yet, the member's data is withheld (`withdrawals`).
//! - An open connection does not depend on the addresses it started with (`connection::nodes`). `cgs node replace`
//!   removes the last node that clients know about only after they have had time to discover its replacement
//!   (`NODES_INTERVAL`).
//! - A lagging node is never mistaken for a rolled-back service. A node that lacks the transaction in `x-cgs-seen`
//!   either waits or refuses the request without executing it (`NodeBehind`), in which case the client tries the next
//!   node.
//! - A published address never establishes trust. Every node must pass the same checks.
//! - If nodes must attest (`NodePolicy`), TLS must terminate at an attested key. Otherwise the client sends nothing,
//!   not even the caller's identity.

#![warn(missing_docs)]

mod application;
pub mod assessment;
pub mod backup;
mod ballot;
mod ballot_guard;
mod changes;
mod concurrent;
mod connection;
mod consensus;
pub mod countersigning;
pub mod custody;
mod endpoint;
mod error;
mod file_identity;
mod files;
mod governance;
mod identity;
mod inbox;
mod installed;
mod invitation;
mod known_service;
mod live;
mod log;
mod member_keys;
mod member_removal;
mod message;
mod news;
mod node_attestation;
pub mod pin;
mod precondition;
mod profile;
pub mod protection;
pub mod receipts;
pub mod recovery;
mod registry;
pub mod resume;
mod rollback_file;
mod service;
mod tls;
mod token_keys;
mod types;
mod withdrawals;
mod witnesses;

pub use application::Charge;
pub use application::DryRunStep;
pub use application::SecretOptions;
pub use application::{
    Approver, ApproverKind, CleanRoomResult, Consent, Event, Events, FailedCheck, Follow, Issuer, IssuerKey,
    IssuerSettings, Judgement, MemberDocument, NextPolicy, Pages, Policy, PolicyStatus, Range, Reason, Release,
    ResultDescription, ResultReader, ResultStep, Status, Switch, TenantIssuer, TermsStatus, Update, UserBallot,
    UserData, UserDocument, UserDraft, UserIdentity, UserInfo, UserInvitation, UserProposal, UserVote,
};
pub use application::{ContractText, SealedText, sealed_commitment};
pub use application::{DraftId, DraftVersion, EarlierDraft};
pub use application::{ListPage, ReviewNotes};
pub use application::{OwnerIdentity, ReleaseDetails};
pub use application::{PersonalValue, PersonalValueState, PrivateActions};
pub use application::{RecordWithReceipt, RunRecords};
pub use ballot::Ballot;
pub use changes::ChangeKind;
pub use connection::{Connection, CopyWatch, RequestFilter, WriteLog};
pub use consensus::{Acknowledgement, Consensus, NodeRole};
pub use error::{Advise, ClientError, RefusalCause, Result, advise_with, plain_reason, script_trace};
pub use governance::{API_VERSION, MAX_REASON_CHARS, MemberRequest};
pub use governance::{Effect, Write};
pub use identity::Identity;
pub use identity::Token;
pub use identity::{PASSPHRASE, PASSPHRASE_FILE, Prompt, ask_passphrases_with, keep_passphrase, passphrase_for};
pub use inbox::{Inbox, InboxItem, InboxKind, summarize_actions};
pub use invitation::{Invitation, trust_on_first_use};
pub use kv::{ParseTxIdError, TxId};
pub use ledger::receipt::Receipt;
pub use live::{LiveService, NODES_INTERVAL, ProfileSource, ServiceError, ServiceSource};
pub use log::LogFilter;
pub use member_keys::REMOVAL_DAYS;
pub use member_keys::{EarlierKey, SpareKey};
pub use message::{Answer, Body};
pub use news::{News, NewsKind, NewsReader, is_comment};
pub use node_attestation::NodePolicy;
pub use precondition::Precondition;
pub use profile::Names;
pub use profile::{EarlierService, Profile, ProfileChange, ProfileWatch, Profiles};
pub use protocol::{
    Action, Deciders, IssuerTrust, Matter, Parties, Principal, ResultTerms, Validity,
    api::{
        AuthorityStatus, BudgetStatus, Change, ChargedQuestions, CleanRoomEvidence, ContractState, Delegate,
        ExposedRecord, GeneratedKey, InactiveDelegate, JobRejection, LogEntry, Member, MemberContracts, MemberKeys,
        MemberMessage, MemberStatus, NextSpareKey, Proposal, ProposalState, Question, QuestionState, RecoveryRole,
        Removal, ResultState, ScriptFailure, ServiceStatus, ShareReceipt, Signatures, Signing, SigningRole,
        SoftwareRelease, SoftwareStatus, StatementEntry, TrustedLedger, User, Withdrawal,
    },
};
pub use registry::{NodeRecord, TokenIssuer, TokenIssuers, TokenKey};
pub use service::{PinPolicy, Service};
pub use signer::{ExternalKey, KeyReference, SignerError};
pub use token_keys::{OutdatedTokenKeys, TokenKeys};
pub use types::{
    AppVersion, Contract, Deployment, HistoricalState, Network, NodeState, Quote, Resume, ServiceConfiguration,
    ServiceInfo, Vote,
};
pub use withdrawals::AccessWithdrawal;
pub use witnesses::{SignedWitnesses, Witness, Witnesses};

/// Returns the current Unix time in seconds.
pub fn now() -> i64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.map_or(0, |since| since.as_secs().cast_signed())
}
