//! A request of a person who is signed in: pages, forms, and the record.

mod dual_approval;
mod reauthentication;

use std::{io, sync::Arc, time::Duration};

use agent::SigningGuard;
use axum::{
    body::{Body, Bytes, to_bytes},
    response::{IntoResponse as _, Response},
};
use futures_util::stream;
use http::{Method, Request, StatusCode, Uri, header};
use tokio::sync::mpsc;
use tower::ServiceExt as _;
use web_ui::{Act, ApprovalView, Errand, Person, Stage};

use crate::{
    audit_log::{Entry, Event, write_csv, write_lines},
    authorization::{FormAuthorization, PROPOSE_FORM, Progress},
    config::can_wait,
    pages::{Problem, ROWS, RecordPage, WrittenPage, mistake, show},
    pending_approvals::{About, Field, Fields, REQUESTS, field, page_of},
    roles::{Roles, is_signature},
    saved_forms::WRITTEN,
    session::Session,
    site::Desk,
};

/// Longest form without files, in bytes. Long proposals are sent back by their page.
const MAX_FORM_BYTES: usize = 9 << 20;
/// Refusals of a session that the record has. Further ones are in the log.
const MAX_REFUSALS: usize = 50;
/// Rows of a download that wait for the browser.
const QUEUE: usize = 64;
const URLENCODED: &str = "application/x-www-form-urlencoded";
const RECORD: &str = "/desk/record";
/// A page asks for it while somebody writes.
const HERE: &str = "/desk/here";
/// Time for reading what a form is about. Without an answer, the record has its address alone.
const READING_TIME: Duration = Duration::from_secs(3);

/// A person, with the present roles.
#[derive(Debug)]
pub(crate) struct Visitor<'a> {
    desk: &'a Desk,
    session: Arc<Session>,
    roles: Roles,
    notice: Option<String>,
}

impl<'a> Visitor<'a> {
    pub(crate) fn new(desk: &'a Desk, session: Arc<Session>, roles: Roles, notice: Option<String>) -> Self {
        Self {
            desk,
            session,
            roles,
            notice,
        }
    }

    /// Answers a request.
    pub(crate) async fn respond(self, request: Request<Body>) -> Response {
        if !self.roles.read {
            let why = "You are signed in, but none of your groups has a role in this team portal. Ask your \
                 administrator for access, then reload this page.";
            return Problem::new("You do not have access yet.", why).page(Some(&self.framed()), StatusCode::FORBIDDEN);
        }
        let path = request.uri().path().to_owned();
        let is_post = *request.method() == Method::POST;
        if let Some(rest) = path.strip_prefix(REQUESTS) {
            let steps: Vec<&str> = rest.trim_start_matches('/').split('/').collect();
            return self.for_two(&steps, is_post, request.into_body()).await;
        }
        if let Some(id) = path.strip_prefix(WRITTEN) {
            return self.written(id.trim_start_matches('/')).await;
        }
        match path.as_str() {
            HERE => {
                self.session.note_use();
                StatusCode::NO_CONTENT.into_response()
            }
            RECORD => self.record(request.uri()).await,
            "/desk/record.csv" => download(self.desk, "text/csv; charset=utf-8", "record.csv", true),
            "/desk/record.jsonl" => download(self.desk, "application/jsonl", "record.jsonl", false),
            _ if path.starts_with("/desk") => self.no_such_page(),
            _ if matches!(*request.method(), Method::GET | Method::HEAD) => {
                if path == "/ui" {
                    self.end_changed().await;
                }
                let reading = self.reading();
                let person = self.person_on(&path, reading.clone());
                run(self.desk, request, person, reading).await
            }
            _ => self.form(&path, request).await,
        }
    }

    /// Returns the guard of a page, which signs nothing.
    fn reading(&self) -> Arc<FormAuthorization> {
        Arc::new(FormAuthorization::reading(self.desk, &self.session))
    }

    fn person(&self, guard: Arc<dyn SigningGuard>) -> Arc<Person> {
        self.person_on("", guard)
    }

