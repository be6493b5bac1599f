//! The contract page's sections on clean room activity and permissions (consent, results, log and proofs), and the
//! receipt page.

mod audit;
mod consent;
mod log;
mod phrase;
mod proof;
mod receipt;
mod runs;

use askama::{Template, filters::Safe};
use axum::extract::Path;

use crate::{
    FormPermission,
    context::{ContractContext, PageContext},
    error_page::Result,
    page::{PageLayout, Section, page},
    questions, results,
    routes::Routes,
    user::FormSection,
};
use receipt::{download, show};

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/contracts/{id}/rooms", show_sections)
        .page("/ui/contracts/{id}/consent", consent::poll)
        .form("/ui/contracts/{id}/consent", FormPermission::Consent, consent::switch)
        .page("/ui/contracts/{id}/log", log::show_earlier_runs)
        .page("/ui/contracts/{id}/log/live", log::poll)
        .page("/ui/contracts/{id}/audit", audit::show)
        .form("/ui/contracts/{id}/audit", FormPermission::Look, audit::begin)
        .page("/ui/contracts/{id}/audit/live", audit::poll)
        .page("/ui/contracts/{id}/audit/{form}", audit::download)
        .form(
            "/ui/contracts/{id}/statement",
            FormPermission::Draft,
            proof::download_statement,
        )
        .page("/ui/receipts/{transaction}", show)
        .page("/ui/receipts/{transaction}/file", download)
        .with_extension(audit::AuditSlot::default())
}

/// The clean room sections of a contract's page, each a `<section class="part">`. All are empty if the contract is not
/// accepted.
pub(crate) struct CleanRoomSections {
    /// The member's consent switch.
    pub(crate) consent: FormSection,
    /// The parties that have withdrawn consent, as HTML.
    pub(crate) withdrawn: Vec<String>,
    /// The available analyses and the questions already asked.
    pub(crate) questions: Safe<String>,
    /// Results awaiting review, and previous results.
    pub(crate) results: Safe<String>,
    /// The log of clean room activity.
    pub(crate) log: Safe<String>,
    /// Links to receipts and the audit report.
    pub(crate) proof: Safe<String>,
}

/// Renders the clean room sections for a contract.
///
/// # Errors
/// Fails if a request to the service fails.
pub(crate) async fn parts(visit: &PageContext, contract: &str) -> Result<CleanRoomSections> {
    let view = ContractContext::new(visit, contract);
    let (consent, questions, results, log, proof) = tokio::join!(
        consent::section(view),
        open_questions(visit, contract),
        results::section(view),
        log::section(view),
        proof::section(view)
    );
    let Some((consent, withdrawn)) = consent? else {
        let none = || Safe(String::new());
        return Ok(CleanRoomSections {
            consent: FormSection::default(),
            withdrawn: Vec::new(),
            questions: none(),
            results: none(),
            log: none(),
            proof: none(),
        });
    };
    Ok(CleanRoomSections {
        consent,
        withdrawn,
        questions: questions?,
        results: results?,
        log: log?,
        proof: proof?,
    })
}

/// Renders the questions section, unless the contract was replaced. The tables section then says that its questions
/// have ended.
async fn open_questions(visit: &PageContext, contract: &str) -> Result<Safe<String>> {
    let status = visit.service().contract_terms(contract).await;
    if status.is_ok_and(|status| status.replaced_by.is_some()) {
        return Ok(Safe(String::new()));
    }
    questions::section(visit, contract).await
}

#[derive(Template)]
#[template(path = "rooms/all.html")]
struct CleanRoomsPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    parts: CleanRoomSections,
}

/// Shows the clean room sections on a page of their own.
async fn show_sections(visit: PageContext, Path(contract): Path<String>) -> Result {
    let parts = parts(&visit, &contract).await?;
    Ok(page(&CleanRoomsPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        parts,
    }))
}
