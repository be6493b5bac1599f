//! One counter of elapsed running time for each waiting period. [`crate::running_time`] advances them.

use kv::Tx;

use crate::{Result, stored};

/// Table of the seconds that the service has run since something began to wait: the id of a proposal, or of the member with a successor
/// of a lost spare key, to a decimal number. Waits that began under earlier releases have no record.
pub const RUNNING_TIME: &str = "public:cgs.running_time";

/// Begins to count for a proposal or member.
pub(crate) fn begin(tx: &mut Tx, id: &str) {
    tx.put(RUNNING_TIME, id.to_owned(), "0");
}

/// Returns the seconds that the service has run since something began to wait; `None` if they are not counted.
///
/// # Errors
/// [`GovernanceError::Stored`](crate::GovernanceError::Stored)
pub(crate) fn since(tx: &mut Tx, id: &str) -> Result<Option<i64>> {
    stored::json(tx, RUNNING_TIME, id.as_bytes())
}
