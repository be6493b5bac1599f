//! Manages the connection to a single peer. The connection is opened on demand, shared by all calls and reopened if it
//! is lost.

use std::{
    io,
    ops::RangeInclusive,
    sync::{
        Arc,
        atomic::{AtomicU32, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use rustls_pki_types::ServerName;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    runtime::Handle,
    sync::watch,
    time::{Instant, timeout},
};
use tokio_rustls::TlsConnector;

use crate::{
    Directory, PeerError,
    tls::{Credentials, speaks_protocol},
};

/// Timeout for opening a connection, including all handshakes.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Backoff after the first failed connection attempt. It doubles with each further failure, and calls made during the
/// backoff fail immediately.
const INITIAL_BACKOFF: Duration = Duration::from_millis(50);

/// Maximum backoff between connection attempts, which bounds the delay before a restarted node is reached again.
const MAX_BACKOFF: Duration = Duration::from_millis(400);

/// Interval between HTTP/2 keep-alive pings.
const PING_INTERVAL: Duration = Duration::from_secs(1);

/// Time to wait for a ping acknowledgement before treating the connection as lost. TCP alone would keep retransmitting
/// for minutes, with growing delays that persist even after the network has recovered.
const PING_TIMEOUT: Duration = Duration::from_secs(3);

/// HTTP/2 settings: the per-stream and per-connection flow control windows, and the maximum frame size.
pub(crate) const STREAM_WINDOW: u32 = 4 << 20;

pub(crate) const CONNECTION_WINDOW: u32 = 16 << 20;

pub(crate) const MAX_FRAME: u32 = 64 << 10;

/// Versions of the node-to-node protocol that this build supports. A version defines the kinds of calls and their
/// bodies.
pub(crate) const VERSIONS: RangeInclusive<u16> = 1..=1;

/// Maximum size of a greeting (handshake message), in bytes.
const MAX_GREETING_BYTES: usize = 1024;

#[derive(Clone)]
pub(crate) struct Connection {
    id: u64,
    pub(crate) requests: SendRequest<Full<Bytes>>,
}

/// The connection state for a single peer, including any connection attempt in progress.
pub(crate) struct PeerLink {
    pub(crate) node: String,
    status: watch::Sender<Status>,
    opened: AtomicU64,
    /// Number of failed attempts since the last successful connection.
    failures: AtomicU32,
}

enum Status {
    Closed,
    Connecting,
    Open(Connection),
    Failed { until: Instant, error: PeerError },
}

/// The credentials, directory and runtime needed to open connections to peers.
pub(crate) struct Dialer {
    pub(crate) credentials: Credentials,
    pub(crate) directory: Arc<dyn Directory>,
    /// The runtime that drives the connections, which outlive the calls that open them.
    pub(crate) runtime: Handle,
}

impl PeerLink {
    pub(crate) fn new(node: String) -> Arc<Self> {
        let (status, _) = watch::channel(Status::Closed);
        Arc::new(Self { node, status, opened: AtomicU64::new(0), failures: AtomicU32::new(0) })
    }

    /// Returns the open connection, or opens a new one. Concurrent callers share a single attempt and its error.
    pub(crate) async fn connection(self: &Arc<Self>, dialer: &Arc<Dialer>) -> Result<Connection, PeerError> {
        let mut changes = self.status.subscribe();
        loop {
            if self.try_start_connecting() {
                let link = self.clone();
                let dialer = dialer.clone();
                dialer.runtime.clone().spawn(async move { link.open(&dialer).await });
            }
            match &*changes.borrow_and_update() {
                Status::Open(connection) => return Ok(connection.clone()),
                Status::Failed { error, .. } => return Err(error.clone()),
                Status::Closed | Status::Connecting => {}
            }
            // Waiting for a status change cannot fail, because `self` owns the watch channel's sender.
            let _ = changes.changed().await;
        }
    }

    /// Switches to `Connecting` and returns `true`, unless a connection is already open, an attempt is in progress or
    /// the backoff has not expired.
    fn try_start_connecting(&self) -> bool {
        self.status.send_if_modified(|status| {
            let begins = match status {
                Status::Closed => true,
                Status::Connecting => false,
                Status::Open(connection) => connection.requests.is_closed(),
                Status::Failed { until, .. } => *until <= Instant::now(),
            };
            if begins {
                *status = Status::Connecting;
            }
            begins
        })
    }

    #[cfg(test)]
    pub(crate) fn opened_count(&self) -> u64 {
        self.opened.load(Relaxed)
    }

    /// Discards a connection that no longer accepts requests.
    pub(crate) fn discard(&self, connection: &Connection) {
        self.status.send_if_modified(|status| {
            let current = matches!(status, Status::Open(open) if open.id == connection.id);
            if current {
                *status = Status::Closed;
            }
            current
        });
    }

    async fn open(&self, dialer: &Dialer) {
        let addresses = dialer.directory.addresses(&self.node);
        let earlier = usize::try_from(self.failures.load(Relaxed)).unwrap_or_default();
        let outcome = match addresses.get(earlier % addresses.len().max(1)) {
            None => Err(PeerError::Unknown { node: self.node.clone() }),
            Some(address) => {
                let late = || io::Error::other(format!("connection timed out after {} s", CONNECT_TIMEOUT.as_secs()));
                let opened = timeout(CONNECT_TIMEOUT, connect(dialer, &self.node, address)).await;
                opened.unwrap_or_else(|_| Err(late())).map_err(|why| {
                    let node = self.node.clone();
                    let address = address.clone();
                    let why = why.to_string();
                    PeerError::Unreachable { node, address, why }
                })
            }
        };
        let status = match outcome {
            Ok(requests) => {
                self.failures.store(0, Relaxed);
                Status::Open(Connection { id: self.opened.fetch_add(1, Relaxed), requests })
            }
            Err(error) => {
                let failures = self.failures.fetch_add(1, Relaxed);
                let pause = INITIAL_BACKOFF.saturating_mul(1 << failures.min(8)).min(MAX_BACKOFF);
                tracing::debug!(%error, "failed to connect");
                Status::Failed { until: Instant::now() + pause, error }
            }
        };
        self.status.send_replace(status);
    }
}

async fn connect(dialer: &Dialer, node: &str, address: &str) -> io::Result<SendRequest<Full<Bytes>>> {
    let service =
        dialer.directory.service().ok_or_else(|| io::Error::other("this node is not part of a service yet"))?;
    let tls = dialer.credentials.client_config(node).map_err(io::Error::other)?;
    let stream = net::dial::connect(address).await?;
    // Disable Nagle's algorithm, which could delay a small message until the previous one is acknowledged.
    stream.set_nodelay(true)?;
    // This server name is a placeholder and is never sent, because peers are identified by key.
    let name = ServerName::try_from("node").map_err(io::Error::other)?;
    let mut stream =
        TlsConnector::from(tls).connect(name, stream).await.map_err(|why| explain_tls_rejection(&why, node))?;
    if !speaks_protocol(stream.get_ref().1.alpn_protocol()) {
        return Err(io::Error::other("the peer does not support the node-to-node protocol"));
    }
    // In TLS 1.3, the server verifies the client certificate after the client has finished its handshake. If the peer
    // rejects this node's certificate, the error therefore surfaces only during the exchange of greetings.
    exchange_greetings(&mut stream, service, &VERSIONS).await.map_err(|why| explain_tls_rejection(&why, node))?;
    let (requests, connection) = http2::Builder::new(TokioExecutor::new())
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW)
        .max_frame_size(MAX_FRAME)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT)
        .keep_alive_while_idle(true)
        .handshake(TokioIo::new(stream))
        .await
        .map_err(io::Error::other)?;
    let node = node.to_owned();
    tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(node, %error, "connection lost");
        }
    });
    Ok(requests)
}

