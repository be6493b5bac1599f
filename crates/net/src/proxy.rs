//! HTTP proxy support for machines that can only reach other hosts through a proxy.
//!
//! The proxy and its exceptions are configured with the same environment variables as in curl (see [`settings`]). A
//! [`Route`] describes how to reach one URL: it configures the HTTP client and adds context to its errors. TLS still
//! terminates at the URL's server, because the proxy only relays the bytes of a `CONNECT` tunnel.

mod connect;
mod settings;

use std::fmt;

use crypto::Zeroizing;
use reqwest::ClientBuilder;

use connect::Tunnel;
pub use settings::bypass_proxy_for_loopback;
use settings::{Target, proxy_for};

/// An environment variable does not specify a usable proxy. The error message omits the variable's value, which may
/// contain a password.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{variable} {why}")]
pub struct ProxyError {
    variable: &'static str,
    why: &'static str,
}

/// An HTTP proxy. Its `Display` and `Debug` output omits the password.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("{self}")]
pub(crate) struct Proxy {
    /// The environment variable that specifies this proxy.
    variable: &'static str,
    /// Whether the connection to the proxy itself uses TLS.
    is_tls: bool,
    /// Host name or IP address, without brackets.
    host: String,
    port: u16,
    /// Credentials in the form in which they are sent: `NAME:PASSWORD`.
    credentials: Option<Zeroizing<String>>,
}

impl fmt::Display for Proxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}", authority(&self.host, self.port))
    }
}

/// Formats `host:port` for a URL, with brackets around an IPv6 address.
fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

// A URL's server is reached in one of three ways: directly, through a tunnel, or by sending the request to the proxy.

/// Describes how to reach a URL's server, either directly or through a proxy.
#[derive(Debug)]
pub struct Route {
    target: Option<Target>,
    proxy: Option<Proxy>,
    /// The tunnel to the server. `None` if no tunnel is needed, as for `http` URLs, whose requests are sent to the
    /// proxy itself.
    tunnel: Option<Tunnel>,
}

impl Route {
    /// Selects the route to a URL's server, without connecting.
    ///
    /// # Errors
    /// Returns [`ProxyError`] if the applicable environment variable does not specify a usable proxy.
    pub fn to(url: &str) -> Result<Self, ProxyError> {
        Self::choose(url, false)
    }

    /// Like [`Self::to`], but always connects to loopback addresses directly, regardless of the environment variables.
    ///
    /// # Errors
    /// See [`Self::to`].
    pub fn to_other_machine(url: &str) -> Result<Self, ProxyError> {
        Self::choose(url, true)
    }

    fn choose(url: &str, is_direct_here: bool) -> Result<Self, ProxyError> {
        let target = Target::parse(url);
        let proxy = target.as_ref().map(|target| proxy_for(target, is_direct_here)).transpose()?.flatten();
        let needs_tunnel = |proxy: &Proxy, target: &Target| target.is_https || proxy.is_tls;
        let tunnel = match (&proxy, &target) {
            (Some(proxy), Some(target)) if needs_tunnel(proxy, target) => {
                let why = "cannot be used, because a local socket for the tunnel could not be opened";
                let opened = Tunnel::open(proxy.clone(), target.clone());
                Some(opened.map_err(|_| ProxyError { variable: proxy.variable, why })?)
            }
            _ => None,
        };
        Ok(Self { target, proxy, tunnel })
    }

    pub fn has_proxy(&self) -> bool {
        self.proxy.is_some()
    }

    /// Configures an HTTP client to use only this route. The client must be used only for this route's server.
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

    /// Adds proxy context to a connection error message. Returns the tunnel's error if there is one, and otherwise
    /// appends the proxy's URL to `why`.
    pub fn explain(&self, why: String) -> String {
        let Some(proxy) = &self.proxy else { return why };
        let said = self.tunnel.as_ref().and_then(Tunnel::take_error);
        said.unwrap_or_else(|| format!("{why} (through the proxy {proxy})"))
    }

    /// Returns whether the server currently accepts connections.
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

/// Returns the proxy setting for an HTTP client that talks to several servers. The client verifies the proxy with the
/// same TLS configuration as the servers. An environment variable that does not specify a usable proxy is ignored.
pub(crate) fn for_any_server() -> reqwest::Proxy {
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
    /// Returns the `reqwest` setting for requests that are sent to the proxy without a tunnel, as for `http` URLs.
    fn for_plain_requests(&self) -> Option<reqwest::Proxy> {
        let proxy = reqwest::Proxy::http(self.to_string()).ok()?;
        let Some(credentials) = &self.credentials else {
            return Some(proxy);
        };
        let (name, password) = credentials.split_once(':')?;
        Some(proxy.basic_auth(name, password))
    }
}
