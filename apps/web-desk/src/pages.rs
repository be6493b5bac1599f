//! The pages of the desk itself, in the frame of those of the member.

use std::sync::Arc;

use askama::{Template, filters::Safe};
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use web_ui::{Act, Intent, Person, framed};

use crate::{
    audit_log::Entry,
    outcomes::Outcome,
    pending_approvals::{Field, Waiting, page_of, what},
    provider::Leaving,
    saved_forms::Written,
};

/// Entries on a page of the record.
pub(crate) const ROWS: usize = 50;

/// Something that was not done, and what to do.
#[derive(Template)]
#[template(path = "problem.html")]
pub(crate) struct Problem<'a> {
    pub(crate) label: &'a str,
    pub(crate) headline: &'a str,
    pub(crate) detail: &'a str,
    /// The next step: its address and words.
    pub(crate) next: Option<(&'a str, &'a str)>,
    /// What the reader has written, so that it is not lost.
    pub(crate) typed: Vec<String>,
}

impl<'a> Problem<'a> {
    pub(crate) fn new(headline: &'a str, detail: &'a str) -> Self {
        Self {
            label: "Not completed",
            headline,
            detail,
            next: None,
            typed: Vec::new(),
        }
    }

    pub(crate) fn with_next(self, address: &'a str, words: &'a str) -> Self {
        Self {
            next: Some((address, words)),
            ..self
        }
    }

    /// Returns the page.
    pub(crate) fn page(&self, person: Option<&Arc<Person>>, status: StatusCode) -> Response {
        show(person, status, self.headline, self)
    }
}

/// Answers a request that has failed by a mistake of this program, which its log explains.
pub(crate) fn mistake() -> Response {
    let why = "Check whether your action took effect before you try again. The portal's server log has more details.";
    Problem::new("The team portal encountered an internal error.", why).page(None, StatusCode::INTERNAL_SERVER_ERROR)
}

/// Renders a page in the frame of all.
pub(crate) fn show(
    person: Option<&Arc<Person>>,
    status: StatusCode,
    title: &str,
    template: &impl Template,
) -> Response {
    match template.render() {
        Ok(main) => framed(person, status, title, main),
        Err(why) => {
            tracing::error!(%why, "failed to render a page");
            let text = "internal error: the page could not be rendered (see log)";
            (StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
        }
    }
}

/// Lines of the record.
#[derive(Template)]
#[template(path = "record.html")]
pub(crate) struct RecordPage<'a> {
    find: &'a str,
    rows: Vec<RecordRow>,
    /// Address of the next page.
    earlier: Option<String>,
}

struct RecordRow {
    entry: Entry,
    time: Safe<String>,
    /// What it is about: in the words of the page, or by the kind of its form if the entry has none.
    what: Option<String>,
    /// Page on which the form stands.
    page: Option<String>,
}

impl<'a> RecordPage<'a> {
    pub(crate) fn new(find: &'a str, entries: Vec<Entry>) -> Self {
        let last = entries.last().filter(|last| entries.len() == ROWS && last.number > 1);
        let earlier = last.map(|last| {
            let query = [("find", find), ("before", &last.number.to_string())];
            let query = serde_urlencoded::to_string(query).unwrap_or_default();
            format!("/desk/record?{query}")
        });
        Self {
            find,
            rows: entries.into_iter().map(RecordRow::new).collect(),
            earlier,
        }
    }
}

impl RecordRow {
    fn new(entry: Entry) -> Self {
        let at = entry.time.parse::<jiff::Timestamp>();
        let page = entry.form.as_deref().map(page_of);
        Self {
            time: at.map_or_else(|_| Safe(String::new()), |at| web_ui::moment(at.as_second())),
            what: match (&entry.about, entry.act) {
                (Some(about), _) => Some(about.clone()),
                (None, Some(act)) => Some(subject(act, entry.form.as_deref().unwrap_or_default()).to_owned()),
                (None, None) => None,
            },
            page: page.filter(|page| page.starts_with("/ui/")).map(str::to_owned),
            entry,
        }
    }
}

