//! Signs and withdraws table descriptions. A data owner describes a table in a document that only that owner approves,
//! and whose text can never change afterwards. A wider version of the description is another document.

mod carry_over;
mod join_key;
mod new_table;
mod published;

use client::{ClientError, Service, Switch};
use protocol::table_documents::document_id;

pub use carry_over::{CarriedAnalysis, CarriedTable, CarryOver};
pub use join_key::contract_key;
pub use new_table::{NewTable, Progress, inherited_table, write_and_propose};
pub(crate) use published::{MAX_CONCURRENT_FETCHES, find_document};
pub use published::{PublishedTable, TableVersion, accepted_documents, digest, read_terms, replaced_contracts};

/// The name of the budget that the web UI adds to a contract for questions, and that proposed descriptions specify.
pub const DEFAULT_BUDGET: &str = "privacy of people";

/// The document option that approvers can disable to stop the table from being used.
const EXECUTION_OPTION: &str = "execution";

/// Returns the ID of the document that contains the first description of the table `name`.
#[must_use]
pub fn document(contract: &str, name: &str) -> String {
    document_id(contract, name, 1)
}

/// Allows clean rooms to use a previously withdrawn table again, in all its versions.
///
/// # Errors
/// Fails if a request to the service fails.
pub async fn allow(contract: &str, name: &str, service: &Service) -> client::Result<()> {
    let wider = PublishedTable::read(service, contract, name)
        .await?
        .map(|table| table.wider);
    let mut documents: Vec<String> = wider.into_iter().flatten().map(|version| version.document).collect();
    documents.push(document(contract, name));
    for document in documents {
        service
            .set_document_option(contract, &document, EXECUTION_OPTION, Switch::Enabled)
            .await?;
    }
    Ok(())
}

/// Withdraws a table, so that no question can use any of its versions and its key is no longer released to clean rooms.
///
/// # Errors
/// Fails if a request to the service fails.
pub async fn take_back(contract: &str, name: &str, service: &Service) -> client::Result<()> {
    // The service requires consent to the first version for every question about the table.
    let document = document(contract, name);
    service
        .set_document_option(contract, &document, EXECUTION_OPTION, Switch::Disabled)
        .await?;
    match service.delete_secret(contract, name).await {
        // The table's data key has already been deleted, because the table was withdrawn before.
        Err(ClientError::Refused { status: 404, .. }) => Ok(()),
        deleted => deleted.map(drop),
    }
}
