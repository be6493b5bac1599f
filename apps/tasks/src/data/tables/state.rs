//! Whether clean rooms can use a table. The service keeps a table's consent and its key separately.

use client::Service;
use serde::Serialize;

use super::{PublishedTable, data_name};

/// A table's state, according to the service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum TableState {
    Available,
    /// Consent is withdrawn, but the key is still stored.
    Paused,
    /// Consent is given and the key is stored, but the owner has yet to decide whether to remove the table.
    AwaitingRemoval,
    /// Consent is given, but the contract has no key for the table.
    KeyMissing,
    /// Consent is withdrawn, and the key is deleted. Restoring the table allows new queries.
    Withdrawn,
}

impl TableState {
    /// Reads the state of a table. A key that the contract has inherited counts as the contract's own.
    pub async fn read(service: &Service, contract: &str, table: &PublishedTable) -> client::Result<Self> {
        let has_consent = table.is_allowed(service, contract).await?;
        let secrets = service.secret_pauses(contract).await?;
        let is_paused = secrets.into_iter().find_map(|(id, is_paused)| is_key(table, &id).then_some(is_paused));
        Ok(match (has_consent, is_paused) {
            (true, Some(false)) => Self::Available,
            (true, Some(true)) => Self::AwaitingRemoval,
            (false, Some(_)) => Self::Paused,
            (true, None) => Self::KeyMissing,
            (false, None) => Self::Withdrawn,
        })
    }

    #[must_use]
    pub fn has_consent(self) -> bool {
        matches!(self, Self::Available | Self::AwaitingRemoval | Self::KeyMissing)
    }

    pub fn has_key(self) -> bool {
        matches!(self, Self::Available | Self::AwaitingRemoval | Self::Paused)
    }

    /// Returns the words that mark the table in a list, unless the table is available.
    pub fn label(self) -> Option<&'static str> {
        match self {
            Self::Available => None,
            Self::Paused => Some("paused"),
            Self::AwaitingRemoval => Some("paused before a removal"),
            Self::KeyMissing => Some("key missing"),
            Self::Withdrawn => Some("withdrawn"),
        }
    }

    /// Returns a sentence about what clean rooms can do with the table.
    pub fn effect(self) -> &'static str {
        match self {
            Self::Available => "It can be used in queries.",
            Self::Paused => "No one can query it until its owner gives consent again.",
            Self::AwaitingRemoval => "No one can query it until its owner has decided whether to remove it.",
            Self::KeyMissing => "Its key is missing, so a new clean room cannot read it.",
            Self::Withdrawn => "Clean rooms can no longer obtain its key.",
        }
    }
}

/// What removing data means for the results that were computed from it.
pub const REMOVAL_EFFECT: &str = "Answers and job outputs that were computed from this data can never be opened again.";

/// Returns whether the secret `id` is the table's key.
fn is_key(table: &PublishedTable, id: &str) -> bool {
    let suffix = format!("_{}", data_name(&table.first.table));
    id.strip_suffix(&suffix).is_some_and(|owner| table.is_signed_by(owner))
}
