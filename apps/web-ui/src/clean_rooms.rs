//! What clean rooms did and may do: consent, results, the log, and proofs, as parts of the page of a contract; and the page of a
//! receipt.

mod audit;
mod consent;
mod log;
mod phrase;
mod proof;

use askama::{Template, filters::Safe};
use axum::extract::{Path, State};
use client::{
    TxId,
    receipts::{Fact, Proof},
};

use crate::{
    Act,
    context::{ContractContext, PageContext},
    error_page::{Refusal, Result},
    page::{self, Frame, Section, page},
    questions, results,
    routes::Routes,
    state::Site,
    user::FormSection,
};
use phrase::Phrase;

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

// Receipts: fetched from the service, verified on this machine, and in words.

#[derive(Template)]
#[template(path = "rooms/receipt.html")]
struct Receipt<'a> {
    frame: Frame,
    transaction: TxId,
    proof: &'a Proof,
    /// What happened, by the log of the service.
    told: Vec<Phrase>,
    /// Contract that it is about.
    contract: Option<String>,
    facts: Vec<Fact>,
}

/// Shows a receipt.
async fn show(visit: PageContext, Path(transaction): Path<String>) -> Result {
    let transaction = parse(&transaction)?;
    let service = visit.service();
    let (proof, entries) = tokio::join!(
        client::receipts::fetch(service, transaction),
        service.transaction_log(transaction)
    );
    let proof = proof?;
    let entries = entries?;
    let facts = proof.content().map(|content| content.facts()).unwrap_or_default();
    let contract = entries.iter().find_map(|entry| entry.contract.clone());
    let told = log::phrases(
        ContractContext::new(&visit, contract.as_deref().unwrap_or_default()),
        &entries,
    )
    .await?;
    Ok(page(&Receipt {
        frame: visit.frame(Section::Contracts),
        transaction,
        told,
        contract,
        facts: facts.into_iter().map(|fact| with_names(fact, &visit)).collect(),
        proof: &proof,
    }))
}

/// Returns the heading for one of a receipt's facts.
fn label(name: &str) -> String {
    match name {
        "its text" => "Text".into(),
        "wrote" => "Record written".into(),
        "removed" => "Record removed".into(),
        "yes" | "no" => format!("Voted {name}"),
        _ => text_diff::sentence(name).trim_end_matches('.').into(),
    }
}

/// Replaces the ids of members in a fact by their names.
fn with_names(mut fact: Fact, visit: &PageContext) -> Fact {
    let is_vote = ["yes", "no", "voted"].contains(&fact.name);
    if let Some(member) = visit
        .members
        .iter()
        .find(|member| is_vote && fact.text.starts_with(&member.id))
    {
        fact.text = format!(
            "{}, key {}…",
            visit.names.of(&member.id),
            crate::text::short(&member.id)
        );
    }
    fact
}

/// Downloads a receipt with the writes of its transaction, for those who have only the certificate of the service.
async fn download(State(site): State<Site>, Path(transaction): Path<String>) -> Result {
    let transaction = parse(&transaction)?;
    let proof = client::receipts::fetch(site.session().await?.service(), transaction).await?;
    let text = serde_json::to_string_pretty(&proof.to_json()).unwrap_or_default() + "\n";
    let name = format!("attachment; filename=\"receipt-{transaction}.json\"");
    Ok(page::download("application/json", name, text))
}

fn parse(transaction: &str) -> Result<TxId> {
    transaction.parse().map_err(|_| {
        Refusal::invalid(
            "This is not a valid transaction ID.",
            "A transaction ID consists of two numbers separated by a dot, such as 2.41.",
        )
    })
}
