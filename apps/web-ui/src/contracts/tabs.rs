//! Reads a contract and chooses the tab that shows it.

use axum::{
    Extension,
    extract::{Path, Query},
    response::Response,
};
use client::ContractState;
use tasks::{CurrentText, TextKind};

use super::{
    agreement::{self, PageNote},
    annexes::AnnexCache,
    data::{self, DataNotice},
    overview, queries,
    results::{self, ResultsQuery},
};
use crate::{
    context::PageContext, contract_tabs::Tab, drafts, error_page::Result, page::redirect_to, user::is_approval,
};

/// Serves the contract's own URL. Until the contract is accepted, its text comes first. A second approver also gets the
/// Agreement tab, which shows what a proposal or consent covers.
pub(super) async fn first(
    visit: PageContext,
    Extension(annexes): Extension<AnnexCache>,
    Path(id): Path<String>,
    Query(note): Query<PageNote>,
) -> Result {
    let visit = &visit.sharing_reads();
    with_contract(visit, &id, |now| async move {
        if now.state == ContractState::Accepted && !is_approval() {
            Box::pin(overview::page(visit, &now)).await
        } else {
            Box::pin(agreement::page(visit, &annexes, &now, &note)).await
        }
    })
    .await
}

pub(super) async fn data(visit: PageContext, Path(id): Path<String>, Query(notice): Query<DataNotice>) -> Result {
    let visit = &visit.sharing_reads();
    with_contract(visit, &id, |now| async move { data::page(visit, &now, &notice).await }).await
}

pub(super) async fn queries(visit: PageContext, Path(id): Path<String>) -> Result {
    let visit = &visit.sharing_reads();
    with_contract(visit, &id, |now| async move {
        match now.state {
            ContractState::Accepted => queries::page(visit, &now).await,
            _ => Ok(redirect_to_first(&now.id)),
        }
    })
    .await
}

pub(super) async fn results(visit: PageContext, Path(id): Path<String>, Query(query): Query<ResultsQuery>) -> Result {
    let visit = &visit.sharing_reads();
    with_contract(visit, &id, |now| async move {
        match now.state {
            ContractState::Accepted => results::page(visit, &now, &query).await,
            _ => Ok(redirect_to_first(&now.id)),
        }
    })
    .await
}

pub(super) async fn agreement(
    visit: PageContext,
    Extension(annexes): Extension<AnnexCache>,
    Path(id): Path<String>,
    Query(note): Query<PageNote>,
) -> Result {
    let visit = &visit.sharing_reads();
    with_contract(visit, &id, |now| async move { agreement::page(visit, &annexes, &now, &note).await }).await
}

fn redirect_to_first(contract: &str) -> Response {
    redirect_to(&Tab::Overview.url(contract))
}

/// Shows a tab, or explains that the contract was removed.
async fn with_contract<F: Future<Output = Result>>(
    visit: &PageContext,
    id: &str,
    show: impl FnOnce(CurrentText) -> F,
) -> Result {
    match TextKind::Contract.read(visit.service(), id).await {
        Ok(now) => Box::pin(show(now)).await,
        Err(why) => drafts::show_removed(TextKind::Contract, visit, id, why).await,
    }
}
