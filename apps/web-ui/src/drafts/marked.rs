//! Shows a draft to a returning reader, highlighting what has changed since their last visit and showing any rejection
//! above the text.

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

/// A proposal of the draft that was not accepted.
pub(crate) struct Ended {
    pub(crate) decided: Decided,
    /// The names of the members that voted against, with their reasons.
    pub(crate) against: Vec<(String, Option<String>)>,
}

/// A draft's changes relative to the version that the member last read.
#[derive(Default)]
pub(crate) struct Marked {
    known: KnownWords,
    /// The terms with changes highlighted, or `None` if the member has not read another version.
    pub(crate) terms: Option<Safe<String>>,
    /// A legend for the highlights in the terms, or `None` if the terms have not changed.
    pub(crate) marks: Option<String>,
    /// The draft's most recent proposal, if it was not accepted.
    pub(crate) ended: Option<Ended>,
}

/// The text that the member previously read, used as the baseline for highlighting.
#[derive(Default)]
enum KnownWords {
    #[default]
    Nothing,
    Version(Box<LastRead>),
    /// Previous versions of sealed text are not stored, so only the set of unread clauses is known.
    Sealed(Unread),
}

impl Marked {
    /// Compares a draft with the version that the member last read, and records the current version as shown.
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

    /// Renders the text with its highlighted changes, signatures and comments.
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

/// Compares sealed text with the clauses that the viewer has already seen, and records it as shown. Returns `None` if
/// nothing has changed.
fn unread(now: &CurrentText, visit: &PageContext) -> Option<Unread> {
    let service = visit.service();
    let sealed = SealedClauses::new(&now.id, &now.data);
    let unread = sealed.unread(visit.site.agent(), service, &now.data);
    sealed.note(visit.site.agent(), service);
    unread.filter(Unread::is_changed)
}

/// Renders the terms, highlighting changes since the viewer last read them. Also returns whether anything changed.
fn terms_since(read: &LastRead, now: &CurrentText, visit: &PageContext) -> Result<(Safe<String>, bool)> {
    let none = Value::Object(serde_json::Map::new());
    let earlier = read.draft.terms.as_ref().unwrap_or(&none);
    let present = now.terms.as_ref().unwrap_or(&none);
    let terms = change::part("", Some(earlier), Some(present), &visit.names)?;
    Ok((terms.body, earlier != present))
}
