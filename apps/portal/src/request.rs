//! Handles a signed-in user's requests for pages, forms and the audit log.

mod dual_approval;
mod reauthentication;

use std::{io, sync::Arc, time::Duration};

use agent::{Failure, SigningGuard};
use axum::{
    body::{Body, Bytes, to_bytes},
    response::{IntoResponse as _, Redirect, Response},
};
use futures_util::stream;
use http::{Method, Request, StatusCode, Uri, header};
use tokio::sync::mpsc;
use tower::ServiceExt as _;
use web_ui::{ApprovalStage, ApprovalView, FormPermission, FormRegistry, PendingApproval, PortalUser, form_page_path};

use crate::{
    audit_log::{AuditEntry, write_csv, write_lines},
    authorization::{FormAuthorization, PROPOSE_FORM_PATH, SigningProgress},
    config::supports_dual_approval,
    pages::{AuditLogPage, ProblemPage, ROWS_PER_PAGE, RestoredFormPage, internal_error_page, render_page},
    pending_approvals::{APPROVALS_PATH, Field, Fields, FormSummary, field},
    roles::{Roles, is_signature},
    saved_forms::SAVED_FORM_PATH,
    session::Session,
    site::Portal,
};

/// Maximum size of a form without file uploads. It is large because a proposal's page submits the whole proposal back.
const MAX_FORM_BYTES: usize = 9 << 20;
/// Number of rows buffered while streaming an audit log download.
const DOWNLOAD_QUEUE_ROWS: usize = 64;
/// The audit log's reason for refusing a form that the user's roles do not permit.
const MISSING_ROLE: &str = "missing the required role";
const URLENCODED: &str = "application/x-www-form-urlencoded";
const AUDIT_LOG_PATH: &str = "/desk/record";
/// Pages poll this path while the user is typing, to keep the session alive.
const KEEPALIVE_PATH: &str = "/desk/here";
/// Timeout for rendering a form's page to obtain its description. On timeout, the audit log records only the form's
/// path.
const PAGE_RENDER_TIMEOUT: Duration = Duration::from_secs(3);

/// A signed-in user and their current roles, for the duration of one request.
#[derive(Debug)]
pub(crate) struct UserContext<'a> {
    portal: &'a Portal,
    session: Arc<Session>,
    roles: Roles,
    notice: Option<String>,
}

impl<'a> UserContext<'a> {
    pub(crate) fn new(portal: &'a Portal, session: Arc<Session>, roles: Roles, notice: Option<String>) -> Self {
        Self { portal, session, roles, notice }
    }

    pub(crate) async fn respond(self, request: Request<Body>) -> Response {
        let path = request.uri().path().to_owned();
        let is_post = *request.method() == Method::POST;
        if !self.roles.read {
            if is_post {
                self.portal.audit_refused_form(&self.session, &path, MISSING_ROLE).await;
            }
            let why = "You are signed in, but none of your groups has a role in this portal. Ask your \
                 administrator for access, then reload this page.";
            return self.refuse(StatusCode::FORBIDDEN, "You do not have access yet.", why);
        }
        if let Some(rest) = path.strip_prefix(APPROVALS_PATH) {
            let steps: Vec<&str> = rest.trim_start_matches('/').split('/').collect();
            return self.route_approvals(&steps, is_post, request.into_body()).await;
        }
        if let Some(id) = path.strip_prefix(SAVED_FORM_PATH) {
            return self.show_saved_form(id.trim_start_matches('/')).await;
        }
        match path.as_str() {
            KEEPALIVE_PATH => {
                self.session.touch();
                StatusCode::NO_CONTENT.into_response()
            }
            AUDIT_LOG_PATH => self.show_audit_log(request.uri()).await,
            "/desk/record.csv" => download(self.portal, "text/csv; charset=utf-8", "record.csv", true),
            "/desk/record.jsonl" => download(self.portal, "application/jsonl", "record.jsonl", false),
            _ if path.starts_with("/desk") => self.no_such_page(),
            _ if matches!(*request.method(), Method::GET | Method::HEAD) => {
                if path == "/ui" {
                    self.close_changed_approvals().await;
                }
                let person = self.user_for_page(&path, self.read_only_guard());
                dispatch_to_web_ui(self.portal, request, person).await
            }
            _ => self.submit_form(&path, request).await,
        }
    }

    /// Returns a guard for page views, which cannot sign anything.
    fn read_only_guard(&self) -> Arc<FormAuthorization> {
        Arc::new(FormAuthorization::read_only(self.portal, &self.session))
    }

    fn user(&self, guard: Arc<dyn SigningGuard>) -> Arc<PortalUser> {
        self.user_for_page("", guard)
    }

