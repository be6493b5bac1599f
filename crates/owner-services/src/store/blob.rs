//! The settings of a container in Azure Blob Storage.

use percent_encoding::percent_decode_str;
use serde::{Deserialize, Serialize};

use crate::{Endpoint, EntraApplication, OwnerError, Result};

/// The scope of an access token for Azure Storage, which is the same in all of Azure's clouds.
pub(super) const SCOPE: &str = "https://storage.azure.com/.default";

/// A container that a clean room reads as an application in the owner's tenant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobStore {
    /// The URL of the container, or of a folder in it: `https://ACCOUNT.blob.core.windows.net/CONTAINER/PREFIX`. If the
    /// host is an IP address or `localhost`, as for Azurite, the account's name is the first part of the path.
    pub url: Endpoint,
    /// The application that the clean room signs in as.
    pub application: EntraApplication,
}

impl BlobStore {
    /// Returns the storage account's name.
    pub fn account(&self) -> &str {
        self.parts().next().unwrap_or_default()
    }

    /// Returns the container's name.
    pub fn container(&self) -> &str {
        self.parts().nth(1).unwrap_or_default()
    }

    /// Returns the folder within the container, without a slash at either end. It can be empty.
    pub fn prefix(&self) -> String {
        let encoded = self.parts().skip(2).collect::<Vec<_>>().join("/");
        percent_decode_str(&encoded).decode_utf8_lossy().into_owned()
    }

    pub(super) fn check(&self) -> Result<()> {
        let url = self.url.url();
        let problem = if self.container().is_empty() {
            "specifies no container"
        } else if url.query().or(url.fragment()).is_some() {
            "has a query string or a fragment"
        } else if self.parts().any(str::is_empty) {
            "has an empty part in its path"
        } else {
            return Ok(());
        };
        Err(OwnerError::invalid(
            format!("the address {} {problem}", self.url),
            "Use an address such as https://ACCOUNT.blob.core.windows.net/CONTAINER.",
        ))
    }

    /// Returns the account, the container and the parts of the prefix.
    fn parts(&self) -> impl Iterator<Item = &str> {
        let url = self.url.url();
        let domain = url.domain().filter(|domain| *domain != "localhost");
        let account = domain.and_then(|domain| domain.split('.').next());
        account.into_iter().chain(url.path().trim_end_matches('/').split('/').skip(1))
    }
}
