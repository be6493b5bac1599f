//! The sockets of a desk with their limits, and the way of a request to those who answer it.

use std::{io, sync::Arc, time::Duration};

use agent::{Connection, ConnectionLimits, Connections, answer_within};
use axum::{
    body::Body,
    response::{IntoResponse as _, Redirect, Response},
};
use http::{HeaderValue, Method, Request, StatusCode, header};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt as _;
use web_ui::{Act, ended};

use crate::{
    Config, DeskError, Result, guard,
    pages::{Problem, mistake},
    request::Visitor,
    saved_forms::Written,
    session::{Session, forget_cookie},
    site::{Absent, CALLBACK, Desk, LOGOUT, SIGNED_OUT, silent, with_cookie},
};

const SIGN_IN: &str = "/desk/sign-in";
const SIGN_OUT: &str = "/desk/sign-out";
/// Answers load balancers.
const READY: &str = "/ready";

/// Notice on a page that was open when the session ended.
const SIGNED_OUT_MEANWHILE: &str = r#"You have been signed out, and this page is no longer updating. To save what you have written here, <a href="/ui" target="_blank">sign in again in a new tab</a>."#;

/// Time for which people read on while the provider does not answer.
const READING_TIME: Duration = Duration::from_secs(900);
/// Longest form whose texts are given back to somebody who is not signed in, in bytes. Anybody can send one.
const MAX_TYPED_BYTES: usize = 256 << 10;

/// Time for the handshake of TLS, and for the headers of a request.
const GREETING_TIMEOUT: Duration = Duration::from_secs(15);
/// Time for a request, without that for a long body. A token can wait for a touch.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(180);
const LIMITS: ConnectionLimits = ConnectionLimits {
    connections: 512,
    headers: GREETING_TIMEOUT,
    request: REQUEST_TIMEOUT,
    grace: Duration::from_secs(10),
};
/// Time for the last pins at shutdown.
const PIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves a desk, and watches the service, until `stop` completes. Then pending requests are answered.
///
/// # Errors
/// TLS cannot be set up.
pub async fn serve(listener: TcpListener, desk: Desk, stop: impl Future<Output = ()>) -> Result<()> {
    let identity = desk.identity();
    let acceptor = match &identity {
        Some(identity) => Some(TlsAcceptor::from(identity.clone().server()?)),
        None => None,
    };
    let renewing = async {
        match &identity {
            Some(identity) => identity.follow().await,
            None => std::future::pending().await,
        }
    };
    let mut connections = Connections::new(LIMITS);
    let serve = |stream, _, connection| greet(stream, connection, desk.clone(), acceptor.clone());
    tokio::select! {
        () = connections.accept(&listener, serve) => {}
        () = renewing => {}
        () = desk.agent().watch() => {}
        () = stop => {}
    }
    drop(listener);
    connections.end().await;
    let _ = tokio::time::timeout(PIN_TIMEOUT, desk.agent().keep_pins()).await;
    Ok(())
}

async fn greet(stream: TcpStream, connection: Connection, desk: Desk, acceptor: Option<TlsAcceptor>) {
    let answer = move |request| {
        let desk = desk.clone();
        async move { respond(&desk, request).await }
    };
    let Some(acceptor) = acceptor else {
        return connection.serve(stream, answer).await;
    };
    match tokio::time::timeout(GREETING_TIMEOUT, acceptor.accept(stream)).await {
        Ok(Ok(stream)) => connection.serve(stream, answer).await,
        Ok(Err(why)) => tracing::debug!(%why, "TLS handshake failed"),
        Err(_) => tracing::debug!("TLS handshake timed out"),
    }
}

/// Answers a request within the time. Browsers open the desk by HTTPS only from then on.
async fn respond(desk: &Desk, request: Request<Body>) -> Response {
    let answering = answer_within(REQUEST_TIMEOUT, request, |request| desk.respond(request));
    let mut response = answering.await.unwrap_or_else(|| {
        let why = "The request timed out. Check whether your action took effect before you try again.";
        (StatusCode::GATEWAY_TIMEOUT, why).into_response()
    });
    let policy = HeaderValue::from_static("max-age=31536000");
    response.headers_mut().insert(header::STRICT_TRANSPORT_SECURITY, policy);
    response
}

/// Listens at the address of the configuration. Do so before [`Desk::open`], which has the member sign.
///
/// # Errors
/// The address is taken, or needs more rights.
pub async fn listen(config: &Config) -> Result<TcpListener> {
    let address = config.listen.address;
    let failed = |why: io::Error| DeskError::setting("listen.address", format!("cannot listen on {address}: {why}"));
    TcpListener::bind(address).await.map_err(failed)
}

// Who answers a request.

