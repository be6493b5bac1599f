//! The comments on a contract as discussions: each stands at its clause, with its answers, until it is settled.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use client::ContractState;
use serde_json::Value;
use workflows::{CurrentText, Seal};

use super::{
    TextPage as _,
    comments::{MAX_SHOWN, ShownComment, listed, read},
};
use crate::{
    Act,
    context::PageContext,
    document_view::{Beside, clause_id},
    error_page::Result,
    user,
};

/// Number of characters after which the name of a clause in a list ends, with the present word.
const MAX_LABEL_CHARS: usize = 16;

/// Longest word in the name of a clause, in characters.
const MAX_WORD_CHARS: usize = 80;

/// The comments on a contract.
#[derive(Default)]
pub(crate) struct Discussions {
    /// What stands at the clauses.
    pub(crate) beside: Beside,
    /// The part about all comments; `None` without any for a reader who writes none.
    pub(crate) section: Option<Safe<String>>,
    /// Whether the reader can comment.
    pub(crate) may_write: bool,
}

/// A comment with its answers.
#[derive(Debug, Default)]
struct Discussion {
    /// The latest answer comes last.
    comments: Vec<ShownComment>,
    is_settled: bool,
    /// Place of its clause, and whether that still begins as it was.
    place: Option<(usize, bool)>,
}

/// A clause to choose.
struct ClauseChoice {
    at: usize,
    label: String,
}

/// A discussion with the fields for an answer.
#[derive(Template)]
#[template(path = "drafts/discussion.html")]
struct OneDiscussion<'a> {
    now: &'a CurrentText,
    discussion: &'a Discussion,
    /// Whether it stands at its clause, and need not quote it.
    is_at_clause: bool,
    may_write: bool,
    form_token: &'a str,
}

/// The fields for a comment.
#[derive(Template)]
#[template(path = "drafts/comment.html")]
struct NewComment<'a> {
    now: &'a CurrentText,
    clauses: &'a [ClauseChoice],
    /// Place of the clause that is chosen.
    on: Option<usize>,
    form_token: &'a str,
}

#[derive(Template)]
#[template(path = "drafts/comments.html")]
struct CommentsSection<'a> {
    /// Discussions that stand at their clauses.
    elsewhere: Vec<&'a Discussion>,
    /// The others, as HTML.
    here: Vec<Safe<String>>,
    /// Number of earlier comments that are left out.
    earlier: usize,
    /// The fields for another comment; `None` if they stand at a clause, or the reader writes none.
    new: Option<Safe<String>>,
    may_write: bool,
}

impl Discussion {
    fn first(&self) -> Option<&ShownComment> {
        self.comments.first()
    }

    fn last(&self) -> Option<&ShownComment> {
        self.comments.last()
    }

    fn has_news(&self) -> bool {
        self.comments.iter().any(|comment| comment.is_new)
    }

    /// Returns the address of its clause in the page.
    fn clause(&self) -> String {
        self.place.map(|(at, _)| clause_id(at)).unwrap_or_default()
    }
}