/// Replaces generic TLS certificate errors with messages that explain what they mean between nodes.
fn explain_tls_rejection(why: &io::Error, node: &str) -> io::Error {
    let error = why.get_ref().and_then(|why| why.downcast_ref::<rustls::Error>());
    io::Error::other(match error {
        Some(rustls::Error::AlertReceived(rustls::AlertDescription::AccessDenied)) => {
            "the peer does not trust this node, or has not learned about it yet".to_owned()
        }
        Some(rustls::Error::InvalidCertificate(_)) => {
            format!("a different node responded at that address, without the key for {node}")
        }
        _ => why.to_string(),
    })
}

// The greeting that both sides send at the start of a connection, after the TLS handshake and before HTTP/2.
//
// Each side sends its greeting immediately and then reads the peer's. A greeting is a two-byte length followed by a
// JSON object. Unknown fields are ignored, so that later versions can add more.

/// Identifies a service to its peers by its public key and the transaction that created or last recovered it. A
/// disaster recovery therefore changes the ID.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceId {
    /// Hex-encoded SHA-256 hash of the service's public key.
    pub key: String,
    /// ID of the transaction that created or recovered the service, or `None` if the node does not know it yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub created: Option<String>,
}

#[derive(Debug, Serialize, Deserialize)]
struct PeerGreeting {
    service: ServiceId,
    /// Lowest and highest supported protocol versions.
    versions: (u16, u16),
}

