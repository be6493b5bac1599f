//! Tracks which browsers may use an agent's web UI. Each browser opens a one-time login link, and is then recognised by
//! a cookie.
//!
//! Browsers send a cookie to every port of a host, including ports that belong to other users of the machine. A cookie
//! alone therefore grants access only to the web UI, and only to the OS user who runs the agent
//! ([`crate::control_socket`]).

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, Response, StatusCode, Uri, header},
    response::{Html, IntoResponse as _},
};
use crypto::{Digest, Zeroizing, random_bytes, sha256};
use parking_lot::Mutex;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

/// Path of one-time login links. A browser that arrives from another site, and therefore without its `SameSite=Strict`
/// cookie, is also redirected through this path so that it sends the cookie.
pub(crate) const OPEN_PATH: &str = "/ui/open";
/// Maximum number of unused login links. A further link evicts the oldest.
const MAX_LOGIN_LINKS: usize = 16;
/// Time after which an unused login link expires.
const MAX_LOGIN_LINK_AGE: Duration = Duration::from_secs(24 * 3600);
/// Maximum number of signed-in browsers.
const MAX_BROWSERS: usize = 64;

#[derive(Debug)]
pub(crate) struct Browsers {
    /// The agent's port. It is part of the cookie name, because a browser sends the same cookies to all agents on one
    /// machine.
    port: u16,
    state: Mutex<BrowserState>,
}

#[derive(Debug, Default)]
struct BrowserState {
    addresses: VecDeque<(Digest, Instant)>,
    browsers: VecDeque<Digest>,
}

impl Browsers {
    pub(crate) fn new(port: u16) -> Self {
        Self { port, state: Mutex::default() }
    }

    /// Creates a one-time login link that signs in a single browser.
    ///
    /// # Errors
    /// Fails if the system's random number generator fails.
    pub(crate) fn new_login_link(&self) -> crypto::Result<Zeroizing<String>> {
        let key = secret()?;
        let mut state = self.state.lock();
        if state.addresses.len() >= MAX_LOGIN_LINKS {
            state.addresses.pop_front();
        }
        state.addresses.push_back((sha256(key.as_bytes()), Instant::now()));
        // Avoid `localhost`, which can resolve to ::1, where another user may be listening.
        Ok(Zeroizing::new(format!("http://127.0.0.1:{}{OPEN_PATH}?key={}", self.port, *key)))
    }

    /// Returns `true` if the request carries the cookie of a signed-in browser.
    pub(crate) fn is_signed_in(&self, headers: &HeaderMap) -> bool {
        let name = format!("{}=", self.cookie_name());
        let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut values =
            cookies.flat_map(|cookies| cookies.split(';')).filter_map(|cookie| cookie.trim().strip_prefix(&name));
        values.any(|value| self.state.lock().browsers.contains(&sha256(value.as_bytes())))
    }

    fn cookie_name(&self) -> String {
        format!("cgs-{}", self.port)
    }

    /// Handles a one-time login link (the `key` parameter), or the same-site retry after a cross-site link (the `to`
    /// parameter). Returns `None` if the login link is invalid, has expired or was already used.
    ///
    /// # Errors
    /// Fails if the system's random number generator fails.
    pub(crate) fn open(&self, headers: &HeaderMap, query: &str) -> crypto::Result<Option<Response<Body>>> {
        let field = |name: &str| query.split('&').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
        let target = field("to").and_then(|to| percent_decode_str(to).decode_utf8().ok());
        let target = target.as_deref().filter(|to| is_page(to)).and_then(|to| HeaderValue::from_str(to).ok());
        let target = target.unwrap_or(HeaderValue::from_static("/ui"));
        if self.is_signed_in(headers) {
            return Ok(Some(see_other(target)));
        }
        if !field("key").is_some_and(|key| self.take(key)) {
            return Ok(None);
        }
        let secret = secret()?;
        let mut state = self.state.lock();
        if state.browsers.len() >= MAX_BROWSERS {
            state.browsers.pop_front();
        }
        state.browsers.push_back(sha256(secret.as_bytes()));
        let cookie = format!("{}={}; Path=/; HttpOnly; SameSite=Strict", self.cookie_name(), *secret);
        let mut response = see_other(target);
        if let Ok(mut cookie) = HeaderValue::from_str(&cookie) {
            cookie.set_sensitive(true);
            response.headers_mut().insert(header::SET_COOKIE, cookie);
        }
        Ok(Some(response))
    }

    /// Consumes a login link, and returns whether it was valid.
    fn take(&self, key: &str) -> bool {
        let mut state = self.state.lock();
        let digest = sha256(key.as_bytes());
        let found = state.addresses.iter().position(|(address, _)| *address == digest);
        let taken = found.and_then(|at| state.addresses.remove(at));
        taken.is_some_and(|(_, since)| since.elapsed() < MAX_LOGIN_LINK_AGE)
    }
}

fn secret() -> crypto::Result<Zeroizing<String>> {
    Ok(Zeroizing::new(hex::encode(random_bytes::<32>()?)))
}

