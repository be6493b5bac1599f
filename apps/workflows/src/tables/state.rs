//! Whether clean rooms can use a table. The service keeps a table's consent and its key separately, and releases the key
//! even without consent to the table.

use client::Service;
use serde::Serialize;

use super::{PublishedTable, data_name};

/// A table's state, according to the service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum TableState {
    Available,
    /// Consent is withdrawn, but the key is still released.
    Paused,
    /// Consent is given, but the contract has no key for the table.
    KeyMissing,
    /// Consent is withdrawn, and the key is deleted.
    Withdrawn,
}

impl TableState {
    /// Reads the state of a table. A key that the contract has inherited counts as the contract's own.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub async fn read(service: &Service, contract: &str, table: &PublishedTable) -> client::Result<Self> {
        let has_consent = table.is_allowed(service, contract).await?;
        let suffix = format!("_{}", data_name(&table.first.table));
        let secrets = service.secrets(contract).await?;
        let has_key = secrets
            .iter()
            .filter_map(|id| id.strip_suffix(&suffix))
            .any(|owner| table.is_signed_by(owner));
        Ok(Self::new(has_consent, has_key))
    }

    pub(crate) fn new(has_consent: bool, has_key: bool) -> Self {
        match (has_consent, has_key) {
            (true, true) => Self::Available,
            (false, true) => Self::Paused,
            (true, false) => Self::KeyMissing,
            (false, false) => Self::Withdrawn,
        }
    }

    #[must_use]
    pub fn has_consent(self) -> bool {
        matches!(self, Self::Available | Self::KeyMissing)
    }

    #[must_use]
    pub fn has_key(self) -> bool {
        matches!(self, Self::Available | Self::Paused)
    }

    /// Returns the words that mark the table in a list, unless the table is available.
    #[must_use]
    pub fn label(self) -> Option<&'static str> {
        match self {
            Self::Available => None,
            Self::Paused => Some("paused with its key still available"),
            Self::KeyMissing => Some("key missing"),
            Self::Withdrawn => Some("withdrawn"),
        }
    }

    /// Returns a sentence about what clean rooms can do with the table.
    #[must_use]
    pub fn effect(self) -> &'static str {
        match self {
            Self::Available => "It can be used in queries.",
            Self::Paused => "No one can query it, but clean rooms can still obtain its key and read its rows.",
            Self::KeyMissing => "Its key is missing, so a new clean room cannot read it.",
            Self::Withdrawn => "Clean rooms can no longer obtain its key.",
        }
    }
}

/// Describes the state of the table that has `document` among its descriptions, for an owner who has withdrawn consent
/// to that document. Returns `None` for any other document.
///
/// # Errors
/// Fails if a request to the service fails.
pub async fn withdrawal_note(service: &Service, contract: &str, document: &str) -> client::Result<Option<String>> {
    let name = document
        .strip_prefix(&format!("{contract}."))
        .and_then(|rest| rest.split('.').next())
        .unwrap_or_default();
    let table = PublishedTable::read(service, contract, name).await?;
    let Some(table) = table.filter(|table| table.versions().any(|version| version.document == document)) else {
        return Ok(None);
    };
    let state = TableState::read(service, contract, &table).await?;
    let effect = state.effect();
    Ok(match state {
        TableState::Paused => Some(format!(
            "the table {name} is only paused. {effect} To delete the key too, run: cgs data remove {contract} {name}"
        )),
        TableState::Withdrawn => Some(format!("the table {name} is withdrawn. {effect}")),
        TableState::Available | TableState::KeyMissing => None,
    })
}
