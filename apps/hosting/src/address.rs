//! Network addresses that users enter, and free local ports.

use std::net::{Ipv6Addr, TcpListener};

use tasks::error::Result;

/// Parses `HOST:PORT`. The host is a name or an IP address, with IPv6 addresses in brackets.
pub fn parse_address(text: &str) -> Result<String, String> {
    let valid = text.rsplit_once(':').is_some_and(|(host, port)| is_host(host) && port.parse::<u16>().is_ok());
    if valid {
        Ok(text.to_owned())
    } else {
        Err("expected HOST:PORT, such as 10.0.0.5:8080 or [2001:db8::5]:8080".into())
    }
}

fn is_host(text: &str) -> bool {
    match text.strip_prefix('[') {
        Some(ip) => ip.strip_suffix(']').is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok()),
        None => {
            !text.is_empty() && !text.contains(|c: char| ":/@[]".contains(c) || c.is_whitespace() || c.is_control())
        }
    }
}

/// Lowest port to choose, which is above the ports of well-known services.
const MIN_PORT: u16 = 10_000;

/// Number of attempts to find a free port below the ephemeral port range.
const MAX_ATTEMPTS: usize = 50;

/// Returns a free port, preferably below the ephemeral range. A client that polls an ephemeral port before the server
/// listens could connect to itself and take the port.
pub fn free_port() -> Result<u16> {
    let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    let range = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let first_outgoing = range.split_whitespace().next().and_then(|first| first.parse::<u16>().ok());
    let count = first_outgoing.unwrap_or_default().saturating_sub(MIN_PORT);
    for _ in 0..MAX_ATTEMPTS {
        let random = u16::from_be_bytes(crypto::random_bytes()?);
        let port = random.checked_rem(count).map(|offset| MIN_PORT + offset);
        if let Some(port) = port.filter(is_free) {
            return Ok(port);
        }
    }
    Ok(TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_requires_host_and_port() {
        for good in ["10.0.0.5:8080", "[::1]:0", "node.example:1", "größe.example:1"] {
            assert_eq!(parse_address(good).as_deref(), Ok(good));
        }
        for bad in ["host", ":1", "h:x", "https://10.0.0.5:8080", "::1:8080", "[node]:1", "a b:1", "10.0.0.5/x:1"] {
            assert!(parse_address(bad).is_err(), "{bad}");
        }
    }
}
