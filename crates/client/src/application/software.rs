//! Software versions that a contract's clean rooms run, and the transparency ledgers that register them.

use connection::path;
use protocol::api::{SoftwareStatus, TrustedLedger};

use crate::{Result, Service};

impl Service {
    /// Returns the software versions that have become current for a contract's clean rooms, and the software that
    /// parties have withdrawn.
    pub async fn software(&self, contract: &str) -> Result<SoftwareStatus> {
        let path = path::contract(contract)? + "/software";
        self.fetch(&path, "the software versions").await
    }

    /// Returns the transparency ledgers whose receipts the service trusts.
    ///
    /// # Errors
    /// See [`Self::software`].
    pub async fn trusted_ledgers(&self) -> Result<Vec<TrustedLedger>> {
        self.connection().get("/app/ledgers").await?.list("the trusted ledgers")
    }
}
