//! Tests failover between the nodes of a service when a node is unresponsive or lagging.

use std::time::{Duration, Instant};

use client::{API_VERSION, Body, ClientError, Connection, Identity, PinPolicy, Service, SpareKey, pin::Pin};
use crypto::{Curve, SigningKey, issue::self_signed};
use http::Method;
use serde_json::json;
use test_support::service::{CannedResponses, Keys, MockServer, NO_RESPONSE, json, receipt, receipt_path, validity};
use tokio::{
    io::{AsyncReadExt, copy_bidirectional},
    net::{TcpListener, TcpSocket, TcpStream},
    sync::watch,
    time::{sleep, timeout},
};

const LIST: &str = "/app/contracts";
const DRAFT: &str = "/app/contracts/c";
const NODES: &str = "/node/network/nodes";

fn responses() -> CannedResponses {
    let list = json!({ "value": [{ "id": "c" }] }).to_string();
    CannedResponses::from([(LIST.into(), ("200 OK", "", list)), (DRAFT.into(), ("200 OK", "", "{}".into()))])
}

/// Returns a URL at which connections are refused.
fn closed_url() -> String {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    // The socket never listens, and stays bound so that another test's server cannot get its port.
    let socket = Box::leak(Box::new(socket));
    format!("https://{}", socket.local_addr().unwrap())
}

#[tokio::test]
async fn request_fails_over_when_node_does_not_respond() {
    let keys = Keys::generate();
    let other = Keys::generate();
    let server = MockServer::start(&keys, responses()).await;
    let intercepted = MockServer::start(&other, responses()).await;
    let connection = Connection::new(&closed_url(), keys.service.clone(), None).unwrap();
    let connection = connection.also_at([&intercepted.url, &server.url, &server.url]).unwrap();
    assert_eq!(connection.urls().count(), 3, "each address is used once");
    connection.send(Method::PUT, DRAFT, Body::Json(json!({}))).await.unwrap();
    let service = Service::without_pin(connection);
    assert_eq!(service.contracts(None).await.unwrap(), ["c"]);
    assert_eq!((service.connection().url(), intercepted.take_requested_paths().len()), (server.url.as_str(), 0));
    assert_eq!(server.take_requested_paths(), [DRAFT, LIST]);
}

#[tokio::test]
async fn write_without_response_is_not_retried() {
    let keys = Keys::generate();
    let server = MockServer::start(&keys, responses()).await;
    let silence = |path: &str| (path.to_owned(), (NO_RESPONSE, "", String::new()));
    let silent = MockServer::start(&keys, CannedResponses::from([LIST, DRAFT].map(silence))).await;
    let connect = || Connection::new(&silent.url, keys.service.clone(), None).unwrap().also_at([&server.url]).unwrap();
    let error = connect().send(Method::PUT, DRAFT, Body::Json(json!({}))).await.unwrap_err();
    assert!(matches!(error, ClientError::OutcomeUnknown { .. }), "{error}");
    let text = error.to_string();
    assert!(text.contains("did not respond to PUT /app/contracts/c"), "{text}");
    assert_eq!(error.hints(), [client::Hint::CheckOutcome { request: "PUT /app/contracts/c".into() }]);
    assert!(server.take_requested_paths().is_empty());
    connect().send_idempotent(Method::PUT, DRAFT, Body::Json(json!({}))).await.unwrap();
    connect().get(LIST).await.unwrap();
    assert_eq!(server.take_requested_paths(), [DRAFT, LIST]);
}

#[tokio::test]
async fn write_error_indicates_whether_node_may_have_received_it() {
    let keys = Keys::generate();
    let silent = CannedResponses::from([(DRAFT.into(), (NO_RESPONSE, "", String::new()))]);
    let silent = MockServer::start(&keys, silent).await;
    let refusing = closed_url();
    let change = async |urls: [&str; 2], body: Body| {
        let connection = Connection::new(urls[0], keys.service.clone(), None).unwrap();
        let connection = connection.also_at([urls[1]]).unwrap();
        let sent = match body {
            Body::Cose(_) => connection.send(Method::POST, DRAFT, body).await,
            body => connection.send_repeatable(Method::POST, DRAFT, body).await,
        };
        sent.unwrap_err()
    };
    for body in [Body::Empty, Body::Cose(vec![1])] {
        for urls in [[silent.url.as_str(), &refusing], [&refusing, &silent.url]] {
            let error = change(urls, body.clone()).await;
            assert!(matches!(&error, ClientError::OutcomeUnknown { url, .. } if *url == silent.url), "{error}");
        }
        let error = change([&refusing, &closed_url()], body).await;
        assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
    }
}

