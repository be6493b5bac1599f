//! The service's report of its stale keys.

use protocol::stale_keys::StaleKey;

use crate::{ClientError, Result, Service};

impl Service {
    /// Lists the keys in use that a group which is no longer a recovery quorum could read. The list is empty if the
    /// service does not keep a custody chain yet.
    pub async fn stale_keys(&self) -> Result<Vec<StaleKey>> {
        match self.connection().get("/app/stale-keys").await {
            Err(ClientError::Refused { status: 404, code, .. }) if code == "ResourceNotFound" => Ok(Vec::new()),
            response => response?.list("the list of stale keys"),
        }
    }
}
