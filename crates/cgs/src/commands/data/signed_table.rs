//! Identifies table descriptions, and looks up the signed description of a data set.

use client::{ClientError, ContractState};
use tabular::Table;

use crate::{context::Session, error::Result};

/// Returns a table's data name without the owner prefix.
pub(super) fn data_name(table: &Table) -> &str {
    table.data.split_once('/').map_or(&table.data, |(_, name)| name)
}

/// Returns the digest that binds encrypted files and grants to a description.
pub(super) fn digest(table: &Table) -> String {
    hex::encode(crypto::sha256(table.file_schema().as_bytes()))
}

/// Returns the table description that the caller has signed for the data called `name`, or `None` if there is none.
pub(super) async fn signed_description(contract: &str, name: &str, session: &Session) -> Result<Option<Table>> {
    if !tabular::is_name(name) {
        return Ok(None);
    }
    let document = match session
        .user_document(&workflows::tables::document(contract, name))
        .await
    {
        Err(ClientError::Refused { status: 404, .. }) => return Ok(None),
        document => document?,
    };
    let mut approvers = document.approvers.iter().flatten();
    let is_mine = approvers.any(|approver| Some(approver.id.as_str()) == session.me());
    let is_signed = is_mine && document.state == ContractState::Accepted;
    let table = Table::from_document(&document.data).ok();
    Ok(table.filter(|table| is_signed && data_name(table) == name))
}
