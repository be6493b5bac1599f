//! The page for a removed draft: who removed it, its last version, and a way to recreate it. The ledger retains every
//! version.

use askama::{Template, filters::Safe};
use client::{ClientError, EarlierDraft, LogEntry, LogFilter, Service, sealed_commitment};
use tasks::{TextKind, agreement::purpose::Purpose};

use crate::{
    FormPermission,
    authors::TransactionAuthors,
    context::PageContext,
    document_view,
    error_page::Result,
    page::{PageLayout, Section},
    user::{self, ApprovalPage, FormAction, approval_page},
};

/// Maximum number of log pages searched for the removal entry.
const MAX_PAGES: usize = 3;

#[derive(Template)]
#[template(path = "drafts/removed.html")]
struct DraftsRemovedPage<'a> {
    frame: PageLayout,
    kind: TextKind,
    last: &'a EarlierDraft,
    /// Name of whoever removed the draft, or `None` if the service does not know yet.
    by: Option<String>,
    time: Option<i64>,
    /// Author of the last version.
    author: Option<String>,
    /// The draft's text, or `None` if it was sealed and therefore deleted with the draft.
    text: Option<Safe<String>>,
    may_write: bool,
}

impl ApprovalPage for DraftsRemovedPage<'_> {
    fn plain_headline(&self) -> String {
        "This draft was removed.".into()
    }

    fn actions(&self) -> Vec<FormAction> {
        Vec::new()
    }
}

/// Returns the last version of a removed draft with its purpose, or `None` if the draft never existed.
pub(super) async fn last_version(
    kind: TextKind,
    id: &str,
    service: &Service,
) -> client::Result<Option<(EarlierDraft, Option<Purpose>)>> {
    let draft = kind.draft(None, id);
    let versions = match service.draft_versions(draft) {
        Ok(versions) => versions.all().await,
        // The name is invalid, so no such draft can have existed.
        Err(_) => return Ok(None),
    };
    let last = match versions {
        Err(ClientError::Refused { .. } | ClientError::NotYet { .. }) => return Ok(None),
        versions => versions?.pop(),
    };
    let Some(version) = last.and_then(|last| last.version.parse().ok()) else {
        return Ok(None);
    };
    let mut last = service.draft_version(draft, version).await?;
    let purpose = kind.take_purpose(&mut last.data);
    Ok(Some((last, purpose)))
}

/// Shows the removed-draft page for a contract or document that could not be read. `why` is the error from that read.
///
/// # Errors
/// Returns `why` unless the cause is a removed draft. Also fails if a request to the service fails.
pub(crate) async fn show(kind: TextKind, visit: &PageContext, id: &str, why: ClientError) -> Result {
    if !matches!(why, ClientError::Refused { status: 404, .. }) {
        return Err(why.into());
    }
    let service = visit.service();
    let Some((last, _)) = last_version(kind, id, service).await? else {
        return Err(why.into());
    };
    let removal = find_removal_entry(kind, id, service).await?;
    let removed = removal.as_ref().and_then(|entry| Some((entry.by.as_deref()?, entry.transaction_id.as_str())));
    let written = last.by.as_ref().map(|by| (by.id.as_str(), last.version.as_str()));
    let authors = TransactionAuthors::look_up(visit, removed.into_iter().chain(written)).await;
    let named = |change: Option<(&str, &str)>| change.map(|(by, at)| authors.get(by, at).to_owned());
    Ok(approval_page(&DraftsRemovedPage {
        frame: visit.frame(Section::Contracts),
        kind,
        by: named(removed),
        time: removal.as_ref().and_then(|entry| entry.time),
        author: named(written),
        text: sealed_commitment(&last.data).is_none().then(|| document_view::document(&last.data)),
        may_write: visit.has_joined() && user::may(FormPermission::Draft),
        last: &last,
    }))
}

/// Finds the log entry that records a draft's removal.
async fn find_removal_entry(kind: TextKind, id: &str, service: &Service) -> client::Result<Option<LogEntry>> {
    let subject = (kind != TextKind::Contract).then_some(id);
    let is_removal = |entry: &LogEntry| {
        entry.kind == "draft" && entry.subject.as_deref() == subject && entry.text.as_deref() == Some("deleted")
    };
    let filter = match kind {
        TextKind::Contract => LogFilter::of_contract(id),
        // The log filtered by contract omits removed documents, so search the unfiltered log for a document's removal.
        _ => LogFilter::default(),
    };
    let mut pages = service.log(&filter)?;
    for _ in 0..MAX_PAGES {
        match pages.next().await {
            Ok(Some(entries)) => {
                if let Some(found) = entries.into_iter().find(is_removal) {
                    return Ok(Some(found));
                }
            }
            Ok(None) | Err(ClientError::NotYet { .. } | ClientError::Refused { .. }) => break,
            Err(other) => return Err(other),
        }
    }
    Ok(None)
}