    /// Builds the user details passed to the web UI when it renders `page`.
    fn user_for_page(&self, page: &str, guard: Arc<dyn SigningGuard>) -> Arc<PortalUser> {
        let mut person = PortalUser {
            member: self.portal.pages.member(),
            errands: self.pending_approvals(),
            notice: self.notice.clone(),
            ..self.user_with_roles(self.roles, guard)
        };
        person.here = person.pending_approval_on(page).cloned();
        Arc::new(person)
    }

    fn user_with_roles(&self, roles: Roles, guard: Arc<dyn SigningGuard>) -> PortalUser {
        PortalUser {
            id: self.session.who.id.clone(),
            name: self.session.who.name.clone(),
            acts: roles.permissions(),
            member: None,
            errands: Vec::new(),
            here: None,
            notice: None,
            is_approval: false,
            guard,
        }
    }

    /// Returns the dual approvals that involve this user.
    fn pending_approvals(&self) -> Vec<PendingApproval> {
        let waiting = self.portal.requests.map_all(|approval| {
            let is_own = self.session.belongs_to(&approval.by, approval.account());
            let who = if is_own { "You want" } else { &format!("{} wants", approval.by.name) };
            PendingApproval {
                stage: if is_own || !self.may_confirm(approval) {
                    ApprovalStage::Asked
                } else {
                    ApprovalStage::Confirm
                },
                words: format!("{who} to {}", approval.action_summary()),
                address: format!("{APPROVALS_PATH}/{}", approval.id),
                page: form_page_path(&approval.form),
                since: approval.at,
            }
        });
        let outcomes = self.portal.outcomes.unread_for(&self.session);
        let ended = outcomes.into_iter().map(|outcome| PendingApproval {
            stage: if outcome.is_signed() { ApprovalStage::Signed } else { ApprovalStage::Ended },
            words: outcome.describe(),
            address: format!("{APPROVALS_PATH}/{}", outcome.id),
            page: outcome.page,
            since: outcome.at,
        });
        waiting.into_iter().chain(ended).collect()
    }

    /// Builds the user details shown in the layout of the portal's own pages.
    fn layout_user(&self) -> Arc<PortalUser> {
        self.user(self.read_only_guard())
    }

    /// Renders a page in the layout of the signed-in user.
    fn render(&self, status: StatusCode, title: &str, page: &impl askama::Template) -> Response {
        render_page(Some(&self.layout_user()), status, title, page)
    }

    fn refuse(&self, status: StatusCode, headline: &str, why: &str) -> Response {
        ProblemPage::new(headline, why).page(Some(&self.layout_user()), status)
    }

    /// Logs why an action was refused, and returns a page that says so and leads to the page `back`.
    async fn refuse_action(&self, authorization: &FormAuthorization, why: &Failure, back: &str) -> Response {
        let detail = why.message();
        authorization.audit_refusal(&detail).await;
        let page = ProblemPage::new("Nothing was signed.", &detail).with_next(back, "Go back");
        page.page(Some(&self.layout_user()), status_of(why))
    }

    fn no_such_page(&self) -> Response {
        self.refuse(StatusCode::NOT_FOUND, "Page not found.", "Check the address for typing errors.")
    }

    // Form handling.

    async fn submit_form(&self, path: &str, request: Request<Body>) -> Response {
        let Some(act) = self.portal.pages.forms.permission_for(path) else {
            return self.no_such_page();
        };
        if !self.roles.permissions().contains(&act) {
            let typed = web_ui::long_texts(request, MAX_FORM_BYTES).await;
            return self.reject_missing_role(act, path, typed).await;
        }
        let (head, body) = request.into_parts();
        let kind = head.headers.get(header::CONTENT_TYPE).map(|kind| kind.as_bytes().to_vec());
        let has_fields = kind.is_some_and(|kind| kind.starts_with(URLENCODED.as_bytes()));
        if !has_fields && supports_dual_approval(act) {
            // Reject a form that supports dual approval unless it is URL-encoded. In any other encoding, its fields
            // would be hidden from the audit log and the second approver.
            let why = "The form was not submitted in the expected format.";
            self.portal.audit_refused_form(&self.session, path, why).await;
            return self.refuse(StatusCode::UNSUPPORTED_MEDIA_TYPE, "Nothing was signed.", why);
        }
        let (fields, body) = if has_fields {
            let Ok(body) = to_bytes(body, MAX_FORM_BYTES).await else {
                let why = "The form is too large or was not received in full.";
                self.portal.audit_refused_form(&self.session, path, why).await;
                return self.refuse(StatusCode::PAYLOAD_TOO_LARGE, "The form was not submitted.", why);
            };
            let fields: Fields = serde_urlencoded::from_bytes(&body).unwrap_or_default();
            (fields, Body::from(body))
        } else {
            (Fields::new(), body)
        };
        let fields = self.fields_for_resubmission(fields);
        let about = if is_signature(act) { self.form_summary(path, &fields).await } else { FormSummary::default() };
        let authorization =
            FormAuthorization::for_form(self.portal, &self.session, act, path, &fields).with_description(&about.wants);
        let authorization = Arc::new(authorization);
        let response =
            dispatch_to_web_ui(self.portal, Request::from_parts(head, body), self.user(authorization.clone())).await;
        match authorization.progress() {
            SigningProgress::Held => match self.hold_for_approval(&authorization, act, path, about, fields).await {
                Ok(id) => Redirect::to(&format!("{APPROVALS_PATH}/{id}")).into_response(),
                Err(why) => self.refuse_action(&authorization, &why, &form_page_path(path)).await,
            },
            SigningProgress::Stale => self.reauthenticate(act, path, fields),
            _ => response,
        }
    }

