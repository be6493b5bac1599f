//! What a contract is for. The purpose decides how an owner's tables are imported, and which defaults jobs get.

use client::Service;
use serde::{Deserialize, Serialize};

use crate::TextKind;

/// A contract's purpose. A contract without one treats all data as raw files.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Purpose {
    Jobs,
    Queries,
}

impl Purpose {
    /// Returns the purpose that a contract or its draft states.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub async fn read(service: &Service, contract: &str) -> client::Result<Option<Self>> {
        let text = TextKind::Contract.read(service, contract).await?;
        Ok(text.data.get("for").and_then(|purpose| Self::deserialize(purpose).ok()))
    }
}
