//! Shows a draft to a returning reader, highlighting what has changed since their last visit and showing any rejection
//! above the text.

use askama::filters::Safe;
use client::ContractState;
use tasks::{
    CurrentText, Seal,
    agreement::draft_history::{ClosedProposal, load_history},
};

use crate::{
    context::PageContext,
    document_view::{ClauseAnnotations, ComparisonBaseline, DocumentView},
    error_page::Result,
    proposals::change::{StatedTerms, terms_section},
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
        let before = StatedTerms::new(read.purpose, read.draft.terms.as_ref());
        let after = StatedTerms::new(now.purpose, now.terms.as_ref());
        let terms = terms_section(Some(&before), &after, &visit.names)?.body;
        let marks = (before != after).then(|| format!("Changes since {} are highlighted", read.since()));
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
        let is_new;
        let since = match &self.known {
            ReadBaseline::Nothing => ComparisonBaseline::Nothing,
            ReadBaseline::Version(read) => {
                ComparisonBaseline::Version(&read.draft.data, format!("since {}", read.since()))
            }
            ReadBaseline::Sealed(unread) => {
                is_new = move |clause: &str| unread.is_new(clause);
                ComparisonBaseline::Clauses(&is_new, unread.summary())
            }
        };
        DocumentView::new(&now.data, &since, beside, signatures)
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
