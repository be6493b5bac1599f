//! Groups a contract's comments into discussion threads. Each thread is shown at its clause, with its replies, until it
//! is resolved.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use client::ContractState;
use serde_json::Value;
use tasks::{CurrentText, Seal};

use super::comments::{ClauseAnchor, CommentView, MAX_SHOWN, list_comments, read};
use crate::{
    FormPermission,
    context::PageContext,
    document_view::{ClauseAnnotations, clause_id},
    error_page::Result,
    text_pages::TextPage as _,
    user,
};

/// Length at which a clause's label in a list is cut off, after finishing the current word.
const MAX_LABEL_CHARS: usize = 16;

/// Maximum length of a single word in a clause's label.
const MAX_WORD_CHARS: usize = 80;

/// The rendered discussions on a contract.
#[derive(Default)]
pub(crate) struct Discussions {
    /// The content shown alongside individual clauses.
    pub(crate) beside: ClauseAnnotations,
    /// The page's comments section, or `None` if there are no comments and the viewer cannot write any.
    pub(crate) section: Option<Safe<String>>,
    /// Whether the viewer can comment.
    pub(crate) may_write: bool,
}

/// A comment and its replies.
#[derive(Debug, Default)]
struct Discussion {
    /// The thread's comments, oldest first.
    comments: Vec<CommentView>,
    is_settled: bool,
    /// Index of the thread's clause, and whether the clause's opening words are unchanged.
    place: Option<(usize, bool)>,
}

struct ClauseChoice {
    at: usize,
    label: String,
}

/// A rendered discussion thread with its reply form.
#[derive(Template)]
#[template(path = "drafts/discussion.html")]
struct DiscussionView<'a> {
    now: &'a CurrentText,
    discussion: &'a Discussion,
    /// Whether the thread is shown next to its clause, and so need not quote it.
    is_at_clause: bool,
    may_write: bool,
    form_token: &'a str,
}

#[derive(Template)]
#[template(path = "drafts/comment.html")]
struct NewComment<'a> {
    now: &'a CurrentText,
    clauses: &'a [ClauseChoice],
    /// Index of the preselected clause.
    on: Option<usize>,
    form_token: &'a str,
}

#[derive(Template)]
#[template(path = "drafts/comments.html")]
struct CommentsSection<'a> {
    /// Discussions that are shown next to their clauses rather than in the comments section.
    elsewhere: Vec<&'a Discussion>,
    /// Discussions that are shown in the comments section rather than next to a clause, as HTML.
    here: Vec<Safe<String>>,
    /// Number of older comments that are not shown.
    earlier: usize,
    /// The new-comment form, or `None` if it is shown at a clause or the viewer cannot comment.
    new: Option<Safe<String>>,
    may_write: bool,
}

impl Discussion {
    fn first(&self) -> Option<&CommentView> {
        self.comments.first()
    }

    fn last(&self) -> Option<&CommentView> {
        self.comments.last()
    }

    fn has_unread(&self) -> bool {
        self.comments.iter().any(|comment| comment.is_new)
    }

    /// Returns the HTML anchor of the thread's clause.
    fn clause(&self) -> String {
        self.place.map(|(at, _)| clause_id(at)).unwrap_or_default()
    }
}

impl Discussions {
    /// Loads a contract's discussions. `on` is the clause on which the viewer is starting a comment. Sealed contracts
    /// have no comments.
    pub(crate) async fn load(now: &CurrentText, on: Option<usize>, visit: &PageContext) -> Result<Self> {
        if now.seal != Seal::None {
            return Ok(Self::default());
        }
        let mut all = list_comments(&now.id, visit.service()).await?;
        let is_open = now.state != ContractState::Accepted;
        let may_write = visit.has_joined() && is_open && user::may(FormPermission::Draft);
        if all.is_empty() && !may_write {
            return Ok(Self::default());
        }
        let earlier = all.len().saturating_sub(MAX_SHOWN);
        let comments = read(now, all.split_off(earlier), visit).await?;
        let discussions = group_into_threads(comments, &ClauseAnchor::list(&now.data));
        let form_token = visit.site.form_token();
        let html = |discussion: &Discussion, is_at_clause: bool| {
            let one = DiscussionView { now, discussion, is_at_clause, may_write, form_token };
            one.render()
        };
        let mut below: BTreeMap<usize, String> = BTreeMap::new();
        let mut elsewhere = Vec::new();
        let mut here = Vec::new();
        for discussion in &discussions {
            // An accepted contract shows its signatures below the text, and no comments next to its clauses.
            match discussion.place.filter(|_| is_open) {
                Some((at, _)) => {
                    *below.entry(at).or_default() += &html(discussion, true)?;
                    elsewhere.push(discussion);
                }
                None => here.push(Safe(html(discussion, false)?)),
            }
        }
        let choices = clause_choices(&now.data);
        let on = on.filter(|on| may_write && *on < choices.len());
        let new = NewComment { now, clauses: &choices, on, form_token };
        let new = if may_write { Some(new.render()?) } else { None };
        let new = match on {
            Some(on) => {
                *below.entry(on).or_default() += &new.unwrap_or_default();
                None
            }
            None => new,
        };
        let section = CommentsSection { elsewhere, here, earlier, new: new.map(Safe), may_write };
        Ok(Self {
            section: Some(Safe(section.render()?)),
            beside: ClauseAnnotations { comments_at: may_write.then(|| now.address()), below },
            may_write,
        })
    }
}

