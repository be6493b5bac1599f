//! The annexes of a contract: documents that were agreed beside its text, with the day of that.

use std::{collections::HashMap, sync::Arc};

use client::{Change, ChangeKind, Service};
use futures_util::future::join_all;
use supervisor::Mutex;
use workflows::{TextKind, title};

use crate::{context::AT_ONCE, questions::catalog::is_for_questions};

/// A document that was agreed.
#[derive(Debug, Clone)]
pub(super) struct Annex {
    pub(super) kind: TextKind,
    pub(super) id: String,
    pub(super) title: Option<String>,
    /// Time of its acceptance, in seconds since 1970.
    pub(super) time: Option<i64>,
    contract: String,
    /// Whether it is a table or an analysis, which the page shows elsewhere.
    has_own_part: bool,
}

/// The documents that were read. What is agreed never changes.
#[derive(Debug, Clone, Default)]
pub(super) struct Annexes(Arc<Mutex<KnownAnnexes>>);

#[derive(Debug, Default)]
struct KnownAnnexes {
    /// Address of their service.
    url: String,
    documents: HashMap<(TextKind, String), Annex>,
}

impl Annexes {
    /// Returns the annexes of a contract, in the order of their acceptance.
    ///
    /// # Errors
    /// Those of the service.
    pub(super) async fn of(&self, contract: &str, service: &Service) -> client::Result<Vec<Annex>> {
        let (documents, of_users) = tokio::join!(
            service.changes(ChangeKind::AcceptedDocuments),
            service.changes(ChangeKind::AcceptedUserDocuments)
        );
        let mut accepted: Vec<(TextKind, Change)> =
            documents?.into_iter().map(|one| (TextKind::Document, one)).collect();
        accepted.extend(of_users?.into_iter().map(|one| (TextKind::UserDocument, one)));
        let missing: Vec<&(TextKind, Change)> = {
            let mut known = self.0.lock();
            let url = service.connection().url();
            if known.url != url {
                *known = KnownAnnexes {
                    url: url.to_owned(),
                    ..KnownAnnexes::default()
                };
            }
            let is_known = |(kind, change): &&(TextKind, Change)| {
                let annex = known.documents.get(&(*kind, change.id.clone()));
                // The index of the service had no time yet.
                annex.is_some_and(|annex| annex.time.is_some() || change.time.is_none())
            };
            accepted.iter().filter(|one| !is_known(one)).collect()
        };
        for some in missing.chunks(AT_ONCE) {
            let read = some.iter().map(|(kind, change)| kind.read(service, &change.id));
            for ((kind, change), document) in some.iter().zip(join_all(read.collect::<Vec<_>>()).await) {
                let document = document?;
                let annex = Annex {
                    has_own_part: is_for_questions(&document.data),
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
        annexes.sort_by(|one, other| (one.time, &one.id).cmp(&(other.time, &other.id)));
        Ok(annexes)
    }
}