    /// Returns the person for a page of the member.
    fn person_on(&self, page: &str, guard: Arc<dyn SigningGuard>) -> Arc<Person> {
        let mut person = Person {
            member: self.desk.pages().member(),
            errands: self.errands(),
            notice: self.notice.clone(),
            ..self.person_with(self.roles, guard)
        };
        person.here = person.errand_on(page).cloned();
        Arc::new(person)
    }

    fn person_with(&self, roles: Roles, guard: Arc<dyn SigningGuard>) -> Person {
        Person {
            id: self.session.who.id.clone(),
            name: self.session.who.name.clone(),
            acts: roles.acts(),
            member: None,
            errands: Vec::new(),
            here: None,
            notice: None,
            is_approval: false,
            guard,
        }
    }

    /// Returns the signatures for two people that concern this one.
    fn errands(&self) -> Vec<Errand> {
        let waiting = self.desk.requests().each(|one| {
            let is_own = self.session.is_of(&one.by, one.account());
            let who = if is_own {
                "You want"
            } else {
                &format!("{} wants", one.by.name)
            };
            Errand {
                stage: if is_own || !self.may_confirm(one) {
                    Stage::Asked
                } else {
                    Stage::Confirm
                },
                words: format!("{who} to {}", one.wants()),
                address: format!("{REQUESTS}/{}", one.id),
                page: page_of(&one.form).to_owned(),
                since: one.at,
            }
        });
        let outcomes = self.desk.outcomes().of(&self.session);
        let ended = outcomes.into_iter().map(|outcome| Errand {
            stage: if outcome.is_signed() {
                Stage::Signed
            } else {
                Stage::Ended
            },
            words: outcome.words(),
            address: format!("{REQUESTS}/{}", outcome.id),
            page: outcome.page,
            since: outcome.at,
        });
        waiting.into_iter().chain(ended).collect()
    }

    /// Returns the person for the frame of a page of the desk.
    fn framed(&self) -> Arc<Person> {
        self.person(self.reading())
    }

    fn refuse(&self, status: StatusCode, headline: &str, why: &str) -> Response {
        Problem::new(headline, why).page(Some(&self.framed()), status)
    }

    fn no_such_page(&self) -> Response {
        self.refuse(
            StatusCode::NOT_FOUND,
            "Page not found.",
            "Check the address for typing errors.",
        )
    }

    // Forms.

    async fn form(&self, path: &str, request: Request<Body>) -> Response {
        let Some(act) = self.desk.pages().forms.act(path) else {
            return self.no_such_page();
        };
        if !self.roles.acts().contains(&act) {
            let typed = web_ui::long_texts(request, MAX_FORM_BYTES).await;
            return self.refuse_act(act, path, typed).await;
        }
        let (head, body) = request.into_parts();
        let kind = head
            .headers
            .get(header::CONTENT_TYPE)
            .map(|kind| kind.as_bytes().to_vec());
        let has_fields = kind.is_some_and(|kind| kind.starts_with(URLENCODED.as_bytes()));
        if !has_fields && can_wait(act) {
            // The record and a second person would not see what it says.
            let why = "The form was not submitted in the expected format.";
            return self.refuse(StatusCode::UNSUPPORTED_MEDIA_TYPE, "Nothing was signed.", why);
        }
        let (fields, body) = if has_fields {
            let Ok(body) = to_bytes(body, MAX_FORM_BYTES).await else {
                let why = "The form is too large or was not received in full.";
                return self.refuse(StatusCode::PAYLOAD_TOO_LARGE, "The form was not submitted.", why);
            };
            let fields: Fields = serde_urlencoded::from_bytes(&body).unwrap_or_default();
            (fields, Body::from(body))
        } else {
            (Fields::new(), body)
        };
        let fields = self.complete(fields);
        let about = if is_signature(act) {
            self.about(path, &fields).await
        } else {
            About::default()
        };
        let authorization =
            FormAuthorization::of_form(self.desk, &self.session, act, path, &fields).about(&about.wants);
        let authorization = Arc::new(authorization);
        let response = run(
            self.desk,
            Request::from_parts(head, body),
            self.person(authorization.clone()),
            authorization.clone(),
        )
        .await;
        match authorization.progress() {
            Progress::Held => self.hold(&authorization, act, path, about, fields).await,
            Progress::Stale => self.prove_again(act, path, fields),
            _ => response,
        }
    }

