//! Shows a draft to a returning reader, highlighting what has changed since their last visit and showing any rejection
//! above the text.

use askama::filters::Safe;
use client::ContractState;
use serde_json::Value;
use workflows::{
    CurrentText, Seal,
    draft_history::{ClosedProposal, load_history},
};

use crate::{
    context::PageContext,
    document_view::{ClauseAnnotations, ComparisonBaseline, DocumentView},
    error_page::Result,
    proposals::change,
    read_marks::{
        LastRead,
        sealed::{SealedChanges, SealedClauses},
    },
    signatures::Signature,
};

/// A proposal of the draft that was not accepted.
pub(crate) struct UnsuccessfulProposal {
    pub(crate) decided: ClosedProposal,
    /// The names of the members that voted against, with their reasons.
    pub(crate) against: Vec<(String, Option<String>)>,
}

/// A draft's changes relative to the version that the member last read.
#[derive(Default)]
pub(crate) struct DraftChanges {
    known: ReadBaseline,
    /// The terms with changes highlighted, or `None` if the member has not read another version.
    pub(crate) terms: Option<Safe<String>>,
    /// A legend for the highlights in the terms, or `None` if the terms have not changed.
    pub(crate) marks: Option<String>,
    /// The draft's most recent proposal, if it was not accepted.
    pub(crate) ended: Option<UnsuccessfulProposal>,
}

/// The text that the member previously read, used as the baseline for highlighting.
#[derive(Default)]
enum ReadBaseline {
    #[default]
    Nothing,
    Version(Box<LastRead>),
    /// The text is sealed. The service does not store its previous versions, so all that is known is which clauses the
    /// member has not read.
    Sealed(SealedChanges),
}

impl DraftChanges {
    /// Compares a draft with the version that the member last read, and records the current version as shown.
    pub(crate) async fn load(now: &CurrentText, visit: &PageContext) -> Result<Self> {
        if now.state == ContractState::Accepted {
            return Ok(Self::default());
        }
        let service = visit.service();
        let past = load_history(now.draft(), service).await?;
        let ended = past.last_unsuccessful_proposal().filter(|_| now.state == ContractState::Draft).map(|decided| {
            UnsuccessfulProposal {
                against: decided
                    .against
                    .iter()
                    .map(|(id, reason)| (visit.names.of(id).to_owned(), reason.clone()))
                    .collect(),
                decided,
            }
        });
        let readings = visit.read_state(now.draft());
        let read = readings.last_read(&past, &now.version).await?;
        readings.mark_shown(&now.version);
        let sealed = match now.seal {
            Seal::Open => unread_sealed_clauses(now, visit).map_or(ReadBaseline::Nothing, ReadBaseline::Sealed),
            _ => ReadBaseline::Nothing,
        };
        let Some(read) = read.filter(|_| now.seal != Seal::Closed) else {
            return Ok(Self { known: sealed, ended, ..Self::default() });
        };
        let (terms, have_changed) = terms_since(&read, now, visit)?;
        let marks = have_changed.then(|| format!("Changes since {} are highlighted", read.since()));
        let known = if read.has_text() { ReadBaseline::Version(Box::new(read)) } else { sealed };
        Ok(Self { known, terms: Some(terms), marks, ended })
    }

    /// Renders the text with its highlighted changes, signatures and comments.
    pub(crate) fn render_text(
        &self,
        now: &CurrentText,
        beside: &ClauseAnnotations,
        signatures: &[Signature],
    ) -> DocumentView {
        match &self.known {
            ReadBaseline::Nothing => DocumentView::new(&now.data, &ComparisonBaseline::Nothing, beside, signatures),
            ReadBaseline::Version(read) => {
                let since = ComparisonBaseline::Version(&read.draft.data, format!("since {}", read.since()));
                DocumentView::new(&now.data, &since, beside, signatures)
            }
            ReadBaseline::Sealed(unread) => {
                let is_new = |clause: &str| unread.is_new(clause);
                DocumentView::new(
                    &now.data,
                    &ComparisonBaseline::Clauses(&is_new, unread.summary()),
                    beside,
                    signatures,
                )
            }
        }
    }
}

/// Compares sealed text with the clauses that the viewer has already seen, and records it as shown. Returns `None` if
/// nothing has changed.
fn unread_sealed_clauses(now: &CurrentText, visit: &PageContext) -> Option<SealedChanges> {
    let sealed = SealedClauses::new(&now.id, &now.data);
    let unread = sealed.unread(visit, &now.data);
    sealed.mark_shown(visit);
    unread.filter(SealedChanges::is_changed)
}

/// Renders the terms, highlighting changes since the viewer last read them. Also returns whether anything changed.
fn terms_since(read: &LastRead, now: &CurrentText, visit: &PageContext) -> Result<(Safe<String>, bool)> {
    let none = Value::Object(serde_json::Map::new());
    let earlier = read.draft.terms.as_ref().unwrap_or(&none);
    let present = now.terms.as_ref().unwrap_or(&none);
    let terms =
        change::contract_section("", Some((read.purpose, earlier)), (now.purpose, Some(present)), &visit.names)?;
    Ok((terms.body, earlier != present || read.purpose != now.purpose))
}
