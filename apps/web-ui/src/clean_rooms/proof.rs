//! Proofs for those who do not trust the web UI: the acceptance receipt, the audit report, and a signed statement from
//! the service for people who do not have cgs.

use askama::{Template, filters::Safe};
use axum::extract::{Path, State};
use client::receipts;
use http::StatusCode;
use tasks::CurrentText;

use crate::{
    context::ContractContext,
    error_page::{Refusal, Result},
    form::{EmptyForm, Form},
    page::{download, render},
    state::Site,
    text::attachment,
};

#[derive(Template)]
#[template(path = "rooms/proof.html")]
struct ProofSection {
    /// ID of the transaction that accepted the contract.
    acceptance: String,
    /// URL of the audit report, if this web UI can generate one.
    audit: Option<String>,
    /// URL of the form that requests the service's signed statement that the members accepted the contract.
    statement: String,
    form_token: String,
}

pub(crate) fn section(view: ContractContext<'_>, contract: &CurrentText) -> Result<Safe<String>> {
    let html = render(&ProofSection {
        acceptance: contract.version.clone(),
        audit: view.site.tools.auditor.as_ref().map(|_| view.part_url("audit")),
        statement: view.part_url("statement"),
        form_token: view.site.form_token().to_owned(),
    })?;
    Ok(Safe(html))
}

/// Asks the service for a signed statement that the members accepted a contract, and serves it with its receipt as a
/// download.
pub(super) async fn download_statement(
    State(site): State<Site>,
    Path(contract): Path<String>,
    _: Form<EmptyForm>,
) -> Result {
    let session = site.session().await?;
    let service = session.service();
    let accepted = service.contract(&contract).await?;
    let proposal = accepted.proposal_id;
    let statement = session.signed(|service| async move { service.decision_statement(&proposal).await }).await?;
    receipts::verify(statement.clone(), service.connection().service()).map_err(|why| {
        let why = format!("The statement returned by the service failed verification: {why}.");
        Refusal::new(StatusCode::BAD_GATEWAY, "The statement could not be downloaded.", why)
    })?;
    let name = attachment(&format!("{contract}.cose"));
    Ok(download("application/cose", name, statement))
}
