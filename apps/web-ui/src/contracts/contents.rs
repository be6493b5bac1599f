//! A search index of contract text and parties. The text is cached between searches and refetched when it changes.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use client::{ChangeKind, ContractState, Service};
use futures_util::future::join_all;
use protocol::terms::TermsDocument;
use tasks::TextKind;
use tokio::sync::Mutex;

use crate::context::MAX_CONCURRENT_FETCHES;

/// Maximum number of contracts for full-text search. Above this, only names are searched.
pub(super) const MAX_CONTRACTS: usize = 2000;

/// Maximum amount of text cached per contract.
const MAX_TEXT_BYTES: usize = 64 << 10;

#[derive(Debug, Clone, Default)]
pub(super) struct ContractTextCache(Arc<Mutex<ContractTextState>>);

#[derive(Debug, Default)]
struct ContractTextState {
    /// URL of the service from which the contracts were fetched.
    url: String,
    contracts: HashMap<String, Arc<SearchableContract>>,
}

#[derive(Debug, Default)]
pub(super) struct SearchableContract {
    /// ID of the transaction that last changed the contract.
    changed: String,
    /// The parties' IDs. Empty if all members are parties.
    pub(super) parties: Vec<String>,
    /// The contract text in lower case.
    pub(super) text: String,
}

/// Returns each contract's searchable content by name, or `None` if there are too many contracts.
pub(super) async fn read(
    contents: &ContractTextCache,
    service: &Service,
    all: &BTreeMap<String, ContractState>,
) -> client::Result<Option<HashMap<String, Arc<SearchableContract>>>> {
    if all.len() > MAX_CONTRACTS {
        return Ok(None);
    }
    let (drafts, accepted) =
        tokio::join!(service.changes(ChangeKind::Contracts), service.changes(ChangeKind::AcceptedContracts));
    // Accepted contracts come last in the chain, so that in the map a contract's acceptance replaces its last draft
    // change. Nothing changes a contract after acceptance.
    let changes = drafts?.into_iter().chain(accepted?);
    let changed: HashMap<String, String> = changes.map(|change| (change.id, change.transaction_id)).collect();
    let mut texts = contents.0.lock().await;
    let url = service.connection().url();
    if texts.url != url {
        *texts = ContractTextState { url: url.to_owned(), ..ContractTextState::default() };
    }
    let is_known = |id: &String| {
        let known = texts.contracts.get(id);
        known.is_some_and(|known| changed.get(id).is_some_and(|changed| *changed == known.changed))
    };
    let missing: Vec<&String> = all.keys().filter(|id| !is_known(id)).collect();
    for some in missing.chunks(MAX_CONCURRENT_FETCHES) {
        let read = some.iter().map(|id| SearchableContract::fetch(service, id, changed.get(*id)));
        let read = join_all(read.collect::<Vec<_>>()).await;
        texts.contracts.extend(some.iter().zip(read).map(|(id, content)| ((*id).clone(), Arc::new(content))));
    }
    texts.contracts.retain(|id, _| all.contains_key(id));
    Ok(Some(texts.contracts.clone()))
}

impl SearchableContract {
    /// Fetches a contract's searchable content. If the contract has just been removed, only its name remains
    /// searchable.
    async fn fetch(service: &Service, id: &str, changed: Option<&String>) -> Self {
        let Ok(now) = TextKind::Contract.read(service, id).await else {
            return Self::default();
        };
        let terms = now.terms.as_ref().and_then(TermsDocument::read);
        let mut text = text_diff::editable(&now.data).0.to_lowercase();
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES));
        Self {
            changed: changed.cloned().unwrap_or_default(),
            parties: terms.and_then(|terms| terms.known.parties).unwrap_or_default(),
            text,
        }
    }
}
