//! Fetches a receipt from the service, verifies it locally and describes it.

use askama::Template;
use axum::extract::{Path, State};
use client::{
    TxId,
    receipts::{Fact, Proof},
};

use super::{log, phrase::LogPhrase};
use crate::{
    context::{ContractContext, PageContext},
    error_page::{Refusal, Result},
    page::{self, PageLayout, Section, page},
    state::Site,
};

#[derive(Template)]
#[template(path = "rooms/receipt.html")]
struct ReceiptPage<'a> {
    frame: PageLayout,
    transaction: TxId,
    proof: &'a Proof,
    /// What happened in the transaction, according to the service's log.
    told: Vec<LogPhrase>,
    /// The contract that the transaction concerns.
    contract: Option<String>,
    facts: Vec<Fact>,
}

pub(super) async fn show(visit: PageContext, Path(transaction): Path<String>) -> Result {
    let transaction = parse(&transaction)?;
    let service = visit.service();
    let (proof, entries) =
        tokio::join!(client::receipts::fetch(service, transaction), service.transaction_log(transaction));
    let proof = proof?;
    let entries = entries?;
    let facts = proof.content().map(|content| content.facts()).unwrap_or_default();
    let contract = entries.iter().find_map(|entry| entry.contract.clone());
    let told = log::phrases(ContractContext::new(&visit, contract.as_deref().unwrap_or_default()), &entries).await?;
    Ok(page(&ReceiptPage {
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

/// Replaces the member ID in a vote fact with the member's name.
fn with_names(mut fact: Fact, visit: &PageContext) -> Fact {
    let is_vote = ["yes", "no", "voted"].contains(&fact.name);
    if let Some(member) = visit.members.iter().find(|member| is_vote && fact.text.starts_with(&member.id)) {
        fact.text = format!("{}, key {}…", visit.names.of(&member.id), crate::text::short(&member.id));
    }
    fact
}

/// Serves a receipt and its transaction's writes as a download that can be verified with only the service certificate.
pub(super) async fn download(State(site): State<Site>, Path(transaction): Path<String>) -> Result {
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
