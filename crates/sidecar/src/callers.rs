//! Decides who can use a port on this machine that needs no credential. The member agent shares these checks.
//!
//! Other websites can send requests from the user's own account through a browser. Those requests are detected by the
//! `Host` (DNS rebinding), `Origin` and `Sec-Fetch-Site` headers.

mod peer_user;

use std::net::IpAddr;

use http::{HeaderMap, Uri, header, uri::Authority};

use crate::CleanRoom;
pub use peer_user::Client;

/// The programs that a sidecar serves (D204).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Callers {
    /// Programs of this process's user, and of root.
    OwnUser,
    /// Every program that can reach the port, but no web page.
    AnyUser,
    /// Everything that can reach the port, because the TEE's measured software decides what runs beside the sidecar.
    Guest,
}

/// The reason for refusing a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    /// The connection belongs to another or an unidentified user.
    #[error("This sidecar serves only the user who started it. For other users' containers, start it with --any-user.")]
    AnotherUser,
    /// The request is addressed to a name that a website could own.
    #[error("The Host header must be localhost or a loopback address.")]
    Host,
    /// A browser sent the request for another website.
    #[error("Cross-site requests from browsers are not accepted (see the Origin and Sec-Fetch-Site headers).")]
    Origin,
}

impl Refusal {
    /// Returns the error code, which accompanies status 403.
    pub fn code(self) -> &'static str {
        match self {
            Self::AnotherUser => "AnotherUser",
            Self::Host => "HostNotAllowed",
            Self::Origin => "OriginNotAllowed",
        }
    }
}

impl Callers {
    /// Returns [`Self::Guest`] if hardware attests the clean room, and otherwise `self`.
    #[must_use]
    pub fn unless_in_tee(self, room: &CleanRoom) -> Self {
        if room.credentials.is_attested { Self::Guest } else { self }
    }

    pub(crate) async fn check(self, client: &Client, uri: &Uri, headers: &HeaderMap) -> Result<(), Refusal> {
        let host = match self {
            Self::Guest => return Ok(()),
            Self::OwnUser if !client.is_own_user().await => return Err(Refusal::AnotherUser),
            Self::OwnUser => own_host(uri, headers)?,
            // Containers address each other by an IP address, or by a name without a domain.
            Self::AnyUser => host_if(uri, headers, |host| ip(host).is_some() || !host.host().contains('.'))?,
        };
        if is_first_party(&host, headers) { Ok(()) } else { Err(Refusal::Origin) }
    }
}

/// Returns the request's host if it is `localhost` or a loopback address. No DNS lookup is performed.
///
/// # Errors
/// Returns [`Refusal::Host`] for any other name, which could be a DNS rebinding attack.
pub fn own_host(uri: &Uri, headers: &HeaderMap) -> Result<Authority, Refusal> {
    host_if(uri, headers, |host| {
        host.host().eq_ignore_ascii_case("localhost") || ip(host).is_some_and(|ip| ip.to_canonical().is_loopback())
    })
}

/// Returns `true` if the request comes from a non-browser program, from direct navigation, or from one of the server's
/// own pages.
pub fn is_first_party(host: &Authority, headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or("?").to_ascii_lowercase());
    let is_same_origin = |origin: String| origin == format!("http://{}", host.as_str().to_ascii_lowercase());
    let is_own_page = |site: String| site == "same-origin" || site == "none";
    text("origin").is_none_or(is_same_origin) && text("sec-fetch-site").is_none_or(is_own_page)
}

fn host_if(uri: &Uri, headers: &HeaderMap, is_allowed: fn(&Authority) -> bool) -> Result<Authority, Refusal> {
    let hosts: Vec<_> = headers.get_all(header::HOST).iter().collect();
    let host = match hosts.as_slice() {
        [host] => host.to_str().ok().and_then(|host| host.parse::<Authority>().ok()),
        _ => None,
    };
    host.filter(|host| is_allowed(host) && uri.authority().is_none_or(is_allowed)).ok_or(Refusal::Host)
}

