//! Shows an analysis's approval status: who has yet to vote and, once it is accepted, a link to run it.

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{Approver, ContractState, Service, UserDocument};
use tasks::TextKind;

use super::ask_url;
use crate::{
    context::PartContext,
    error_page::Result,
    polling::{self, PollQuery},
    text_pages::TextPages as _,
};

#[derive(Template)]
#[template(path = "queries/agreement.html")]
struct ApprovalStatus {
    state: ContractState,
    /// Names of the other approvers that have not voted, as HTML.
    undecided: Safe<String>,
    /// Whether the viewer has yet to vote.
    awaits_me: bool,
    /// URL of the analysis document.
    document: String,
    /// URL of the page for running the analysis once it is accepted.
    ask: String,
}

impl ApprovalStatus {
    async fn read(context: &PartContext, id: &str) -> Result<Self> {
        let document = context.service().user_document(id).await?;
        let undecided = pending_approvers(context.service(), &document).await?;
        let ids = undecided.iter().map(|approver| &approver.id);
        Ok(Self {
            state: document.state,
            undecided: context.list_members(ids.filter(|id| !context.is_me(id))),
            awaits_me: undecided.iter().any(|approver| context.is_me(&approver.id)),
            document: TextKind::UserDocument.address(id),
            ask: ask_url(&document.contract_id, id),
        })
    }
}

/// Returns the approvers that have not yet voted on a proposed document.
async fn pending_approvers(service: &Service, document: &UserDocument) -> client::Result<Vec<Approver>> {
    if document.state != ContractState::Proposed {
        return Ok(Vec::new());
    }
    let proposal = service.user_proposal(&document.proposal_id).await?;
    let has_decided = |approver: &Approver| proposal.ballots.iter().any(|ballot| ballot.approver_id == approver.id);
    let mut approvers = document.approvers.clone().unwrap_or_default();
    approvers.retain(|approver| !has_decided(approver));
    Ok(approvers)
}

fn poll_url(contract: &str, document: &str) -> String {
    format!("{}/agreement", ask_url(contract, document))
}

/// Renders an analysis's approval status as a live fragment.
pub(super) async fn html(context: &PartContext, contract: &str, document: &str) -> Result<Safe<String>> {
    polling::part(&poll_url(contract, document), &ApprovalStatus::read(context, document).await?)
}

/// Responds to a poll with the approval status if it has changed.
pub(super) async fn poll(
    context: PartContext,
    Path((contract, document)): Path<(String, String)>,
    Query(known): Query<PollQuery>,
) -> Result {
    polling::respond_to_poll(&poll_url(&contract, &document), &known, &ApprovalStatus::read(&context, &document).await?)
}
