//! Comments on a contract's clauses. Each comment is a member document of the contract, recognised by its ID prefix, so
//! the ledger records its author and it can be removed like any other draft.

use std::collections::HashMap;

use axum::extract::Path;
pub(crate) use client::is_comment;
use client::{Change, ChangeKind, ClientError, DraftId, Service, TxId, comment_prefix};
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use strict_input::visible::shorten;
use tasks::{CurrentText, Seal, TextKind};
use text_diff::{Clause, is_rewording};

use crate::{
    authors::TransactionAuthors,
    context::PageContext,
    document_view::clause_id,
    error_page::{Refusal, Result},
    form::Form,
    page::redirect_to,
    read_marks::shown,
    text_pages::TextPages as _,
};

/// Maximum number of comments shown on a contract's page. If there are more, the most recent are shown.
pub(super) const MAX_SHOWN: usize = 200;

const MAX_CHARS: usize = 4000;

const MAX_QUOTE_CHARS: usize = 80;

/// A comment as stored in its member document.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredComment {
    pub(super) comment: String,
    /// The clause's citation, or empty if it has no number or the comment is on the whole contract.
    #[serde(default)]
    pub(super) clause: String,
    /// The opening words of the clause.
    #[serde(default)]
    pub(super) words: String,
    /// The opening words of the following clause, which tell an edited clause from one that took its place.
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<String>,
    /// The draft version that the author was viewing.
    #[serde(default)]
    version: String,
    /// Index of the clause in the version that the author was viewing.
    #[serde(skip_serializing_if = "Option::is_none")]
    at: Option<usize>,
    /// ID of the comment to which this comment replies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) to: Option<String>,
    /// `true` if the comment resolves the discussion, or `false` if it reopens it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) settled: Option<bool>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct CommentView {
    pub(super) id: String,
    pub(super) stored: StoredComment,
    /// The user's name for comments from the viewer's own organisation, otherwise the member's name.
    pub(super) author: String,
    pub(super) is_mine: bool,
    pub(super) time: Option<i64>,
    /// Whether the viewer has not seen this comment before.
    pub(super) is_new: bool,
}

/// A comment as the service lists it.
pub(super) struct ListedComment {
    id: String,
    /// The most recent write to the document that stores the comment. Its writer counts as the comment's author,
    /// regardless of what the document's content claims.
    change: Option<Change>,
}

/// What identifies a clause in another version of the text.
pub(super) struct ClauseAnchor {
    /// The clause's citation, or empty if it has no number.
    pub(super) citation: String,
    words: String,
    /// The opening words with their Markdown signs, as cgs 0.4 stores them.
    source: String,
}

impl ClauseAnchor {
    /// Returns an anchor for each clause of a plain text. Other formats have none.
    pub(super) fn list(data: &Value) -> Vec<Self> {
        let anchor = |clause: &Clause<'_>| {
            let source = quote(clause.text);
            Self {
                citation: if clause.is_numbered() { clause.citation.clone() } else { String::new() },
                words: Some(quote(&clause.opening())).filter(|words| !words.is_empty()).unwrap_or(source.clone()),
                source,
            }
        };
        data.as_str().map(text_diff::clauses).unwrap_or_default().iter().map(anchor).collect()
    }
}

impl StoredComment {
    /// Returns an empty comment on the clause at index `at`, or on the whole contract if there is no such clause.
    fn on_clause(clauses: &[ClauseAnchor], at: Option<usize>) -> Self {
        let Some((at, clause)) = at.and_then(|at| Some((at, clauses.get(at)?))) else {
            return Self::default();
        };
        let next = Some(words_after(clauses, at).to_owned());
        Self { clause: clause.citation.clone(), words: clause.words.clone(), next, at: Some(at), ..Self::default() }
    }

