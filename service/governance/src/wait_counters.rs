//! One counter of elapsed running time for each waiting period. [`crate::running_time`] advances them.

use kv::Tx;

use crate::{Result, stored::Table};

/// Table of the seconds that the service has run since each waiting period started, as decimal numbers. The key is a
/// proposal ID, or the ID of a member that is replacing a lost spare key. Waits that started under older versions of
/// cgs have no record.
pub const RUNNING_TIME: &str = "public:cgs.running_time";

pub(crate) const COUNTERS: Table<i64> = Table::plain(RUNNING_TIME);

/// Starts counting the running time for the proposal or member with this ID.
pub(crate) fn begin(tx: &mut Tx, id: &str) {
    COUNTERS.put(tx, id, &0);
}

/// Returns the seconds that the service has run since the wait for `id` started, or `None` if no running time is
/// recorded for `id`.
pub(crate) fn since(tx: &mut Tx, id: &str) -> Result<Option<i64>> {
    COUNTERS.get(tx, id)
}
