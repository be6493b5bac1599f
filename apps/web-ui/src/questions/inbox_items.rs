//! Analyses and answers that await a reader: what an inbox says about them, in place of their ids.

use std::collections::{BTreeMap, BTreeSet};

use client::{InboxItem, InboxKind, Question, Service};
use futures_util::future::join_all;
use serde_json::Map;

use super::{
    analysis::Analysis,
    catalog::{self, Approved},
};
use crate::rich_text::RichText;

/// Documents that are read at the same time. Other members choose how many await the reader, and how large they are.
const DOCUMENTS_AT_ONCE: usize = 8;

/// Questions of a contract, and what they ask.
type Asked = (Vec<Question>, Vec<Approved>);

/// Returns the sentence of each item that is about an analysis or an answer, as HTML. Others have none, and so do all that the service does
/// not tell: an inbox is shown without them.
pub(crate) async fn sentences(service: &Service, items: &[&InboxItem]) -> Vec<Option<RichText>> {
    let results = items.iter().filter(|item| is_result(item));
    let contracts: BTreeSet<&str> = results.filter_map(|item| item.contract.as_deref()).collect();
    let mut asked: BTreeMap<&str, Asked> = BTreeMap::new();
    for contract in contracts {
        asked.insert(contract, read(service, contract).await.unwrap_or_default());
    }
    let mut found = Vec::new();
    for some in items.chunks(DOCUMENTS_AT_ONCE) {
        let summaries = some.iter().map(|item| summary(service, item, &asked));
        found.extend(join_all(summaries.collect::<Vec<_>>()).await);
    }
    found
}

async fn summary(service: &Service, item: &InboxItem, asked: &BTreeMap<&str, Asked>) -> Option<RichText> {
    if item.kind == InboxKind::UserDocument {
        let document = service.user_document(&item.id).await.ok()?;
        return Some(Analysis::of(&document.data)?.rich_summary(&Map::new()));
    }
    let contract = item.contract.as_deref().filter(|_| is_result(item))?;
    let (questions, approved) = asked.get(contract)?;
    let question = questions.iter().find(|question| question.id == item.id)?;
    let approved = approved.iter().find(|one| one.document == question.analysis)?;
    Some(approved.analysis.rich_summary(&question.parameters))
}

fn is_result(item: &InboxItem) -> bool {
    matches!(item.kind, InboxKind::Review | InboxKind::Result)
}

async fn read(service: &Service, contract: &str) -> client::Result<Asked> {
    let questions = service.questions(contract).await?;
    if questions.is_empty() {
        return Ok(Asked::default());
    }
    Ok((questions, catalog::analyses(service, contract).await?))
}