/// Returns what an entry of the record is about, after its words.
fn subject(act: Act, form: &str) -> &'static str {
    match act {
        Act::Prepare if form.contains("/results/") => "a result",
        Act::Draft if form.ends_with("/statement") => "a statement about a contract",
        act => what(act),
    }
}

/// What has become of a request for a second person.
#[derive(Template)]
#[template(path = "outcome.html")]
pub(crate) struct OutcomePage<'a> {
    outcome: Option<&'a Outcome>,
    rows: Vec<RecordRow>,
}

impl<'a> OutcomePage<'a> {
    pub(crate) fn new(entries: impl Iterator<Item = Entry>, outcome: Option<&'a Outcome>) -> Self {
        Self {
            outcome,
            rows: entries.map(RecordRow::new).collect(),
        }
    }
}

/// Signatures that wait for a second person.
#[derive(Template)]
#[template(path = "requests.html")]
pub(crate) struct RequestsPage {
    pub(crate) rows: Vec<Waiting>,
}

/// One of them, with what it is about.
#[derive(Template)]
#[template(path = "request.html")]
pub(crate) struct RequestPage<'a> {
    pub(crate) one: &'a Waiting,
    /// What is to be signed, after "wants to".
    pub(crate) wants: String,
    /// What follows from it.
    pub(crate) follows: Option<String>,
    pub(crate) digest: String,
    pub(crate) is_own: bool,
    /// Whether the first person has no session, so that the provider cannot be asked about them.
    pub(crate) is_absent: bool,
    pub(crate) may_sign: bool,
    /// Whether this person could be the second one, who may have to be a signatory.
    pub(crate) may_confirm: bool,
    pub(crate) has_changed: bool,
    /// Whether `reading` is that page. Otherwise it says why that cannot be shown.
    pub(crate) is_readable: bool,
    /// Whether the approval view of the page lists the requested action.
    pub(crate) is_offered: bool,
    /// Whether the reader has to open a file before.
    pub(crate) must_open: bool,
    /// The page that the first person has read, without the forms that sign.
    pub(crate) reading: Safe<String>,
}

/// A form that came after the end of a session.
#[derive(Template)]
#[template(path = "written.html")]
pub(crate) struct WrittenPage<'a> {
    form: &'a str,
    /// Page on which it stood.
    page: &'a str,
    form_token: &'a str,
    may_save: bool,
    texts: Vec<&'a Field>,
    /// The fields that nobody has to see.
    others: Vec<&'a Field>,
}

impl<'a> WrittenPage<'a> {
    pub(crate) fn new(written: &'a Written, may_save: bool, form_token: &'a str) -> Self {
        let (texts, others) = written.fields.iter().partition(|(name, _)| web_ui::is_long_text(name));
        Self {
            form: &written.form,
            page: page_of(&written.form),
            form_token,
            may_save,
            texts,
            others,
        }
    }
}

/// What somebody wanted to sign before a new sign-in.
#[derive(Template)]
#[template(path = "again.html")]
pub(crate) struct AgainPage<'a> {
    /// What its form signs; `None` if the page does not say that any more.
    pub(crate) intent: Option<&'a Intent>,
    /// Whether `reading` is that page, or there is none any more. Otherwise it says why that cannot be shown.
    pub(crate) is_readable: bool,
    pub(crate) form: &'a str,
    /// Page on which it stood.
    pub(crate) page: &'a str,
    pub(crate) form_token: &'a str,
    pub(crate) fields: &'a [Field],
    pub(crate) texts: Vec<String>,
    /// The page, without the forms that sign.
    pub(crate) reading: Safe<&'a str>,
}

/// Leads to the provider with a form, to sign out there.
#[derive(Template)]
#[template(path = "leave.html")]
pub(crate) struct LeavePage<'a> {
    pub(crate) leaving: &'a Leaving,
}
