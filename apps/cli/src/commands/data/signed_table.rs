//! Identifies table descriptions, and looks up the signed description of a data set.

use tabular::Table;
use toolkit::error::Result;
use workflows::tables::PublishedTable;
pub(super) use workflows::tables::data_name;

use crate::context::Session;

/// Returns the digest that binds encrypted files and grants to a description.
pub(super) fn digest(table: &Table) -> String {
    hex::encode(crypto::sha256(table.file_schema().as_bytes()))
}

/// Returns the newest table description that the caller has signed for the data called `name`, or `None` if there is
/// none.
pub(super) async fn signed_description(contract: &str, name: &str, session: &Session) -> Result<Option<Table>> {
    let published = PublishedTable::read(session, contract, name).await?;
    let own = published.filter(|table| session.me().is_some_and(|me| table.is_signed_by(me)));
    let table = own.map(|table| table.newest().table.clone());
    Ok(table.filter(|table| data_name(table) == name))
}
