//! The team portal's HTTP server: connection limits and request routing.

use std::{io, sync::Arc, time::Duration};

use agent::{Connection, ConnectionLimits, Connections, respond_within};
use axum::{
    body::Body,
    response::{IntoResponse as _, Redirect, Response},
};
use http::{HeaderValue, Method, Request, StatusCode, header};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tower::ServiceExt as _;
use web_ui::{FormPermission, stop_polling};

use crate::{
    Config, PortalError, Result, guard,
    pages::{ProblemPage, internal_error_page},
    request::UserContext,
    saved_forms::SavedForm,
    session::{Session, clear_session_cookie},
    site::{
        BACK_CHANNEL_LOGOUT_PATH, CALLBACK_PATH, Portal, RevalidationFailure, SIGNED_OUT_PATH,
        provider_unavailable_page, with_cookie,
    },
};

const SIGN_IN_PATH: &str = "/desk/sign-in";
const SIGN_OUT_PATH: &str = "/desk/sign-out";
/// Readiness endpoint for load balancers.
const READY_PATH: &str = "/ready";

/// Notice shown on a page that was still open when the session ended.
const SIGNED_OUT_NOTICE: &str = r#"You have been signed out, and this page is no longer updating. To save what you have written here, <a href="/ui" target="_blank">sign in again in a new tab</a>."#;

/// How long users keep read access while the identity provider is unavailable.
const READ_GRACE_PERIOD: Duration = Duration::from_secs(900);
/// Maximum size of a form whose input is restored for a signed-out user. Unauthenticated callers can send such forms.
const MAX_RESTORED_FORM_BYTES: usize = 256 << 10;

/// Timeout for the TLS handshake and for reading request headers.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(15);
/// Timeout for a request, excluding the time needed to receive a large body. It allows for a hardware token waiting to
/// be touched.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(180);
const LIMITS: ConnectionLimits = ConnectionLimits {
    connections: 512,
    headers: HANDSHAKE_TIMEOUT,
    request: REQUEST_TIMEOUT,
    grace: Duration::from_secs(10),
};
/// Time allowed for pinning the last receipts at shutdown.
const PIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves the portal and monitors the service until `stop` completes, then finishes in-flight requests.
///
/// # Errors
/// Fails if TLS cannot be set up.
pub async fn serve(listener: TcpListener, portal: Portal, stop: impl Future<Output = ()>) -> Result<()> {
    let identity = portal.identity.clone();
    let acceptor = match &identity {
        Some(identity) => Some(TlsAcceptor::from(identity.clone().server_config()?)),
        None => None,
    };
    let renewing = async {
        match &identity {
            Some(identity) => identity.watch_files().await,
            None => std::future::pending().await,
        }
    };
    let mut connections = Connections::new(LIMITS);
    let serve = |stream, _, connection| serve_connection(stream, connection, portal.clone(), acceptor.clone());
    tokio::select! {
        () = connections.accept(&listener, serve) => {}
        () = renewing => {}
        () = portal.agent.watch() => {}
        () = stop => {}
    }
    drop(listener);
    connections.shut_down().await;
    let _ = tokio::time::timeout(PIN_TIMEOUT, portal.agent.keep_pins()).await;
    Ok(())
}

async fn serve_connection(stream: TcpStream, connection: Connection, portal: Portal, acceptor: Option<TlsAcceptor>) {
    let answer = move |request| {
        let portal = portal.clone();
        async move { respond(&portal, request).await }
    };
    let Some(acceptor) = acceptor else {
        return connection.serve(stream, answer).await;
    };
    match tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(stream)).await {
        Ok(Ok(stream)) => connection.serve(stream, answer).await,
        Ok(Err(why)) => tracing::debug!(%why, "TLS handshake failed"),
        Err(_) => tracing::debug!("TLS handshake timed out"),
    }
}

/// Handles a request with a timeout, and adds an HSTS header so that browsers use only HTTPS from then on.
async fn respond(portal: &Portal, request: Request<Body>) -> Response {
    let answering = respond_within(REQUEST_TIMEOUT, request, |request| portal.respond(request));
    let mut response = answering.await.unwrap_or_else(|| {
        let why = "The request timed out. Check whether your action took effect before you try again.";
        (StatusCode::GATEWAY_TIMEOUT, why).into_response()
    });
    let policy = HeaderValue::from_static("max-age=31536000");
    response.headers_mut().insert(header::STRICT_TRANSPORT_SECURITY, policy);
    response
}

/// Binds the configured listening address. Call this before [`Portal::open`], which requires a signature from the member.
///
/// # Errors
/// Fails if the address is in use or needs more privileges.
pub async fn listen(config: &Config) -> Result<TcpListener> {
    let address = config.listen.address;
    let failed = |why: io::Error| PortalError::setting("listen.address", format!("cannot listen on {address}: {why}"));
    TcpListener::bind(address).await.map_err(failed)
}

// Request routing.

