//! Refuses a live service that is older than the previous release (D231).
//!
//! Such a node ignores parameters and fields that it does not know, which can silently weaken a request. This is the
//! client's only provision for it. The version is self-reported, so the check is no defence against a host.

use protocol::codes;
use serde::Deserialize;

use crate::{Body, ClientError, Profiles, Result, Service, witnesses::key_id};

/// The major and minor version of the oldest release whose nodes are supported.
const OLDEST_RELEASE: (u64, u64) = (0, 4);

/// The format level of that release. No older node can run a service that has reached it.
const OLDEST_LEVEL: u64 = 8;

/// The file in a profile with the key ID of the last service that was seen at [`OLDEST_LEVEL`] or above.
const CHECKED_FILE: &str = "version-checked.json";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ReportedVersion {
    version: String,
    format_level: Option<u64>,
}

impl Service {
    /// Checks that the responding node is not older than the previous release, and returns whether the same is known
    /// of every node. The format level alone cannot decide, because a stored service keeps its level until the members
    /// have confirmed its restart. A node that withholds its version passes.
    ///
    /// # Errors
    /// 400 `UpgradeIncomplete` with the upgrade step, or an error from [`Connection::send`](crate::Connection::send).
    pub async fn check_version(&self) -> Result<bool> {
        let answer = self.connection().send(http::Method::GET, "/app/version", Body::Empty).await?;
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

    /// Records in a profile that [`Self::check_version`] has passed for the whole service.
    ///
    /// # Errors
    /// Fails if the service certificate has no usable key.
    pub fn remember_version_check(&self, profiles: &Profiles, name: &str) -> Result<()> {
        // A profile that cannot be written only repeats the check.
        let _ = profiles.remember(name, CHECKED_FILE, &key_id(self.connection().service())?);
        Ok(())
    }

    /// Runs [`Self::check_version`] until it has passed for the whole service, so that later commands send nothing.
    pub(super) async fn check_version_once(&self) -> Result<()> {
        let Some((profiles, name)) = self.profile() else { return Ok(()) };
        let key = key_id(self.connection().service())?;
        if profiles.recall::<String>(name, CHECKED_FILE).is_ok_and(|checked| checked.as_ref() == Some(&key)) {
            return Ok(());
        }
        // The future is boxed because it is rarely needed, and every command would otherwise embed it.
        match Box::pin(self.check_version()).await {
            Ok(true) => self.remember_version_check(profiles, name),
            Err(why) if why.code() == Some(codes::UPGRADE_INCOMPLETE) => Err(why),
            // The caller's own requests report a service that is unreachable, or follow one that has been recovered.
            _ => Ok(()),
        }
    }
}

/// Returns the major and minor version.
fn release(version: &str) -> Option<(u64, u64)> {
    let mut numbers = version.split('.').map(|number| number.parse::<u64>().ok());
    Some((numbers.next()??, numbers.next()??))
}