    /// Returns the index of the commented clause in the current text, and whether its opening words are unchanged.
    /// Returns `None` for a comment on the whole contract or on a removed clause.
    pub(super) fn locate_clause(&self, clauses: &[ClauseAnchor]) -> Option<(usize, bool)> {
        if self.words.is_empty() {
            return None;
        }
        // Several clauses may start with the same words, so choose the nearest to the original position.
        let distance = |at: usize| (at.abs_diff(self.at.unwrap_or_default()), at);
        let nearest = |fits: &dyn Fn(usize, &ClauseAnchor) -> bool| {
            let places = clauses.iter().enumerate().filter(|(at, clause)| fits(*at, clause));
            places.map(|(at, _)| at).min_by_key(|at| distance(*at))
        };
        let is_same = |clause: &ClauseAnchor| clause.words == self.words || clause.source == self.words;
        let has_number = |clause: &ClauseAnchor| !self.clause.is_empty() && clause.citation == self.clause;
        // A number or a position alone proves nothing, because it passes to the successor of a removed clause.
        let is_edited = |at: usize, clause: &ClauseAnchor| {
            let (is_in_place, next) = (self.at == Some(at), self.next.as_deref());
            next != Some(clause.words.as_str())
                && ((is_in_place && next == Some(words_after(clauses, at)))
                    || ((is_in_place || has_number(clause)) && is_rewording(&self.words, &clause.words)))
        };
        nearest(&|_, clause| is_same(clause) && has_number(clause))
            .or_else(|| nearest(&|_, clause| is_same(clause)))
            .map(|at| (at, true))
            .or_else(|| nearest(&is_edited).map(|at| (at, false)))
    }
}

fn words_after(clauses: &[ClauseAnchor], at: usize) -> &str {
    clauses.get(at + 1).map_or("", |next| &next.words)
}

/// Lists a contract's comments, oldest first.
pub(super) async fn list_comments(contract: &str, service: &Service) -> client::Result<Vec<ListedComment>> {
    let prefix = comment_prefix(contract);
    let mut ids = service.member_documents().await?;
    ids.retain(|id| id.starts_with(&prefix));
    if ids.is_empty() {
        return Ok(Vec::new());
    }
    // The service lists changes newest first, so keep the first change for each document.
    let mut written: HashMap<String, Change> = HashMap::new();
    for change in service.changes(ChangeKind::Documents).await? {
        written.entry(change.id.clone()).or_insert(change);
    }
    let mut listed: Vec<ListedComment> =
        ids.into_iter().map(|id| ListedComment { change: written.remove(&id), id }).collect();
    listed.sort_by_key(|comment| comment.change.as_ref().and_then(transaction));
    Ok(listed)
}

fn transaction(change: &Change) -> Option<TxId> {
    change.transaction_id.parse().ok()
}

/// Fetches the listed comments and their authors' names.
pub(super) async fn read(
    now: &CurrentText,
    listed: Vec<ListedComment>,
    visit: &PageContext,
) -> client::Result<Vec<CommentView>> {
    let service = visit.service();
    let documents = listed.iter().map(|comment| service.member_document(&comment.id));
    let documents = documents.collect::<Vec<_>>();
    let made = listed.iter().filter_map(|comment| {
        let change = comment.change.as_ref()?;
        Some((change.by.as_deref()?, change.transaction_id.as_str()))
    });
    let (documents, authors) = tokio::join!(join_all(documents), TransactionAuthors::look_up(visit, made));
    let latest = listed.last().and_then(|comment| Some(comment.change.as_ref()?.transaction_id.clone()));
    let seen = latest.and_then(|latest| seen_before(now, &latest, visit));
    let mut comments = Vec::new();
    for (ListedComment { id, change }, document) in listed.into_iter().zip(documents) {
        // Skip comments that were just removed, or that another client wrote in a different format.
        let Ok(document) = document else { continue };
        let Ok(stored) = serde_json::from_value::<StoredComment>(document.data) else {
            continue;
        };
        let by = change.as_ref().and_then(|change| change.by.as_deref());
        let is_mine = by.is_some_and(|by| visit.is_me(by));
        let written = change.as_ref().and_then(transaction);
        let author =
            change.as_ref().and_then(|change| Some(authors.get(change.by.as_deref()?, &change.transaction_id)));
        comments.push(CommentView {
            is_new: !is_mine && seen.is_some_and(|seen| written > Some(seen)),
            author: author.unwrap_or("Someone").to_owned(),
            is_mine,
            time: change.as_ref().and_then(|change| change.time),
            id,
            stored,
        });
    }
    Ok(comments)
}