/// A key change that gets no response may still have taken effect. Another node would then reject the retry, which
/// would wrongly suggest that the member still has its previous key.
#[tokio::test]
async fn key_change_without_response_is_not_retried() {
    let keys = Keys::generate();
    let before = json!({ "memberId": "ab", "change": 0 }).to_string();
    let silent = CannedResponses::from([
        (format!("/gov/members/keys/ab?{API_VERSION}"), ("200 OK", "", before)),
        (format!("/gov/members/keys/ab:renew?{API_VERSION}"), (NO_RESPONSE, "", String::new())),
    ]);
    let silent = MockServer::start(&keys, silent).await;
    let server = MockServer::start(&keys, responses()).await;
    let connection = Connection::new(&silent.url, keys.service.clone(), None).unwrap();
    let service = Service::without_pin(connection.also_at([&server.url]).unwrap());
    let key = SigningKey::generate(Curve::P384).unwrap();
    let certificate = self_signed(&key, "ada", &[], validity()).unwrap();
    let new = Identity::new(certificate, key).unwrap();
    let spare = SpareKey::new(SigningKey::generate(Curve::P384).unwrap());
    let error = service.renew_certificate("ab", &new, None, Some(&spare)).await.unwrap_err();
    assert!(matches!(error, ClientError::OutcomeUnknown { .. }), "{error}");
    assert!(server.take_requested_paths().is_empty());
}

#[tokio::test]
#[ignore = "slow"]
async fn lagging_node_causes_failover_not_fork_error() {
    let keys = Keys::generate();
    let receipt = receipt(&keys, 1);
    let unknown = json!({ "error": { "code": "TransactionPendingOrUnknown", "message": "Unknown" } }).to_string();
    let behind = || CannedResponses::from([(receipt_path("2.5"), ("404 NOT_FOUND", "", unknown.clone()))]);
    let current = || CannedResponses::from([(receipt_path("2.5"), ("200 OK", "", json(&receipt)))]);
    let pin = Pin::new("2.5".parse().unwrap(), receipt.clone());
    let lagging = MockServer::start(&keys, behind()).await;
    let server = MockServer::start(&keys, current()).await;
    let connect = |urls: &[&String]| {
        Service::without_pin(Connection::new(&lagging.url, keys.service.clone(), None).unwrap().also_at(urls).unwrap())
    };
    let service = connect(&[&server.url]);
    service.check_pin(&pin).await.unwrap();
    assert_eq!((lagging.take_requested_paths().len(), service.connection().url()), (2, server.url.as_str()));

    let service = connect(&[]);
    let catches_up = async {
        tokio::time::sleep(std::time::Duration::from_millis(300)).await;
        lagging.replace_node(&keys, current());
    };
    tokio::join!(service.check_pin(&pin), catches_up).0.unwrap();

    lagging.replace_node(&keys, behind());
    let error = connect(&[]).check_pin(&pin).await.unwrap_err();
    assert!(matches!(error, ClientError::Forked { .. }), "{error}");
    assert!(lagging.take_requested_paths().len() > 5, "the node is asked again for some time");
}

#[tokio::test]
#[ignore = "slow"]
async fn node_behind_response_causes_failover() {
    let keys = Keys::generate();
    let behind =
        json!({ "error": { "code": "NodeBehind", "message": "This node lacks transaction 2.5." } }).to_string();
    let refusal = |path: &str| (path.to_owned(), ("503 X", "retry-after: 1\r\n", behind.clone()));
    let lagging = MockServer::start(&keys, CannedResponses::from([LIST, DRAFT].map(refusal))).await;
    let server = MockServer::start(&keys, responses()).await;
    let connect = || Connection::new(&lagging.url, keys.service.clone(), None).unwrap();
    let connection = connect().also_at([&server.url]).unwrap();
    connection.send(Method::PUT, DRAFT, Body::Json(json!({}))).await.unwrap();
    connection.get(LIST).await.unwrap();
    assert_eq!(
        (lagging.take_requested_paths(), server.take_requested_paths()),
        (vec![DRAFT.to_owned()], vec![DRAFT.to_owned(), LIST.to_owned()])
    );
    let error = connect().get(LIST).await.unwrap_err();
    assert_eq!(error.code(), Some("NodeBehind"), "{error}");
    assert!(lagging.take_requested_paths().len() > 2, "the only node is asked again for some time");
}

