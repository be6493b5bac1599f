//! Selects a proxy from environment variables, following curl's rules.
//!
//! `https_proxy` or `HTTPS_PROXY` applies to https URLs, `http_proxy` to http URLs, and `all_proxy` or `ALL_PROXY` to
//! both. Upper-case `HTTP_PROXY` is ignored, because web servers set it from a request header. The lower-case name
//! takes precedence, and an empty value counts as unset. `no_proxy` or `NO_PROXY` lists the hosts to connect to
//! directly.

use std::{
    net::IpAddr,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use crypto::Zeroizing;
use ipnet::IpNet;
use percent_encoding::percent_decode_str;

use crate::proxy::{Proxy, ProxyError};

/// Default port for an `http://` proxy, as in curl.
const DEFAULT_PORT: u16 = 1080;
const INVALID_URL_MESSAGE: &str = "is not a valid proxy URL. Use http://HOST:PORT or https://HOST:PORT, with NAME:PASSWORD@ before \
     the host if the proxy requires authentication";

/// Whether this process bypasses the proxy for loopback addresses, regardless of the environment variables.
static BYPASS_FOR_LOOPBACK: AtomicBool = AtomicBool::new(false);

/// Makes this process bypass the proxy for loopback addresses from now on. Intended for programs that use services on
/// the same machine, such as a clean room's sidecar.
pub fn bypass_proxy_for_loopback() {
    BYPASS_FOR_LOOPBACK.store(true, Relaxed);
}

/// Scheme, host and port of a URL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) is_https: bool,
    /// Host name or IP address, without brackets.
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl Target {
    /// Parses an http or https URL.
    pub(crate) fn parse(url: &str) -> Option<Self> {
        let url = reqwest::Url::parse(url).ok()?;
        let is_https = match url.scheme() {
            "https" => true,
            "http" => false,
            _ => return None,
        };
        let host = url.host_str()?.trim_start_matches('[').trim_end_matches(']').to_owned();
        Some(Self { is_https, host, port: url.port_or_known_default()? })
    }

    /// Returns whether the host is `localhost`, a subdomain of it, or a loopback IP address.
    fn is_loopback(&self) -> bool {
        let name = self.host.trim_end_matches('.').to_ascii_lowercase();
        let address = self.host.parse::<IpAddr>();
        name == "localhost" || name.ends_with(".localhost") || address.is_ok_and(|address| address.is_loopback())
    }

    /// Returns whether the host is a link-local IP address, such as the address of the host's metadata service.
    fn is_link_local(&self) -> bool {
        match self.host.parse() {
            Ok(IpAddr::V4(address)) => address.is_link_local(),
            Ok(IpAddr::V6(address)) => address.is_unicast_link_local(),
            Err(_) => false,
        }
    }
}

/// Returns the proxy to use for `target`, or `None` to connect directly.
pub(crate) fn proxy_for(target: &Target, is_direct_here: bool) -> Result<Option<Proxy>, ProxyError> {
    let is_direct_here = is_direct_here || BYPASS_FOR_LOOPBACK.load(Relaxed);
    if target.is_link_local() || (is_direct_here && target.is_loopback()) {
        return Ok(None);
    }
    choose(target, |name| std::env::var(name).ok())
}

/// Selects the proxy for `target` from the environment variables, which are looked up with `read`.
fn choose(target: &Target, read: impl Fn(&str) -> Option<String>) -> Result<Option<Proxy>, ProxyError> {
    let first = |names: &[&'static str]| {
        let given = |name: &&'static str| Some((*name, read(name)?)).filter(|(_, value)| !value.trim().is_empty());
        names.iter().find_map(given)
    };
    let own: &[&'static str] = if target.is_https { &["https_proxy", "HTTPS_PROXY"] } else { &["http_proxy"] };
    let named = first(own).or_else(|| first(&["all_proxy", "ALL_PROXY"]));
    let Some((variable, value)) = named else {
        return Ok(None);
    };
    if first(&["no_proxy", "NO_PROXY"]).is_some_and(|(_, exceptions)| is_exempt(target, &exceptions)) {
        return Ok(None);
    }
    parse(variable, value.trim()).map(Some)
}

/// Returns whether `target` matches a `no_proxy` list. An entry can be `*`, or the target's domain, a parent domain,
/// its IP address or its network, each with an optional port.
fn is_exempt(target: &Target, exceptions: &str) -> bool {
    let address = target.host.parse::<IpAddr>().ok();
    let host = target.host.trim_end_matches('.').to_ascii_lowercase();
    let names = |entry: &str| {
        let entry = entry.trim_start_matches('[').trim_end_matches(']');
        if let Some(address) = address {
            let is_same = entry.parse::<IpAddr>().is_ok_and(|other| other == address);
            return is_same || entry.parse::<IpNet>().is_ok_and(|network| network.contains(&address));
        }
        let domain = entry.trim_start_matches('*').trim_matches('.').to_ascii_lowercase();
        let above = host.strip_suffix(&domain).filter(|_| !domain.is_empty());
        above.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
    };
    exceptions.split([',', ' ', '\t']).filter(|entry| !entry.is_empty()).any(|entry| {
        let with_port = entry.rsplit_once(':').and_then(|(name, port)| Some((name, port.parse::<u16>().ok()?)));
        // The colons in an IPv6 address without brackets are not port separators.
        let with_port = with_port.filter(|(name, _)| !name.contains(':') || name.ends_with(']'));
        entry == "*" || names(entry) || with_port.is_some_and(|(name, port)| port == target.port && names(name))
    })
}

fn parse(variable: &'static str, value: &str) -> Result<Proxy, ProxyError> {
    let refuse = |why| ProxyError { variable, why };
    let (scheme, rest) = value.split_once("://").unwrap_or(("http", value));
    let is_tls = match scheme.to_ascii_lowercase().as_str() {
        "http" => false,
        "https" => true,
        scheme if scheme.starts_with("socks") => {
            return Err(refuse(
                "specifies a SOCKS proxy, which cgs does not support. Set https_proxy to an HTTP proxy, or add the \
                 service to NO_PROXY to connect directly",
            ));
        }
        _ => return Err(refuse(INVALID_URL_MESSAGE)),
    };
    // Split the credentials from the host at the last `@`, since the password may contain any character.
    let (credentials, rest) = rest.rsplit_once('@').map_or((None, rest), |(before, rest)| (Some(before), rest));
    let place = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let (host, port) = match place.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => {
            (host, port.parse().map_err(|_| refuse(INVALID_URL_MESSAGE))?)
        }
        _ => (place, if is_tls { 443 } else { DEFAULT_PORT }),
    };
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let is_host = |c: char| c.is_ascii_alphanumeric() || "-._:".contains(c);
    if host.is_empty() || !host.chars().all(is_host) {
        return Err(refuse(INVALID_URL_MESSAGE));
    }
    let credentials = credentials.map(|text| {
        let (name, password) = text.split_once(':').unwrap_or((text, ""));
        let decode = |text| Zeroizing::new(percent_decode_str(text).decode_utf8_lossy().into_owned());
        Zeroizing::new(format!("{}:{}", *decode(name), *decode(password)))
    });
    Ok(Proxy { variable, is_tls, host: host.to_owned(), port, credentials })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy_with_variables(url: &str, variables: &[(&str, &str)]) -> Result<Option<String>, ProxyError> {
        let read = |name: &str| Some(variables.iter().find(|(known, _)| *known == name)?.1.to_owned());
        Ok(choose(&Target::parse(url).unwrap(), read)?.map(|proxy| proxy.to_string()))
    }

    #[test]
    fn proxy_variables_follow_curl_rules() {
        let of = |url, variables: &[(&str, &str)]| proxy_with_variables(url, variables).unwrap().unwrap_or_default();
        let plain = "http://a.example/";
        let secure = "https://a.example/";
        assert_eq!(of(secure, &[]), "");
        assert_eq!(of(secure, &[("HTTPS_PROXY", "http://up:1"), ("https_proxy", "http://low:2")]), "http://low:2");
        assert_eq!(of(secure, &[("https_proxy", ""), ("HTTPS_PROXY", "up:1")]), "http://up:1");
        assert_eq!(of(secure, &[("ALL_PROXY", "https://all"), ("http_proxy", "http://plain:1")]), "https://all:443");
        assert_eq!(of(plain, &[("http_proxy", "plain"), ("https_proxy", "secure:1")]), "http://plain:1080");
        assert_eq!(of(plain, &[("HTTP_PROXY", "http://header:1")]), "");
        assert_eq!(of(secure, &[("https_proxy", "http://[::1]:3128/")]), "http://[::1]:3128");
    }

    #[test]
    fn no_proxy_matches_domains_addresses_networks_and_ports() {
        let is_direct = |url: &str, exceptions| {
            proxy_with_variables(url, &[("https_proxy", "http://p:1"), ("NO_PROXY", exceptions)]).unwrap().is_none()
        };
        for (url, exceptions) in [
            ("https://a.example", "*"),
            ("https://a.example", "b.example, a.example"),
            ("https://a.example", "x a.example"),
            ("https://A.Example.", ".example"),
            ("https://deep.a.example", "*.a.example"),
            ("https://a.example:8080", "a.example:8080"),
            ("https://10.1.2.3", "10.0.0.0/8"),
            ("https://10.1.2.3:8080", "10.1.2.3:8080"),
            ("https://[fd00::1]:8080", "fd00::/8"),
            ("https://[fd00::1]:8080", "[fd00::1]:8080"),
            ("https://[fd00::1]", "fd00::1"),
        ] {
            assert!(is_direct(url, exceptions), "{url} {exceptions}");
        }
        for (url, exceptions) in [
            ("https://a.example", ""),
            ("https://nota.example", "a.example"),
            ("https://a.example", "deep.a.example"),
            ("https://a.example:8080", "a.example:8081"),
            ("https://10.1.2.3", "11.0.0.0/8"),
            ("https://110.1.2.3", "10.1.2.3"),
            ("https://[fd00::1]:8080", "fd00::1:8081"),
        ] {
            assert!(!is_direct(url, exceptions), "{url} {exceptions}");
        }
    }

    #[test]
    fn credentials_are_decoded_and_never_shown() {
        let proxy = parse("https_proxy", "http://ada:p%40ss/w@rd@proxy.example:3128").unwrap();
        assert_eq!(proxy.credentials.as_ref().unwrap().as_str(), "ada:p@ss/w@rd");
        assert_eq!(format!("{proxy} {proxy:?}"), "http://proxy.example:3128 http://proxy.example:3128");
        for bad in
            ["ftp://ada:secret@p:1", "http://ada:secret@", "http://ada:secret@p:port", "socks5h://ada:secret@p:1"]
        {
            let error = parse("https_proxy", bad).unwrap_err().to_string();
            assert!(error.starts_with("https_proxy ") && !error.contains("secret"), "{error}");
        }
    }

    #[test]
    fn link_local_and_loopback_hosts_are_recognised() {
        let target = |url| Target::parse(url).unwrap();
        assert!(
            target("http://169.254.169.254/metadata").is_link_local() && target("http://[fe80::1]/").is_link_local()
        );
        assert!(target("http://127.0.0.1:8006/").is_loopback() && target("http://localhost:1/").is_loopback());
        assert!(!target("https://localhost.example/").is_loopback());
    }
}