/// Groups replies under their parent comments. A reply whose parent was removed starts its own thread.
fn group_into_threads(comments: Vec<CommentView>, clauses: &[ClauseAnchor]) -> Vec<Discussion> {
    let mut discussions: Vec<Discussion> = Vec::new();
    for mut comment in comments {
        let answered = comment.stored.to.as_ref().and_then(|to| {
            let has_it = |discussion: &&mut Discussion| discussion.comments.iter().any(|parent| parent.id == *to);
            discussions.iter_mut().find(has_it)
        });
        match answered {
            Some(discussion) => {
                // Replying to a resolved discussion reopens it.
                discussion.is_settled = comment.stored.settled.unwrap_or_default();
                discussion.comments.push(comment);
            }
            None => {
                let place = comment.stored.locate_clause(clauses);
                // The clause may have been renumbered since.
                if let Some(clause) = place.and_then(|(at, _)| clauses.get(at)) {
                    comment.stored.clause.clone_from(&clause.citation);
                }
                let is_settled = comment.stored.settled.unwrap_or_default();
                discussions.push(Discussion { place, is_settled, comments: vec![comment] });
            }
        }
    }
    discussions
}

/// Returns the clauses of a plain-text contract, labelled by number and opening words. Other formats can only be
/// commented on as a whole.
fn clause_choices(data: &Value) -> Vec<ClauseChoice> {
    let clauses = data.as_str().map(text_diff::clauses).unwrap_or_default();
    let clause = |(at, clause): (usize, &text_diff::Clause<'_>)| ClauseChoice {
        at,
        label: format!("{} {}", clause.own_number().unwrap_or_default(), first_words(&clause.opening()))
            .trim()
            .to_owned(),
    };
    clauses.iter().enumerate().map(clause).collect()
}

/// Returns a clause's opening words, for use as its label in a list.
fn first_words(text: &str) -> String {
    let mut words = String::new();
    let mut rest = text.split_whitespace().peekable();
    while let Some(word) = rest.next() {
        words.extend(word.chars().take(MAX_WORD_CHARS));
        if rest.peek().is_some() {
            words.push(' ');
        }
        if words.chars().count() > MAX_LABEL_CHARS {
            break;
        }
    }
    if rest.peek().is_some() {
        words.push('…');
    }
    words
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn clause_labels_show_number_and_opening_words() {
        let text = json!(format!("1. Purpose\n2. {}\n3. {}", "x".repeat(90), "The data stay here. ".repeat(9)));
        let labels: Vec<String> = clause_choices(&text).into_iter().map(|clause| clause.label).collect();
        assert_eq!(
            labels,
            ["1 Purpose".to_owned(), format!("2 {}", "x".repeat(80)), "3 The data stay here. …".to_owned()]
        );
        assert_eq!(clause_choices(&json!("# Deal\n\n## 2. **Duties**"))[1].label, "2. Duties");
        assert!(clause_choices(&json!({"a": 1})).is_empty());
    }

    #[test]
    fn replies_are_threaded_and_track_resolution() {
        let comment = |id: &str, to: Option<&str>, settled: Option<bool>| {
            let mut shown = CommentView { id: id.into(), ..CommentView::default() };
            shown.stored.to = to.map(str::to_owned);
            shown.stored.settled = settled;
            shown
        };
        let found = group_into_threads(
            vec![
                comment("a", None, None),
                comment("b", None, None),
                comment("c", Some("a"), Some(true)),
                comment("d", Some("c"), None),
                comment("e", Some("b"), Some(true)),
                comment("f", Some("gone"), None),
            ],
            &[],
        );
        let ids = |thread: &Discussion| thread.comments.iter().map(|entry| entry.id.clone()).collect::<String>();
        let found: Vec<(String, bool)> = found.iter().map(|thread| (ids(thread), thread.is_settled)).collect();
        assert_eq!(found, [("acd".into(), false), ("be".into(), true), ("f".into(), false)]);
    }
}