#[tokio::test]
async fn write_goes_to_primary_if_node_cannot_reach_it() {
    let keys = Keys::generate();
    let refusal = json!({ "error": { "code": "PrimaryNotFound", "message": "No primary." } }).to_string();
    let node = async |draft: &'static str, primary: &'static str, ready: &'static str| {
        let statuses = [(DRAFT, draft), ("/node/primary", primary), ("/node/ready/gov", ready)];
        let responses = statuses.map(|(path, status)| (path.to_owned(), (status, "", refusal.clone())));
        MockServer::start(&keys, CannedResponses::from(responses)).await
    };
    let backup = node("503 X", "404 X", "200 OK").await;
    let isolated = node("503 X", "200 OK", "503 X").await;
    let primary = node("200 OK", "200 OK", "200 OK").await;
    let put = async |others: &[&String]| {
        let connection = Connection::new(&backup.url, keys.service.clone(), None).unwrap();
        let connection = connection.also_at(others).unwrap();
        let answer = connection.send(Method::PUT, DRAFT, Body::Json(json!({}))).await;
        answer.unwrap().status
    };
    assert_eq!(put(&[&isolated.url]).await, 503);
    assert_eq!(put(&[&isolated.url, &primary.url]).await, 200);
    let writes = |node: &MockServer| node.take_requested_paths().iter().filter(|path| *path == DRAFT).count();
    assert_eq!([&backup, &isolated, &primary].map(writes), [2, 0, 1]);
}

#[tokio::test]
async fn node_that_accepts_but_never_responds_is_abandoned() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hangs = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            tokio::spawn(async move { while stream.read_u8().await.is_ok() {} });
        }
    });
    let keys = Keys::generate();
    let server = MockServer::start(&keys, responses()).await;
    let connection = Connection::new(&hangs, keys.service.clone(), None).unwrap().also_at([&server.url]).unwrap();
    connection.send(Method::PUT, DRAFT, Body::Json(json!({}))).await.unwrap();
    assert_eq!(server.take_requested_paths(), [DRAFT]);
}

/// A listener with a full accept queue, which simulates a host that drops packets.
struct BlackholeListener {
    url: String,
    _queue: (TcpListener, Vec<TcpStream>),
}

impl BlackholeListener {
    async fn start() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let listener = socket.listen(1).unwrap();
        let address = listener.local_addr().unwrap();
        let mut waiting = Vec::new();
        while let Ok(stream) = timeout(Duration::from_millis(200), TcpStream::connect(address)).await {
            waiting.push(stream.unwrap());
        }
        Self { url: format!("https://{address}"), _queue: (listener, waiting) }
    }
}

#[tokio::test]
async fn blackholed_node_is_skipped_quickly() {
    let keys = Keys::generate();
    let server = MockServer::start(&keys, responses()).await;
    let silent = BlackholeListener::start().await;
    let another = BlackholeListener::start().await;
    let connection = Connection::new(&silent.url, keys.service.clone(), None).unwrap();
    let connection = connection.also_at([&another.url, &server.url]).unwrap();
    let started = Instant::now();
    connection.send(Method::PUT, DRAFT, Body::Json(json!({}))).await.unwrap();
    let first = started.elapsed();
    // The request must finish well before the connect timeouts, which add up to several seconds.
    assert!(first < Duration::from_secs(3), "{first:?}");
    assert_eq!(connection.url(), server.url);
    let started = Instant::now();
    connection.get(LIST).await.unwrap();
    assert!(started.elapsed() < first, "the next request begins with the node that answered");
    assert_eq!(server.take_requested_paths(), [DRAFT, LIST]);
}

/// A proxy that simulates a suspended node process, whose kernel still accepts connections and data.
struct PausableProxy {
    url: String,
    is_stopped: watch::Sender<bool>,
}

impl PausableProxy {
    async fn for_node(node: &MockServer) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let node = node.url.trim_start_matches("https://").to_owned();
        let (is_stopped, mut stopped) = watch::channel(false);
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                stopped.wait_for(|is_stopped| !is_stopped).await.unwrap();
                let mut node = TcpStream::connect(&node).await.unwrap();
                tokio::spawn(async move { copy_bidirectional(&mut client, &mut node).await });
            }
        });
        Self { url, is_stopped }
    }
}

#[tokio::test]
async fn unresponsive_node_delays_only_first_request() {
    let keys = Keys::generate();
    let node = MockServer::start(&keys, responses()).await;
    let server = MockServer::start(&keys, responses()).await;
    let stoppable = PausableProxy::for_node(&node).await;
    let connection = Connection::new(&stoppable.url, keys.service.clone(), None).unwrap();
    let connection = connection.also_at([&server.url]).unwrap();
    connection.get(LIST).await.unwrap();
    stoppable.is_stopped.send(true).unwrap();
    for limit in [1500, 400] {
        let started = Instant::now();
        connection.send_repeatable(Method::PUT, DRAFT, Body::Json(json!({}))).await.unwrap();
        assert!(started.elapsed() < Duration::from_millis(limit), "{:?}", started.elapsed());
    }
    assert_eq!(
        (node.take_requested_paths(), server.take_requested_paths()),
        (vec![LIST.to_owned()], vec![DRAFT.to_owned(); 2])
    );
}