/// Exchanges greetings with the peer and returns the highest protocol version that both sides support.
pub(crate) async fn exchange_greetings<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    service: ServiceId,
    versions: &RangeInclusive<u16>,
) -> io::Result<u16> {
    let own = PeerGreeting { service, versions: (*versions.start(), *versions.end()) };
    let text = serde_json::to_vec(&own)?;
    let length = u16::try_from(text.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &text].concat()).await?;
    stream.flush().await?;
    let length = usize::from(stream.read_u16().await?);
    if length > MAX_GREETING_BYTES {
        return Err(io::Error::other("the peer's handshake message is too long"));
    }
    let mut text = vec![0; length];
    stream.read_exact(&mut text).await?;
    let theirs: PeerGreeting =
        serde_json::from_slice(&text).map_err(|_| io::Error::other("the peer's handshake message is malformed"))?;
    negotiate_version(&own, &theirs).map_err(io::Error::other)
}

fn negotiate_version(own: &PeerGreeting, theirs: &PeerGreeting) -> Result<u16, String> {
    if own.service.key != theirs.service.key {
        return Err("the peer belongs to a different service".into());
    }
    if let (Some(ours), Some(theirs)) = (&own.service.created, &theirs.service.created)
        && ours != theirs
    {
        return Err(format!(
            "the peer belongs to the service created by transaction {theirs:?}, but this node belongs to the service \
             created by {ours:?}"
        ));
    }
    let lowest = own.versions.0.max(theirs.versions.0);
    let highest = own.versions.1.min(theirs.versions.1);
    if lowest > highest {
        let (a, b) = own.versions;
        let (c, d) = theirs.versions;
        return Err(format!(
            "the peer supports node-to-node protocol versions {c} to {d}, but this node supports {a} to {b}"
        ));
    }
    Ok(highest)
}

#[cfg(test)]
mod tests {
    use crate::link::*;

    fn service(key: &str, created: &str) -> ServiceId {
        ServiceId { key: key.into(), created: (!created.is_empty()).then(|| created.into()) }
    }

    async fn greet(
        one: (ServiceId, RangeInclusive<u16>),
        other: (ServiceId, RangeInclusive<u16>),
    ) -> [Result<u16, String>; 2] {
        let (mut a, mut b) = tokio::io::duplex(4096);
        let (a, b) =
            tokio::join!(exchange_greetings(&mut a, one.0, &one.1), exchange_greetings(&mut b, other.0, &other.1));
        [a, b].map(|outcome| outcome.map_err(|why| why.to_string()))
    }

    #[tokio::test]
    async fn greeting_negotiates_highest_common_version() {
        let service = service("aa", "2.1");
        assert_eq!(greet((service.clone(), 1..=3), (service.clone(), 2..=7)).await, [Ok(3), Ok(3)]);
        let refused = greet((service.clone(), 1..=1), (service, 2..=3)).await;
        for outcome in refused {
            let why = outcome.unwrap_err();
            assert!(why.contains("2 to 3") && why.contains("1 to 1"), "{why}");
        }
    }

    #[tokio::test]
    async fn greeting_rejects_node_of_another_service() {
        let refused = greet((service("aa", "2.1"), VERSIONS), (service("bb", "2.1"), VERSIONS)).await;
        assert_eq!(refused, ["the peer belongs to a different service"; 2].map(|why| Err(why.to_owned())));
        let refused = greet((service("aa", "2.1"), VERSIONS), (service("aa", "4.90"), VERSIONS)).await;
        assert!(refused.iter().all(|outcome| outcome.as_ref().is_err_and(|why| why.contains("4.90"))), "{refused:?}");
        // A joining node does not yet know which transaction created the service.
        assert_eq!(greet((service("aa", ""), VERSIONS), (service("aa", "4.90"), VERSIONS)).await, [Ok(1), Ok(1)]);
    }

    #[tokio::test]
    async fn malformed_greetings_are_rejected() {
        for (bytes, expected) in [
            (&b"\xff\xff"[..], "the peer's handshake message is too long"),
            (b"\x00\x02{}", "the peer's handshake message is malformed"),
            (b"GET / HTTP/1.1\r\n\r\n", "the peer's handshake message is too long"),
        ] {
            let (mut a, mut b) = tokio::io::duplex(4096);
            b.write_all(bytes).await.unwrap();
            let why = exchange_greetings(&mut a, service("aa", "2.1"), &VERSIONS).await.unwrap_err();
            assert_eq!(why.to_string(), expected);
        }
    }
}
