//! Restricts the addresses that may be fetched, to prevent server-side request forgery.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// Identifies who chose a URL's host, which determines the IP addresses that it may resolve to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HostOrigin {
    /// The host is the issuer's own, which the members approved by vote.
    ByMembers,
    /// The issuer specified the host in its discovery document.
    ByIssuer,
}

/// Filters a host's resolved addresses down to the addresses that the node may connect to.
///
/// # Errors
/// Fails if no address is allowed.
pub(super) fn allowed_addresses(
    host: &str,
    chosen: HostOrigin,
    addresses: impl Iterator<Item = SocketAddr>,
) -> Result<Vec<SocketAddr>, String> {
    let (good, bad): (Vec<_>, Vec<_>) = addresses.partition(|address| is_allowed(host, chosen, address.ip()));
    match (good.is_empty(), bad.first()) {
        (false, _) => Ok(good),
        (true, Some(bad)) => {
            Err(format!("{host} resolves to {}, and fetching keys from that address is not allowed", bad.ip()))
        }
        (true, None) => Err(format!("{host} does not resolve to any address")),
    }
}

fn is_allowed(host: &str, chosen: HostOrigin, address: IpAddr) -> bool {
    let by_members = chosen == HostOrigin::ByMembers;
    match address.to_canonical() {
        address if address.is_unspecified() || address.is_multicast() || is_link_local(address) => false,
        address if address.is_loopback() => by_members && is_explicit_loopback(host),
        address => by_members || !is_private(address),
    }
}

/// Returns whether an address is link-local (as cloud metadata services are), broadcast or in 0.0.0.0/8.
fn is_link_local(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast() || address.octets()[0] == 0,
        IpAddr::V6(address) => address.is_unicast_link_local(),
    }
}

/// Returns whether an address is in a private network.
fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => address.is_private() || is_shared(address),
        IpAddr::V6(address) => address.is_unique_local(),
    }
}

/// Returns whether an address is in the shared address space 100.64.0.0/10 (RFC 6598).
fn is_shared(address: Ipv4Addr) -> bool {
    matches!(address.octets(), [100, 64..=127, ..])
}

/// Returns whether `host` is literally `localhost` or a loopback IP address.
fn is_explicit_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn may_connect(host: &str, chosen: HostOrigin, address: &str) -> bool {
        let address = SocketAddr::new(address.parse().unwrap(), 443);
        allowed_addresses(host, chosen, std::iter::once(address)).is_ok()
    }

    #[test]
    fn issuer_cannot_choose_internal_addresses() {
        for address in ["127.0.0.1", "10.0.0.1", "192.168.1.1", "100.64.0.1", "fd00:ec2::254", "::1", "::ffff:10.0.0.1"]
        {
            assert!(!may_connect("keys.example.net", HostOrigin::ByIssuer, address), "{address}");
        }
        assert!(!may_connect("localhost", HostOrigin::ByIssuer, "127.0.0.1"));
        for address in ["203.0.113.7", "2001:db8::1", "100.128.0.1"] {
            assert!(may_connect("keys.example.net", HostOrigin::ByIssuer, address), "{address}");
        }
    }

    #[test]
    fn members_can_choose_private_networks_but_not_metadata_services() {
        for address in ["10.0.0.1", "fd12::1", "203.0.113.7"] {
            assert!(may_connect("idp.example.com", HostOrigin::ByMembers, address), "{address}");
        }
        for address in ["169.254.169.254", "::ffff:169.254.169.254", "fe80::1", "0.0.0.0", "::", "224.0.0.1", "0.1.2.3"]
        {
            assert!(!may_connect("idp.example.com", HostOrigin::ByMembers, address), "{address}");
        }
        // DNS must not be able to point an approved host name at this machine. Members who want loopback must specify
        // it explicitly.
        assert!(!may_connect("idp.example.com", HostOrigin::ByMembers, "127.0.0.1"));
        assert!(
            may_connect("localhost", HostOrigin::ByMembers, "127.0.0.1")
                && may_connect("::1", HostOrigin::ByMembers, "::1")
        );
    }

    #[test]
    fn allowed_addresses_are_used_and_rejected_addresses_reported() {
        let addresses = ["10.0.0.1", "203.0.113.7"].map(|ip| SocketAddr::new(ip.parse().unwrap(), 443));
        assert_eq!(allowed_addresses("a", HostOrigin::ByIssuer, addresses.into_iter()).unwrap(), addresses[1..]);
        let why = allowed_addresses("a", HostOrigin::ByIssuer, addresses.into_iter().take(1)).unwrap_err();
        assert_eq!(why, "a resolves to 10.0.0.1, and fetching keys from that address is not allowed");
        assert!(allowed_addresses("a", HostOrigin::ByMembers, std::iter::empty()).is_err());
    }
}
