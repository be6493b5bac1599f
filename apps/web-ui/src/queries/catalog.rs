//! Loads the table descriptions and analyses that a contract's parties have approved. Both are accepted documents,
//! which never change, so each is fetched only once.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::{Arc, LazyLock},
};

use client::{ChangeKind, ContractState, RunState, Service, UserBallot, UserDocument};
use futures_util::future::join_all;
use parking_lot::Mutex;
use serde_json::Value;
pub(crate) use tasks::queries::{DescribedTable, as_pinned};
use tasks::{
    data::tables::{PublishedTable, TableState, read_terms},
    queries::answers::QueryText,
};

use super::query::QueryDefinition;
use crate::context::MAX_CONCURRENT_FETCHES;

/// Maximum number of draft and proposed documents searched for analyses.
const MAX_OPEN: usize = 20;

/// Maximum number of recently accepted documents searched for news.
const MAX_RECENTLY_ACCEPTED: usize = 50;

/// Maximum number of recent questions searched for one that used a table.
const MAX_RECENT_RUNS: usize = 200;

#[derive(Debug, Clone, PartialEq)]
pub(super) struct ApprovedQuery {
    /// ID of the analysis document.
    pub(super) document: String,
    /// IDs of the approvers that accepted the analysis. Any of them can pause it.
    pub(super) approvers: Vec<String>,
    pub(super) analysis: QueryDefinition,
}

/// An accepted document and its acceptance time.
#[derive(Debug)]
pub(crate) struct AcceptedDocument {
    pub(crate) document: Arc<UserDocument>,
    time: Option<i64>,
}

/// A cache of a service's accepted documents, which never change.
#[derive(Debug, Default)]
struct DocumentCache {
    /// URL of the service from which the documents were fetched.
    url: String,
    documents: HashMap<String, Arc<UserDocument>>,
}

/// The process-wide cache of accepted documents. One cache is enough, because a process's web UI talks to only one
/// service at a time.
static DOCUMENT_CACHE: LazyLock<Mutex<DocumentCache>> = LazyLock::new(Mutex::default);

/// Returns a contract's tables, sorted by name.
pub(crate) async fn tables(service: &Service, contract: &str) -> client::Result<Vec<DescribedTable>> {
    let (published, mut tables): (Vec<_>, Vec<_>) = published_tables(service, contract).await?.into_iter().unzip();
    let states: Vec<_> = published.iter().map(|table| TableState::read(service, contract, table)).collect();
    for (table, state) in tables.iter_mut().zip(join_all(states).await) {
        table.state = state?;
    }
    Ok(tables)
}

/// Returns a contract's tables, sorted by name, without reading their state, which is always `Available`.
pub(super) async fn all_tables(service: &Service, contract: &str) -> client::Result<Vec<DescribedTable>> {
    let published = published_tables(service, contract).await?;
    Ok(published.into_iter().map(|(_, table)| table).collect())
}

async fn published_tables(service: &Service, contract: &str) -> client::Result<Vec<(PublishedTable, DescribedTable)>> {
    let accepted = accepted_documents(service, contract).await?;
    if accepted.is_empty() {
        return Ok(Vec::new());
    }
    let terms = read_terms(service, contract).await?;
    let published = PublishedTable::all_in(contract, &terms, accepted.iter().map(|agreed| &*agreed.document));
    let describe = |table: PublishedTable| {
        let first = accepted.iter().find(|agreed| agreed.document.id == table.first.document);
        let described = DescribedTable { time: first.and_then(|first| first.time), ..DescribedTable::from(&table) };
        (table, described)
    };
    Ok(published.into_iter().map(describe).collect())
}

/// Returns whether a clean room has recently answered a question about a table, and started on that question after
/// `time`, in Unix seconds.
pub(crate) async fn was_read_since(service: &Service, contract: &str, table: &str, time: i64) -> client::Result<bool> {
    let mut questions = service.newest_runs(contract, MAX_RECENT_RUNS, None).await?.items;
    questions.retain(|question| {
        let begun = question.begun.as_deref().and_then(crate::text::parse);
        question.state == RunState::Answered && begun.is_some_and(|begun| begun > time)
    });
    if questions.is_empty() {
        return Ok(false);
    }
    let documents = accepted_documents(service, contract).await?;
    Ok(questions.iter().any(|question| {
        let agreed = documents.iter().find(|agreed| agreed.document.id == question.analysis);
        let analysis = agreed.and_then(|agreed| QueryText::from_document(&agreed.document.data));
        analysis.is_some_and(|analysis| analysis.tables_of_run(&question.parameters).contains(table))
    }))
}

/// Returns a contract's approved plain-language analyses, newest first.
pub(super) async fn queries(service: &Service, contract: &str) -> client::Result<Vec<ApprovedQuery>> {
    let mut found = Vec::new();
    let mut all = accepted_documents(service, contract).await?;
    all.sort_by(|first, other| (other.time, &other.document.id).cmp(&(first.time, &first.document.id)));
    for agreed in all {
        if let Some(analysis) = QueryDefinition::from_document(&agreed.document.data) {
            found.push(ApprovedQuery {
                document: agreed.document.id.clone(),
                approvers: approvers(&agreed.document).cloned().collect(),
                analysis,
            });
        }
    }
    Ok(found)
}

