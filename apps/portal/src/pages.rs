//! The team portal's own pages, rendered in the same layout as the member's web UI.

use std::sync::Arc;

use askama::{Template, filters::Safe};
use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use web_ui::{PortalUser, SigningIntent, form_page_path, render_in_layout};

use crate::{
    audit_log::AuditEntry,
    outcomes::ApprovalOutcome,
    pending_approvals::{ApprovalRequest, Field},
    provider::LogoutRequest,
    saved_forms::SavedForm,
};

pub(crate) const ROWS_PER_PAGE: usize = 50;

/// An error page that explains what failed and what to do next.
#[derive(Template)]
#[template(path = "problem.html")]
pub(crate) struct ProblemPage<'a> {
    pub(crate) label: &'a str,
    pub(crate) headline: &'a str,
    pub(crate) detail: &'a str,
    /// The URL and label of a link to the next step.
    pub(crate) next: Option<(&'a str, &'a str)>,
    /// The user's form input, shown again so that it is not lost.
    pub(crate) typed: Vec<String>,
}

impl<'a> ProblemPage<'a> {
    pub(crate) fn new(headline: &'a str, detail: &'a str) -> Self {
        Self { label: "Not completed", headline, detail, next: None, typed: Vec::new() }
    }

    pub(crate) fn with_next(self, address: &'a str, words: &'a str) -> Self {
        Self { next: Some((address, words)), ..self }
    }

    pub(crate) fn page(&self, person: Option<&Arc<PortalUser>>, status: StatusCode) -> Response {
        render_page(person, status, self.headline, self)
    }
}

/// Returns the error page for an internal error. The details are in the server log.
pub(crate) fn internal_error_page() -> Response {
    let why = "Check whether your action took effect before you try again. The portal's server log has more details.";
    ProblemPage::new("The portal encountered an internal error.", why).page(None, StatusCode::INTERNAL_SERVER_ERROR)
}

/// Renders a template in the shared page layout.
pub(crate) fn render_page(
    person: Option<&Arc<PortalUser>>,
    status: StatusCode,
    title: &str,
    template: &impl Template,
) -> Response {
    match template.render() {
        Ok(main) => render_in_layout(person, status, title, main),
        Err(why) => {
            tracing::error!(%why, "failed to render a page");
            let text = "internal error: the page could not be rendered (see log)";
            (StatusCode::INTERNAL_SERVER_ERROR, text).into_response()
        }
    }
}

#[derive(Template)]
#[template(path = "record.html")]
pub(crate) struct AuditLogPage<'a> {
    find: &'a str,
    rows: Vec<AuditLogRow>,
    /// URL of the next page, which shows older entries.
    earlier: Option<String>,
}

struct AuditLogRow {
    entry: AuditEntry,
    time: Safe<String>,
    what: Option<String>,
    /// URL of the page that contains the form.
    page: Option<String>,
}

impl<'a> AuditLogPage<'a> {
    pub(crate) fn new(find: &'a str, entries: Vec<AuditEntry>) -> Self {
        let last = entries.last().filter(|last| entries.len() == ROWS_PER_PAGE && last.number > 1);
        let earlier = last.map(|last| {
            let query = [("find", find), ("before", &last.number.to_string())];
            let query = serde_urlencoded::to_string(query).unwrap_or_default();
            format!("/desk/record?{query}")
        });
        Self { find, rows: entries.into_iter().map(AuditLogRow::new).collect(), earlier }
    }
}

impl AuditLogRow {
    fn new(entry: AuditEntry) -> Self {
        let at = entry.time.parse::<jiff::Timestamp>();
        let page = entry.form.as_deref().map(form_page_path);
        Self {
            time: at.map_or_else(|_| Safe(String::new()), |at| web_ui::moment(at.as_second())),
            what: entry.subject(),
            page: page.filter(|page| page.starts_with("/ui/")),
            entry,
        }
    }
}

#[derive(Template)]
#[template(path = "outcome.html")]
pub(crate) struct OutcomePage<'a> {
    outcome: Option<&'a ApprovalOutcome>,
    rows: Vec<AuditLogRow>,
}

impl<'a> OutcomePage<'a> {
    pub(crate) fn new(entries: impl Iterator<Item = AuditEntry>, outcome: Option<&'a ApprovalOutcome>) -> Self {
        Self { outcome, rows: entries.map(AuditLogRow::new).collect() }
    }
}

#[derive(Template)]
#[template(path = "requests.html")]
pub(crate) struct PendingApprovalsPage {
    pub(crate) rows: Vec<ApprovalRequest>,
}

/// The page that shows one pending approval and what it would sign.
#[derive(Template)]
#[template(path = "request.html")]
pub(crate) struct PendingApprovalPage<'a> {
    pub(crate) one: &'a ApprovalRequest,
    /// The action to be signed, phrased to follow "wants to".
    pub(crate) wants: String,
    /// The consequences of signing.
    pub(crate) follows: Option<String>,
    pub(crate) digest: String,
    pub(crate) is_own: bool,
    /// Whether the requester has no session, without which the identity provider cannot revalidate the requester.
    pub(crate) is_absent: bool,
    pub(crate) may_sign: bool,
    /// Whether this user qualifies as the second approver, who may have to be a signatory.
    pub(crate) may_confirm: bool,
    pub(crate) has_changed: bool,
    /// Whether `reading` contains the page that the requester saw, rather than an explanation of why it cannot be
    /// shown.
    pub(crate) is_readable: bool,
    /// Whether the requester's page, as rendered now for the approver, still offers the requested action for signing.
    pub(crate) is_offered: bool,
    /// Whether the approver must open a file before approving.
    pub(crate) must_open: bool,
    /// The page that the requester saw, with its signing forms removed.
    pub(crate) reading: Safe<String>,
}

/// The page that restores a form submitted after the user's session expired.
#[derive(Template)]
#[template(path = "written.html")]
pub(crate) struct RestoredFormPage<'a> {
    form: &'a str,
    /// URL of the page that contained the form.
    page: String,
    form_token: &'a str,
    may_save: bool,
    texts: Vec<&'a Field>,
    /// The saved form's remaining fields, which are resubmitted without being displayed.
    others: Vec<&'a Field>,
}

impl<'a> RestoredFormPage<'a> {
    pub(crate) fn new(written: &'a SavedForm, may_save: bool, form_token: &'a str) -> Self {
        let (texts, others) = written.fields.iter().partition(|(name, _)| web_ui::is_long_text(name));
        Self { form: &written.form, page: form_page_path(&written.form), form_token, may_save, texts, others }
    }
}

/// The page that shows what a user was about to sign before having to reauthenticate.
#[derive(Template)]
#[template(path = "again.html")]
pub(crate) struct ResumeSigningPage<'a> {
    /// What the form signs, or `None` if the original page no longer describes it.
    pub(crate) intent: Option<&'a SigningIntent>,
    /// Whether `reading` holds the page on which the user submitted the form. Also true if that page no longer exists.
    /// If false, `reading` explains why the page cannot be shown.
    pub(crate) is_readable: bool,
    pub(crate) form: &'a str,
    /// URL of the page that contained the form.
    pub(crate) page: &'a str,
    pub(crate) form_token: &'a str,
    pub(crate) fields: &'a [Field],
    pub(crate) texts: Vec<String>,
    /// The original page, with its signing forms removed.
    pub(crate) reading: Safe<&'a str>,
}

/// A page with a form that signs the user out at the identity provider.
#[derive(Template)]
#[template(path = "leave.html")]
pub(crate) struct ProviderLogoutPage<'a> {
    pub(crate) leaving: &'a LogoutRequest,
}