fn ip(host: &Authority) -> Option<IpAddr> {
    host.host().trim_start_matches('[').trim_end_matches(']').parse().ok()
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        net::{TcpListener, TcpStream},
    };

    use super::*;
    use crate::{Credentials, Link, LocalIdp, Trust};

    fn room(credentials: Credentials) -> CleanRoom {
        let key = crypto::SigningKey::generate(crypto::Curve::P384).unwrap();
        let validity = crypto::issue::Validity { from: 0, days: 1 };
        let service = crypto::issue::self_signed(&key, "service", &[], validity).unwrap();
        CleanRoom::new(Link::new("https://127.0.0.1:1", Trust::Certificate(service), None).unwrap(), credentials)
    }

    fn evidence_file() -> std::path::PathBuf {
        outside_samples::evidence("caci/encryption/attestation.json")
    }

    /// Checks a request on a connection that belongs to nobody on this machine.
    async fn check_stranger(callers: Callers, headers: &[(&'static str, &str)]) -> Result<(), Refusal> {
        let client = Client::new("127.0.0.1:1".parse().unwrap(), "127.0.0.1:2".parse().ok());
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(*name, value.parse().unwrap());
        }
        callers.check(&client, &Uri::from_static("/show"), &map).await
    }

    #[tokio::test]
    async fn d204_other_users_need_the_option_and_web_pages_stay_out() {
        assert_eq!(check_stranger(Callers::OwnUser, &[("host", "localhost")]).await, Err(Refusal::AnotherUser));
        for host in ["localhost:8300", "10.0.0.5:8300", "[fd00::5]", "sidecar:8300"] {
            assert_eq!(check_stranger(Callers::AnyUser, &[("host", host)]).await, Ok(()), "{host}");
        }
        assert_eq!(check_stranger(Callers::AnyUser, &[("host", "rebound.example")]).await, Err(Refusal::Host));
        let from_page = [("host", "localhost"), ("origin", "https://page.example")];
        assert_eq!(check_stranger(Callers::AnyUser, &from_page).await, Err(Refusal::Origin));
        assert_eq!(check_stranger(Callers::Guest, &[("host", "sidecar.example")]).await, Ok(()));
    }

    #[test]
    fn d204_only_a_source_of_fresh_evidence_opens_the_sidecar_to_its_guest() {
        let callers = |credentials| Callers::OwnUser.unless_in_tee(&room(credentials));
        let source = evidence::Canned::read(&evidence_file()).unwrap();
        assert_eq!(callers(Credentials::fresh(source).unwrap()), Callers::Guest);
        assert_eq!(callers(Credentials::canned(&evidence_file()).unwrap()), Callers::OwnUser);
        let issuer = LocalIdp::at("http://127.0.0.1:1").unwrap();
        assert_eq!(callers(Credentials::with_tokens(issuer).unwrap()), Callers::OwnUser);
    }

    #[tokio::test]
    async fn d204_every_path_checks_host_and_origin() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let room = room(Credentials::canned(&evidence_file()).unwrap());
        tokio::spawn(crate::serve(listener, room, Vec::new(), Callers::OwnUser, std::future::pending()));
        let get = async |path: &str, headers: &str| {
            let mut client = TcpStream::connect(address).await.unwrap();
            let request = format!("GET {path} HTTP/1.1\r\n{headers}\r\nconnection: close\r\n\r\n");
            client.write_all(request.as_bytes()).await.unwrap();
            let mut response = String::new();
            client.read_to_string(&mut response).await.unwrap();
            response
        };
        assert!(get("/show", "host: localhost").await.starts_with("HTTP/1.1 200"));
        for path in ["/show", "/metrics", "/data/ada/patients", "/secrets/key", "/absent"] {
            for (headers, code) in [
                ("host: rebound.example", "HostNotAllowed"),
                ("host: localhost\r\norigin: https://page.example", "OriginNotAllowed"),
                ("host: localhost\r\nsec-fetch-site: cross-site", "OriginNotAllowed"),
            ] {
                let response = get(path, headers).await;
                assert!(response.starts_with("HTTP/1.1 403") && response.contains(code), "{path}: {response}");
            }
        }
    }
}
