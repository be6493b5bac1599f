//! Sign-in and sign-out through the organisation's identity provider.

use std::time::{Duration, Instant};

use axum::{
    body::{Body, to_bytes},
    response::{IntoResponse as _, Redirect, Response},
};
use http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use tokio::{sync::Semaphore, time::timeout};

use super::{Portal, SIGNED_OUT_PATH, format_groups, provider_unavailable_page, with_cookie};
use crate::{
    audit_log::{AuditEntry, AuditEvent},
    http_client::ProviderError,
    pages::{ProblemPage, ProviderLogoutPage, internal_error_page, render_page},
    pending_approvals::{Fields, field},
    provider::{AuthenticatedUser, Callback, LogoutRequest},
    roles::{Roles, group_warnings},
    session::{Session, clear_session_cookie, has_session_cookie},
};

/// Maximum size of a back-channel logout request from the identity provider.
const MAX_MESSAGE_BYTES: usize = 128 << 10;
/// Maximum number of audit log entries per hour for rejected sign-ins and for sign-outs from unknown sessions.
/// Unauthenticated callers can cause any number of both.
const MAX_AUDITED_REFUSALS: usize = 50;
const HOUR: Duration = Duration::from_secs(3600);
const REVOCATION_TIMEOUT: Duration = Duration::from_secs(20);
/// Limits the number of sessions whose tokens are waiting to be revoked.
static REVOCATION_PERMITS: Semaphore = Semaphore::const_new(1000);

impl Portal {
    /// Starts a sign-in by redirecting the browser to the identity provider.
    pub(crate) async fn begin_sign_in(&self, uri: &Uri, headers: &HeaderMap) -> Response {
        let query: Fields = serde_urlencoded::from_str(uri.query().unwrap_or_default()).unwrap_or_default();
        let to = field(&query, "to").filter(|to| is_portal_path(to)).unwrap_or("/ui").to_owned();
        let (begun, cookie) = match self.sessions.begin_sign_in(to, headers) {
            Ok(begun) => begun,
            Err(why) => {
                tracing::error!(%why, "sign-in is unavailable");
                return internal_error_page();
            }
        };
        match self.provider.authorization_url(&begun).await {
            Ok(address) => with_cookie(Redirect::to(&address).into_response(), cookie),
            Err(why) => {
                tracing::warn!(%why, "sign-in is unavailable");
                match why {
                    ProviderError::Unanswered(_) => provider_unavailable_page(Vec::new()),
                    _ => misconfigured_page(),
                }
            }
        }
    }

    /// Handles the identity provider's callback and creates a session for the user.
    pub(crate) async fn handle_callback(&self, uri: &Uri, headers: &HeaderMap) -> Response {
        let again = |headline: &str, why: &str, status| {
            let page = ProblemPage::new(headline, why).with_next("/ui", "Sign in");
            page.page(None, status)
        };
        let callback: Callback = serde_urlencoded::from_str(uri.query().unwrap_or_default()).unwrap_or_default();
        let state = callback.state.as_deref().unwrap_or_default();
        let Some((begun, to)) = self.sessions.take_sign_in(state, headers) else {
            let why = "The sign-in was already completed, took too long or was started in a different browser. This \
                 can also happen after the portal restarts.";
            let page = ProblemPage::new("This sign-in attempt is no longer valid.", why).with_next("/ui", "Continue");
            return page.page(None, StatusCode::BAD_REQUEST);
        };
        let signed_in = match self.provider.complete_sign_in(callback, begun).await {
            Ok(signed_in) => signed_in,
            Err(ProviderError::Unanswered(why)) => {
                tracing::warn!(%why, "failed to complete a sign-in");
                return provider_unavailable_page(Vec::new());
            }
            Err(ProviderError::Settings(why)) => {
                tracing::error!(%why, "sign-in is unavailable");
                return misconfigured_page();
            }
            Err(ProviderError::Refused(why) | ProviderError::Ended(why)) => {
                tracing::info!(%why, "sign-in was denied");
                let why = format!("Your organisation's sign-in service denied access: {why}.");
                return again("You are not signed in.", &why, StatusCode::FORBIDDEN);
            }
            Err(ProviderError::False(why)) => {
                tracing::warn!(%why, "rejected an invalid sign-in response");
                if self.count_refusal() < MAX_AUDITED_REFUSALS {
                    self.audit(AuditEntry::new(AuditEvent::Refused, None).with_note(why)).await;
                }
                let why =
                    "Your organisation's sign-in service returned an invalid response. Contact your administrator.";
                return again("You are not signed in.", why, StatusCode::FORBIDDEN);
            }
        };
        let roles = Roles::from_claims(&signed_in.claims, &self.config.roles);
        self.log_roles(&signed_in, roles);
        let note = (!roles.read).then(|| self.why_no_role(&signed_in.claims));
        let Ok((session, cookie)) = self.sessions.open(signed_in, roles, headers) else {
            return provider_unavailable_page(Vec::new());
        };
        if !roles.sign {
            self.close_approvals_requested_by(&session.who).await;
        }
        self.audit(AuditEntry { note, ..AuditEntry::new(AuditEvent::SignedIn, Some(&session.who)) }).await;
        with_cookie(Redirect::to(&to).into_response(), cookie)
    }

