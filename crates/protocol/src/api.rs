//! The responses that the node writes and its clients read.
//!
//! The order of the fields is their order on the wire, and the doc comments become the OpenAPI descriptions. A field
//! that our node always sends has a default only if CCF or Azure's service can omit it.

mod contracts;
mod delegates;
mod extensible;
mod history;
mod inbox;
mod keys;
mod member_keys;
mod members;
mod nodes;
mod proposals;
mod results;
mod runs;
mod service;
mod software;

pub use contracts::{BudgetStatus, CleanRoomEvidence, ContractState, DryRunResult, JobRejection, Judgement, Switch};
pub use delegates::{Delegate, InactiveDelegate};
pub use extensible::Extensible;
pub use history::{Change, LogEntry, StatementEntry};
pub use inbox::{InboxAction, InboxEntry, InboxKind};
pub use keys::{AuthorityStatus, GeneratedKey, Signing};
pub use member_keys::{ExposedRecord, MemberKeys, NextSpareKey, SigningRole};
pub use members::{DigestOpening, InvitationState, Member, MemberContracts, MemberStatus, RecoveryRole, Removal, User};
pub use nodes::{CommitResponse, Node, NodeStage, Quote, SnpPolicy, Transaction, TransactionStatus};
pub use proposals::{Proposal, ProposalState, ScriptFailure, UserBallot, UserVote, Vote};
pub use results::{MemberMessage, ResultState, ResultStatus, ResultStep, RunProof};
pub use runs::{ChargedRuns, FailureCode, RunState, RunStatus};
pub use service::{Network, ProfileStanding, ServiceInfo, ServiceLimits, ServiceStatus, ShareReceipt, Signatures};
pub use software::{SoftwareRelease, SoftwareStatus, TrustedLedger, Withdrawal};