    /// Prepares a form's fields to be stored and resubmitted later. Removes the form token. If an `actions` field holds
    /// only the digest of a long value that the web UI keeps in memory, replaces the digest with the full value.
    fn fields_for_resubmission(&self, mut fields: Fields) -> Fields {
        fields.retain(|(name, _)| name != "form_token");
        for (_, value) in fields.iter_mut().filter(|(name, _)| name == "actions") {
            if let Some(whole) = self.portal.pages.long_actions(value) {
                *value = whole;
            }
        }
        fields
    }

    /// Renders a form's page to obtain its headline and a description of what the form signs.
    async fn form_summary(&self, path: &str, fields: &[Field]) -> FormSummary {
        let page = tokio::time::timeout(PAGE_RENDER_TIMEOUT, self.render_form_page(path, fields)).await;
        let Ok((StatusCode::OK, view)) = page else {
            return FormSummary::default();
        };
        let intent = view.intent(path, fields);
        FormSummary { wants: intent.map_or_else(String::new, |intent| intent.wants.clone()), headline: view.headline }
    }

    /// Renders the current version of the page that contains a form, and returns the HTTP status with the page's
    /// approval view. If the status is not 200, the page explains why it cannot be shown.
    ///
    /// A page that supplies no approval view yields an empty view, from which nothing can be approved.
    async fn render_form_page(&self, form: &str, fields: &[Field]) -> (StatusCode, ApprovalView) {
        let request = if let Some(preview) = preview_path(&self.portal.pages.forms, form) {
            form_request(&preview, &self.with_token(fields))
        } else {
            let mut request = Request::new(Body::empty());
            *request.uri_mut() = form_page_path(form).parse().unwrap_or(Uri::from_static("/ui"));
            request
        };
        // Render the page as a user with all roles, so that it includes every signing form and the digest of what that
        // form signs. The forms themselves are removed before display.
        let person = PortalUser { is_approval: true, ..self.user_with_roles(Roles::all(), self.read_only_guard()) };
        let mut response = dispatch_to_web_ui(self.portal, request, Arc::new(person)).await;
        (response.status(), response.extensions_mut().remove().unwrap_or_default())
    }

    fn with_token(&self, fields: &[Field]) -> Fields {
        let token = ("form_token".to_owned(), self.portal.pages.form_token().to_owned());
        std::iter::once(token).chain(fields.iter().cloned()).collect()
    }

    /// Shows a form that was saved while the user signed in again, so that it can be resubmitted.
    async fn show_saved_form(&self, id: &str) -> Response {
        let Some(written) = self.portal.saved_forms.get(id) else {
            let why = "Unsaved text is kept for one hour, or until the portal restarts.";
            return self.refuse(StatusCode::NOT_FOUND, "This text is no longer available.", why);
        };
        if written.signer.is_some() {
            return self.resume_signing(&written).await;
        }
        let act = self.portal.pages.forms.permission_for(&written.form);
        // Only a draft can be resubmitted from the page that restores unsaved text. A form that binds the member must
        // be submitted from a page that shows what is being signed.
        let may_save = act == Some(FormPermission::Draft) && self.roles.permissions().contains(&FormPermission::Draft);
        let page = RestoredFormPage::new(&written, may_save, self.portal.pages.form_token());
        self.render(StatusCode::OK, "Your unsaved text", &page)
    }

    /// Rejects a form that the user's roles do not permit, showing the `typed` input again so that it is not lost.
    async fn reject_missing_role(&self, act: FormPermission, path: &str, typed: Vec<String>) -> Response {
        self.portal.audit_refused_form(&self.session, path, MISSING_ROLE).await;
        let why = match act {
            FormPermission::MemberKey => {
                "This action is available only from the command line, on the machine that holds the member key."
            }
            _ => "You do not have the role required for this action. Ask a colleague who does.",
        };
        let page = ProblemPage { typed, ..ProblemPage::new("No changes were made.", why) };
        page.page(Some(&self.layout_user()), StatusCode::FORBIDDEN)
    }