    /// Logs the user's groups and the roles that they grant.
    fn log_roles(&self, signed_in: &AuthenticatedUser, roles: Roles) {
        let settings = &self.config.roles;
        for doubt in group_warnings(&signed_in.claims, settings) {
            tracing::warn!(person = signed_in.name, "{doubt}");
        }
        let groups = format_groups(&signed_in.claims, settings);
        let Roles { read, draft, sign, keys, ask, .. } = roles;
        tracing::info!(person = signed_in.name, read, draft, sign, keys, ask, groups, "user signed in");
    }

    /// Counts a rejected sign-in and returns the previous count for the current hour.
    fn count_refusal(&self) -> usize {
        let mut refusals = self.refusals.lock();
        if refusals.0.elapsed() >= HOUR {
            *refusals = (Instant::now(), 0);
        }
        refusals.1 += 1;
        refusals.1 - 1
    }

    /// Ends the browser's portal session, then sends the browser to the identity provider to sign out there too. The
    /// provider's session can outlive the portal's, so that step is taken even if the portal's session is unknown.
    pub(crate) async fn sign_out(&self, headers: &HeaderMap) -> Response {
        let session = self.sessions.find_by_cookie(headers);
        if let Some(session) = session.clone() {
            self.sessions.end(&session);
            self.audit(AuditEntry::new(AuditEvent::SignedOut, Some(&session.who))).await;
            let portal = self.clone();
            // Revoke the tokens in the background so that the user does not have to wait.
            tokio::spawn(async move { portal.revoke_tokens(&session).await });
        } else if has_session_cookie(headers) && self.count_refusal() < MAX_AUDITED_REFUSALS {
            let note = "the portal no longer knew the session, for example after a restart";
            self.audit(AuditEntry::new(AuditEvent::SignedOut, None).with_note(note)).await;
        }
        let back = format!("{}{SIGNED_OUT_PATH}", self.origin);
        let id_token = session.as_ref().map(|session| &*session.id_token);
        let response = match self.provider.logout_request(id_token, &back).await {
            Some(leaving) if leaving.is_long => logout_form_page(&leaving),
            leaving => logout_redirect_page(leaving.as_ref()),
        };
        with_cookie(response, clear_session_cookie())
    }

    /// Asks the identity provider to revoke the tokens of an ended session. If revocation fails, the tokens are
    /// discarded and left to expire.
    ///
    /// Some providers respond by ending all of the user's sessions with this portal (RFC 7009 section 2.1 allows this),
    /// so revocation is deferred until the user has signed out of every browser.
    async fn revoke_tokens(&self, session: &Session) {
        let Ok(_waiting) = REVOCATION_PERMITS.try_acquire() else {
            tracing::warn!("too many token revocations are pending; this user's tokens will be left to expire");
            return;
        };
        self.sessions.wait_until_signed_out(&session.who.id).await;
        let revoking = async {
            // Wait for the lock, because an in-flight request may be rotating the tokens.
            let grant = session.grant.lock().await;
            self.provider.revoke(&grant).await
        };
        let why = match timeout(REVOCATION_TIMEOUT, revoking).await {
            Ok(Ok(())) => return,
            Ok(Err(why)) => why.to_string(),
            Err(_) => "the request timed out".to_owned(),
        };
        tracing::warn!(%why, "the identity provider did not revoke the tokens of a user who signed out");
    }

