//! The vocabulary that the service and its clients share.
//!
//! A rule of the constitution that programs have to know stands here once, in Rust. The service, `client` and all that build on it
//! ask here.

mod acknowledgement;
mod actions;
mod answers;
mod deciders;
mod fields;
mod members;
mod principals;
mod rehearsal;
pub mod tables;
pub mod terms;

pub use acknowledgement::AckStatement;
pub use actions::{Action, Phrases, ShippedAction, argument, shipped_action, shipped_actions};
pub use answers::{FailedCheck, Reason, TenantIssuer};
pub use deciders::{ActionView, Deciders, Matter, actions_in};
pub use fields::{JsonFields, add_some};
pub use members::{given_name, is_counted, is_truthy};
pub use principals::{Approver, Principal, PrincipalKind};
pub use rehearsal::Rehearsal;
pub use terms::results::{MAX_READERS, ResultTerms};
pub use terms::{Parties, parties_in};
