//! Features that need every node to understand them. During an upgrade, an older node can become the primary at any
//! time, so the service must not store what such a node would misread or fail to enforce.

use handler::{ApiError, Result};
use kv::{Tx, TxId, UNIT_KEY};
use protocol::{LEVEL_9, codes, tables::FORMAT};

/// Returns whether every trusted node supports format level 2, which `replication::FORMAT_LEVEL` describes.
pub(crate) fn has_level_2(tx: &mut Tx) -> bool {
    has_level(tx, 2)
}

/// Like [`has_level_2`], but for format level 5.
pub(crate) fn has_level_5(tx: &mut Tx) -> bool {
    has_level(tx, protocol::jobs::LEVEL)
}

pub(crate) fn has_level(tx: &mut Tx, least: u64) -> bool {
    tx.text(FORMAT, &UNIT_KEY).and_then(|level| level.parse::<u64>().ok()) >= Some(least)
}

/// Returns whether a record was `written` below format level 9. The level's own record dates the change, because it is
/// written only when the level rises. A later level must therefore store when level 9 began.
pub(crate) fn precedes_level_9(tx: &mut Tx, written: Option<TxId>) -> bool {
    !has_level(tx, LEVEL_9) || written < tx.written(FORMAT, &UNIT_KEY)
}

/// Rejects a request that uses `feature` while a node does not support format level 2.
///
/// # Errors
/// 400 `UpgradeIncomplete`
pub(crate) fn require_level_2(tx: &mut Tx, feature: &str) -> Result {
    require(has_level_2(tx), feature)
}

/// Like [`require_level_2`], but for format level 3.
///
/// # Errors
/// 400 `UpgradeIncomplete`
pub(crate) fn require_level_3(tx: &mut Tx, feature: &str) -> Result {
    require(protocol::custody::has_level(tx), feature)
}

/// Like [`require_level_2`], but for format level 5.
///
/// # Errors
/// 400 `UpgradeIncomplete`
pub(crate) fn require_level_5(tx: &mut Tx, feature: &str) -> Result {
    require(has_level_5(tx), feature)
}

/// Like [`require_level_2`], but for the format level `least`.
///
/// # Errors
/// 400 `UpgradeIncomplete`
pub(crate) fn require_level(tx: &mut Tx, least: u64, feature: &str) -> Result {
    require(has_level(tx, least), feature)
}

fn require(has_level: bool, feature: &str) -> Result {
    if has_level {
        return Ok(());
    }
    let message =
        format!("A node still runs a cgs version that does not support {feature}. Upgrade all nodes, then try again.");
    Err(ApiError::bad_request(codes::UPGRADE_INCOMPLETE, message))
}
