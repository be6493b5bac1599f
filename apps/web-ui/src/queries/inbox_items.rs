//! Describes the analyses, jobs and their results in a user's inbox by their titles instead of their IDs.

use std::collections::BTreeMap;

use client::{InboxItem, InboxKind, RunStatus, Service};
use futures_util::future::join_all;
use protocol::jobs::parse_document_id;
use tasks::jobs::is_job;

use super::{
    ask_url,
    catalog::{self, ApprovedQuery},
    query::{QueryDefinition, QueryHtml as _},
};
use crate::{context::PartContext, jobs, read_marks::shown, rich_text::RichText};

/// Maximum number of documents fetched concurrently. Other members control how many documents are pending and how large
/// they are.
const MAX_CONCURRENT_DOCUMENTS: usize = 8;

/// The questions that a contract's inbox items answer, and the contract's approved analyses.
type ContractRuns = (Vec<RunStatus>, Vec<ApprovedQuery>);

/// Returns a sentence for each inbox item about an analysis, a job or their results. Other items, and items that fail
/// to load, get `None` so that the inbox still renders.
pub(crate) async fn sentences(service: &Service, items: &[&InboxItem]) -> Vec<Option<RichText>> {
    let mut results: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for item in items.iter().filter(|item| is_result(item)) {
        if let Some(contract) = &item.contract {
            results.entry(contract).or_default().push(&item.id);
        }
    }
    let mut asked: BTreeMap<&str, ContractRuns> = BTreeMap::new();
    for (contract, ids) in results {
        asked.insert(contract, read(service, contract, &ids).await.unwrap_or_default());
    }
    let mut found = Vec::new();
    for some in items.chunks(MAX_CONCURRENT_DOCUMENTS) {
        let summaries = some.iter().map(|item| summary(service, item, &asked));
        found.extend(join_all(summaries.collect::<Vec<_>>()).await);
    }
    found
}

async fn summary(service: &Service, item: &InboxItem, asked: &BTreeMap<&str, ContractRuns>) -> Option<RichText> {
    if item.kind == InboxKind::UserDocument {
        let document = service.user_document(&item.id).await.ok()?;
        if is_job(&document.data) {
            let (name, number) = parse_document_id(&document.contract_id, &document.id)?;
            return Some(
                RichText::from_text("A job needs your approval: ").append(&jobs::summary::label(name, number)),
            );
        }
        let analysis = QueryDefinition::from_document(&document.data)?;
        return Some(RichText::from_text("An analysis needs your approval: ").add_name(analysis.title_or(&item.id)));
    }
    let contract = item.contract.as_deref().filter(|_| is_result(item))?;
    let (questions, approved) = asked.get(contract)?;
    let question = questions.iter().find(|question| question.id == item.id)?;
    let (noun, heading) = match jobs::runs::headline_of(contract, question) {
        Some(heading) => ("A job's output", heading),
        None => {
            let approved = approved.iter().find(|entry| entry.document == question.analysis)?;
            ("An answer", approved.analysis.heading(&approved.document, &question.parameters))
        }
    };
    let start = RichText::from_text(noun);
    let start = match item.kind {
        InboxKind::Review => start.add_text(" needs your review: "),
        InboxKind::ResultRejection => {
            start.add_text(" was rejected by ").add_name(item.by_name.as_deref()?).add_text(": ")
        }
        _ => start.add_text(" is ready: "),
    };
    Some(start.append(&heading))
}

fn is_result(item: &InboxItem) -> bool {
    matches!(item.kind, InboxKind::Review | InboxKind::Result | InboxKind::ResultRejection)
}

async fn read(service: &Service, contract: &str, ids: &[&str]) -> client::Result<ContractRuns> {
    let questions = service.runs_with_ids(contract, ids).await?;
    if questions.is_empty() {
        return Ok(ContractRuns::default());
    }
    Ok((questions, catalog::queries(service, contract).await?))
}

/// One of the viewer's analyses that the other approvers have accepted.
pub(crate) struct ApprovalNews {
    pub(crate) title: RichText,
    /// URL of the page for asking a question.
    pub(crate) address: String,
    pub(crate) time: Option<i64>,
}

/// Returns the analyses that the member `me` proposed, that were approved after the Unix time `since`, and whose
/// question page the viewer has not opened yet. The result is empty if a request fails, so that the inbox still
/// renders.
pub(crate) async fn approval_news(context: &PartContext, me: &str, since: i64) -> Vec<ApprovalNews> {
    let accepted = catalog::accepted_since(context.service(), since).await.unwrap_or_default();
    let news = accepted.into_iter().filter_map(|(document, time)| {
        let approvers = document.approvers.as_deref().unwrap_or_default();
        if document.proposer_id != me || approvers.iter().all(|approver| approver.id == me) {
            return None;
        }
        let analysis = QueryDefinition::from_document(&document.data)?;
        let is_seen = shown::last::<bool>(context, &read_mark(&document.id)).is_some();
        (!is_seen).then(|| ApprovalNews {
            title: RichText::from_name(analysis.title_or(&document.id)),
            address: ask_url(&document.contract_id, &document.id),
            time,
        })
    });
    news.collect()
}

/// Records that the viewer knows that an analysis has been approved.
pub(super) fn mark_approval_seen(context: &PartContext, document: &str) {
    shown::mark_shown(context, &read_mark(document), true);
}

fn read_mark(document: &str) -> String {
    format!("approved-analysis/{document}")
}