    /// Returns the fields of a form as they can be sent again: without the token, and with long actions, which are in memory under their
    /// digest.
    fn complete(&self, mut fields: Fields) -> Fields {
        fields.retain(|(name, _)| name != "form_token");
        for (_, value) in fields.iter_mut().filter(|(name, _)| name == "actions") {
            if let Some(whole) = self.desk.pages().long_actions(value) {
                *value = whole;
            }
        }
        fields
    }

    /// Returns what a form says about itself, on its page.
    async fn about(&self, path: &str, fields: &[Field]) -> About {
        let page = tokio::time::timeout(READING_TIME, self.read(path, fields)).await;
        let Ok((StatusCode::OK, view)) = page else {
            return About::default();
        };
        let intent = view.intent(path, fields);
        About {
            wants: intent.map_or_else(String::new, |intent| intent.wants.clone()),
            headline: view.headline,
        }
    }

    /// Returns the page on which a form stands, as it is now, and its status. Other pages than 200 say why it cannot be shown.
    ///
    /// A page that supplies no view yields an empty one, which allows no confirmation.
    async fn read(&self, form: &str, fields: &[Field]) -> (StatusCode, ApprovalView) {
        // What these two forms sign is in their fields, so their pages are rendered from the fields.
        let request = if form == PROPOSE_FORM {
            post("/ui/propose/shown", &self.with_token(fields))
        } else if let Some(page) = form.strip_suffix("/describe") {
            post(&format!("{page}/look"), &self.with_token(fields))
        } else {
            let mut request = Request::new(Body::empty());
            *request.uri_mut() = page_of(form).parse().unwrap_or(Uri::from_static("/ui"));
            request
        };
        // Everybody sees the digests of what would be signed, whose forms are left out.
        let reading = self.reading();
        let person = Person {
            is_approval: true,
            ..self.person_with(Roles::all(), reading.clone())
        };
        let mut response = run(self.desk, request, Arc::new(person), reading).await;
        (
            response.status(),
            response.extensions_mut().remove().unwrap_or_default(),
        )
    }

    fn with_token(&self, fields: &[Field]) -> Fields {
        let token = ("form_token".to_owned(), self.desk.pages().form_token().to_owned());
        std::iter::once(token).chain(fields.iter().cloned()).collect()
    }

    /// Shows a form that waited for a new sign-in, to be sent again.
    async fn written(&self, id: &str) -> Response {
        let Some(written) = self.desk.written().get(id) else {
            let why = "Unsaved text is kept for one hour, or until the team portal restarts.";
            return self.refuse(StatusCode::NOT_FOUND, "This text is no longer available.", why);
        };
        if written.signer.is_some() {
            return self.sign_after_all(&written).await;
        }
        let act = self.desk.pages().forms.act(&written.form);
        // Only what binds nobody is sent from here: a signature stands below its text.
        let may_save = act == Some(Act::Draft) && self.roles.acts().contains(&Act::Draft);
        let page = WrittenPage::new(&written, may_save, self.desk.pages().form_token());
        show(Some(&self.framed()), StatusCode::OK, "Your unsaved text", &page)
    }

    /// Refuses a form that the person's pages do not have, and gives back what was `typed`.
    async fn refuse_act(&self, act: Act, path: &str, typed: Vec<String>) -> Response {
        if self.session.count_refusal() < MAX_REFUSALS {
            let authorization = FormAuthorization::of_form(self.desk, &self.session, act, path, &[]);
            self.desk
                .note(
                    authorization
                        .entry(Event::Refused)
                        .with_note("missing the required role"),
                )
                .await;
        } else {
            tracing::warn!(
                person = self.session.who.id,
                path,
                "rejected a form: the user lacks the required role"
            );
        }
        let why = match act {
            Act::MemberKey => {
                "This action is available only from the command line, on the machine that holds the member key."
            }
            _ => "You do not have the role required for this action. Ask a colleague who does.",
        };
        let page = Problem {
            typed,
            ..Problem::new("No changes were made.", why)
        };
        page.page(Some(&self.framed()), StatusCode::FORBIDDEN)
    }

