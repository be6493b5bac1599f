//! The caller's deposits, and the policies under which contracts release them.

use connection::{error::if_found, path};
use protocol::consent::{Deposit, ReleasePolicy};

use crate::{ClientError, Result, Service};

impl Service {
    /// Returns the secrets and grants that the caller has stored under any contract, including the values that it has
    /// replaced or deleted. The list is empty if the node runs a cgs version that keeps no such list.
    pub async fn deposits(&self) -> Result<Vec<Deposit>> {
        match self.connection().get("/app/deposits").await {
            Err(ClientError::Refused { status: 404, .. }) => Ok(Vec::new()),
            answer => answer?.list("the list of deposits"),
        }
    }

    /// Returns a contract's terms, policies and delegates, all from the same state. The contract does not have to
    /// exist. Returns `None` if the node runs a cgs version that cannot tie deposits to a policy.
    pub async fn release_policy(&self, contract: &str) -> Result<Option<ReleasePolicy>> {
        const WHAT: &str = "the release policy";
        let path = path::stored_contract(contract)? + "/releasepolicy";
        match if_found(self.fetch::<ReleasePolicy>(&path, WHAT).await)? {
            Some(policy) if policy.contract_id != contract => {
                Err(ClientError::malformed(WHAT, "it belongs to another contract"))
            }
            policy => Ok(policy),
        }
    }
}
