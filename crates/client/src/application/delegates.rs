//! Stored delegates that no longer grant access.

use connection::path;
use protocol::api::InactiveDelegate;
use serde::Deserialize;

use crate::{Result, Service};

/// The response that lists a contract's delegates.
#[derive(Deserialize)]
struct DelegateList {
    #[serde(default)]
    inactive: Vec<InactiveDelegate>,
}

impl Service {
    /// Returns a contract's stored delegates that grant no access, sorted by type and ID.
    pub async fn inactive_delegates(&self, contract: &str) -> Result<Vec<InactiveDelegate>> {
        let path = path::contract(contract)? + "/cleanroompolicy/delegates?inactive=true";
        let mut list: DelegateList = self.fetch(&path, "the list of delegates").await?;
        list.inactive.sort_by(|entry, other| entry.delegate.cmp(&other.delegate));
        Ok(list.inactive)
    }
}
