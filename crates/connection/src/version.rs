//! Refuses a live service that is older than the previous release (D231).
//!
//! Such a node ignores parameters and fields that it does not know, which can silently weaken a request. This is the
//! client's only provision for it. The version is self-reported, so the check is no defence against a host.

use protocol::codes;
use serde::Deserialize;

use crate::{Body, ClientError, Connection, Result};

/// The major and minor version of the oldest release whose nodes are supported.
const OLDEST_RELEASE: (u64, u64) = (0, 4);

/// The format level of that release. No older node can run a service that has reached it.
const OLDEST_LEVEL: u64 = 8;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ReportedVersion {
    version: String,
    format_level: Option<u64>,
}

impl Connection {
    /// Checks that the responding node is not older than the previous release, and returns whether the same is known
    /// of every node. The format level alone cannot decide, because a stored service keeps its level until the members
    /// have confirmed its restart. A node that withholds its version passes.
    ///
    /// # Errors
    /// 400 `UpgradeIncomplete` with the upgrade step, or an error from [`Connection::send`](crate::Connection::send).
    pub async fn check_version(&self) -> Result<bool> {
        let answer = self.send(http::Method::GET, "/app/version", Body::Empty).await?;
        let Ok(ReportedVersion { version, format_level }) = answer.json("/app/version") else {
            return Ok(false);
        };
        if release(&version).is_none_or(|release| release >= OLDEST_RELEASE) {
            return Ok(format_level >= Some(OLDEST_LEVEL));
        }
        let (major, minor) = OLDEST_RELEASE;
        Err(ClientError::Refused {
            status: 400,
            code: codes::UPGRADE_INCOMPLETE.into(),
            message: format!(
                "The node runs cgs {version}, but this version needs {major}.{minor} or later. Use cgs {major}.{minor} \
                 until the operator has upgraded every node. See \"Upgrade a service\" in the manual."
            ),
        })
    }
}

/// Returns the major and minor version.
fn release(version: &str) -> Option<(u64, u64)> {
    let mut numbers = version.split('.').map(|number| number.parse::<u64>().ok());
    Some((numbers.next()??, numbers.next()??))
}
