//! Finds the join key that a contract's first table declares for its later tables.

use client::{ChangeKind, Service, TxId};
use tabular::{ContractKey, is_name};

use super::published::{PublishedTable, find_document, read_terms};

/// Returns the key of the first table that a party has published and not withdrawn, or `None` if there is no such
/// table.
pub async fn contract_key(service: &Service, contract: &str) -> client::Result<Option<ContractKey>> {
    let prefix = format!("{contract}.");
    let mut accepted = service.changes(ChangeKind::AcceptedUserDocuments).await?;
    accepted.retain(|change| change.id.strip_prefix(&prefix).is_some_and(is_name));
    if accepted.is_empty() {
        return Ok(None);
    }
    accepted.sort_by_key(|change| change.transaction_id.parse::<TxId>().ok().map(|id| id.seqno));
    let terms = read_terms(service, contract).await?;
    for change in accepted {
        let document = find_document(service, &change.id).await?;
        if let Some(table) = PublishedTable::all_in(contract, &terms, &document).pop()
            && table.is_allowed(service, contract).await?
        {
            let person = table.first.table.person;
            return Ok(Some(ContractKey { table: table.name, key: person.key(), column: person.column }));
        }
    }
    Ok(None)
}
