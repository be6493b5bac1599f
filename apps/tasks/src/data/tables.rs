//! Signs and withdraws table descriptions. A data owner describes a table in a document that only that owner approves,
//! and whose text can never change afterwards. A later version of the description is another document.

pub(crate) mod ballots;
mod carry_over;
mod join_key;
mod new_table;
mod published;
mod state;

use client::{AccessWithdrawal, Consent, Service, Switch};
use protocol::{codes, table_documents::document_id};
use tabular::Table;

use crate::agreement::consent::EXECUTION_OPTION;
pub use carry_over::{CarriedQuery, CarriedTable, CarryOver};
pub use join_key::contract_key;
pub use new_table::{NewTable, Progress, inherited_table, write_and_propose};
pub use published::{PublishedTable, TableVersion, accepted_documents, digest, read_terms, replaced_contracts};
pub(crate) use published::{contract_documents, find_document};
pub use state::{REMOVAL_EFFECT, TableState};

/// The name of the budget that the web UI adds to a contract for questions, and that proposed descriptions specify.
pub const DEFAULT_BUDGET: &str = "privacy of people";

/// Returns the ID of the document that contains the first description of the table `name`.
pub fn document(contract: &str, name: &str) -> String {
    document_id(contract, name, 1)
}

/// Returns whether a document has lost an approver's consent, rather than waiting for a restart to be confirmed.
pub fn is_withdrawn(consent: &Consent) -> bool {
    let reason = consent.status.reason.as_ref();
    !consent.disabled_by.is_empty()
        || reason.is_some_and(|why| why.code == codes::USER_DOCUMENT_RUNTIME_OPTION_DISABLED)
}

/// Allows clean rooms to use a previously withdrawn table again, in all its versions.
pub async fn allow(contract: &str, name: &str, service: &Service) -> client::Result<()> {
    let later = PublishedTable::read(service, contract, name).await?.map(|table| table.later);
    let mut documents: Vec<String> = later.into_iter().flatten().map(|version| version.document).collect();
    documents.push(document(contract, name));
    for document in documents {
        service.set_document_option(contract, &document, EXECUTION_OPTION, Switch::Enabled).await?;
    }
    Ok(())
}

/// Returns the name of the owner's secret that holds a table's key. A description that was proposed as a plain document
/// can specify a name other than the table's.
pub fn data_name(table: &Table) -> &str {
    table.data.split_once('/').map_or(&table.data, |(_, name)| name)
}

/// Returns the requests that withdraw the table `name`, whose key is the secret `data`. Afterwards, no question can use
/// any version of the table, and its key is no longer released to clean rooms.
///
/// Send them together, so that the key is deleted even if the first request fails or stays pending.
pub fn withdrawals(contract: &str, name: &str, data: &str) -> [AccessWithdrawal; 2] {
    [
        // The service requires consent to the first version for every question about the table.
        AccessWithdrawal::document(contract, &document(contract, name), EXECUTION_OPTION),
        AccessWithdrawal::secret(contract, data),
    ]
}
