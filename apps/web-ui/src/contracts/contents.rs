//! What contracts say, so that they are found by a party or by their text. Texts are kept between searches, and read again when they
//! have changed.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use client::{ChangeKind, ContractState, Service};
use futures_util::future::join_all;
use protocol::terms::TermsDocument;
use tokio::sync::Mutex;
use workflows::TextKind;

use crate::context::AT_ONCE;

/// Most contracts whose texts are searched. Of more, only the names are.
pub(super) const MAX_CONTRACTS: usize = 2000;

/// Longest text that is kept, in bytes.
const MAX_TEXT_BYTES: usize = 64 << 10;

/// The texts that were read last.
#[derive(Debug, Clone, Default)]
pub(super) struct Contents(Arc<Mutex<Texts>>);

#[derive(Debug, Default)]
struct Texts {
    /// Address of their service.
    url: String,
    contracts: HashMap<String, Arc<FoundContract>>,
}

/// A contract as it is searched.
#[derive(Debug, Default)]
pub(super) struct FoundContract {
    /// Transaction of its last change.
    changed: String,
    /// Ids of its parties; none if all members decide.
    pub(super) parties: Vec<String>,
    /// The text, in lower case.
    pub(super) text: String,
}

/// Returns the contents of contracts by name; `None` if there are too many.
///
/// # Errors
/// Those of the service.
pub(super) async fn read(
    contents: &Contents,
    service: &Service,
    all: &BTreeMap<String, ContractState>,
) -> client::Result<Option<HashMap<String, Arc<FoundContract>>>> {
    if all.len() > MAX_CONTRACTS {
        return Ok(None);
    }
    let (drafts, accepted) = tokio::join!(
        service.changes(ChangeKind::Contracts),
        service.changes(ChangeKind::AcceptedContracts)
    );
    // An acceptance is the last change of a contract.
    let changes = drafts?.into_iter().chain(accepted?);
    let changed: HashMap<String, String> = changes.map(|change| (change.id, change.transaction_id)).collect();
    let mut texts = contents.0.lock().await;
    let url = service.connection().url();
    if texts.url != url {
        *texts = Texts {
            url: url.to_owned(),
            ..Texts::default()
        };
    }
    let is_known = |id: &String| {
        let known = texts.contracts.get(id);
        known.is_some_and(|known| changed.get(id).is_some_and(|changed| *changed == known.changed))
    };
    let missing: Vec<&String> = all.keys().filter(|id| !is_known(id)).collect();
    for some in missing.chunks(AT_ONCE) {
        let read = some.iter().map(|id| FoundContract::of(service, id, changed.get(*id)));
        let read = join_all(read.collect::<Vec<_>>()).await;
        texts.contracts.extend(
            some.iter()
                .zip(read)
                .map(|(id, content)| ((*id).clone(), Arc::new(content))),
        );
    }
    texts.contracts.retain(|id, _| all.contains_key(id));
    Ok(Some(texts.contracts.clone()))
}

impl FoundContract {
    /// Reads a contract. One that was removed in the meantime is found by its name only.
    async fn of(service: &Service, id: &str, changed: Option<&String>) -> Self {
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