/// Records `latest` as seen, and returns the transaction ID of the newest comment that the viewer had seen before it.
/// That ID is returned for one day, so that newer comments stay marked as new.
fn seen_before(now: &CurrentText, latest: &str, visit: &PageContext) -> Option<TxId> {
    let thing = format!("comments/{}", now.id);
    let before = shown::track_recent_change(visit, &thing, &latest.to_owned());
    before?.parse().ok()
}

/// Returns a single-line excerpt from the start of a clause.
fn quote(text: &str) -> String {
    shorten(text.lines().next().unwrap_or_default().trim(), MAX_QUOTE_CHARS)
}

/// The form for a new comment or reply.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct CommentFields {
    /// Index of the clause, or empty for a comment on the whole contract.
    clause: String,
    comment: String,
    /// The draft version that the page showed.
    version: String,
    /// ID of the comment being replied to.
    to: String,
    /// ID of the last reply that the page showed.
    after: String,
    /// `yes` resolves the discussion, and `no` reopens it.
    settled: String,
}

pub(super) async fn write(visit: PageContext, Path(id): Path<String>, Form(new): Form<CommentFields>) -> Result {
    let refused = |why: String| Err(Refusal::invalid("The comment was not saved.", why));
    let settled = match new.settled.as_str() {
        "yes" => Some(true),
        "no" => Some(false),
        _ => None,
    };
    let comment = match (new.comment.trim(), settled) {
        ("", Some(true)) => "Resolved.",
        ("", Some(false)) => "Reopened.",
        (comment, _) => comment,
    };
    let length = comment.chars().count();
    if length == 0 {
        return refused("The comment is empty.".into());
    }
    if length > MAX_CHARS {
        return refused(format!("The comment is {length} characters long, but the limit is {MAX_CHARS}."));
    }
    let service = visit.service();
    let now = TextKind::Contract.read(service, &id).await?;
    if now.seal != Seal::None {
        return refused("You cannot comment on a sealed contract, because comments are visible to everyone.".into());
    }
    let about = if new.to.is_empty() {
        comment_for_clause(&now, &new, service).await?
    } else {
        match reply_to(&id, &new.to, service).await? {
            Some(answered) => answered,
            None => return refused("The comment that you are replying to has been removed.".into()),
        }
    };
    let stored = StoredComment { comment: comment.to_owned(), settled, ..about };
    // Derive the ID from the content, so that submitting the form twice creates only one comment.
    let content = json!([visit.session.member_id(), stored, new.after]).to_string();
    let digest = crypto::sha256_hex(&content);
    let document = comment_prefix(&id) + digest.get(..12).unwrap_or_default();
    let clauses = ClauseAnchor::list(&now.data);
    let place = stored.locate_clause(&clauses).map_or_else(|| "comments".to_owned(), |(at, _)| clause_id(at));
    let contract = id.clone();
    let written = visit
        .session
        .signed(|service| async move { service.put_member_document(&contract, &document, &json!(stored), None).await })
        .await;
    match written {
        Err(why) if why.code().as_deref() != Some("DocumentAlreadyExists") => Err(why.into()),
        _ => Ok(redirect_to(&format!("{}#{place}", TextKind::Contract.address(&id)))),
    }
}

/// Returns an empty comment anchored to the selected clause.
async fn comment_for_clause(
    now: &CurrentText,
    new: &CommentFields,
    service: &Service,
) -> client::Result<StoredComment> {
    // A comment on a previous version stays anchored to that version, and is flagged if the clause has since changed.
    let data = if now.version == new.version {
        now.data.clone()
    } else {
        match now.earlier(service, &new.version).await {
            Ok(earlier) => earlier.data,
            // The draft version that the author was viewing is unavailable, so the selected clause cannot be
            // identified. Attach the comment to the whole contract.
            Err(ClientError::Refused { .. } | ClientError::Malformed { .. }) => Value::Null,
            Err(other) => return Err(other),
        }
    };
    let comment = StoredComment::on_clause(&ClauseAnchor::list(&data), new.clause.parse().ok());
    Ok(StoredComment { version: new.version.clone(), ..comment })
}