impl Portal {
    pub(crate) async fn respond(&self, request: Request<Body>) -> Response {
        let path = request.uri().path();
        if path == READY_PATH {
            return "ready".into_response();
        }
        if path == BACK_CHANNEL_LOGOUT_PATH && *request.method() == Method::POST {
            return self.handle_back_channel_logout(request.into_body()).await;
        }
        if let Err(why) = guard::check_request_origin(&self.origin, request.method(), request.headers()) {
            return ProblemPage::new("This request did not come from the portal.", why)
                .page(None, StatusCode::FORBIDDEN);
        }
        if path.starts_with("/ui/static/") {
            let Ok(response) = self.pages.pages.clone().oneshot(request).await;
            return response;
        }
        match path {
            SIGN_IN_PATH => return self.begin_sign_in(request.uri(), request.headers()).await,
            CALLBACK_PATH => return self.handle_callback(request.uri(), request.headers()).await,
            SIGN_OUT_PATH if *request.method() == Method::POST => return self.sign_out(request.headers()).await,
            SIGN_OUT_PATH => return Redirect::to("/ui").into_response(),
            SIGNED_OUT_PATH => {
                let page = ProblemPage {
                    label: "Signed out",
                    ..ProblemPage::new(
                        "You are signed out.",
                        "Nothing can be signed from this browser until you sign in again.",
                    )
                };
                return page.with_next("/ui", "Sign in").page(None, StatusCode::OK);
            }
            _ => {}
        }
        let Some(session) = self.sessions.find_by_cookie(request.headers()) else {
            return self.serve_unauthenticated(request).await;
        };
        // Run in a separate task so that the request completes even if the browser disconnects. The provider may
        // already have rotated the refresh token, and any action that has started must reach the audit log.
        let portal = self.clone();
        let visiting = tokio::spawn(async move { portal.serve_user(session, request).await });
        visiting.await.unwrap_or_else(|why| {
            tracing::error!(%why, "request failed");
            internal_error_page()
        })
    }

    /// Serves a signed-in user, after checking that the identity provider still confirms the user.
    async fn serve_user(&self, session: Arc<Session>, request: Request<Body>) -> Response {
        let standing = match self.sessions.resume(&session, request.headers()) {
            true => self.current_roles(&session).await,
            false => Err(RevalidationFailure::SignedOut),
        };
        let admitted = match standing {
            Err(RevalidationFailure::Unanswered) if session.status().at.elapsed() < READ_GRACE_PERIOD => {
                Ok(session.status().roles)
            }
            standing => standing,
        };
        if let Err(why) = admitted
            && *request.method() == Method::POST
        {
            let path = request.uri().path();
            self.audit_refused_form(&session, path, why.cause()).await;
        }
        let roles = match admitted {
            Ok(roles) => roles,
            // The session has ended, so treat the request as unauthenticated. The identity provider usually signs the
            // user back in without prompting.
            Err(RevalidationFailure::SignedOut) => return self.serve_unauthenticated(request).await,
            Err(RevalidationFailure::Removed) if is_fragment_request(&request) => {
                return stop_polling(SIGNED_OUT_NOTICE);
            }
            Err(RevalidationFailure::Removed) => {
                let why = "Your organisation's sign-in service no longer recognises your session. If you should still \
                     have access, sign in again.";
                let page = ProblemPage::new("You have been signed out.", why);
                let response = self.preserve_form_input(page, request, StatusCode::FORBIDDEN).await;
                return with_cookie(response, clear_session_cookie());
            }
            Err(RevalidationFailure::Unanswered) => {
                return provider_unavailable_page(web_ui::long_texts(request, MAX_RESTORED_FORM_BYTES).await);
            }
        };
        let notice = match standing {
            Err(_) => Some(
                "Your organisation's sign-in service is not responding. You can still view pages, but you cannot \
                 sign or save anything."
                    .to_owned(),
            ),
            Ok(_) => (!self.record.is_writable().await).then(|| {
                "Signing is disabled because the portal cannot write to its audit log. Contact your \
                 administrator."
                    .to_owned()
            }),
        };
        for one in self.requests.remove_expired() {
            self.report_expiry(&one, "no one responded in time").await;
        }
        UserContext::new(self, session, roles, notice).respond(request).await
    }

    async fn serve_unauthenticated(&self, request: Request<Body>) -> Response {
        if is_fragment_request(&request) {
            return stop_polling(SIGNED_OUT_NOTICE);
        }
        if !matches!(*request.method(), Method::GET | Method::HEAD) {
            let why = "Your session has expired, so nothing was saved or signed. Sign in and try again.";
            let page = ProblemPage::new("You are signed out.", why);
            return self.preserve_form_input(page, request, StatusCode::UNAUTHORIZED).await;
        }
        let to = request.uri().path_and_query().map_or("/ui", |to| to.as_str());
        Redirect::to(&sign_in_url(to)).into_response()
    }

    /// Returns a page that links to sign-in and preserves the form's long text fields, both on the page itself and for
    /// restoring after sign-in.
    async fn preserve_form_input(&self, page: ProblemPage<'_>, request: Request<Body>, status: StatusCode) -> Response {
        let form = request.uri().path().to_owned();
        let fields = web_ui::text_fields(request, MAX_RESTORED_FORM_BYTES).await;
        let typed = web_ui::long_texts_of(&fields);
        let kept = match (typed.is_empty(), self.pages.forms.permission_for(&form)) {
            // Save only the kinds of form listed here for restoring after sign-in. Other forms may contain keys or
            // passphrases, so they are never stored.
            (
                false,
                Some(
                    FormPermission::Draft | FormPermission::Votes | FormPermission::Results | FormPermission::Proposals,
                ),
            ) => {
                let fields = fields.into_iter().filter(|(name, _)| name != "form_token").collect();
                self.saved_forms.save(SavedForm { form, fields, signer: None })
            }
            _ => None,
        };
        let to = kept.as_deref().map_or_else(|| "/ui".to_owned(), sign_in_url);
        let words = if kept.is_some() { "Sign in to continue" } else { "Sign in" };
        let page = ProblemPage { typed, ..page };
        page.with_next(&to, words).page(None, status)
    }
}

pub(crate) fn sign_in_url(to: &str) -> String {
    let query = serde_urlencoded::to_string([("to", to)]).unwrap_or_default();
    format!("{SIGN_IN_PATH}?{query}")
}

/// Returns whether the request is an htmx refresh of a fragment of an open page.
fn is_fragment_request(request: &Request<Body>) -> bool {
    *request.method() == Method::GET && request.headers().contains_key("hx-request")
}