    /// Handles a back-channel logout request by ending the sessions it identifies (OpenID Connect Back-Channel Logout
    /// 1.0, section 2.8).
    pub(crate) async fn handle_back_channel_logout(&self, body: Body) -> Response {
        let json = [(header::CONTENT_TYPE, "application/json")];
        let refused = (StatusCode::BAD_REQUEST, json, r#"{"error":"invalid_request"}"#);
        let Ok(body) = to_bytes(body, MAX_MESSAGE_BYTES).await else {
            return refused.into_response();
        };
        let fields: Fields = serde_urlencoded::from_bytes(&body).unwrap_or_default();
        match self.provider.verify_logout_token(field(&fields, "logout_token").unwrap_or_default()).await {
            Ok(signed_out) => {
                for who in self.sessions.end_signed_out(&signed_out) {
                    self.audit(
                        AuditEntry::new(AuditEvent::SignedOut, Some(&who)).with_note("at the identity provider"),
                    )
                    .await;
                }
                StatusCode::OK.into_response()
            }
            Err(why) => {
                tracing::warn!(%why, "rejected a back-channel logout request");
                refused.into_response()
            }
        }
    }
}

/// Returns a page that redirects to the identity provider's logout endpoint. A page is needed because browsers block a
/// form submission from redirecting to another site.
fn logout_redirect_page(leaving: Option<&LogoutRequest>) -> Response {
    let page =
        |detail| ProblemPage { label: "Signed out", ..ProblemPage::new("You have signed out of the portal.", detail) };
    let Some(to) = leaving.and_then(LogoutRequest::url) else {
        let detail = "The portal could not sign you out of your organisation's sign-in service. Sign out there, or the \
             next person at this browser can sign in as you.";
        return page(detail).page(None, StatusCode::OK);
    };
    let page = page("Next, you will be signed out of your organisation's sign-in service.");
    let mut response = page.with_next(&to, "Continue").page(None, StatusCode::OK);
    if let Ok(refresh) = HeaderValue::from_str(&format!("0; url={to}")) {
        response.headers_mut().insert("refresh", refresh);
    }
    response
}

/// Like [`logout_redirect_page`], but uses a form, for an ID token that is too long for a URL.
fn logout_form_page(leaving: &LogoutRequest) -> Response {
    let mut response = render_page(None, StatusCode::OK, "Signed out", &ProviderLogoutPage { leaving });
    let policy = response.headers().get(header::CONTENT_SECURITY_POLICY);
    let policy = policy.and_then(|policy| policy.to_str().ok()).zip(leaving.origin());
    let policy =
        policy.map(|(policy, origin)| policy.replace("form-action 'self'", &format!("form-action 'self' {origin}")));
    if let Some(policy) = policy.and_then(|policy| HeaderValue::from_str(&policy).ok()) {
        response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, policy);
    }
    response
}

/// Returns the error page shown when a misconfiguration prevents all sign-ins. The server log identifies the faulty
/// setting.
fn misconfigured_page() -> Response {
    let why = "The portal or its registration with your organisation's sign-in service is misconfigured. Contact \
         your administrator, who can find the details in the server log.";
    let page = ProblemPage::new("Sign-in is not set up correctly.", why);
    page.page(None, StatusCode::INTERNAL_SERVER_ERROR)
}

/// Returns whether `to` is the path of a portal page, which makes it safe to redirect to.
fn is_portal_path(to: &str) -> bool {
    let is_below =
        |root: &str| to.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']));
    (is_below("/ui") || is_below("/desk")) && to.bytes().all(|byte| byte.is_ascii_graphic()) && !to.contains('\\')
}

#[cfg(test)]
mod tests {
    use super::is_portal_path;

    #[test]
    fn sign_in_redirects_only_to_portal_pages() {
        for to in ["/ui", "/ui/contracts?find=a", "/desk/record", "/ui/a%2Fb"] {
            assert!(is_portal_path(to), "{to}");
        }
        for to in [
            "",
            "ui",
            "//evil.example",
            "/\\evil.example",
            "/ui\\evil.example",
            "https://evil.example/ui",
            "/uis",
            "/ui.evil.example",
            "/ui\r\nset-cookie: a=b",
            "javascript:alert(1)",
            "/",
        ] {
            assert!(!is_portal_path(to), "{to:?}");
        }
    }
}
