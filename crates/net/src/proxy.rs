//! Connections through an HTTP proxy, for machines that reach others by one only.
//!
//! The environment variables of curl name the proxy and its exceptions ([`settings`]). A [`Route`] is the way to one URL: it
//! configures the HTTP client, and explains its errors. Behind a proxy, TLS still ends at the server of the URL: the proxy
//! carries the bytes of a tunnel (`CONNECT`).

mod connect;
mod settings;

use std::{
    error::Error,
    fmt,
    time::{Duration, SystemTime},
};

use crypto::Zeroizing;
use reqwest::{
    ClientBuilder,
    header::{DATE, HeaderMap, RETRY_AFTER},
    redirect::Policy,
};

use connect::Tunnel;
pub use connect::tls_for_public_servers;
pub use settings::direct_on_this_machine;
use settings::{Target, proxy_for};

/// Returns the builder from which every HTTP client starts. It follows no redirects, and it sends no `Referer` header if the
/// caller enables them: that header would pass the previous URL, including any token in its query, to another server.
pub fn client_builder() -> ClientBuilder {
    ClientBuilder::new().redirect(Policy::none()).referer(false)
}

/// An environment variable that does not name a usable proxy. The text never has its value, which may contain a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{variable} {why}")]
pub struct ProxyError {
    variable: &'static str,
    why: &'static str,
}

/// An HTTP proxy. It is printed without its password.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Proxy {
    /// The environment variable that names it.
    variable: &'static str,
    /// Whether the connection to the proxy itself is encrypted.
    is_tls: bool,
    /// Host name or IP address, without brackets.
    host: String,
    port: u16,
    /// Name and password, as they are sent: `NAME:PASSWORD`.
    credentials: Option<Zeroizing<String>>,
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}", authority(&self.host, self.port))
    }
}

impl fmt::Debug for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// Formats host and port as in a URL.
fn authority(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}

// The way to the server of a URL: directly, through a tunnel, or by a request to the proxy.

/// The way to the server of one URL.
#[derive(Debug)]
pub struct Route {
    target: Option<Target>,
    proxy: Option<Proxy>,
    /// The tunnel to the server; `None` for requests that the proxy itself answers, which are those to http URLs.
    tunnel: Option<Tunnel>,
}

impl Route {
    /// Chooses the way to the server of a URL, without connecting.
    ///
    /// # Errors
    /// [`ProxyError`] for a variable that names no usable proxy.
    pub fn to(url: &str) -> Result<Self, ProxyError> {
        Self::choose(url, false)
    }

    /// As [`Self::to`], but directly for loopback addresses, whatever the variables say.
    ///
    /// # Errors
    /// As [`Self::to`].
    pub fn to_other_machine(url: &str) -> Result<Self, ProxyError> {
        Self::choose(url, true)
    }

    fn choose(url: &str, is_direct_here: bool) -> Result<Self, ProxyError> {
        let target = Target::parse(url);
        let proxy = target
            .as_ref()
            .map(|target| proxy_for(target, is_direct_here))
            .transpose()?
            .flatten();
        let needs_tunnel = |proxy: &Proxy, target: &Target| target.is_https || proxy.is_tls;
        let tunnel = match (&proxy, &target) {
            (Some(proxy), Some(target)) if needs_tunnel(proxy, target) => {
                let why = "cannot be used, because a local socket for the tunnel could not be opened";
                let opened = Tunnel::open(proxy.clone(), target.clone());
                Some(opened.map_err(|_| ProxyError {
                    variable: proxy.variable,
                    why,
                })?)
            }
            _ => None,
        };
        Ok(Self { target, proxy, tunnel })
    }

    /// Returns whether connections go through a proxy.
    #[must_use]
    pub fn has_proxy(&self) -> bool {
        self.proxy.is_some()
    }

    /// Has an HTTP client take this way, and no other one. The client is for the server of the URL only.
    pub fn configure(&self, client: ClientBuilder) -> ClientBuilder {
        let client = client.no_proxy();
        if let Some(tunnel) = &self.tunnel {
            return client.unix_socket(tunnel.socket());
        }
        match self.proxy.as_ref().and_then(Proxy::for_plain_requests) {
            Some(proxy) => client.proxy(proxy),
            None => client,
        }
    }

    /// Completes the reason of a failed connection: with what the proxy has said, or else its name.
    #[must_use]
    pub fn explain(&self, why: String) -> String {
        let Some(proxy) = &self.proxy else { return why };
        let said = self.tunnel.as_ref().and_then(Tunnel::problem);
        said.unwrap_or_else(|| format!("{why} (through the proxy {proxy})"))
    }

    /// Returns whether the server accepts a connection now.
    pub async fn accepts_connections(&self) -> bool {
        let Some(Target { host, port, .. }) = &self.target else {
            return false;
        };
        match &self.proxy {
            Some(proxy) => proxy.connect(host, *port).await.is_ok(),
            None => crate::dial::connect(authority(host, *port)).await.is_ok(),
        }
    }
}

/// Returns the innermost cause of a failed connection or request, which is the specific one: the outer ones repeat the URL.
#[must_use]
pub fn root_cause(error: &dyn Error) -> String {
    let mut cause = error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    cause.to_string()
}

/// Returns how long a server asks its clients to wait: `Retry-After`, which is a number of seconds or a date (RFC 9110 section
/// 10.2.3). A date counts from that of the response, so that the clocks of both machines may differ.
#[must_use]
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name| Some(headers.get(name)?.to_str().ok()?.trim());
    let asked = text(RETRY_AFTER)?;
    if let Ok(seconds) = asked.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = |text| httpdate::parse_http_date(text).ok();
    let end = date(asked)?;
    let now = text(DATE).and_then(date).unwrap_or_else(SystemTime::now);
    Some(end.duration_since(now).unwrap_or_default())
}

/// Returns the setting for an HTTP client that is used for several servers. The client verifies a proxy as it verifies them. A
/// variable that names no usable proxy is ignored.
#[must_use]
pub fn for_any_server() -> reqwest::Proxy {
    reqwest::Proxy::custom(|url| {
        let proxy = proxy_for(&Target::parse(url.as_str())?, true).ok().flatten()?;
        let mut address = reqwest::Url::parse(&proxy.to_string()).ok()?;
        if let Some((name, password)) = proxy.credentials.as_ref().and_then(|text| text.split_once(':')) {
            address.set_username(name).ok()?;
            address.set_password(Some(password)).ok()?;
        }
        Some(address)
    })
}

impl Proxy {
    /// Returns the proxy for requests that it answers itself, as those to http URLs.
    fn for_plain_requests(&self) -> Option<reqwest::Proxy> {
        let proxy = reqwest::Proxy::http(self.to_string()).ok()?;
        let Some(credentials) = &self.credentials else {
            return Some(proxy);
        };
        let (name, password) = credentials.split_once(':')?;
        Some(proxy.basic_auth(name, password))
    }
}
