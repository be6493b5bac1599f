//! Preconditions for requests that widen access, namely giving consent and storing a secret (D56).
//!
//! Such a request can reach a node long after its sender has given up on it. The request therefore includes the
//! transaction at which the sender last read the service. The service rejects the request if the sender withdrew that
//! consent, or changed that secret, in a later transaction.

use std::str::FromStr;

use connection::path;
use http::Method;
use kv::{ParseTxIdError, TxId};
use serde::{Deserialize, Deserializer, de::Error as _};

use crate::{Body, Result, Service};

/// The transaction at which a caller read the service before deciding to widen access. Formats as a transaction ID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display, derive_more::From)]
pub struct Precondition(TxId);

impl Precondition {
    /// Appends the precondition to a path that has no query string.
    pub fn add_to(self, path: &str) -> String {
        format!("{path}?if_unchanged_since={self}")
    }

    /// Returns the transaction that the caller read.
    pub(crate) fn transaction(self) -> TxId {
        self.0
    }
}

impl Service {
    /// Returns the precondition for giving consent or storing a secret under a contract. This is the value given to
    /// [`Self::unchanged_since`] or, failing that, the service's latest transaction.
    ///
    /// # Errors
    /// Error responses from the service are ignored.
    pub async fn precondition(&self, contract: &str) -> Result<Precondition> {
        if let Some(precondition) = self.safeguards().read_at {
            return Ok(precondition);
        }
        // Read the contract's consent status for the transaction ID in the response. The primary serves this request,
        // so that ID is at least as recent as every acknowledged withdrawal of consent.
        let path = path::stored_contract(contract)? + "/runtimeoptions/execution/status";
        let connection = self.connection();
        let answer = connection.send_idempotent(Method::POST, &path, Body::Empty).await?;
        // Ignore a refusal of this read, because the write that follows will report its own error. Falling back to an
        // older transaction only makes the precondition stricter.
        let read = answer.success().ok().and_then(|answer| answer.tx_id);
        Ok(Precondition(read.or(connection.highest_seen()).unwrap_or_default()))
    }
}

impl FromStr for Precondition {
    type Err = ParseTxIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

impl<'de> Deserialize<'de> for Precondition {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}
