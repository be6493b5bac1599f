//! A draft as a member reads it again: what has changed since is marked, and a rejection stands above it.

use askama::filters::Safe;
use client::ContractState;
use serde_json::Value;
use workflows::{CurrentText, Seal};

use crate::{
    context::PageContext,
    document_view::{Beside, Since, Whole},
    error_page::Result,
    proposals::change,
    read_marks::{
        self, Decided, LastRead,
        sealed::{SealedClauses, Unread},
    },
    signatures::Signature,
};

/// A proposal of a draft that was not accepted.
pub(crate) struct Ended {
    pub(crate) decided: Decided,
    /// Those who have rejected it, by name, with their reasons.
    pub(crate) against: Vec<(String, Option<String>)>,
}

/// What a member knows of a draft already.
#[derive(Default)]
pub(crate) struct Marked {
    known: KnownWords,
    /// The terms with their marks; `None` if the member has read no other version.
    pub(crate) terms: Option<Safe<String>>,
    /// What the marks in the terms mean; `None` if these have not changed.
    pub(crate) marks: Option<String>,
    /// Its last proposal, if that was not accepted.
    pub(crate) ended: Option<Ended>,
}

/// The words of a text that a member has read before.
#[derive(Default)]
enum KnownWords {
    #[default]
    Nothing,
    Version(Box<LastRead>),
    /// Of a sealed text nobody keeps the earlier words.
    Sealed(Unread),
}

impl Marked {
    /// Compares a draft with the version that the member has read last, and notes that it is shown.
    pub(crate) async fn of(now: &CurrentText, visit: &PageContext) -> Result<Self> {
        if now.state == ContractState::Accepted {
            return Ok(Self::default());
        }
        let service = visit.service();
        let past = read_marks::past(now.draft(), service).await?;
        let ended = past
            .ended()
            .filter(|_| now.state == ContractState::Draft)
            .map(|decided| Ended {
                against: decided
                    .against
                    .iter()
                    .map(|(id, reason)| (visit.names.of(id).to_owned(), reason.clone()))
                    .collect(),
                decided,
            });
        let readings = visit.site.readings().of(now.draft(), service);
        let read = readings.last_read(&past, &now.version).await?;
        readings.note(&now.version);
        let sealed = match now.seal {
            Seal::Open => unread(now, visit).map_or(KnownWords::Nothing, KnownWords::Sealed),
            _ => KnownWords::Nothing,
        };
        let Some(read) = read.filter(|_| now.seal != Seal::Closed) else {
            return Ok(Self {
                known: sealed,
                ended,
                ..Self::default()
            });
        };
        let (terms, have_changed) = terms_since(&read, now, visit)?;
        let marks = have_changed.then(|| format!("Changes since {} are highlighted", read.since()));
        let known = if read.has_text() {
            KnownWords::Version(Box::new(read))
        } else {
            sealed
        };
        Ok(Self {
            known,
            terms: Some(terms),
            marks,
            ended,
        })
    }

    /// Renders the text with its marks, signatures and comments.
    pub(crate) fn text(&self, now: &CurrentText, beside: &Beside, signatures: &[Signature]) -> Whole {
        match &self.known {
            KnownWords::Nothing => Whole::new(&now.data, &Since::Nothing, beside, signatures),
            KnownWords::Version(read) => {
                let since = Since::Version(&read.draft.data, format!("since {}", read.since()));
                Whole::new(&now.data, &since, beside, signatures)
            }
            KnownWords::Sealed(unread) => {
                let is_new = |clause: &str| unread.is_new(clause);
                Whole::new(&now.data, &Since::Clauses(&is_new, unread.note()), beside, signatures)
            }
        }
    }
}

/// Compares a sealed text with the clauses that the reader has seen, and notes that it is shown; `None` if nothing has changed.
fn unread(now: &CurrentText, visit: &PageContext) -> Option<Unread> {
    let service = visit.service();
    let sealed = SealedClauses::new(&now.id, &now.data);
    let unread = sealed.unread(visit.site.agent(), service, &now.data);
    sealed.note(visit.site.agent(), service);
    unread.filter(Unread::is_changed)
}

/// Returns the terms with marks where they have changed since the reader has read them, and whether they have.
fn terms_since(read: &LastRead, now: &CurrentText, visit: &PageContext) -> Result<(Safe<String>, bool)> {
    let none = Value::Object(serde_json::Map::new());
    let earlier = read.draft.terms.as_ref().unwrap_or(&none);
    let present = now.terms.as_ref().unwrap_or(&none);
    let terms = change::part("", Some(earlier), Some(present), &visit.names)?;
    Ok((terms.body, earlier != present))
}
