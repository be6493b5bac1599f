//! Decides which requests may reach the agent, which holds a key and signs without asking for confirmation.
//!
//! Local programs need no token, because existing clients of cgs-client send none. [`sidecar::callers`] detects the
//! requests that other websites send through a browser. Requests from other machines need the token, and so do
//! requests from other users of this machine (D79).

use std::net::IpAddr;

use crypto::{Digest, sha256};
use http::{HeaderMap, Method, Uri, header};
use sidecar::callers::{Refusal, is_first_party, own_host};

use crate::reply::Failure;

/// Alternative header for the agent's token, for requests whose `Authorization` header is meant for the service.
const TOKEN_HEADER: &str = "x-cgs-agent-token";
const FETCH_MODE: &str = "sec-fetch-mode";
const FETCH_DEST: &str = "sec-fetch-dest";

#[derive(Debug, Default)]
pub(crate) struct Guard {
    /// SHA-256 digest of the token. Comparing digests prevents timing from revealing how much of a guess is correct.
    token: Option<Digest>,
    is_for_all: bool,
    is_for_pages: bool,
    is_for_any_user: bool,
}

/// The other end of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    /// A program on this machine that is trusted with the agent's key.
    Local,
    /// A local program of another or an unidentified user.
    OtherUser,
    Remote,
}

impl From<IpAddr> for Peer {
    fn from(ip: IpAddr) -> Self {
        if ip.to_canonical().is_loopback() { Self::Local } else { Self::Remote }
    }
}

/// Where an accepted web UI request came from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Origin {
    /// A program that presented the agent's token.
    Token,
    /// Direct navigation by the user, or one of the agent's own pages.
    Own,
    /// A link that the user followed from another site or program.
    Link,
}

impl Guard {
    pub(crate) fn with_token(self, token: &str) -> Self {
        Self { token: Some(sha256(token.as_bytes())), ..self }
    }

    /// Requires the token for requests from this machine as well.
    pub(crate) fn requiring_token_of_all(self) -> Self {
        Self { is_for_all: true, ..self }
    }

    /// Accepts only web UI requests, and only from signed-in browsers that run as the same OS user as this process.
    pub(crate) fn for_pages_only(self) -> Self {
        Self { is_for_pages: true, ..self }
    }

    /// Also accepts connections from other or unidentified OS users.
    pub(crate) fn for_any_user(self) -> Self {
        Self { is_for_any_user: true, ..self }
    }

    pub(crate) fn has_token(&self) -> bool {
        self.token.is_some()
    }

    /// Returns `true` if the agent serves only the web UI. A person then uses it interactively and confirms service
    /// restarts there, so the agent signs nothing automatically.
    pub(crate) fn is_for_own_user(&self) -> bool {
        self.is_for_pages
    }

    /// Returns `true` if connections from other users of this machine are rejected.
    pub(crate) fn refuses_other_users(&self) -> bool {
        self.is_for_pages && !self.is_for_any_user
    }

    /// Returns `true` if web UI requests must carry the cookie of a signed-in browser.
    pub(crate) fn needs_known_browser(&self) -> bool {
        self.is_for_all || self.is_for_pages
    }

    /// Checks whether an API request is allowed.
    ///
    /// # Errors
    /// Returns 401 if a required token is missing, and 403 if the request could have come from another website.
    pub(crate) fn check(&self, peer: Peer, uri: &Uri, headers: &HeaderMap) -> Result<(), Failure> {
        if self.is_authenticated(headers) {
            return Ok(());
        }
        if self.is_for_pages {
            let message = "This agent serves only the web UI. To use the API, run `cgs agent serve`.";
            return Err(Failure::new(403, "PagesOnly", message));
        }
        if self.is_for_all {
            return Err(token_missing());
        }
        require_local(peer)?;
        let host = own_host(uri, headers)?;
        if is_first_party(&host, headers) { Ok(()) } else { Err(Refusal::Origin.into()) }
    }

