//! Connections to the addresses in a grant.
//!
//! A data owner chooses these addresses, but the connection starts inside the clean room. The rules here stop an owner
//! from reaching the clean room's own ports or its host's metadata service, and stop the host from impersonating the
//! owner's servers.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::Arc,
    time::Duration,
};

use reqwest::{
    Client,
    dns::{Addrs, Name, Resolve, Resolving},
    redirect::Policy,
};
use rustls::RootCertStore;

use crate::{Endpoint, OwnerError, Result};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time to wait for more bytes of a response.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_REDIRECTS: usize = 5;
/// The address of the `skr` container in Azure's container groups.
const DEFAULT_SKR_URL: &str = "http://localhost:8284";

/// The cloud metadata services that are not on link-local addresses: Azure's WireServer, Alibaba Cloud, and AWS and
/// Google Cloud over IPv6.
const METADATA_SERVICES: [IpAddr; 4] = [
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
];

/// The rules for connecting to an owner's servers from this machine.
#[derive(Debug, Clone)]
pub struct Network {
    allows_loopback: bool,
    skr_url: String,
    read_timeout: Duration,
}

impl Network {
    /// Returns the rules for a clean room. Loopback addresses must be allowed only if its evidence does not come from
    /// real hardware.
    pub fn for_clean_room(allows_loopback: bool) -> Self {
        Self { allows_loopback, skr_url: DEFAULT_SKR_URL.to_owned(), read_timeout: READ_TIMEOUT }
    }

    /// Returns the rules for the owner's own machine. They trust the same roots as a clean room, so that the owner
    /// notices a missing CA before a clean room does.
    pub fn for_owner() -> Self {
        Self::for_clean_room(true)
    }

    /// Sets the port of the `skr` container that runs next to the sidecar.
    #[must_use]
    pub fn with_skr_port(self, port: u16) -> Self {
        Self { skr_url: format!("http://localhost:{port}"), ..self }
    }

    /// Sets the maximum time to wait for a response's headers, and then for more bytes of its body.
    pub(crate) fn with_read_timeout(self, read_timeout: Duration) -> Self {
        Self { read_timeout, ..self }
    }

    /// Returns the URL of the `skr` container, which the clean room's configuration sets and a grant cannot change.
    pub fn skr_url(&self) -> &str {
        &self.skr_url
    }

    /// Returns an HTTP client for the `skr` container. It uses no proxy, because the response contains a private key.
    pub(crate) fn skr_client() -> Result<Client> {
        let failed = |why: String| OwnerError::invalid(why, "Check the machine's TLS settings.");
        // `skr` does not use TLS, but a client cannot be built without a TLS configuration.
        let tls = net::tls::trusting_only(RootCertStore::empty()).map_err(|why| failed(why.to_string()))?;
        net::http::builder(tls).no_proxy().build().map_err(|why| failed(why.to_string()))
    }

    /// Returns an HTTP client that must be used only for `endpoint`'s server. It follows redirects only within that
    /// origin, and returns any other redirect as the response. It limits the time between bytes, but not a request's
    /// total time.
    ///
    /// # Errors
    /// Fails if the endpoint's host is an IP address that is not allowed. A host name is checked whenever it is
    /// resolved.
    pub fn client(&self, endpoint: &Endpoint) -> Result<Client> {
        let host = host_of(endpoint);
        if let Ok(address) = host.parse() {
            check_address(address, self.allows_loopback).map_err(|why| not_allowed(endpoint, &why))?;
        }
        let failed = |why: String| OwnerError::invalid(why, "Check the machine's TLS and proxy settings.");
        let tls = net::tls::trusting_only(endpoint.roots()?).map_err(|why| failed(why.to_string()))?;
        let origin = endpoint.url().origin();
        let redirects = Policy::custom(move |attempt| {
            if attempt.url().origin() == origin && attempt.previous().len() <= MAX_REDIRECTS {
                attempt.follow()
            } else {
                attempt.stop()
            }
        });
        let resolver = CheckedResolver { host: host.to_owned(), allows_loopback: self.allows_loopback };
        net::http::builder(tls)
            .https_only(true)
            .redirect(redirects)
            .dns_resolver(Arc::new(resolver))
            .connect_timeout(CONNECT_TIMEOUT)
            .read_timeout(self.read_timeout)
            .build()
            .map_err(|why| failed(why.to_string()))
    }

