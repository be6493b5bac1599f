//! Compares a table's join key with the key that the contract's first table declares.

use tabular::{ContractKey, Table};
use tasks::{
    data::tables::contract_key,
    error::{Result, bail},
};

use crate::{
    context::{Context, Session},
    output::confirmation,
};

/// Returns the key of the contract's first table, or `None` if the contract has no table yet.
pub(super) async fn declared(contract: &str, context: &Context) -> Result<Option<ContractKey>> {
    let read = async |session: &Session| {
        session.require_accepted(contract).await?;
        Ok(contract_key(session, contract).await?)
    };
    context.online(read).await
}

/// Warns if `table` could not be joined with the contract's first table, and asks whether to continue if there is a
/// terminal. A table with a different key can be deliberate, so a script continues.
pub(super) async fn confirm(table: &Table, contract: &str, session: &Session, context: &Context) -> Result {
    let declared = contract_key(session, contract).await?;
    let Some(conflict) = declared.and_then(|declared| declared.check(&table.person.key())) else {
        return Ok(());
    };
    context.note(format!("warning: {conflict}"));
    if confirmation::ask("sign the description anyway?")? == Some(false) {
        bail!("nothing was signed. To follow the first table, run: cgs table describe FILE --contract {contract}");
    }
    Ok(())
}
