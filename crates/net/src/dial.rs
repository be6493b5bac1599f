//! Opens TCP connections to hosts with several IP addresses, some of which may be unreachable (RFC 8305, "Happy
//! Eyeballs").
//!
//! Networks often have IPv6 addresses before they have an IPv6 route. Trying each address in sequence then blocks until
//! the first attempt times out, which takes longer than most callers wait. This crate instead starts the next attempt
//! after a short delay, in parallel with those still pending, and uses the first connection that succeeds. `reqwest`
//! clients already do this automatically.

use std::{
    io::{self, ErrorKind},
    net::SocketAddr,
    time::Duration,
};

use tokio::{
    net::{TcpStream, ToSocketAddrs, lookup_host},
    task::JoinSet,
    time::sleep,
};

/// Delay before the next address is tried in parallel with the pending attempts (RFC 8305 section 5).
const CONNECTION_ATTEMPT_DELAY: Duration = Duration::from_millis(250);

/// Resolves a target such as `node.example:8080`, and connects to whichever of its addresses accepts first.
///
/// # Errors
/// Fails if the name does not resolve or no address accepts a connection. The caller is responsible for the timeout.
pub async fn connect(target: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let addresses: Vec<SocketAddr> = lookup_host(target).await?.collect();
    connect_to_any(&addresses).await
}

/// Connects to whichever of `addresses` accepts first.
///
/// # Errors
/// Returns the last attempt's error if no address accepts a connection.
pub async fn connect_to_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut next = interleave_families(addresses).into_iter();
    // Dropping the `JoinSet` cancels the slower attempts.
    let mut attempts = JoinSet::new();
    let mut failure = io::Error::new(ErrorKind::NotFound, "the host name did not resolve to any address");
    loop {
        if let Some(address) = next.next() {
            attempts.spawn(TcpStream::connect(address));
        }
        let has_next = next.len() > 0;
        tokio::select! {
            ended = attempts.join_next() => match ended {
                Some(Ok(Ok(stream))) => return Ok(stream),
                Some(Ok(Err(why))) => failure = why,
                Some(Err(why)) => failure = io::Error::other(why),
                None => return Err(failure),
            },
            () = sleep(CONNECTION_ATTEMPT_DELAY), if has_next => {}
        }
    }
}

/// Reorders addresses to alternate between IPv6 and IPv4, starting with the family that the resolver prefers.
fn interleave_families(addresses: &[SocketAddr]) -> Vec<SocketAddr> {
    let prefers_v6 = addresses.first().is_some_and(SocketAddr::is_ipv6);
    let (preferred, others): (Vec<SocketAddr>, Vec<SocketAddr>) =
        addresses.iter().partition(|address| address.is_ipv6() == prefers_v6);
    let mut ordered = Vec::with_capacity(addresses.len());
    let mut others = others.into_iter();
    for address in preferred {
        ordered.push(address);
        ordered.extend(others.next());
    }
    ordered.extend(others);
    ordered
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use tokio::net::TcpListener;

    use super::*;

    fn addresses(texts: &[&str]) -> Vec<SocketAddr> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    #[test]
    fn address_families_alternate_in_resolver_order() {
        let found = interleave_families(&addresses(&["[::1]:1", "[::2]:1", "[::3]:1", "127.0.0.1:1", "127.0.0.2:1"]));
        let expected = addresses(&["[::1]:1", "127.0.0.1:1", "[::2]:1", "127.0.0.2:1", "[::3]:1"]);
        assert_eq!(found, expected);
        assert_eq!(
            interleave_families(&addresses(&["127.0.0.1:1", "[::1]:1"])),
            addresses(&["127.0.0.1:1", "[::1]:1"])
        );
        assert_eq!(interleave_families(&[]), []);
    }

    /// Creates a listener that never responds to new connections because its accept queue is full. Returns its address,
    /// plus the connections and listener that must stay alive to keep the queue full.
    async fn unresponsive_listener() -> (SocketAddr, Vec<TcpStream>, TcpListener) {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let mut waiting = Vec::new();
        while let Ok(Ok(stream)) = tokio::time::timeout(CONNECTION_ATTEMPT_DELAY, TcpStream::connect(address)).await {
            waiting.push(stream);
        }
        (address, waiting, listener)
    }

    #[tokio::test]
    async fn unresponsive_address_delays_connection_only_briefly() {
        let (dead, _waiting, _listener) = unresponsive_listener().await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let live = listener.local_addr().unwrap();
        let begin = Instant::now();
        let stream = connect_to_any(&[dead, live]).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), live);
        assert!((CONNECTION_ATTEMPT_DELAY..Duration::from_secs(1)).contains(&begin.elapsed()));
    }

    #[tokio::test(start_paused = true)]
    async fn refused_connection_tries_next_address_immediately() {
        // The socket never listens, and stays bound so that another test's server cannot get its port.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let closed = socket.local_addr().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let live = listener.local_addr().unwrap();
        // Keep a blocking task running, because Tokio does not advance a paused clock while one runs. The connection
        // attempt delay therefore cannot elapse, even on a slow machine.
        let (_running, finished) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || finished.recv_timeout(Duration::from_secs(60)));
        let begin = tokio::time::Instant::now();
        assert_eq!(connect_to_any(&[closed, live]).await.unwrap().peer_addr().unwrap(), live);
        assert!(begin.elapsed() < CONNECTION_ATTEMPT_DELAY);
        let refused = connect_to_any(&[closed]).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        assert_eq!(connect_to_any(&[]).await.unwrap_err().kind(), ErrorKind::NotFound);
    }
}