/// Returns `true` if `path` is a path within the web UI, rather than an external URL.
fn is_page(path: &str) -> bool {
    path.strip_prefix("/ui").is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']))
}

fn see_other(target: HeaderValue) -> Response<Body> {
    (StatusCode::SEE_OTHER, [(header::LOCATION, target)]).into_response()
}

/// Returns a page that redirects back to the requested page. A link from another site carries no `SameSite=Strict`
/// cookie, but the second request originates from this site and does carry it.
pub(crate) fn same_site_redirect(uri: &Uri) -> Response<Body> {
    let target = uri.path_and_query().map_or("/ui", |target| target.as_str());
    let address = format!("{OPEN_PATH}?to={}", utf8_percent_encode(target, NON_ALPHANUMERIC));
    let page = format!(
        "<!doctype html><html lang=\"en-GB\"><meta charset=\"utf-8\"><title>One moment</title>\
         <meta http-equiv=\"refresh\" content=\"0; url={address}\"><p><a href=\"{address}\">Continue</a></p></html>"
    );
    let policy = HeaderValue::from_static("default-src 'none'; frame-ancestors 'none'; base-uri 'none'");
    ([(header::CONTENT_SECURITY_POLICY, policy)], Html(page)).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_cookie(cookie: &str) -> HeaderMap {
        HeaderMap::from_iter([(header::COOKIE, cookie.parse().unwrap())])
    }

    fn opened(browsers: &Browsers, headers: &HeaderMap, query: &str) -> Option<Response<Body>> {
        browsers.open(headers, query).unwrap()
    }

    fn header_of(response: &Response<Body>, name: header::HeaderName) -> String {
        response.headers()[name].to_str().unwrap().to_owned()
    }

    #[test]
    fn login_link_signs_in_one_browser() {
        let browsers = Browsers::new(7);
        let address = browsers.new_login_link().unwrap();
        let query = address.strip_prefix("http://127.0.0.1:7/ui/open?").unwrap();
        let response = opened(&browsers, &HeaderMap::new(), query).unwrap();
        assert_eq!(header_of(&response, header::LOCATION), "/ui");
        let cookie = header_of(&response, header::SET_COOKIE);
        assert!(cookie.ends_with("; Path=/; HttpOnly; SameSite=Strict"), "{cookie}");
        let cookie = cookie.split(';').next().unwrap();
        assert!(browsers.is_signed_in(&with_cookie(&format!("other=1; {cookie}"))));
        assert!(opened(&browsers, &HeaderMap::new(), query).is_none(), "a second browser");
        assert!(opened(&browsers, &with_cookie(cookie), query).is_some(), "the same browser again");
        for other in [cookie.replace("cgs-7", "cgs-8"), format!("{cookie}0"), "cgs-7=".into(), String::new()] {
            assert!(!browsers.is_signed_in(&with_cookie(&other)), "{other}");
        }
    }

    #[test]
    fn same_site_retry_redirects_only_to_ui_paths() {
        let browsers = Browsers::new(7);
        let address = browsers.new_login_link().unwrap();
        let response = opened(&browsers, &HeaderMap::new(), address.split('?').nth(1).unwrap()).unwrap();
        let cookie = header_of(&response, header::SET_COOKIE);
        let known = with_cookie(cookie.split(';').next().unwrap());
        let target = |to: &str| {
            let to = utf8_percent_encode(to, NON_ALPHANUMERIC).to_string();
            header_of(&opened(&browsers, &known, &format!("to={to}")).unwrap(), header::LOCATION)
        };
        assert_eq!(target("/ui/contracts?find=a%20b"), "/ui/contracts?find=a%20b");
        for elsewhere in ["//evil.example/ui", "https://evil.example", "/uix", "/show", "/ui\r\nx: y", ""] {
            assert_eq!(target(elsewhere), "/ui", "{elsewhere}");
        }
        assert!(opened(&browsers, &HeaderMap::new(), "to=%2Fui").is_none());
    }

    #[tokio::test]
    async fn same_site_redirect_encodes_requested_url() {
        let response = same_site_redirect(&"/ui/contracts/a%22%3E?b='&url=//evil.example".parse().unwrap());
        let page = axum::body::to_bytes(response.into_body(), 1 << 10).await.unwrap();
        let page = std::str::from_utf8(&page).unwrap();
        let address = "/ui/open?to=%2Fui%2Fcontracts%2Fa%2522%253E%3Fb%3D%27%26url%3D%2F%2Fevil%2Eexample\"";
        assert_eq!(page.matches(address).count(), 2, "{page}");
    }

    #[test]
    fn unused_login_links_are_bounded() {
        let browsers = Browsers::new(7);
        let addresses: Vec<_> = (0..=MAX_LOGIN_LINKS).map(|_| browsers.new_login_link().unwrap()).collect();
        let opens = |address: &str| opened(&browsers, &HeaderMap::new(), address.split('?').nth(1).unwrap()).is_some();
        assert!(!opens(&addresses[0]) && opens(&addresses[1]));
    }
}
