//! Creates a service for a founding member who uses only the web UI, and starts its node as a subprocess.

use std::{
    fs, io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    thread,
    time::{Duration, Instant},
};

use ::agent::MemberKey;
use crypto::Certificate;
use hosting::{
    child_process::{NODE_ARGS, Process},
    nodes::first_node,
    nodes::init::{FounderName, NewNode, SERVICE_CERT_FILE, ServiceKind},
};

use super::FoundedService;

/// Maximum time to wait for the new node to respond.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Directory, next to the keys, that holds the created services. No profile can have this name.
const SERVICES_DIR: &str = ".services";

/// Maximum number of service directories with the same base name.
const MAX_SAME_NAME: usize = 100;

/// Creates services on behalf of the web UI.
#[derive(Debug, Clone, Copy)]
pub struct Founder;

impl Founder {
    /// Starts a service on this machine with the key's owner as its first member, and blocks until the service
    /// responds. `address` is the `HOST:PORT` at which other members can reach this machine.
    ///
    /// # Errors
    /// Returns a user-facing message with the reason.
    pub(crate) fn found(&self, key: &MemberKey, address: &str) -> Result<FoundedService, String> {
        let address = address.trim();
        let listen = listen_address(address)
            .ok_or("Enter the address as HOST:PORT, for example 10.0.0.5:8080 or [2001:db8::5]:8080.")?;
        if let Err(why) = TcpListener::bind(listen) {
            let port = listen.port();
            return Err(match why.kind() {
                io::ErrorKind::AddrInUse => {
                    format!("Port {port} is already in use by another program. Choose a different port.")
                }
                _ => format!("This computer cannot listen on port {port}: {why}. Choose a different port."),
            });
        }
        let founder = FounderName::parse(&key.name)?;
        let (certificate, encryption_key) = split_public_keys(&key.public)?;
        let directory = free_directory(key)?;
        let node = NewNode {
            directory: &directory,
            address: &listen.to_string(),
            published_address: address,
            require_tee: false,
        };
        let written = node.write_founding(&founder, ServiceKind::Standard, Some([&certificate, encryption_key]));
        let written = written.and_then(|_| hosting::file_store::enable(&directory));
        let started = written.map_err(|why| why.to_string()).and_then(|_| start(&directory, &own_addresses(listen)));
        // The directory is new, and would otherwise look like that of the service that a later attempt starts.
        let service_certificate = started.inspect_err(|_| drop(fs::remove_dir_all(&directory)))?;
        Ok(FoundedService { url: format!("https://{address}"), service_certificate, directory })
    }
}

/// Returns the bind address for a node that other members reach at `address`: the loopback interface if `address` is
/// local, and otherwise all interfaces. Returns `None` unless `address` is `HOST:PORT`, with any IPv6 address in
/// brackets.
fn listen_address(address: &str) -> Option<SocketAddr> {
    let address = hosting::address::parse_address(address).ok()?;
    let (host, port) = address.rsplit_once(':')?;
    let port = port.parse().ok().filter(|port| *port > 0)?;
    let ip: IpAddr = match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) if ip.is_loopback() => ip,
        Ok(IpAddr::V4(_)) => Ipv4Addr::UNSPECIFIED.into(),
        Ok(IpAddr::V6(_)) => Ipv6Addr::UNSPECIFIED.into(),
        Err(_) if host == "localhost" => Ipv4Addr::LOCALHOST.into(),
        // A host name can resolve to both IPv4 and IPv6 addresses.
        Err(_) if is_dual_stack() => Ipv6Addr::UNSPECIFIED.into(),
        Err(_) => Ipv4Addr::UNSPECIFIED.into(),
    };
    Some(SocketAddr::new(ip, port))
}

/// Returns whether IPv6 sockets also accept IPv4 connections. This is false on machines without IPv6, or with
/// `net.ipv6.bindv6only` set.
fn is_dual_stack() -> bool {
    TcpListener::bind((Ipv4Addr::LOCALHOST.to_ipv6_mapped(), 0)).is_ok()
}

/// Returns the loopback or bound addresses at which local programs can try to reach a node. At least one of them works.
fn own_addresses(listen: SocketAddr) -> Vec<SocketAddr> {
    let ips: Vec<IpAddr> = match listen.ip() {
        ip if !ip.is_unspecified() => vec![ip],
        IpAddr::V4(_) => vec![Ipv4Addr::LOCALHOST.into()],
        // Machines with IPv6 disabled can still create IPv6 sockets, so try IPv4 too.
        IpAddr::V6(_) => vec![Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()],
    };
    ips.into_iter().map(|ip| SocketAddr::new(ip, listen.port())).collect()
}

