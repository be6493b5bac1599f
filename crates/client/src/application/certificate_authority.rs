//! Per-contract certificate authority.

use connection::path;
use protocol::api::AuthorityStatus;
use serde::Deserialize;

use crate::{Body, Result, Service};

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GeneratedCaKey {
    request_id: String,
}

impl Service {
    /// Returns the status of a contract's certificate authority.
    pub async fn authority(&self, contract: &str) -> Result<AuthorityStatus> {
        let path = path::contract(contract)? + "/ca/status";
        self.read(&path, "the certificate authority").await
    }

    /// Generates the CA key and certificate that the members approved, unless they already exist. Returns the ID of the
    /// key generation request.
    ///
    /// # Errors
    /// 405 `CANotEnabled`.
    pub async fn generate_authority_key(&self, contract: &str) -> Result<String> {
        let path = path::contract(contract)? + "/ca/generateSigningKey";
        Ok(self.connection().post_change(&path, Body::Empty).await?.json::<GeneratedCaKey>("the new key")?.request_id)
    }
}