/// Returns an empty reply anchored to the same clause as its parent comment, or `None` if the parent does not exist.
async fn reply_to(contract: &str, comment: &str, service: &Service) -> client::Result<Option<StoredComment>> {
    if !comment.starts_with(&comment_prefix(contract)) {
        return Ok(None);
    }
    let document = match service.member_document(comment).await {
        Err(ClientError::Refused { status: 404, .. } | ClientError::Id { .. }) => return Ok(None),
        document => document?,
    };
    let answered = serde_json::from_value::<StoredComment>(document.data).ok();
    Ok(answered.map(|answered| StoredComment {
        comment: String::new(),
        to: Some(comment.to_owned()),
        settled: None,
        ..answered
    }))
}

#[derive(Debug, Deserialize)]
pub(super) struct RemoveCommentForm {
    comment: String,
}

/// Removes one of the viewer's own comments.
pub(super) async fn remove(visit: PageContext, Path(id): Path<String>, Form(named): Form<RemoveCommentForm>) -> Result {
    if !named.comment.starts_with(&comment_prefix(&id)) {
        return Err(Refusal::invalid("Nothing was removed.", "That comment does not belong to this contract."));
    }
    let (contract, comment) = (id.as_str(), named.comment.as_str());
    visit
        .session
        .signed(|service| async move {
            let draft = DraftId::MemberDocument { contract, id: comment };
            // If the comment is already gone, the form was submitted twice.
            tasks::if_found(service.delete_draft(draft, None).await).map(drop)
        })
        .await?;
    Ok(redirect_to(&format!("{}#comments", TextKind::Contract.address(&id))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comment_ids_are_recognisable_and_per_contract() {
        assert!(is_comment(&(comment_prefix("trial") + "0123456789ab")));
        assert!(!is_comment("comment-on-the-trial") && !is_comment("annex"));
        assert_ne!(comment_prefix("trial"), comment_prefix("trial-2"));
    }

    #[test]
    fn comment_is_located_at_its_clause() {
        let place = |stored: &StoredComment, text: &str| stored.locate_clause(&ClauseAnchor::list(&text.into()));
        let stored = |clause: &str, words: &str, at: usize| StoredComment {
            clause: clause.into(),
            words: words.into(),
            at: Some(at),
            ..StoredComment::default()
        };
        let text = "1. Purpose\n\n(a) If a party\n\n2. Data\n\n(a) If a party\n\n3. Law";
        assert_eq!(place(&stored("2", "Data", 2), text), Some((2, true)));
        // Among identical clauses, the nearest is chosen.
        assert_eq!(place(&stored("", "(a) If a party", 4), text), Some((3, true)));
        // The clause was moved, changed or removed.
        assert_eq!(place(&stored("7", "Law", 9), text), Some((4, true)));
        let on_fields = StoredComment::on_clause(&ClauseAnchor::list(&text.replace("Data", "Fields").into()), Some(2));
        assert_eq!(place(&on_fields, text), Some((2, false)));
        assert_eq!(place(&stored("2", "Data stay", 7), text), Some((2, false)));
        assert_eq!(place(&stored("", "Fields", 2), text), None);
        assert_eq!(place(&StoredComment::default(), text), None);
    }

    #[test]
    fn comment_on_a_removed_item_moves_to_no_other_item() {
        let text =
            "## 2. Duties\n\n2. Claims come.\n3. Rows stay.\n   2. **Logs** are excluded.\n   3. Keys are excluded.";
        let comment = StoredComment::on_clause(&ClauseAnchor::list(&text.into()), Some(3));
        assert_eq!((comment.clause.as_str(), comment.words.as_str()), ("3.2 under “2. Duties”", "Logs are excluded."));
        let place = |from: &str, to: &str| comment.locate_clause(&ClauseAnchor::list(&text.replace(from, to).into()));
        assert_eq!(place("   2. **Logs** are excluded.\n", ""), None);
        assert_eq!(place("**Logs** are excluded.\n   3. ", ""), None);
        assert_eq!(place("**Logs** are excluded.", "Nothing leaves."), Some((3, false)));
    }

    #[test]
    fn older_comment_format_is_still_readable() {
        let stored: StoredComment = serde_json::from_value(json!({"comment": "Why?", "clause": "2"})).unwrap();
        assert_eq!((stored.comment.as_str(), stored.to, stored.settled), ("Why?", None, None));
        let stored = serde_json::to_value(StoredComment::default()).unwrap();
        assert_eq!(stored, json!({"comment": "", "clause": "", "words": "", "version": ""}));
    }
}