    // The record.

    async fn record(&self, uri: &Uri) -> Response {
        let query: Fields = serde_urlencoded::from_str(uri.query().unwrap_or_default()).unwrap_or_default();
        let find = field(&query, "find").unwrap_or_default();
        let before = field(&query, "before").and_then(|number| number.parse().ok());
        match self.find(find, before).await {
            Some(entries) => {
                let page = RecordPage::new(find, entries);
                show(Some(&self.framed()), StatusCode::OK, "Audit log", &page)
            }
            None => {
                let why = "Contact your administrator.";
                self.refuse(StatusCode::INTERNAL_SERVER_ERROR, "The audit log cannot be read.", why)
            }
        }
    }

    /// Returns the latest entries with these words and a number below `before`, newest first; `None` if the record cannot be read.
    async fn find(&self, words: &str, before: Option<u64>) -> Option<Vec<Entry>> {
        let record = self.desk.record().clone();
        let words = words.to_owned();
        let reading = tokio::task::spawn_blocking(move || record.find(&words, before, ROWS));
        let found = reading.await.map_err(io::Error::other).flatten();
        found
            .inspect_err(|why| tracing::error!(%why, "failed to read the audit log"))
            .ok()
    }
}

/// Returns whether the page of a form does not have what somebody has read on it, by the digest in the form.
fn has_changed(seen: Option<&str>, status: StatusCode, view: &ApprovalView) -> bool {
    status == StatusCode::NOT_FOUND || status == StatusCode::OK && seen.is_some_and(|seen| !view.has_digest(seen))
}

/// Has the pages of the member answer. `authorization` checks each request that they send to the service. A panic ends the
/// page alone.
async fn run(
    desk: &Desk,
    mut request: Request<Body>,
    person: Arc<Person>,
    authorization: Arc<FormAuthorization>,
) -> Response {
    request.extensions_mut().insert(person);
    let pages = desk.pages().pages.clone();
    let answering = tokio::spawn(client::with_request_filter(authorization, pages.oneshot(request)));
    match answering.await {
        Ok(Ok(response)) => response,
        Err(why) => {
            tracing::error!(%why, "page handler failed");
            mistake()
        }
    }
}

/// Creates a request with the fields of a form.
fn post(path: &str, fields: &[Field]) -> Request<Body> {
    let mut request = Request::new(Body::from(serde_urlencoded::to_string(fields).unwrap_or_default()));
    *request.method_mut() = Method::POST;
    *request.uri_mut() = path.parse().unwrap_or(Uri::from_static("/ui"));
    let kind = header::HeaderValue::from_static(URLENCODED);
    request.headers_mut().insert(header::CONTENT_TYPE, kind);
    request
}

/// Sends the record as a file, row by row.
fn download(desk: &Desk, kind: &'static str, name: &str, is_csv: bool) -> Response {
    let path = desk.record().path().to_path_buf();
    let (sender, receiver) = mpsc::channel::<io::Result<Bytes>>(QUEUE);
    tokio::task::spawn_blocking(move || {
        let write = |row: Vec<u8>| sender.blocking_send(Ok(row.into())).map_err(io::Error::other);
        let written = if is_csv {
            write_csv(&path, write)
        } else {
            write_lines(&path, write)
        };
        if let Err(why) = written {
            // The browser sees that the file is incomplete, unless it has left.
            let _ = sender.blocking_send(Err(why));
        }
    });
    let rows = stream::unfold(receiver, |mut receiver| async move {
        receiver.recv().await.map(|row| (row, receiver))
    });
    let headers = [
        (header::CONTENT_TYPE, kind.to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\"")),
    ];
    (headers, Body::from_stream(rows)).into_response()
}
