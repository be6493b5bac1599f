//! Sends together the reads that the steps of a refresh would send one after another. This helps only inside
//! [`client::Service::sharing_reads`]. Each step still makes its own request, which then also reports any error.

use protocol::table_documents::document_id;

use crate::{
    data::{owner::Owner, secret::last_change},
    jobs::{NextGrant, affected_by},
};

/// Reads what the owner is shown before it confirms a new version.
pub async fn before_import(contract: &str, name: &str, owner: &Owner<'_>) {
    let service = owner.service;
    // Everything that a withdrawal can change must be read after the precondition.
    let _ = tokio::join!(service.precondition(contract), service.user_documents(None), service.charged_runs(contract));
    if let Ok(me) = service.connection().identity() {
        let next = NextGrant { owner: me.id(), data: name, format: "", version: None, columns: None };
        let _ =
            tokio::join!(Box::pin(affected_by(service, contract, next)), Box::pin(before_grant(contract, name, owner)));
    }
}

/// Reads what [`provide`](super::provide()) checks. The earlier responses can have expired during an import or a question.
pub async fn before_grant(contract: &str, name: &str, owner: &Owner<'_>) {
    let service = owner.service;
    let secret = owner.secret_id(name).unwrap_or_default();
    let [first, second] = [1, 2].map(|number| document_id(contract, name, number));
    let _ = tokio::join!(
        service.members(),
        service.custody(),
        service.quote(),
        service.contract(contract),
        service.contract_terms(contract),
        service.policy_status(contract),
        service.owner_identity(contract),
        service.secrets(contract),
        service.exclusions(contract, name),
        last_change(contract, &secret, service),
        service.user_document(&first),
        service.user_document(&second),
        service.document_consent(contract, &first),
    );
}
