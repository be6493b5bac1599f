//! Who can obtain a deposited secret, and the gate that checks this before anything is sent (D63).
//!
//! [`Service::check_deposit`](crate::Service::check_deposit) runs before every secret, grant and sealed text. It refuses
//! the deposit until the owner has accepted each [`Risk`] that was found.
//!
//! An acceptance covers only the [causes](RiskFinding::causes) that existed when it was given, so a later weakening
//! needs a new acceptance.

mod acceptance;
mod acknowledgement;
mod cache;
mod chain;
mod clean_rooms;
mod constitutions;
mod context;
mod contract;
mod decisions;
mod exposures;
mod gate;
mod guarantee;
mod held_keys;
mod keys;
mod locking;
mod quorum;
mod recovery_key;
mod report;
mod risks;
mod share_recipient;
mod state;
mod survey;
mod votes;

pub use acceptance::Acceptance;
pub use acknowledgement::{Acknowledge, Acknowledged};
pub(crate) use cache::GateContext;
pub use chain::Custody;
pub(crate) use clean_rooms::{proposed_policies, replaced_in};
pub use connection::finding::{Concern, Refusal, RiskFinding};
pub use constitutions::is_released_constitution;
pub(crate) use exposures::{EVERY_CONTRACT, Exposure};
pub use gate::{Clearance, RiskOwner};
pub use guarantee::{Condition, Guarantee};
pub(crate) use held_keys::DataKeys;
pub(crate) use keys::is_trusted;
pub use keys::{KeyCustody, KeyHistory, KeyRecord};
pub(crate) use locking::Locking;
pub use protocol::custody::Risk;
pub use quorum::Quorum;
pub use recovery_key::{RecoveryKey, RecoveryKeyStatus};
pub use report::{ConstitutionRecord, CustodyReport, CustodySummary, DepositReaders, Quorums};
pub(crate) use share_recipient::{RequiredProof, find_retirement, regression_findings};
pub(crate) use state::Verification;
pub(crate) use votes::rule_risks;
