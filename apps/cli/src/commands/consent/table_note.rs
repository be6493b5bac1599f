//! What a change of consent to a table's description means for the table.

use client::Service;
use tasks::{
    agreement::versions::Versions,
    data::tables::{PublishedTable, TableState, data_name},
};

/// Describes the state of the table that has `document` among its descriptions, for an owner who has changed its consent
/// to that document. Returns `None` for an available table, under a replaced contract, and for any other document.
pub(super) async fn consent_note(service: &Service, contract: &str, document: &str) -> client::Result<Option<String>> {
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
        TableState::AwaitingRemoval => Some(format!(
            "the table {name} is still paused. {effect} To decide, run: cgs data remove {contract} {name}"
        )),
        TableState::Withdrawn => Some(format!("the table {name} is withdrawn. {effect}")),
        TableState::KeyMissing => Some(format!(
            "the table {name} is not available yet. {effect} To allow new queries, run: cgs data provide \
             {contract} PATH --name {}",
            crypto::shell_word(data_name(&table.first.table))
        )),
        TableState::Available => None,
    })
}
