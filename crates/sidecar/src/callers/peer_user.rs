//! Finds the user who owns the other end of a local connection, from the kernel's socket list.

use std::{
    fs::File,
    io::{BufRead as _, BufReader},
    net::{IpAddr, SocketAddr},
    sync::Arc,
};

use axum::{extract::connect_info::Connected, serve::IncomingStream};
use tokio::{net::TcpListener, sync::OnceCell};

/// The kernel's TCP socket tables, in the format described in proc(5).
const SOCKET_TABLES: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];

/// TCP state code of an open connection. Closed sockets no longer have an owner, and are listed as belonging to root.
const ESTABLISHED: &str = "01";

/// Number of times to search the socket tables. A read can miss a socket while other sockets are changing.
const ATTEMPTS: usize = 3;

const ROOT: u32 = 0;

/// The client of a connection, whose user is looked up at most once.
#[derive(Debug, Clone)]
pub struct Client {
    address: SocketAddr,
    server: Option<SocketAddr>,
    is_own_user: Arc<OnceCell<bool>>,
}

impl Client {
    /// Describes the connection from `address` to the local address `server`.
    pub fn new(address: SocketAddr, server: Option<SocketAddr>) -> Self {
        Self { address, server, is_own_user: Arc::default() }
    }

    /// Returns the client's IP address.
    pub fn ip(&self) -> IpAddr {
        self.address.ip()
    }

    /// Returns `true` if the client is known to run as the same user as this process, or as root.
    pub async fn is_own_user(&self) -> bool {
        let Some(server) = self.server else { return false };
        *self.is_own_user.get_or_init(|| is_own_user(self.address, server)).await
    }
}

impl Connected<IncomingStream<'_, TcpListener>> for Client {
    fn connect_info(stream: IncomingStream<'_, TcpListener>) -> Self {
        Self::new(*stream.remote_addr(), stream.io().local_addr().ok())
    }
}

async fn is_own_user(client: SocketAddr, server: SocketAddr) -> bool {
    let user = rustix::process::geteuid().as_raw();
    let look = move || {
        let found = (0..ATTEMPTS)
            .find_map(|_| SOCKET_TABLES.iter().find_map(|list| socket_owner(&File::open(list).ok()?, client, server)));
        found.is_some_and(|owner| owner == user || owner == ROOT)
    };
    tokio::task::spawn_blocking(look).await.unwrap_or(false)
}

fn socket_owner(list: &File, client: SocketAddr, server: SocketAddr) -> Option<u32> {
    // A server that listens on `[::]` sees an IPv4 client under a mapped address.
    let [client, server] = [client, server].map(|address| SocketAddr::new(address.ip().to_canonical(), address.port()));
    let forms =
        [(kernel_format(client), kernel_format(server)), (kernel_format_mapped(client), kernel_format_mapped(server))];
    BufReader::new(list).lines().map_while(Result::ok).find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().take(8).collect();
        let [_, local, remote, state, _, _, _, user] = fields.as_slice() else {
            return None;
        };
        let is_it = forms.iter().any(|(client, server)| client == local && server == remote);
        if is_it && *state == ESTABLISHED { user.parse().ok() } else { None }
    })
}

/// Formats a socket address as in the kernel's socket tables: 32-bit words in native byte order.
fn kernel_format(address: SocketAddr) -> String {
    let bytes = match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = bytes.chunks_exact(4).filter_map(|word| Some(u32::from_ne_bytes(word.try_into().ok()?)));
    let words: String = words.map(|word| format!("{word:08X}")).collect();
    format!("{words}:{:04X}", address.port())
}

/// Like [`kernel_format`], but maps an IPv4 address to IPv6, for a client that uses an IPv6 socket.
fn kernel_format_mapped(address: SocketAddr) -> String {
    match address.ip() {
        IpAddr::V4(ip) => kernel_format(SocketAddr::new(ip.to_ipv6_mapped().into(), address.port())),
        IpAddr::V6(_) => kernel_format(address),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpStream;

    use super::*;

    #[tokio::test]
    async fn connection_owner_is_identified() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap();
        let client = TcpStream::connect(server).await.unwrap();
        let (_accepted, peer) = listener.accept().await.unwrap();
        assert!(is_own_user(peer, server).await);
        let user = SOCKET_TABLES.iter().find_map(|list| socket_owner(&File::open(list).ok()?, peer, server));
        assert_eq!(user, Some(rustix::process::geteuid().as_raw()));
        let mapped = |port| SocketAddr::from((std::net::Ipv4Addr::LOCALHOST.to_ipv6_mapped(), port));
        assert!(is_own_user(mapped(peer.port()), mapped(server.port())).await);
        drop(client);
        let unknown = SocketAddr::new(peer.ip(), 1);
        assert!(!is_own_user(unknown, server).await, "a connection that does not exist");
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn addresses_match_kernel_socket_table_format() {
        assert_eq!(kernel_format("127.0.0.1:8080".parse().unwrap()), "0100007F:1F90");
        assert_eq!(kernel_format("[::1]:80".parse().unwrap()), "00000000000000000000000001000000:0050");
        assert_eq!(kernel_format_mapped("127.0.0.1:80".parse().unwrap()), "0000000000000000FFFF00000100007F:0050");
    }
}