    /// Checks whether a web UI request is allowed, without checking its cookie. Other sites may only link to a page.
    ///
    /// # Errors
    /// See [`Self::check`].
    pub(crate) fn check_page(
        &self,
        peer: Peer,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> Result<Origin, Failure> {
        if self.is_authenticated(headers) {
            return Ok(Origin::Token);
        }
        // A cookie is not enough for another user, because browsers also send it to that user's ports.
        require_local(peer)?;
        let host = own_host(uri, headers)?;
        if is_first_party(&host, headers) {
            return Ok(Origin::Own);
        }
        let is = |name: &str, expected: &str| headers.get(name).is_some_and(|value| value == expected);
        let is_link = *method == Method::GET
            && !headers.contains_key(header::ORIGIN)
            && is(FETCH_MODE, "navigate")
            && is(FETCH_DEST, "document");
        if is_link { Ok(Origin::Link) } else { Err(Refusal::Origin.into()) }
    }

    fn is_authenticated(&self, headers: &HeaderMap) -> bool {
        let Some(expected) = &self.token else { return false };
        let bearer = headers.get(header::AUTHORIZATION).and_then(|value| value.as_bytes().strip_prefix(b"Bearer "));
        let own = headers.get(TOKEN_HEADER).map(http::HeaderValue::as_bytes);
        [own, bearer].into_iter().flatten().any(|token| sha256(token) == *expected)
    }
}

fn require_local(peer: Peer) -> Result<(), Failure> {
    match peer {
        Peer::Local => Ok(()),
        Peer::Remote => Err(token_missing()),
        Peer::OtherUser => {
            let message = "Other users of this machine must send the token from the agent's --token-file, as \
                Authorization: Bearer TOKEN.";
            Err(Failure::new(401, "AgentTokenMissing", message))
        }
    }
}

fn token_missing() -> Failure {
    let message = format!(
        "This request requires the agent's token. Send it as Authorization: Bearer TOKEN or in the {TOKEN_HEADER} \
         header."
    );
    Failure::new(401, "AgentTokenMissing", message)
}

impl From<Refusal> for Failure {
    fn from(why: Refusal) -> Self {
        Self::new(403, why.code(), why.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOKEN: &str = "0123456789abcdef";

    fn check_with(guard: &Guard, peer: &str, headers: &[(&str, &str)]) -> Result<(), String> {
        let headers = headers.iter().map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        let headers = headers.fold(HeaderMap::new(), |mut all, (name, value): (http::HeaderName, _)| {
            all.append(name, value);
            all
        });
        guard
            .check(peer.parse::<IpAddr>().unwrap().into(), &"/show".parse().unwrap(), &headers)
            .map_err(|why| why.code().unwrap())
    }

    fn check(headers: &[(&str, &str)]) -> Result<(), String> {
        check_with(&Guard::default(), "127.0.0.1", headers)
    }

    #[test]
    fn local_programs_need_no_token() {
        for host in ["localhost:8290", "LOCALHOST", "127.0.0.1:8290", "127.9.9.9", "[::1]:8290"] {
            assert_eq!(check(&[("host", host)]), Ok(()), "{host}");
        }
        assert_eq!(check_with(&Guard::default(), "::ffff:127.0.0.1", &[("host", "localhost")]), Ok(()));
    }

    #[test]
    fn other_users_need_token() {
        let guard = Guard::default().with_token(TOKEN);
        let check = |token: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, "localhost".parse().unwrap());
            headers.insert(TOKEN_HEADER, token.parse().unwrap());
            let checked = guard.check(Peer::OtherUser, &Uri::from_static("/show"), &headers);
            checked.map_err(|why| why.code().unwrap())
        };
        assert_eq!(check("wrong"), Err("AgentTokenMissing".to_owned()));
        assert_eq!(check(TOKEN), Ok(()));
    }

    #[test]
    fn foreign_host_header_is_rejected() {
        let refused = Err("HostNotAllowed".to_owned());
        for host in ["evil.example", "localhost.evil.example:8290", "10.0.0.1", "[::2]", "a@b", ""] {
            assert_eq!(check(&[("host", host)]), refused, "{host}");
        }
        assert_eq!(check(&[]), refused);
        assert_eq!(check(&[("host", "localhost"), ("host", "localhost")]), refused);
        let guard = Guard::default();
        let headers = HeaderMap::from_iter([(header::HOST, "localhost".parse().unwrap())]);
        let uri = "http://evil.example/show".parse().unwrap();
        assert_eq!(guard.check(Peer::Local, &uri, &headers).unwrap_err().status(), 403);
    }

