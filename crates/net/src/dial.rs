//! TCP connections to a name with several addresses, of which some may lead nowhere (RFC 8305, "Happy Eyeballs").
//!
//! Networks gain IPv6 addresses before they have a route for them. A connection to all addresses in turn then waits until the first
//! one has timed out, which is longer than most callers wait. Here the next attempt begins a moment later, beside the earlier ones,
//! and the first connection counts. HTTP clients of `reqwest` do the same by themselves.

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

/// Time after which the next address is tried beside the earlier ones (RFC 8305 section 5).
const NEXT_AFTER: Duration = Duration::from_millis(250);

/// Connects to the first address of a target that answers, such as `node.example:8080`.
///
/// # Errors
/// The name is unknown, or no address accepts a connection. The caller sets the time limit.
pub async fn connect(target: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let addresses: Vec<SocketAddr> = lookup_host(target).await?.collect();
    connect_to_any(&addresses).await
}

/// Connects to the first of these addresses that answers.
///
/// # Errors
/// That of the last attempt, if none accepts a connection.
pub async fn connect_to_any(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    let mut next = interleaved(addresses).into_iter();
    // Dropping the set ends the attempts that were slower.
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
            () = sleep(NEXT_AFTER), if has_next => {}
        }
    }
}

/// Returns the addresses with those of both families in turn, beginning with the family that the resolver prefers.
fn interleaved(addresses: &[SocketAddr]) -> Vec<SocketAddr> {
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
    fn families_take_turns_in_the_order_of_the_resolver() {
        let found = interleaved(&addresses(&[
            "[::1]:1",
            "[::2]:1",
            "[::3]:1",
            "127.0.0.1:1",
            "127.0.0.2:1",
        ]));
        let expected = addresses(&["[::1]:1", "127.0.0.1:1", "[::2]:1", "127.0.0.2:1", "[::3]:1"]);
        assert_eq!(found, expected);
        assert_eq!(
            interleaved(&addresses(&["127.0.0.1:1", "[::1]:1"])),
            addresses(&["127.0.0.1:1", "[::1]:1"])
        );
        assert_eq!(interleaved(&[]), []);
    }

    /// Returns the address of a socket that leaves connections without an answer, and what keeps it so: its queue is full.
    async fn silent() -> (SocketAddr, Vec<TcpStream>, TcpListener) {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let mut waiting = Vec::new();
        while let Ok(Ok(stream)) = tokio::time::timeout(NEXT_AFTER, TcpStream::connect(address)).await {
            waiting.push(stream);
        }
        (address, waiting, listener)
    }

    #[tokio::test]
    async fn an_address_that_leads_nowhere_costs_a_moment() {
        let (dead, _waiting, _listener) = silent().await;
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let live = listener.local_addr().unwrap();
        let begin = Instant::now();
        let stream = connect_to_any(&[dead, live]).await.unwrap();
        assert_eq!(stream.peer_addr().unwrap(), live);
        assert!((NEXT_AFTER..Duration::from_secs(1)).contains(&begin.elapsed()));
    }

    #[tokio::test(start_paused = true)]
    async fn a_refusal_leads_to_the_next_address_at_once() {
        // The socket never listens, and stays bound so that another test's server cannot get its port.
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let closed = socket.local_addr().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let live = listener.local_addr().unwrap();
        // Tokio does not advance a paused clock while a blocking task runs, so a slow machine cannot fire the timer.
        let (_running, finished) = std::sync::mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || finished.recv_timeout(Duration::from_secs(60)));
        let begin = tokio::time::Instant::now();
        assert_eq!(
            connect_to_any(&[closed, live]).await.unwrap().peer_addr().unwrap(),
            live
        );
        assert!(begin.elapsed() < NEXT_AFTER);
        let refused = connect_to_any(&[closed]).await.unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
        assert_eq!(connect_to_any(&[]).await.unwrap_err().kind(), ErrorKind::NotFound);
    }
}
