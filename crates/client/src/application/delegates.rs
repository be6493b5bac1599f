//! Stored delegates that no longer grant access.

use serde::{Deserialize, Serialize};

use super::{Delegate, path};
use crate::{Result, Service};

/// A stored delegate that grants no access under the policy in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct InactiveDelegate {
    /// The delegate's type and ID.
    #[serde(flatten)]
    pub delegate: Delegate,
    /// The affected kind of evidence, such as `snp-cvm`; `None` if all kinds are affected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy_type: Option<String>,
    /// A human-readable explanation of why the delegate grants no access.
    pub reason: String,
}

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