impl Desk {
    /// Answers a request.
    pub(crate) async fn respond(&self, request: Request<Body>) -> Response {
        let path = request.uri().path();
        if path == READY {
            return "ready".into_response();
        }
        if path == LOGOUT && *request.method() == Method::POST {
            return self.signed_out_elsewhere(request.into_body()).await;
        }
        if let Err(why) = guard::check(self.origin(), request.method(), request.headers()) {
            return Problem::new("This request did not come from the team portal.", why)
                .page(None, StatusCode::FORBIDDEN);
        }
        if path.starts_with("/ui/static/") {
            let Ok(response) = self.pages().pages.clone().oneshot(request).await;
            return response;
        }
        match path {
            SIGN_IN => return self.begin(request.uri(), request.headers()).await,
            CALLBACK => return self.finish(request.uri(), request.headers()).await,
            SIGNED_OUT => {
                let page = Problem {
                    label: "Signed out",
                    ..Problem::new(
                        "You are signed out.",
                        "Nothing can be signed from this browser until you sign in again.",
                    )
                };
                return page.with_next("/ui", "Sign in").page(None, StatusCode::OK);
            }
            _ => {}
        }
        let Some(session) = self.sessions().of(request.headers()) else {
            return self.stranger(request).await;
        };
        if path == SIGN_OUT {
            return match *request.method() {
                Method::POST => self.sign_out(session).await,
                _ => Redirect::to("/ui").into_response(),
            };
        }
        // It is completed even if the browser leaves: the provider has replaced a refresh token then, and what was begun has to be in the
        // record.
        let desk = self.clone();
        let visiting = tokio::spawn(async move { desk.visit(session, request).await });
        visiting.await.unwrap_or_else(|why| {
            tracing::error!(%why, "request failed");
            mistake()
        })
    }

    /// Answers a person whom the provider still confirms.
    async fn visit(&self, session: Arc<Session>, request: Request<Body>) -> Response {
        let standing = self.standing(&session).await;
        let roles = match standing {
            Ok(roles) => roles,
            // Mostly the provider signs in again without a question.
            Err(Absent::SignedOut) => return self.stranger(request).await,
            Err(Absent::Removed) if is_part(&request) => return ended(SIGNED_OUT_MEANWHILE),
            Err(Absent::Removed) => {
                let why = "Your organisation's sign-in service no longer recognises your session. If you should still \
                     have access, sign in again.";
                let page = Problem::new("You have been signed out.", why);
                let response = self.with_written(page, request, StatusCode::FORBIDDEN).await;
                return with_cookie(response, forget_cookie());
            }
            Err(Absent::Unanswered) if session.standing().at.elapsed() < READING_TIME => session.standing().roles,
            Err(Absent::Unanswered) => return silent(web_ui::long_texts(request, MAX_TYPED_BYTES).await),
        };
        let notice = match standing {
            Err(_) => Some(
                "Your organisation's sign-in service is not responding. You can still view pages, but you cannot \
                 sign or save anything."
                    .to_owned(),
            ),
            Ok(_) => (!self.record().is_writable().await).then(|| {
                "Signing is disabled because the team portal cannot write to its audit log. Contact your \
                 administrator."
                    .to_owned()
            }),
        };
        for one in self.requests().end_old() {
            self.note_end(&one, "no one responded in time").await;
        }
        Visitor::new(self, session, roles, notice).respond(request).await
    }

    /// Answers a browser in which nobody is signed in.
    async fn stranger(&self, request: Request<Body>) -> Response {
        if is_part(&request) {
            return ended(SIGNED_OUT_MEANWHILE);
        }
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let why = "Your session has expired, so nothing was saved or signed. Sign in and try again.";
            let page = Problem::new("You are signed out.", why);
            return self.with_written(page, request, StatusCode::UNAUTHORIZED).await;
        }
        let to = request.uri().path_and_query().map_or("/ui", |to| to.as_str());
        Redirect::to(&sign_in(to)).into_response()
    }

    /// Returns a page that leads to the sign-in, and gives back the long texts of a form: on the page, and once the person has signed in.
    async fn with_written(&self, page: Problem<'_>, request: Request<Body>, status: StatusCode) -> Response {
        let form = request.uri().path().to_owned();
        let fields = web_ui::text_fields(request, MAX_TYPED_BYTES).await;
        let typed = web_ui::long_texts_of(&fields);
        let kept = match (typed.is_empty(), self.pages().forms.act(&form)) {
            // Other forms have keys and passphrases.
            (false, Some(Act::Draft | Act::Votes | Act::Results | Act::Proposals)) => {
                let fields = fields.into_iter().filter(|(name, _)| name != "form_token").collect();
                self.written().keep(Written {
                    form,
                    fields,
                    signer: None,
                })
            }
            _ => None,
        };
        let to = kept.as_deref().map_or_else(|| "/ui".to_owned(), sign_in);
        let words = if kept.is_some() {
            "Sign in to continue"
        } else {
            "Sign in"
        };
        let page = Problem { typed, ..page };
        page.with_next(&to, words).page(None, status)
    }
}

/// Returns the address that leads through the sign-in to a page.
pub(crate) fn sign_in(to: &str) -> String {
    let query = serde_urlencoded::to_string([("to", to)]).unwrap_or_default();
    format!("{SIGN_IN}?{query}")
}

/// Returns whether a part of an open page asks for itself.
fn is_part(request: &Request<Body>) -> bool {
    *request.method() == Method::GET && request.headers().contains_key("hx-request")
}