    #[test]
    fn cross_site_requests_are_rejected() {
        let with = |name, value| check(&[("host", "localhost:8290"), (name, value)]);
        for origin in
            ["https://evil.example", "null", "http://localhost:3000", "http://localhost", "https://localhost:8290"]
        {
            assert_eq!(with("origin", origin), Err("OriginNotAllowed".to_owned()), "{origin}");
        }
        for site in ["cross-site", "same-site", "other"] {
            assert_eq!(with("sec-fetch-site", site), Err("OriginNotAllowed".to_owned()), "{site}");
        }
        assert_eq!(with("origin", "http://localhost:8290"), Ok(()));
        assert_eq!(with("sec-fetch-site", "same-origin"), Ok(()));
        assert_eq!(with("sec-fetch-site", "none"), Ok(()));
    }

    #[test]
    fn other_sites_can_only_link_to_pages() {
        let from = |method: Method, more: &[(&'static str, &str)]| {
            let link = [
                ("host", "localhost:8290"),
                ("sec-fetch-site", "cross-site"),
                ("sec-fetch-mode", "navigate"),
                ("sec-fetch-dest", "document"),
            ];
            let mut headers = HeaderMap::new();
            for (name, value) in link.iter().chain(more) {
                headers.insert(*name, value.parse().unwrap());
            }
            let uri = "/ui/proposals/1".parse().unwrap();
            Guard::default().check_page(Peer::Local, &method, &uri, &headers).map_err(|why| why.status())
        };
        assert_eq!(from(Method::GET, &[]), Ok(Origin::Link));
        assert_eq!(from(Method::GET, &[("sec-fetch-site", "same-site")]), Ok(Origin::Link), "another port");
        assert_eq!(from(Method::GET, &[("sec-fetch-site", "same-origin")]), Ok(Origin::Own));
        assert_eq!(from(Method::POST, &[]), Err(403));
        for other in [
            ("sec-fetch-mode", "no-cors"),
            ("sec-fetch-dest", "iframe"),
            ("origin", "null"),
            ("origin", "https://evil.example"),
            ("host", "evil.example"),
        ] {
            assert_eq!(from(Method::GET, &[other]), Err(403), "{other:?}");
        }
    }

    #[test]
    fn pages_only_agent_rejects_api_requests() {
        let guard = Guard::default().for_pages_only();
        assert_eq!(check_with(&guard, "127.0.0.1", &[("host", "localhost")]), Err("PagesOnly".to_owned()));
        assert!(guard.needs_known_browser() && guard.is_for_own_user());
        assert!(!Guard::default().needs_known_browser());
    }

    #[test]
    fn remote_requests_require_token() {
        let refused = Err("AgentTokenMissing".to_owned());
        let guard = Guard::default().with_token(TOKEN);
        let bearer = format!("Bearer {TOKEN}");
        for (headers, expected) in [
            (vec![("host", "localhost")], &refused),
            (vec![("host", "agent"), ("authorization", "Bearer 0123456789abcdeX")], &refused),
            (vec![("host", "agent"), ("authorization", TOKEN)], &refused),
            (vec![("host", "agent"), ("authorization", &bearer)], &Ok(())),
            (vec![("host", "agent"), ("authorization", "Bearer of.the.user"), (TOKEN_HEADER, TOKEN)], &Ok(())),
        ] {
            assert_eq!(check_with(&guard, "10.0.0.2", &headers), *expected, "{headers:?}");
        }
        assert_eq!(check_with(&Guard::default(), "10.0.0.2", &[("host", "localhost")]), refused);
        let for_all = Guard::default().with_token(TOKEN).requiring_token_of_all();
        assert_eq!(check_with(&for_all, "127.0.0.1", &[("host", "localhost")]), refused);
        assert_eq!(check_with(&for_all, "127.0.0.1", &[("authorization", &bearer)]), Ok(()));
    }
}