impl Discussions {
    /// Reads the comments on a contract. `on` is the clause on which the reader begins one. A text that not everybody may read has none.
    ///
    /// # Errors
    /// Those of the service.
    pub(crate) async fn of(now: &CurrentText, on: Option<usize>, visit: &PageContext) -> Result<Self> {
        if now.seal != Seal::None {
            return Ok(Self::default());
        }
        let mut all = listed(&now.id, visit.service()).await?;
        let is_open = now.state != ContractState::Accepted;
        let is_member = crate::proposals::create::require_membership(visit).is_ok();
        let may_write = is_member && is_open && user::may(Act::Draft);
        if all.is_empty() && !may_write {
            return Ok(Self::default());
        }
        let earlier = all.len().saturating_sub(MAX_SHOWN);
        let comments = read(now, all.split_off(earlier), visit).await?;
        let clauses = now.data.as_str().map(text_diff::clauses).unwrap_or_default();
        let discussions = discussions(comments, &clauses);
        let form_token = visit.site.form_token();
        let html = |discussion: &Discussion, is_at_clause: bool| {
            let one = OneDiscussion {
                now,
                discussion,
                is_at_clause,
                may_write,
                form_token,
            };
            one.render()
        };
        let mut below: BTreeMap<usize, String> = BTreeMap::new();
        let mut elsewhere = Vec::new();
        let mut here = Vec::new();
        for discussion in &discussions {
            // Below an agreed text stand its signatures, and nothing beside its clauses.
            match discussion.place.filter(|_| is_open) {
                Some((at, _)) => {
                    *below.entry(at).or_default() += &html(discussion, true)?;
                    elsewhere.push(discussion);
                }
                None => here.push(Safe(html(discussion, false)?)),
            }
        }
        let choices = choices(&now.data);
        let on = on.filter(|on| may_write && *on < choices.len());
        let new = NewComment {
            now,
            clauses: &choices,
            on,
            form_token,
        };
        let new = if may_write { Some(new.render()?) } else { None };
        let new = match on {
            Some(on) => {
                *below.entry(on).or_default() += &new.unwrap_or_default();
                None
            }
            None => new,
        };
        let section = CommentsSection {
            elsewhere,
            here,
            earlier,
            new: new.map(Safe),
            may_write,
        };
        Ok(Self {
            section: Some(Safe(section.render()?)),
            beside: Beside {
                comments_at: may_write.then(|| now.address()),
                below,
            },
            may_write,
        })
    }
}

/// Puts answers below the comments that they answer. Those whose comment was removed stand for themselves.
fn discussions(comments: Vec<ShownComment>, clauses: &[text_diff::Clause<'_>]) -> Vec<Discussion> {
    let mut discussions: Vec<Discussion> = Vec::new();
    for comment in comments {
        let answered = comment.stored.to.as_ref().and_then(|to| {
            let has_it = |discussion: &&mut Discussion| discussion.comments.iter().any(|one| one.id == *to);
            discussions.iter_mut().find(has_it)
        });
        match answered {
            Some(discussion) => {
                // Who says something about a settled matter begins it again.
                discussion.is_settled = comment.stored.settled.unwrap_or_default();
                discussion.comments.push(comment);
            }
            None => discussions.push(Discussion {
                place: comment.stored.place(clauses),
                is_settled: comment.stored.settled.unwrap_or_default(),
                comments: vec![comment],
            }),
        }
    }
    discussions
}

/// Returns the clauses of a text by their numbers and first words. Other documents are commented on as a whole.
fn choices(data: &Value) -> Vec<ClauseChoice> {
    let clauses = data.as_str().map(text_diff::clauses).unwrap_or_default();
    let clause = |(at, clause): (usize, &text_diff::Clause<'_>)| ClauseChoice {
        at,
        label: format!("{} {}", clause.number, first_words(clause.text))
            .trim()
            .to_owned(),
    };
    clauses.iter().enumerate().map(clause).collect()
}

/// Returns the words by which a reader finds a clause in a list.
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
    fn clauses_are_named_by_number_and_words() {
        let text = json!(format!(
            "1. Purpose\n2. {}\n3. {}",
            "x".repeat(90),
            "The data stay here. ".repeat(9)
        ));
        let labels: Vec<String> = choices(&text).into_iter().map(|clause| clause.label).collect();
        assert_eq!(
            labels,
            [
                "1 Purpose".to_owned(),
                format!("2 {}", "x".repeat(80)),
                "3 The data stay here. …".to_owned()
            ]
        );
        assert!(choices(&json!({"a": 1})).is_empty());
    }

    #[test]
    fn answers_stand_below_their_comment_until_it_is_settled() {
        let comment = |id: &str, to: Option<&str>, settled: Option<bool>| {
            let mut shown = ShownComment {
                id: id.into(),
                ..ShownComment::default()
            };
            shown.stored.to = to.map(str::to_owned);
            shown.stored.settled = settled;
            shown
        };
        let found = discussions(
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
        let ids = |one: &Discussion| one.comments.iter().map(|one| one.id.clone()).collect::<String>();
        let found: Vec<(String, bool)> = found.iter().map(|one| (ids(one), one.is_settled)).collect();
        assert_eq!(found, [("acd".into(), false), ("be".into(), true), ("f".into(), false)]);
    }
}