#[tokio::test]
async fn write_is_sent_once_when_first_node_is_slow() {
    let keys = Keys::generate();
    let slow = MockServer::start(&keys, responses()).await;
    let server = MockServer::start(&keys, responses()).await;
    for (delay, expected) in [(Duration::from_millis(600), [0, 1]), (Duration::from_millis(100), [1, 0])] {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());
        let node = slow.url.trim_start_matches("https://").to_owned();
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                sleep(delay).await;
                let mut node = TcpStream::connect(&node).await.unwrap();
                tokio::spawn(async move { copy_bidirectional(&mut client, &mut node).await });
            }
        });
        let connection = Connection::new(&url, keys.service.clone(), None).unwrap().also_at([&server.url]).unwrap();
        connection.send(Method::PUT, DRAFT, Body::Json(json!({}))).await.unwrap();
        sleep(Duration::from_millis(700)).await;
        assert_eq!([slow.take_requested_paths().len(), server.take_requested_paths().len()], expected, "{delay:?}");
    }
}

#[tokio::test]
async fn profile_remembers_last_responding_node() {
    let keys = Keys::generate();
    let pinned = receipt(&keys, 1);
    let network = json!({ "service_status": "Open", "service_certificate": "" }).to_string();
    let answers = CannedResponses::from([
        ("/node/network".into(), ("200 OK", "x-ms-ccf-transaction-id: 2.5\r\n", network)),
        (receipt_path("2.5"), ("200 OK", "", json(&pinned))),
    ]);
    let lost = closed_url();
    let server = MockServer::start(&keys, answers).await;
    let directory = tempfile::tempdir().unwrap();
    let profiles = test_support::service::profiles(directory.path(), &lost, &keys.service);
    let id = keys.service.public_key().unwrap().id();
    profiles.remember("me", "service.json", &json!({ "serviceKey": id, "addresses": [server.url] })).unwrap();
    profiles.remember("me", "version-checked.json", &id).unwrap();
    for first_asked in [&lost, &server.url] {
        let service = Service::open(&profiles, "me", PinPolicy::Enforce).await.unwrap();
        assert_eq!(service.connection().url(), first_asked);
        service.network().await.unwrap();
        assert_eq!(service.connection().url(), server.url);
        service.keep_pin().await.unwrap();
    }
    let stored = std::fs::read_to_string(directory.path().join("me/service.json")).unwrap();
    assert!(stored.contains(&format!("\"preferred\": \"{}\"", server.url)), "{stored}");
}

/// Returns the responses of a node that publishes `urls` as the cluster's node URLs.
fn responses_with_nodes(urls: &[&String]) -> CannedResponses {
    let node = |url: &&String| {
        let address = url.trim_start_matches("https://");
        json!({ "status": "Trusted", "rpc_interfaces": { "clients": { "published_address": address } } })
    };
    let nodes = json!({ "nodes": urls.iter().map(node).collect::<Vec<_>>() }).to_string();
    let mut answers = responses();
    answers.insert(NODES.into(), ("200 OK", "", nodes));
    answers
}

#[tokio::test]
async fn connection_survives_replacement_of_all_original_nodes() {
    let keys = Keys::generate();
    let other = Keys::generate();
    let [first, second, third, intercepted] =
        [&keys, &keys, &keys, &other].map(async |keys| MockServer::start(keys, responses()).await);
    let (first, second, third, intercepted) = tokio::join!(first, second, third, intercepted);
    let service = Service::without_pin(Connection::new(&first.url, keys.service.clone(), None).unwrap());
    let anonymous = Service::without_pin(service.connection().without_identity().unwrap());

    first.replace_node(&keys, responses_with_nodes(&[&first.url, &intercepted.url, &second.url]));
    assert_eq!(service.addresses().await.unwrap().len(), 3);
    // A different service has taken over the first node's address.
    first.replace_node(&other, responses());
    second.replace_node(&keys, responses_with_nodes(&[&second.url, &third.url]));
    assert_eq!(service.addresses().await.unwrap(), [&second.url, &third.url].map(String::clone));
    second.replace_node(&other, responses());
    first.take_requested_paths();
    for service in [&service, &anonymous] {
        assert_eq!(service.contracts(None).await.unwrap(), ["c"]);
        assert_eq!(service.connection().url(), third.url);
    }
    assert_eq!(third.take_requested_paths(), [LIST, LIST]);
    assert_eq!(
        [first.take_requested_paths(), intercepted.take_requested_paths()],
        [const { Vec::<String>::new() }; 2],
        "an address never says whom to trust"
    );
}
