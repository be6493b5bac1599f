//! The client side of disaster recovery.
//!
//! A recovered service has a new key. [`Service::open`](crate::Service::open) switches the profile to the new
//! certificate only if all of the following hold:
//!
//! - The node passes attestation, if the profile requires it.
//! - For each recovery since the pinned identity, enough members whose certificates were stored with the pinned receipt
//!   ([`Witnesses`](crate::Witnesses)) have signed a proposal that specifies both identities. Enough means an operator,
//!   as many other members as the recovery threshold, or all voting members. If the members changed after the profile
//!   last connected, the profile reads the changes from the ledger that the trusted identity signed.
//! - After a handover, or if the pinned key was bound, a majority of those voters have instead approved the new key's
//!   origin. A bound key is followed only by bound keys.
//! - The service produces the pinned receipt, signed by the previous identity, which the new identity endorses.
//!
//! Until the recovered service has been opened, members inspect it and submit their recovery shares through
//! [`Recovering`].
//!
//! While the original service still responds with a quorum, profiles stay with it, and clients refuse to sign anything
//! for the copy or to submit a share ([`check_ended`]).
//!
//! A member that accepts the loss of transactions [reports the rollback](crate::Service::report_rollback) to the
//! service, which withholds the member's data until the member confirms its [`Permission`]s.

mod anchor;
mod earlier_keys;
mod handover;
mod member_history;
mod new_key;
mod opening;
mod predecessor;
mod recovering;
mod rehearsal;
mod review;
mod rollback;
mod stale_members;
mod upgrade;

pub use connection::recovery::{
    AnchoredSuccessor, Progress, Recovered, Recoveries, Recovery, Shares, SignedRequest, Successor, anchored_successor,
    check_ended, successor,
};
pub use opening::votes_to_reopen;
pub(crate) use predecessor::Predecessor;
pub use predecessor::check_address;
pub use protocol::anchor::Anchor;
pub use recovering::Recovering;
pub use review::{Permission, PermissionKind};
pub use rollback::RollbackReport;
pub(crate) use stale_members::successor_of_profile;
pub use upgrade::Upgrade;

/// Number of days for which a recovery drill remains valid: one year, plus a few weeks in which to repeat it.
pub const REHEARSAL_DAYS: i64 = protocol::REHEARSAL_DAYS;
