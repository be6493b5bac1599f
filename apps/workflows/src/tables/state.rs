//! Whether clean rooms can use a table. The service keeps a table's consent and its key separately.

use client::Service;
use serde::Serialize;

use super::{PublishedTable, data_name};
use crate::versions::Versions;

/// A table's state, according to the service.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum TableState {
    Available,
    /// Consent is withdrawn, but the key is still stored.
    Paused,
    /// Consent is given, but the contract has no key for the table.
    KeyMissing,
    /// Consent is withdrawn, and the key is deleted. Restoring the table allows new queries.
    Withdrawn,
}

impl TableState {
    /// Reads the state of a table. A key that the contract has inherited counts as the contract's own.
    pub async fn read(service: &Service, contract: &str, table: &PublishedTable) -> client::Result<Self> {
        let has_consent = table.is_allowed(service, contract).await?;
        let has_key = find_key(table, &service.secrets(contract).await?).is_some();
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

    pub fn has_key(self) -> bool {
        matches!(self, Self::Available | Self::Paused)
    }

    /// Returns the words that mark the table in a list, unless the table is available.
    pub fn label(self) -> Option<&'static str> {
        match self {
            Self::Available => None,
            Self::Paused => Some("paused"),
            Self::KeyMissing => Some("key missing"),
            Self::Withdrawn => Some("withdrawn"),
        }
    }

    /// Returns a sentence about what clean rooms can do with the table.
    pub fn effect(self) -> &'static str {
        match self {
            Self::Available => "It can be used in queries.",
            Self::Paused => "No one can query it until its owner gives consent again.",
            Self::KeyMissing => "Its key is missing, so a new clean room cannot read it.",
            Self::Withdrawn => "Clean rooms can no longer obtain its key.",
        }
    }
}

/// Says what removing data means for the results that were computed from it. Call it before the removal, which is final
/// only if all nodes support that by then.
pub async fn removal_effect(service: &Service) -> &'static str {
    match service.closes_removed_results().await {
        Ok(true) => "Answers and job outputs that were computed from this data can never be opened again.",
        _ => {
            "Unless all nodes have been upgraded, providing this data again reopens the answers and job outputs that \
             were computed from it."
        }
    }
}

/// Returns the ID of the table's key, if it is among `secrets`.
fn find_key<'a>(table: &PublishedTable, secrets: &'a [String]) -> Option<&'a String> {
    let suffix = format!("_{}", data_name(&table.first.table));
    secrets.iter().find(|id| id.strip_suffix(&suffix).is_some_and(|owner| table.is_signed_by(owner)))
}

/// Describes the state of the table that has `document` among its descriptions, for an owner who has changed its consent
/// to that document. Returns `None` for an available table, under a replaced contract, and for any other document.
pub async fn consent_note(service: &Service, contract: &str, document: &str) -> client::Result<Option<String>> {
    let name =
        document.strip_prefix(&format!("{contract}.")).and_then(|rest| rest.split('.').next()).unwrap_or_default();
    let table = PublishedTable::read(service, contract, name).await?;
    let Some(table) = table.filter(|table| table.versions().any(|version| version.document == document)) else {
        return Ok(None);
    };
    let versions = Versions::read(service, contract).await?;
    if versions.latest() != contract {
        return Ok(None);
    }
    let state = TableState::read(service, contract, &table).await?;
    let effect = state.effect();
    Ok(match state {
        TableState::Paused => Some(format!(
            "the table {name} is only paused. {effect} To delete the key too, which closes the table's answers, run: \
             cgs data remove {contract} {name}"
        )),
        TableState::Withdrawn => Some(format!("the table {name} is withdrawn. {effect}")),
        TableState::KeyMissing => Some(format!(
            "the table {name} is not available yet. {effect} To allow new queries, run: cgs data grant {contract} {}",
            crypto::shell_word(data_name(&table.first.table))
        )),
        TableState::Available => None,
    })
}