    /// Checks an endpoint that another program in the clean room will connect to. A name that cannot be resolved here
    /// passes, because that program may use a proxy.
    ///
    /// # Errors
    /// Fails if the endpoint's host is, or resolves to, an address that is not allowed.
    pub async fn check(&self, endpoint: &Endpoint) -> Result<()> {
        let found = tokio::time::timeout(CONNECT_TIMEOUT, tokio::net::lookup_host((host_of(endpoint), 0))).await;
        let mut addresses = found.ok().and_then(std::io::Result::ok).into_iter().flatten();
        addresses
            .try_for_each(|address| check_address(address.ip(), self.allows_loopback))
            .map_err(|why| not_allowed(endpoint, &why))
    }
}

/// Returns the endpoint's host name or IP address, without the brackets of an IPv6 address.
fn host_of(endpoint: &Endpoint) -> &str {
    endpoint.url().host_str().unwrap_or_default().trim_matches(['[', ']'])
}

fn not_allowed(endpoint: &Endpoint, why: &RefusedAddress) -> OwnerError {
    OwnerError::invalid(
        format!("{endpoint} is not allowed: {why}"),
        "Use an address at which other machines can reach the server.",
    )
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RefusedAddress {
    #[error("{0} is a link-local or metadata address")]
    LinkLocal(IpAddr),
    #[error("{0} is a loopback address, which a clean room in a TEE never connects to for a grant")]
    Loopback(IpAddr),
}

fn check_address(address: IpAddr, allows_loopback: bool) -> Result<(), RefusedAddress> {
    let address = address.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    if is_link_local || METADATA_SERVICES.contains(&address) {
        return Err(RefusedAddress::LinkLocal(address));
    }
    // Linux connects to the unspecified address as it does to loopback.
    if !allows_loopback && (address.is_loopback() || address.is_unspecified()) {
        return Err(RefusedAddress::Loopback(address));
    }
    Ok(())
}

/// Checks the addresses of an endpoint's host at each connection, so that changing its DNS record evades nothing.
struct CheckedResolver {
    /// The endpoint's host. The only other name that a client resolves is the proxy's, which the owner does not choose.
    host: String,
    allows_loopback: bool,
}

impl Resolve for CheckedResolver {
    fn resolve(&self, name: Name) -> Resolving {
        let is_endpoint = name.as_str().eq_ignore_ascii_case(&self.host);
        let allows_loopback = self.allows_loopback;
        Box::pin(async move {
            let addresses: Vec<_> = tokio::net::lookup_host((name.as_str(), 0)).await?.collect();
            for address in addresses.iter().filter(|_| is_endpoint) {
                check_address(address.ip(), allows_loopback)?;
            }
            Ok(Box::new(addresses.into_iter()) as Addrs)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(url: &str, allows_loopback: bool) -> Result<Client> {
        Network::for_clean_room(allows_loopback).client(&Endpoint::new(url, None).unwrap())
    }

    #[test]
    fn link_local_and_metadata_addresses_are_refused_in_every_spelling() {
        for host in [
            "169.254.169.254",
            "2852039166",
            "0xa9.0xfe.0xa9.0xfe",
            "[::ffff:169.254.169.254]",
            "[fe80::1]",
            "[fd00:ec2::254]",
            "168.63.129.16",
        ] {
            assert!(client(&format!("https://{host}"), true).is_err(), "{host}");
        }
        assert!(client("https://192.0.2.1", false).is_ok());
    }

    #[test]
    fn loopback_addresses_are_refused_with_hardware_evidence() {
        for host in ["127.0.0.1", "127.9", "0.0.0.0", "[::1]", "[::]", "[::ffff:127.0.0.1]"] {
            let url = format!("https://{host}:8300");
            assert!(client(&url, false).is_err() && client(&url, true).is_ok(), "{host}");
        }
    }

    #[tokio::test]
    async fn a_name_is_checked_when_it_is_resolved() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://localhost:{}", listener.local_addr().unwrap().port());
        let refused = client(&url, false).unwrap().get(&url).send().await.unwrap_err();
        assert!(net::http::root_cause(&refused).contains("loopback address"), "{refused:?}");
        let endpoint = Endpoint::new(&url, None).unwrap();
        assert!(Network::for_clean_room(false).check(&endpoint).await.is_err());
        assert!(Network::for_owner().check(&endpoint).await.is_ok());
    }
}