#[derive(Debug, Clone, PartialEq)]
pub(crate) struct PendingQuery {
    /// ID of the analysis document.
    pub(crate) document: String,
    pub(crate) analysis: QueryDefinition,
    /// Whether the analysis has been proposed to its approvers, rather than being a draft.
    pub(crate) is_proposed: bool,
}

/// Returns the most recent plain-language analyses that have not been accepted yet.
pub(crate) async fn open_queries(service: &Service, contract: &str) -> client::Result<Vec<PendingQuery>> {
    let (written, accepted) =
        tokio::join!(service.changes(ChangeKind::UserDocuments), service.changes(ChangeKind::AcceptedUserDocuments));
    let accepted: BTreeSet<String> = accepted?.into_iter().map(|change| change.id).collect();
    let mut written = written?;
    written.retain(|change| !accepted.contains(&change.id));
    written.sort_by_key(|change| std::cmp::Reverse(change.time));
    let read = written.iter().take(MAX_OPEN).map(|change| service.user_document(&change.id));
    let mut found = Vec::new();
    for document in join_all(read.collect::<Vec<_>>()).await {
        // A document can be removed after it was listed.
        let Some(document) = tasks::if_found(document)? else {
            continue;
        };
        let analysis = QueryDefinition::from_document(&document.data).filter(|_| document.contract_id == contract);
        found.extend(analysis.map(|analysis| PendingQuery {
            is_proposed: document.state == ContractState::Proposed,
            document: document.id,
            analysis,
        }));
    }
    Ok(found)
}

/// Returns whether a document is a table description or an analysis, which are shown separately from the contract's
/// annexes.
pub(crate) fn is_for_queries(data: &Value) -> bool {
    sole_field(data, "table").is_some() || QueryDefinition::from_document(data).is_some()
}

/// Returns a contract's accepted user documents.
async fn accepted_documents(service: &Service, contract: &str) -> client::Result<Vec<AcceptedDocument>> {
    let mut accepted = all_accepted(service).await?;
    accepted.retain(|agreed| agreed.document.contract_id == contract);
    Ok(accepted)
}

/// Returns the accepted user documents of all contracts.
pub(crate) async fn all_accepted(service: &Service) -> client::Result<Vec<AcceptedDocument>> {
    fetch_accepted(service, service.changes(ChangeKind::AcceptedUserDocuments).await?).await
}

/// Returns the user documents that were most recently accepted after the Unix time `since`, newest first, each with its
/// acceptance time.
pub(super) async fn accepted_since(
    service: &Service,
    since: i64,
) -> client::Result<Vec<(Arc<UserDocument>, Option<i64>)>> {
    let mut changes = service.changes(ChangeKind::AcceptedUserDocuments).await?;
    changes.retain(|change| change.time > Some(since));
    changes.truncate(MAX_RECENTLY_ACCEPTED);
    let mut accepted = fetch_accepted(service, changes).await?;
    accepted.sort_by_key(|agreed| std::cmp::Reverse(agreed.time));
    Ok(accepted.into_iter().map(|agreed| (agreed.document, agreed.time)).collect())
}

async fn fetch_accepted(service: &Service, accepted: Vec<client::Change>) -> client::Result<Vec<AcceptedDocument>> {
    let times: BTreeMap<String, Option<i64>> = accepted.into_iter().map(|change| (change.id, change.time)).collect();
    let url = service.connection().url().to_owned();
    let missing: Vec<String> = {
        let mut known = DOCUMENT_CACHE.lock();
        if known.url != url {
            *known = DocumentCache { url: url.clone(), ..DocumentCache::default() };
        }
        let is_missing = |id: &&String| !known.documents.contains_key(*id);
        times.keys().filter(is_missing).cloned().collect()
    };
    for some in missing.chunks(MAX_CONCURRENT_FETCHES) {
        let read = some.iter().map(|id| service.user_document(id));
        for document in join_all(read.collect::<Vec<_>>()).await {
            let document = document?;
            if document.state != ContractState::Accepted {
                continue;
            }
            let mut known = DOCUMENT_CACHE.lock();
            if known.url == url {
                known.documents.insert(document.id.clone(), Arc::new(document));
            }
        }
    }
    let known = DOCUMENT_CACHE.lock();
    let found = times.iter().filter_map(|(id, time)| {
        let document = known.documents.get(id)?;
        Some(AcceptedDocument { document: Arc::clone(document), time: *time })
    });
    Ok(found.collect())
}

/// Returns the field `name` if it is the JSON object's only field.
fn sole_field<'a>(data: &'a Value, name: &str) -> Option<&'a Value> {
    let members = data.as_object().filter(|members| members.len() == 1)?;
    members.get(name)
}

/// Returns the IDs of the approvers that accepted a document.
fn approvers(document: &UserDocument) -> impl Iterator<Item = &String> {
    let votes = document.final_votes.as_deref().unwrap_or_default();
    let accepted = votes.iter().filter(|vote| vote.ballot == UserBallot::Accepted);
    accepted.map(|vote| &vote.approver_id)
}
