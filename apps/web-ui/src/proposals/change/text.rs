//! Shows a proposed contract or document, with the changes since the viewer last read its draft.

use askama::filters::Safe;
use serde_json::Value;
use tasks::{
    TextKind,
    agreement::draft_history::load_history,
    voting::decisions::{ProposedText, Section},
};

use super::{ChangeSection, StatedTerms, render, terms_section};
use crate::{
    context::PageContext,
    document_view::{self, TimeLimit},
    error_page::Result,
    read_marks::{LastRead, sealed::SealedClauses},
    terms::risks,
    text::segment,
    text_pages::TextPages as _,
};

/// Returns a contract's terms, followed by the text.
pub(super) async fn parts(
    section: &Section,
    text: &ProposedText,
    is_open: bool,
    visit: &PageContext,
    limit: TimeLimit,
) -> Result<Vec<ChangeSection>> {
    let service = visit.service();
    let address = text.kind.address(&text.id);
    let version = text.version.as_deref().filter(|_| is_open);
    let mut read = None;
    if let Some(version) = version {
        let past = load_history(text.draft(), service).await?;
        read = visit.read_state(text.draft()).last_read(&past, version).await?;
    }
    let mut parts = Vec::new();
    if text.kind == TextKind::Contract {
        let mut terms = terms(text, read.as_ref(), visit)?;
        if is_open {
            let headings =
                text.data().and_then(Value::as_str).and_then(|words| document_view::headings(words, &address));
            terms.body.0.extend(headings.map(|Safe(headings)| {
                format!("<nav class=\"about\" aria-label=\"Contents\"><h3>Sections of the text</h3>{headings}</nav>")
            }));
            terms.body.0 += &format!("<p class=\"risks\">{}</p>", risks(&visit.site, service).await?);
        }
        parts.push(terms);
    }
    let mut part = render(section, limit)?;
    match (text.data(), &read) {
        (None, _) => part.body.0 += "<p>Only the parties and their clean rooms can read this text.</p>",
        (Some(data), Some(read)) if read.has_text() => mark_since(&mut part, data, read, limit),
        (Some(data), _) if text.is_sealed && is_open => {
            let sealed = SealedClauses::new(&text.id, data);
            if let Some(unread) = sealed.unread(visit, data) {
                part.note = unread.summary();
                part.body = unread.text.html;
            }
            part.sealed = Some(sealed);
        }
        _ => {}
    }
    if let Some(version) = version {
        let left = read.map(|read| format!("&amp;left={}", segment(&read.draft.version))).unwrap_or_default();
        part.body.0 += &format!(
            "<p class=\"note\"><a href=\"{address}\">Read the full text</a> · <a \
             href=\"{address}/versions?right={}{left}\">Compare versions</a></p>",
            segment(version)
        );
    }
    parts.push(part);
    Ok(parts)
}

fn terms(text: &ProposedText, read: Option<&LastRead>, visit: &PageContext) -> Result<ChangeSection> {
    let purpose = text.text.as_ref().and_then(|(_, purpose)| *purpose);
    let after = StatedTerms::new(purpose, Some(&text.terms));
    let before = read.map(|read| StatedTerms::new(read.purpose, read.draft.terms.as_ref()));
    let mut part = terms_section(before.as_ref(), &after, &visit.names)?;
    if let Some(read) = read {
        part.note = match before == Some(after) {
            true => format!("Unchanged since {}", read.since()),
            false => format!("Changes since {} are highlighted", read.since()),
        };
    }
    Ok(part)
}

/// Shows the changes since the viewer last read the text first, and folds the whole text away.
fn mark_since(part: &mut ChangeSection, data: &Value, read: &LastRead, limit: TimeLimit) {
    let difference = document_view::difference(Some(&read.draft.data), Some(data), limit);
    if difference.changes == 0 {
        part.note = format!("Unchanged since {}", read.since());
        return;
    }
    let units = if data.is_string() { "clauses" } else { "lines" };
    part.note = format!(
        "{} since {}",
        document_view::format_change_count(difference.changes, difference.total, units),
        read.since()
    );
    let whole = std::mem::replace(&mut part.body, difference.changed);
    part.rest = difference.is_partial.then(|| ("Show the whole text".to_owned(), whole));
}
