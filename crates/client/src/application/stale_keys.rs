//! The service's report of its stale keys.

use protocol::stale_keys::StaleKey;

use crate::{Result, Service};

impl Service {
    /// Lists the keys in use that a group which is no longer a recovery quorum could read. The list is empty if the
    /// service does not keep a custody chain yet.
    pub async fn stale_keys(&self) -> Result<Vec<StaleKey>> {
        self.connection().get("/app/stale-keys").await?.list("the list of stale keys")
    }
}
