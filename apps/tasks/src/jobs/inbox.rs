//! Adds what an inbox must say about jobs: outputs of runs, and reasons for rejections.

use std::collections::{BTreeMap, BTreeSet};

use client::{InboxItem, InboxKind, Service};
use protocol::jobs::parse_document_id;

/// Rewrites the summary of each item that is a run's output, so that it gives the run and its job instead of a file
/// name. If a request fails, the original summaries remain, because they still identify the results.
/// A rejected job or query gets the reason as its advice.
pub async fn describe_runs(service: &Service, items: &mut [InboxItem]) {
    for item in &mut *items {
        if item.kind == InboxKind::JobRejection
            && let Ok(Some(rejection)) = service.job_rejection(&item.id).await
        {
            item.set_reason(rejection.reason.as_deref());
        }
    }
    let mut answers: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for item in items.iter().filter(|item| is_described(item)) {
        let contract = item.contract.clone().unwrap_or_default();
        answers.entry(contract).or_default().insert(item.id.clone());
    }
    for (contract, ids) in answers {
        let ids: Vec<&str> = ids.iter().map(String::as_str).collect();
        for question in service.runs_with_ids(&contract, &ids).await.unwrap_or_default() {
            let Some((name, _)) = parse_document_id(&contract, &question.analysis) else {
                continue;
            };
            let is_output = |item: &&mut InboxItem| {
                is_described(item) && item.id == question.id && item.contract.as_ref() == Some(&contract)
            };
            for item in items.iter_mut().filter(is_output) {
                item.summary = format!("run {} of the job {name}", question.id);
            }
        }
    }
}

/// A review that awaits others is not worth a request.
fn is_described(item: &InboxItem) -> bool {
    matches!(item.kind, InboxKind::Review | InboxKind::Result | InboxKind::ResultRejection) && !item.awaits_others()
}
