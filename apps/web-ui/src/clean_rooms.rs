//! What clean rooms did and may do: consent, results, the log, and proofs, as parts of the page of a contract; and the page of a
//! receipt.

mod audit;
mod consent;
mod log;
mod phrase;
mod proof;
mod receipt;

use askama::{Template, filters::Safe};
use axum::extract::Path;

use crate::{
    Act,
    context::{ContractContext, PageContext},
    error_page::Result,
    page::{Frame, Section, page},
    questions, results,
    routes::Routes,
    user::FormSection,
};
use receipt::{download, show};

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/contracts/{id}/rooms", all)
        .page("/ui/contracts/{id}/consent", consent::follow)
        .form("/ui/contracts/{id}/consent", Act::Consent, consent::switch)
        .page("/ui/contracts/{id}/log", log::earlier)
        .page("/ui/contracts/{id}/log/live", log::follow)
        .page("/ui/contracts/{id}/audit", audit::show)
        .form("/ui/contracts/{id}/audit", Act::Look, audit::begin)
        .page("/ui/contracts/{id}/audit/live", audit::follow)
        .page("/ui/contracts/{id}/audit/{form}", audit::download)
        .form("/ui/contracts/{id}/statement", Act::Draft, proof::state)
        .page("/ui/receipts/{transaction}", show)
        .page("/ui/receipts/{transaction}/file", download)
        .sharing(audit::Audits::default())
}

/// Parts of the page of a contract, each with its `<section class="part">`; empty for a contract that is not accepted.
pub(crate) struct Parts {
    /// Consent as one switch.
    pub(crate) consent: FormSection,
    /// Those who have withdrawn their consent, as HTML.
    pub(crate) withdrawn: Vec<String>,
    /// What can be asked about the tables, and what was.
    pub(crate) questions: Safe<String>,
    /// Results that wait for a review, and earlier ones.
    pub(crate) results: Safe<String>,
    /// What clean rooms did.
    pub(crate) log: Safe<String>,
    /// Receipts and the audit report.
    pub(crate) proof: Safe<String>,
}

/// Renders the parts of a contract.
///
/// # Errors
/// Those of the service.
pub(crate) async fn parts(visit: &PageContext, contract: &str) -> Result<Parts> {
    let view = ContractContext::new(visit, contract);
    let (consent, questions, results, log, proof) = tokio::join!(
        consent::section(view),
        questions::section(visit, contract),
        results::section(view),
        log::section(view),
        proof::section(view)
    );
    let Some((consent, withdrawn)) = consent? else {
        let none = || Safe(String::new());
        return Ok(Parts {
            consent: FormSection::default(),
            withdrawn: Vec::new(),
            questions: none(),
            results: none(),
            log: none(),
            proof: none(),
        });
    };
    Ok(Parts {
        consent,
        withdrawn,
        questions: questions?,
        results: results?,
        log: log?,
        proof: proof?,
    })
}

#[derive(Template)]
#[template(path = "rooms/all.html")]
struct All<'a> {
    frame: Frame,
    contract: &'a str,
    parts: Parts,
}

/// Shows the parts alone.
async fn all(visit: PageContext, Path(contract): Path<String>) -> Result {
    let parts = parts(&visit, &contract).await?;
    Ok(page(&All {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        parts,
    }))
}