    // Audit log pages.

    async fn show_audit_log(&self, uri: &Uri) -> Response {
        let query: Fields = serde_urlencoded::from_str(uri.query().unwrap_or_default()).unwrap_or_default();
        let find = field(&query, "find").unwrap_or_default();
        let before = field(&query, "before").and_then(|number| number.parse().ok());
        match self.search_audit_log(find, before).await {
            Some(entries) => {
                let page = AuditLogPage::new(find, entries);
                self.render(StatusCode::OK, "Audit log", &page)
            }
            None => {
                let why = "Contact your administrator.";
                self.refuse(StatusCode::INTERNAL_SERVER_ERROR, "The audit log cannot be read.", why)
            }
        }
    }

    /// Returns the latest audit log entries that match `words` and are numbered below `before`, newest first. Returns
    /// `None` if the log cannot be read.
    async fn search_audit_log(&self, words: &str, before: Option<u64>) -> Option<Vec<AuditEntry>> {
        let record = self.portal.record.clone();
        let words = words.to_owned();
        let reading = tokio::task::spawn_blocking(move || record.find(&words, before, ROWS_PER_PAGE));
        let found = reading.await.map_err(io::Error::other).flatten();
        found.inspect_err(|why| tracing::error!(%why, "failed to read the audit log")).ok()
    }
}

/// Returns the path that renders a form's page from the submitted fields, if the form carries the content to be signed
/// in its own fields, as the forms for proposals, tables and new jobs do. Other forms' pages are fetched by path.
pub(crate) fn preview_path(forms: &FormRegistry, form: &str) -> Option<String> {
    if form == PROPOSE_FORM_PATH {
        return Some(format!("{form}/shown"));
    }
    let preview = format!("{}/look", form.rsplit_once('/')?.0);
    (forms.permission_for(&preview) == Some(FormPermission::Look)).then_some(preview)
}

fn status_of(failure: &Failure) -> StatusCode {
    StatusCode::from_u16(failure.status()).unwrap_or(StatusCode::FORBIDDEN)
}

/// Returns whether a form's page has changed since the user saw it, according to the form's `seen` digest.
fn has_changed(seen: Option<&str>, status: StatusCode, view: &ApprovalView) -> bool {
    status == StatusCode::NOT_FOUND || status == StatusCode::OK && seen.is_some_and(|seen| !view.has_digest(seen))
}

/// Dispatches a request to the member's web UI. The person's guard checks every request that the UI sends to the service.
/// A panic fails only this request.
async fn dispatch_to_web_ui(portal: &Portal, mut request: Request<Body>, person: Arc<PortalUser>) -> Response {
    request.extensions_mut().insert(person);
    let pages = portal.pages.pages.clone();
    let answering = tokio::spawn(pages.oneshot(request));
    match answering.await {
        Ok(Ok(response)) => response,
        Err(why) => {
            tracing::error!(%why, "page handler failed");
            internal_error_page()
        }
    }
}

fn form_request(path: &str, fields: &[Field]) -> Request<Body> {
    let mut request = Request::new(Body::from(serde_urlencoded::to_string(fields).unwrap_or_default()));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = path.parse().unwrap_or(Uri::from_static("/ui"));
    let kind = header::HeaderValue::from_static(URLENCODED);
    request.headers_mut().insert(header::CONTENT_TYPE, kind);
    request
}

/// Streams the audit log as a file download, row by row.
fn download(portal: &Portal, kind: &'static str, name: &str, is_csv: bool) -> Response {
    let path = portal.record.path().to_path_buf();
    let (sender, receiver) = mpsc::channel::<io::Result<Bytes>>(DOWNLOAD_QUEUE_ROWS);
    tokio::task::spawn_blocking(move || {
        let write = |row: Vec<u8>| sender.blocking_send(Ok(row.into())).map_err(io::Error::other);
        let written = if is_csv { write_csv(&path, write) } else { write_lines(&path, write) };
        if let Err(why) = written {
            // Abort the stream so that the browser sees an incomplete download. Sending fails only if the browser has
            // disconnected.
            let _ = sender.blocking_send(Err(why));
        }
    });
    let rows = stream::unfold(receiver, |mut receiver| async move { receiver.recv().await.map(|row| (row, receiver)) });
    let headers = [
        (header::CONTENT_TYPE, kind.to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
    ];
    (headers, Body::from_stream(rows)).into_response()
}