/// Returns an unused directory path for the new service.
fn free_directory(key: &MemberKey) -> Result<PathBuf, String> {
    let profiles = key.file.parent().and_then(Path::parent);
    let services = profiles.ok_or("The directory that contains your key could not be found.")?.join(SERVICES_DIR);
    fs::create_dir_all(&services).map_err(|why| format!("{}: {why}", services.display()))?;
    let name = key.file.file_name().and_then(|name| name.to_str()).unwrap_or_default();
    let name = name.trim_end_matches("_privk.pem");
    let numbered = (2..=MAX_SAME_NAME).map(|number| format!("{name}-{number}"));
    std::iter::once(name.to_owned())
        .chain(numbered)
        .map(|name| services.join(name))
        .find(|directory| !directory.exists())
        .ok_or_else(|| format!("{} already contains too many services with this name.", services.display()))
}

/// Splits a member's PEM text into its certificate and the public key for its recovery share.
fn split_public_keys(pem: &str) -> Result<(String, &str), &'static str> {
    let end = "-----END CERTIFICATE-----";
    let (certificate, rest) = pem.split_once(end).ok_or("The key does not include a certificate.")?;
    match rest.trim_start() {
        "" => Err("Your key does not include a recovery key. Start again with a key created in the \
             web UI."),
        encryption_key => Ok((format!("{certificate}{end}\n"), encryption_key)),
    }
}

/// Starts the node, which keeps running after the web UI exits. Returns the service certificate once the node accepts
/// connections at one of `addresses`.
fn start(directory: &Path, addresses: &[SocketAddr]) -> Result<String, String> {
    let log = directory.join("node.log");
    let node = Process::spawn(&NODE_ARGS, &log, None, true);
    let mut node = node.map_err(|why| why.to_string())?;
    let last_line = || {
        let log = fs::read_to_string(&log).unwrap_or_default();
        log.lines().last().unwrap_or("Its log is empty.").to_owned()
    };
    let deadline = Instant::now() + START_TIMEOUT;
    while Instant::now() < deadline {
        if !matches!(node.exit_status(), Ok(None)) {
            return Err(format!("The service exited during startup: {}", last_line()));
        }
        let certificate = fs::read_to_string(directory.join(SERVICE_CERT_FILE)).unwrap_or_default();
        let is_complete = Certificate::from_pem(&certificate).is_ok();
        if is_complete && TcpStream::connect(addresses).is_ok() {
            let id = node.id().ok_or("The service exited during startup.")?;
            first_node::background(directory).record(id).map_err(|why| why.to_string())?;
            node.detach();
            return Ok(certificate);
        }
        thread::sleep(POLL_INTERVAL);
    }
    // Returning without detaching the node drops it and stops its process, which would otherwise keep running
    // unnoticed.
    Err(format!("The service is not responding: {}", last_line()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listen_address_matches_address_family() {
        for (address, listens, own) in [
            ("10.0.0.5:8080", "0.0.0.0:8080", "127.0.0.1:8080"),
            ("localhost:8080", "127.0.0.1:8080", "127.0.0.1:8080"),
            ("127.0.0.1:8080", "127.0.0.1:8080", "127.0.0.1:8080"),
            ("[2001:db8::5]:8080", "[::]:8080", "[::1]:8080, 127.0.0.1:8080"),
            ("[::1]:8080", "[::1]:8080", "[::1]:8080"),
        ] {
            let listen = listen_address(address).unwrap();
            let reached: Vec<String> = own_addresses(listen).iter().map(ToString::to_string).collect();
            assert_eq!((listen.to_string(), reached.join(", ")), (listens.into(), own.into()), "{address}");
        }
    }

    #[test]
    fn node_with_host_name_is_reachable_over_ipv4_and_ipv6() {
        let port = hosting::address::free_port().unwrap();
        let listen = listen_address(&format!("cgs.ada.example:{port}")).unwrap();
        let _listener = TcpListener::bind(listen).unwrap();
        for own in [IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()] {
            let has_family = TcpListener::bind((own, 0)).is_ok();
            assert!(!has_family || TcpStream::connect((own, port)).is_ok(), "{own}");
        }
    }

    #[test]
    fn listen_address_requires_host_and_port() {
        for address in ["", "8080", ":8080", "10.0.0.5", "10.0.0.5:0", "10.0.0.5:x", "2001:db8::5:8080", "[cgs]:8080"] {
            assert_eq!(listen_address(address), None, "{address}");
        }
    }
}
