//! What an owner must know before it describes or refreshes a table.

use client::Service;
use tabular::Table;

use super::undescribed_columns;
use crate::{
    data::{Original, tables::inherited_table},
    hint::{Hint, Note},
    note,
    reporter::Reporter,
};

/// Returns a note if the caller has a table `name` in a contract that `contract` has replaced. A new description would
/// leave that table's analyses behind.
pub async fn inherited_note(contract: &str, name: &str, service: &Service) -> client::Result<Option<Note>> {
    let me = service.connection().identity()?.id();
    Ok(inherited_table(service, contract, name, me).await?.map(|_| {
        note!("{name} is a table of the contract that {contract} has replaced")
            .then(Hint::CarryTableOver { contract: contract.to_owned() })
    }))
}

/// Reports the columns of a later file that the description leaves out. The file is valid without them.
pub async fn report_undescribed(description: &Table, original: &Original, reporter: &Reporter) {
    if let Ok(omitted) = undescribed_columns(description, original).await
        && !omitted.is_empty()
    {
        reporter.advise(&note!("note: the description leaves out the columns {omitted:?}").then(Hint::AddColumn));
    }
}
