use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use crypto::{Curve, SigningKey, issue};
use limiter::Limit;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinHandle,
};

use crate::*;

const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// A [`Directory`] whose contents the tests can change.
#[derive(Default)]
struct MockDirectory {
    addresses: Mutex<BTreeMap<String, String>>,
    admitted: Mutex<BTreeSet<String>>,
}

impl Directory for MockDirectory {
    fn service(&self) -> Option<ServiceId> {
        Some(ServiceId { key: "aa".into(), created: Some("2.1".into()) })
    }

    fn addresses(&self, node_id: &str) -> Vec<String> {
        let known = self.addresses.lock().unwrap();
        let addresses = known.get(node_id).into_iter().flat_map(|addresses| addresses.split(' '));
        addresses.map(str::to_owned).collect()
    }

    fn admits(&self, node_id: &str, certificate: &[u8]) -> bool {
        assert_eq!(crypto::Certificate::from_der(certificate).unwrap().public_key().unwrap().id(), node_id);
        self.admitted.lock().unwrap().contains(node_id)
    }
}

/// A service that responds to `echo` calls and never responds to `wait` calls.
struct Echo {
    answered: AtomicUsize,
    memory: Limiter,
}

impl Service for Echo {
    fn limits(&self, kind: &str) -> Option<CallLimits> {
        ["echo", "wait", "refuse"].contains(&kind).then(|| CallLimits { body: 8 << 20, memory: self.memory.clone() })
    }

    fn answer(&self, call: Call) -> PendingResponse<'_> {
        Box::pin(async move {
            self.answered.fetch_add(1, Relaxed);
            match call.kind.as_str() {
                "echo" => Ok([call.from.as_bytes(), &call.body].concat().into()),
                "refuse" => Err(Refusal::new("not today")),
                _ => std::future::pending().await,
            }
        })
    }
}

struct Node {
    id: String,
    known: Arc<MockDirectory>,
    peers: Peers,
    service: Arc<Echo>,
}

impl Node {
    fn new() -> Self {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let validity = issue::Validity { from: 0, days: 1 };
        let certificate = issue::self_signed(&key, "CN=node", &[], validity).unwrap();
        let known = Arc::new(MockDirectory::default());
        let peers = Peers::new(&key, &certificate, known.clone()).unwrap();
        let memory = Limiter::new(Limit::bytes("calls", 16 << 20));
        Self { id: key.public().id(), known, peers, service: Arc::new(Echo { answered: AtomicUsize::new(0), memory }) }
    }

    async fn serve(&self, address: &str) -> (String, watch::Sender<bool>, JoinHandle<()>) {
        let listener = TcpListener::bind(address).await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (stop, stopping) = watch::channel(false);
        let serving = self.peers.serve(async { listener }, self.service.clone(), stopping).unwrap();
        (address, stop, tokio::spawn(serving))
    }

    fn set_peer_address(&self, other: &Self, address: &str) {
        self.known.addresses.lock().unwrap().insert(other.id.clone(), address.into());
    }

    fn admits(&self, other: &Self) {
        self.known.admitted.lock().unwrap().insert(other.id.clone());
    }

    async fn call(&self, to: &Self, kind: &'static str, body: impl Into<Bytes>) -> Result<Bytes, PeerError> {
        self.peers.call(&to.id, kind, body.into(), CALL_TIMEOUT).await
    }
}

/// Creates two nodes, where the first can call the second.
async fn pair() -> (Node, Node, String, watch::Sender<bool>, JoinHandle<()>) {
    let one = Node::new();
    let two = Node::new();
    let (address, stop, serving) = two.serve("127.0.0.1:0").await;
    one.set_peer_address(&two, &address);
    two.admits(&one);
    (one, two, address, stop, serving)
}

#[tokio::test]
async fn call_identifies_caller_and_returns_response() {
    let (one, two, _, _stop, _serving) = pair().await;
    let answer = one.call(&two, "echo", "hello").await.unwrap();
    assert_eq!(answer, format!("{}hello", one.id));
    let large = vec![7; 8 << 20];
    let answer = one.call(&two, "echo", large.clone()).await.unwrap();
    assert_eq!(answer.get(one.id.len()..), Some(&large[..]));
    assert_eq!(two.service.memory.in_use(), 0);
}

#[tokio::test]
async fn moved_node_is_found_at_address_with_its_key() {
    let (one, two, address, _stop, _serving) = pair().await;
    let other = Node::new();
    let (taken, _other_stop, _other_serving) = other.serve("127.0.0.1:0").await;
    one.set_peer_address(&two, &format!("{taken} {address}"));
    let mut answer = one.call(&two, "echo", "hello").await;
    while answer.is_err() {
        tokio::time::sleep(Duration::from_millis(20)).await;
        answer = one.call(&two, "echo", "hello").await;
    }
    assert_eq!(answer.unwrap(), format!("{}hello", one.id));
    assert_eq!(other.service.answered.load(Relaxed), 0);
}

#[tokio::test]
async fn concurrent_calls_share_one_connection() {
    let (one, two, _, _stop, _serving) = pair().await;
    let one = Arc::new(one);
    let two = Arc::new(two);
    let calls: Vec<_> = (0..50)
        .map(|number| {
            let one = one.clone();
            let two = two.clone();
            tokio::spawn(async move { one.call(&two, "echo", vec![number; 100]).await })
        })
        .collect();
    for call in calls {
        call.await.unwrap().unwrap();
    }
    assert_eq!(one.peers.connections_opened(&two.id), 1);
}

