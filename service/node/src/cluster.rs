//! The node as one of several: connections to the others, which of them is the primary and gets the requests that need it, and
//! the raft group, which follows the ledger.

pub(crate) mod clocks;
pub(crate) mod directory;
pub(crate) mod forward;
pub(crate) mod links;
pub(crate) mod membership;
pub(crate) mod primary;
