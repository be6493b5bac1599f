//! Proofs for those who do not trust the page: the receipt of the acceptance, the audit report, and a statement of the service for
//! people without this program.

use askama::{Template, filters::Safe};
use axum::extract::{Path, State};
use client::receipts;
use http::StatusCode;

use crate::{
    context::ContractContext,
    error_page::{Refusal, Result},
    form::{Form, Nothing},
    page::{download, render},
    state::Site,
    text::attachment,
};

#[derive(Template)]
#[template(path = "rooms/proof.html")]
struct Proof {
    /// Transaction that accepted the contract.
    acceptance: String,
    /// Address of the audit report, if this program makes one.
    audit: Option<String>,
    /// Address of the form for the statement.
    statement: String,
    form_token: String,
}

/// Renders the section.
pub(super) async fn section(view: ContractContext<'_>) -> Result<Safe<String>> {
    let contract = view.service().contract(view.contract).await?;
    let html = render(&Proof {
        acceptance: contract.version,
        audit: view.site.auditor().map(|_| view.address("audit")),
        statement: view.address("statement"),
        form_token: view.site.form_token().to_owned(),
    })?;
    Ok(Safe(html))
}

/// Has the service state that the members have accepted a contract, and downloads the statement with its receipt.
pub(super) async fn state(
    State(site): State<Site>,
    Path(contract): Path<String>,
    Form(Nothing {}): Form<Nothing>,
) -> Result {
    let session = site.session().await?;
    let service = session.service();
    let accepted = service.contract(&contract).await?;
    let proposal = accepted.proposal_id;
    let statement = session
        .signed(|service| async move { service.decision_statement(&proposal).await })
        .await?;
    receipts::verify(statement.clone(), service.connection().service()).map_err(|why| {
        let why = format!("The statement returned by the service failed verification: {why}.");
        Refusal::new(StatusCode::BAD_GATEWAY, "The statement could not be downloaded.", why)
    })?;
    let name = attachment(&format!("{contract}.cose"));
    Ok(download("application/cose", name, statement))
}