#[tokio::test]
async fn handshake_rejects_untrusted_nodes() {
    let (one, two, address, _stop, _serving) = pair().await;
    let stranger = Node::new();
    stranger.set_peer_address(&two, &address);
    let error = stranger.call(&two, "echo", "hello").await.unwrap_err();
    assert!(error.is_undelivered() && error.to_string().contains("the peer does not trust this node"), "{error}");
    assert_eq!(two.service.answered.load(Relaxed), 0);
    let error = one.call(&stranger, "echo", "hello").await.unwrap_err();
    assert_eq!(error, PeerError::Unknown { node: stranger.id.clone() });
    // Once the node is trusted, it can connect as soon as its backoff has expired.
    two.admits(&stranger);
    tokio::time::sleep(Duration::from_millis(100)).await;
    stranger.call(&two, "echo", "hello").await.unwrap();
}

#[tokio::test]
async fn node_with_unexpected_key_is_not_called() {
    let (one, two, address, _stop, _serving) = pair().await;
    let expected = Node::new();
    one.set_peer_address(&expected, &address);
    let error = one.call(&expected, "echo", "secret").await.unwrap_err();
    assert!(error.to_string().contains("a different node responded at that address"), "{error}");
    assert_eq!(two.service.answered.load(Relaxed), 0);
}

#[tokio::test]
async fn retired_node_loses_access_on_open_connection() {
    let (one, two, _, _stop, _serving) = pair().await;
    one.call(&two, "echo", "hello").await.unwrap();
    two.known.admitted.lock().unwrap().clear();
    let error = one.call(&two, "echo", "hello").await.unwrap_err();
    let why = "the calling node is no longer trusted".to_owned();
    assert_eq!(error, PeerError::Refused { node: two.id.clone(), why });
    assert_eq!(two.service.answered.load(Relaxed), 1);
}

#[tokio::test]
async fn calls_over_limit_are_rejected_without_effect() {
    let (one, two, _, _stop, _serving) = pair().await;
    for (kind, body, expected) in [
        ("other", vec![1], "unknown call type: other"),
        ("echo", vec![1; (8 << 20) + 1], "the message size of 8388609 bytes exceeds the limit of 8388608 bytes"),
    ] {
        let error = one.call(&two, kind, body).await.unwrap_err();
        assert_eq!(error, PeerError::Refused { node: two.id.clone(), why: expected.into() });
    }
    let held = two.service.memory.admit_bytes(16 << 20).unwrap();
    let error = one.call(&two, "echo", vec![1; 100]).await.unwrap_err();
    assert!(error.is_undelivered() && error.to_string().contains("16 MiB for calls"), "{error}");
    assert_eq!(two.service.answered.load(Relaxed), 0);
    drop(held);
    let error = one.call(&two, "refuse", vec![1; 100]).await.unwrap_err();
    assert_eq!(error, PeerError::Refused { node: two.id.clone(), why: "not today".into() });
    one.call(&two, "echo", vec![1; 100]).await.unwrap();
}

#[tokio::test]
async fn unanswered_call_is_not_reported_as_undelivered() {
    let (one, two, _, stop, serving) = pair().await;
    one.call(&two, "echo", "").await.unwrap();
    let error = one.peers.call(&two.id, "wait", "x".into(), Duration::from_millis(200)).await.unwrap_err();
    assert!(!error.is_undelivered() && error.to_string().contains("no response within 200ms"), "{error}");
    let waiting = one.call(&two, "wait", "x");
    let end = async {
        while two.service.answered.load(Relaxed) < 3 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        stop.send_replace(true);
    };
    let (outcome, ()) = tokio::join!(waiting, end);
    assert!(!outcome.unwrap_err().is_undelivered());
    serving.await.unwrap();
}

#[tokio::test]
async fn restarted_node_is_reached_again() {
    let (one, two, address, stop, serving) = pair().await;
    one.call(&two, "echo", "hello").await.unwrap();
    stop.send_replace(true);
    serving.await.unwrap();
    let error = one.call(&two, "echo", "hello").await.unwrap_err();
    assert!(error.is_undelivered(), "{error}");
    let again = one.call(&two, "echo", "hello").await.unwrap_err();
    assert!(again == error, "fails without an attempt: {again}");
    let (_, _stop, _serving) = two.serve(&address).await;
    tokio::time::sleep(Duration::from_millis(450)).await;
    one.call(&two, "echo", "hello").await.unwrap();
}

#[tokio::test]
async fn non_tls_client_gets_no_response_and_holds_no_slot() {
    let (one, two, address, _stop, _serving) = pair().await;
    let mut idle = Vec::new();
    for _ in 0..HANDSHAKES.slots_per_caller {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        let mut answer = Vec::new();
        let _ = stream.read_to_end(&mut answer).await;
        assert!(!String::from_utf8_lossy(&answer).contains("HTTP"), "only a TLS alert");
        idle.push(stream);
    }
    one.call(&two, "echo", "hello").await.unwrap();
    assert_eq!(two.service.answered.load(Relaxed), 1);
}
