//! How far the agreement on an analysis is: who has not decided yet, and then the way to ask it.

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{Approver, ContractState, Service, UserDocument};
use workflows::TextKind;

use super::ask_address;
use crate::{
    context::PartContext,
    drafts::TextPages as _,
    error_page::Result,
    polling::{self, Known},
    text::first_names,
};

#[derive(Template)]
#[template(path = "questions/agreement.html")]
struct Agreement {
    state: ContractState,
    /// Names of the others who have not decided, as HTML.
    undecided: Safe<String>,
    /// Address of the document.
    document: String,
    /// Address at which it can be asked, once it is accepted.
    ask: String,
}

impl Agreement {
    async fn read(context: &PartContext, id: &str) -> Result<Self> {
        let document = context.service().user_document(id).await?;
        let undecided = undecided(context.service(), &document).await?;
        let is_other = |approver: &&Approver| context.session.member_id() != Some(&approver.id);
        let names = undecided.iter().filter(is_other);
        let names: Vec<String> = names.map(|one| context.names.of(&one.id).to_owned()).collect();
        Ok(Self {
            state: document.state,
            undecided: first_names(&names, "/ui/members"),
            document: TextKind::UserDocument.address(id),
            ask: ask_address(&document.contract_id, id),
        })
    }
}

/// Returns the approvers who have not decided on a proposed document.
async fn undecided(service: &Service, document: &UserDocument) -> client::Result<Vec<Approver>> {
    if document.state != ContractState::Proposed {
        return Ok(Vec::new());
    }
    let proposal = service.user_proposal(&document.proposal_id).await?;
    let has_decided = |approver: &Approver| proposal.ballots.iter().any(|ballot| ballot.approver_id == approver.id);
    let mut approvers = document.approvers.clone().unwrap_or_default();
    approvers.retain(|approver| !has_decided(approver));
    Ok(approvers)
}

fn live_address(contract: &str, document: &str) -> String {
    format!("{}/agreement", ask_address(contract, document))
}

/// Renders the agreement as a part that follows the service.
///
/// # Errors
/// Those of the service.
pub(super) async fn html(context: &PartContext, contract: &str, document: &str) -> Result<Safe<String>> {
    polling::part(
        &live_address(contract, document),
        &Agreement::read(context, document).await?,
    )
}

/// Answers with the agreement if it has changed.
pub(super) async fn follow(
    context: PartContext,
    Path((contract, document)): Path<(String, String)>,
    Query(known): Query<Known>,
) -> Result {
    polling::answer(
        &live_address(&contract, &document),
        &known,
        &Agreement::read(&context, &document).await?,
    )
}
