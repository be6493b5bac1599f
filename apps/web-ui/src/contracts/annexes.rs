//! A contract's annexes: the documents agreed alongside it, with their acceptance dates.

use std::{collections::HashMap, sync::Arc};

use client::{Change, ChangeKind, Service};
use futures_util::future::join_all;
use parking_lot::Mutex;
use tasks::{TextKind, jobs::is_job, title};

use crate::{context::MAX_CONCURRENT_FETCHES, queries::catalog::is_for_queries};

/// An accepted document that belongs to a contract.
#[derive(Debug, Clone)]
pub(super) struct Annex {
    pub(super) kind: TextKind,
    pub(super) id: String,
    pub(super) title: Option<String>,
    /// When the document was accepted, in Unix seconds.
    pub(super) time: Option<i64>,
    contract: String,
    /// Whether the document is a table description, an analysis or a job, which have their own sections.
    has_own_part: bool,
}

/// A cache of annexes. Accepted documents never change, so they need not be refetched.
#[derive(Debug, Clone, Default)]
pub(super) struct AnnexCache(Arc<Mutex<AnnexCacheState>>);

#[derive(Debug, Default)]
struct AnnexCacheState {
    /// URL of the service from which the documents were fetched.
    url: String,
    documents: HashMap<(TextKind, String), Annex>,
}

impl AnnexCache {
    /// Returns a contract's annexes in order of acceptance.
    pub(super) async fn for_contract(&self, contract: &str, service: &Service) -> client::Result<Vec<Annex>> {
        let (documents, of_users) = tokio::join!(
            service.changes(ChangeKind::AcceptedDocuments),
            service.changes(ChangeKind::AcceptedUserDocuments)
        );
        let mut accepted: Vec<(TextKind, Change)> =
            documents?.into_iter().map(|entry| (TextKind::Document, entry)).collect();
        accepted.extend(of_users?.into_iter().map(|entry| (TextKind::UserDocument, entry)));
        let missing: Vec<&(TextKind, Change)> = {
            let mut known = self.0.lock();
            let url = service.connection().url();
            if known.url != url {
                *known = AnnexCacheState { url: url.to_owned(), ..AnnexCacheState::default() };
            }
            let is_known = |(kind, change): &&(TextKind, Change)| {
                let annex = known.documents.get(&(*kind, change.id.clone()));
                // Refetch an annex that was cached before the service had indexed its acceptance time.
                annex.is_some_and(|annex| annex.time.is_some() || change.time.is_none())
            };
            accepted.iter().filter(|entry| !is_known(entry)).collect()
        };
        for some in missing.chunks(MAX_CONCURRENT_FETCHES) {
            let read = some.iter().map(|(kind, change)| kind.read(service, &change.id));
            for ((kind, change), document) in some.iter().zip(join_all(read.collect::<Vec<_>>()).await) {
                let document = document?;
                let annex = Annex {
                    has_own_part: is_for_queries(&document.data) || is_job(&document.data),
                    kind: *kind,
                    id: change.id.clone(),
                    title: title(&document.data).map(str::to_owned),
                    time: change.time,
                    contract: document.contract.unwrap_or_default(),
                };
                let mut known = self.0.lock();
                known.documents.insert((*kind, change.id.clone()), annex);
            }
        }
        let known = self.0.lock();
        let mut annexes: Vec<Annex> = accepted
            .iter()
            .filter_map(|(kind, change)| known.documents.get(&(*kind, change.id.clone())))
            .filter(|annex| annex.contract == contract && !annex.has_own_part)
            .cloned()
            .collect();
        annexes.sort_by(|first, other| (first.time, &first.id).cmp(&(other.time, &other.id)));
        Ok(annexes)
    }
}
