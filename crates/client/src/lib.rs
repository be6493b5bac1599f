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
//! reconnects when necessary and retries requests. The crate `connection` has the parts that a clean room needs too, and
//! this crate re-exports them.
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

#![warn(missing_docs)]

mod application;
pub mod assessment;
pub mod backup;
mod ballot;
mod ballot_guard;
mod changes;
mod consensus;
pub mod countersigning;
pub mod custody;
mod file_identity;
mod governance;
mod inbox;
mod installed;
mod invitation;
mod key_files;
mod known_service;
mod log;
mod member_keys;
mod member_removal;
mod news;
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
mod token_keys;
mod types;
mod withdrawals;

pub use application::Charge;
pub use application::DryRunStep;
pub use application::SecretOptions;
pub use application::{
    Approver, ApproverKind, CleanRoomResult, Consent, Event, Events, FailedCheck, Follow, Issuer, IssuerSettings,
    Judgement, MemberDocument, NextPolicy, Pages, Policy, PolicyStatus, Reason, Release, ResultDescription, ResultStep,
    Status, TenantIssuer, TermsStatus, Update, UserBallot, UserData, UserDocument, UserDraft, UserIdentity, UserInfo,
    UserInvitation, UserProposal, UserVote,
};
pub use application::{ContractText, SealedText, sealed_commitment};
pub use application::{DraftId, DraftVersion, EarlierDraft};
pub use application::{ListPage, ReviewNotes};
pub use application::{OwnerIdentity, ReleaseDetails};
pub use application::{PersonalValue, PersonalValueState, PrivateActions};
pub use application::{RecordWithReceipt, RunRecords};
pub use ballot::Ballot;
pub use changes::ChangeKind;
pub use connection::{
    API_VERSION, Answer, Body, ClientError, Connection, CopyWatch, Hint, Identity, LiveService, NODES_INTERVAL, Names,
    NodePolicy, PASSPHRASE, PASSPHRASE_FILE, Prompt, RefusalCause, RequestFilter, Result, ServiceError, ServiceSource,
    SignedWitnesses, TRUST_INTERVAL, Token, TrustChange, TrustWatch, Witness, Witnesses, WriteLog,
    ask_passphrases_with, keep_passphrase, now, passphrase_for, passphrase_without_prompt, path::Range, plain_reason,
    script_trace,
};
pub use consensus::{Acknowledgement, Consensus, NodeRole};
pub use governance::{Effect, Write};
pub use governance::{MAX_REASON_CHARS, MemberRequest};
pub use inbox::{Inbox, InboxItem, InboxKind, summarize_actions};
pub use invitation::{Invitation, trust_on_first_use};
pub use key_files::read_identity;
pub use kv::{ParseTxIdError, TxId};
pub use ledger::receipt::Receipt;
pub use log::LogFilter;
pub use member_keys::REMOVAL_DAYS;
pub use member_keys::{EarlierKey, SpareKey};
pub use news::{News, NewsKind, NewsReader, comment_prefix, is_comment};
pub use precondition::Precondition;
pub use profile::ProfileSource;
pub use profile::{EarlierService, Profile, ProfileWatch, Profiles};
pub use protocol::api::Switch;
pub use protocol::{
    Action, Deciders, IssuerTrust, Matter, Parties, Principal, ResultTerms, Validity,
    api::{
        AuthorityStatus, BudgetStatus, Change, ChargedRuns, CleanRoomEvidence, ContractState, Delegate, ExposedRecord,
        GeneratedKey, InactiveDelegate, JobRejection, LogEntry, Member, MemberContracts, MemberKeys, MemberMessage,
        MemberStatus, NextSpareKey, Proposal, ProposalState, RecoveryRole, Removal, ResultState, RunState, RunStatus,
        ScriptFailure, ServiceStatus, ShareReceipt, Signatures, Signing, SigningRole, SoftwareRelease, SoftwareStatus,
        StatementEntry, TrustedLedger, User, Withdrawal,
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
