//! Backpressure tests. Under overload, excess requests fail immediately and can be retried, the remaining requests are
//! served, and reads are unaffected.

use std::{
    future::poll_fn,
    pin::{Pin, pin},
    task::Poll,
    time::Instant,
};

use replication::{PENDING, PENDING_CONTENDED, PENDING_GOVERNANCE, Replica, SlotPurpose, SubmitError};
use tokio::{task::JoinSet, time::timeout};

use super::*;
use crate::{execute::attested::tests::accept_contract, run::metrics::Metrics};

const MAX_WAITING: usize = PENDING.slots;

const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const SURPLUS: usize = 100;
/// Number of queued transactions that arrive as HTTP requests. The rest are submitted directly to the commit path,
/// which is faster.
const REQUESTS: usize = 100;

async fn open_world() -> Arc<World> {
    let world = world().await;
    world.open().await;
    world.activate().await;
    Arc::new(world)
}

fn refused_count(world: &World, reason: &str) -> String {
    let service = &world.dispatcher.context.service;
    let page = Metrics::new(service.clone(), service.counters(), vec![world.interface.clone()], now).page().unwrap();
    let name = format!("cgs_requests_refused_total{{reason=\"{reason}\"}} ");
    page.lines().find_map(|line| line.strip_prefix(&name)).unwrap().to_owned()
}

/// Polls a future once, which puts the transaction of a write in the commit queue.
async fn is_waiting(mut write: Pin<&mut impl Future>) -> bool {
    poll_fn(|context| Poll::Ready(write.as_mut().poll(context).is_pending())).await
}

async fn queue_writes(replica: &Replica, count: usize) -> JoinSet<Result<TxId, SubmitError>> {
    let mut writes = JoinSet::new();
    for number in 0..count {
        let mut tx = Tx::new(replica.state());
        tx.put("public:app.other", number.to_string(), "v");
        let replica = replica.clone();
        let mut submitted = Box::pin(async move { replica.submit(PendingTransaction::new(tx, [0; 32])).await });
        assert!(is_waiting(submitted.as_mut()).await);
        writes.spawn(submitted);
    }
    writes
}

/// Holds an exclusive slot to block the commit path, so that writes queue up.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_beyond_queue_limit_fail_immediately_without_data_loss() {
    let world = open_world().await;
    let replica = world.dispatcher.context.service.replica().clone();
    let hold = replica.exclusive_slot(SlotPurpose::Governance, Duration::from_secs(10)).await.unwrap();
    let mut others = queue_writes(&replica, MAX_WAITING - REQUESTS).await;
    let mut writers = JoinSet::new();
    for number in 0..REQUESTS + SURPLUS {
        let world = world.clone();
        writers.spawn(async move {
            let path = format!("/app/contracts/c{number}");
            (path.clone(), world.request_as_member("PUT", &path, r#"{"data":{"a":1}}"#).await)
        });
    }
    let mut turned_away = Vec::new();
    let mut slowest_read = Duration::ZERO;
    while turned_away.len() < SURPLUS {
        let (path, reply) = timeout(WAIT_TIMEOUT, writers.join_next()).await.unwrap().unwrap().unwrap();
        assert_eq!(
            (reply.status, reply.code(), reply.header("retry-after")),
            (503, "TooManyPendingTransactions", Some("1"))
        );
        let text = reply.body["error"]["message"].as_str().unwrap();
        let expected = format!(
            "Nothing was written because the commit queue is full ({MAX_WAITING} transactions are waiting to be \
             written). Try again later."
        );
        assert_eq!(text, expected);
        turned_away.push(path);
        let asked = Instant::now();
        assert_eq!(world.request_as_member("GET", "/app/contracts", "").await.status, 200);
        slowest_read = slowest_read.max(asked.elapsed());
    }
    println!("the slowest read beside them took {slowest_read:?}");
    assert_eq!(refused_count(&world, "commit_path"), SURPLUS.to_string());
    drop(hold);
    while let Some(done) = timeout(WAIT_TIMEOUT, others.join_next()).await.unwrap() {
        done.unwrap().unwrap();
    }
    let mut written = 0;
    while let Some(done) = timeout(WAIT_TIMEOUT, writers.join_next()).await.unwrap() {
        let (path, reply) = done.unwrap();
        assert_eq!(reply.status, 200, "{path}: {}", reply.body);
        assert_eq!(
            world.request_as_member("POST", &path, "").await.body["version"].as_str(),
            reply.header("x-ms-ccf-transaction-id")
        );
        written += 1;
    }
    assert_eq!(written, REQUESTS);
    // The writes that were rejected while the commit queue was full succeed on a retry.
    for path in &turned_away[..20] {
        assert_eq!(world.request_as_member("POST", path, "").await.status, 404, "{path}");
        assert_eq!(world.request_as_member("PUT", path, r#"{"data":1}"#).await.status, 200, "{path}");
    }
}

/// Requests time out instead of waiting forever on a blocked commit path.
#[tokio::test]
async fn write_timeout_reports_unknown_outcome() {
    let world = open_world().await;
    let hold = world
        .dispatcher
        .context
        .service
        .replica()
        .exclusive_slot(SlotPurpose::Governance, Duration::from_secs(10))
        .await
        .unwrap();
    let service = &world.dispatcher.context.service;
    let hurried = Executor::new(service.replica().clone(), service.counters().clone());
    let hurried = hurried.with_timeout(Duration::from_millis(100));
    let run = |tx: &mut Tx| {
        tx.put("public:app.other", "k", "v");
        Ok(Output::empty())
    };
    let refusal = hurried.write(run).await.unwrap_err();
    assert_eq!((refusal.status, refusal.code), (503, "TransactionReplicationFailed"));
    assert_eq!(refusal.headers, [("retry-after", "10".to_owned())]);
    assert!(refusal.message.contains("may still be committed"), "{}", refusal.message);
    assert_eq!(refused_count(&world, "late"), "1");
    drop(hold);
    assert_eq!(world.request_as_member("PUT", "/app/contracts/c2", r#"{"data":1}"#).await.status, 200);
    assert!(service.committed().state.get("public:app.other", b"k").is_none(), "it was not committed");
}

impl World {
    /// Sends a request without reading the response.
    async fn send_without_reading(&self, path: &str, caller: Option<&Certificate>) -> HttpResponse {
        let certificate = caller.map(|caller| ClientCertificate::from_der(caller.der()).unwrap());
        let request = HttpRequest {
            method: "GET".parse().unwrap(),
            uri: path.parse().unwrap(),
            headers: HeaderMap::new(),
            body: Bytes::new(),
            peer: Arc::new(Peer { certificate, interface: self.interface.clone() }),
        };
        self.dispatcher.answer(request).await
    }

    /// Accumulates unread responses until a request is rejected. Returns the unread responses and the rejection.
    async fn exhaust_response_memory(&self) -> (Vec<HttpResponse>, HttpResponse) {
        let mut unread = Vec::new();
        loop {
            let answer = self.send_without_reading("/node/api", None).await;
            if answer.status() != 200 {
                return (unread, answer);
            }
            unread.push(answer);
            assert!(unread.len() < 1 << 20, "unread responses are not bounded");
        }
    }
}

/// Large unread responses count against the interface's response memory limit, so they cannot exhaust the node's
/// memory.
#[tokio::test]
async fn unread_responses_use_bounded_memory() {
    let world = open_world().await;
    let (mut unread, refused_answer) = world.exhaust_response_memory().await;
    assert_eq!(
        (refused_answer.status().as_u16(), &refused_answer.headers()["retry-after"]),
        (503, &HeaderValue::from_static("1"))
    );
    assert_eq!(refused_count(&world, "answer"), "1");
    let bytes: usize = unread
        .iter()
        .map(|answer| answer.headers()["content-length"].to_str().unwrap().parse::<usize>().unwrap())
        .sum();
    assert!(bytes <= 256 << 20, "{bytes} bytes");
    // Small responses and writes are still served.
    assert_eq!(world.request("GET", "/node/commit").await.status, 200);
    assert_eq!(world.request_as_member("PUT", "/app/contracts/c1", r#"{"data":1}"#).await.status, 200);
    unread.clear();
    assert_eq!(world.send_without_reading("/node/api", None).await.status(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn always_conflicting_write_fails_after_limited_retries() {
    let world = open_world().await;
    let service = world.dispatcher.context.service.clone();
    let other = service.clone();
    let runtime = tokio::runtime::Handle::current();
    let mut attempts = 0;
    let contested = move |tx: &mut Tx| {
        tx.get("public:app.other", b"k");
        tx.put("public:app.other", "mine", "v");
        attempts += 1;
        let change = async |number: i32| {
            let write = |tx: &mut Tx| {
                tx.put("public:app.other", "k", number.to_string());
                Ok(Output::empty())
            };
            other.write(write).await.unwrap();
        };
        tokio::task::block_in_place(|| runtime.block_on(change(attempts)));
        Ok(Output::empty())
    };
    let refusal = service.write(contested).await.unwrap_err();
    assert_eq!((refusal.status, refusal.code), (503, "TransactionCommitAttemptsExceedLimit"));
    assert_eq!(refusal.headers, [("retry-after", "3".to_owned())]);
    let state = service.state();
    assert_eq!(state.get("public:app.other", b"k").unwrap().value, "30");
    assert!(state.get("public:app.other", b"mine").is_none());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d112_full_queue_admits_one_withdrawal_for_each_caller() {
    let world = open_world().await;
    let service = &world.dispatcher.context.service;
    accept_contract(&Executor::new(service.replica().clone(), Arc::default()), 9).await;
    let execution = "/app/contracts/c/runtimeoptions/execution";
    let send = async |action: &str| world.request_as_member("POST", &format!("{execution}/{action}"), "").await;
    let hold = service.replica().exclusive_slot(SlotPurpose::Governance, Duration::from_secs(10)).await.unwrap();
    let _others = queue_writes(service.replica(), MAX_WAITING).await;
    // Each purpose has its own capacity, which a request keeps using after its client has disconnected.
    for (purpose, limit) in
        [(SlotPurpose::ContendedWrite, PENDING_CONTENDED), (SlotPurpose::Governance, PENDING_GOVERNANCE)]
    {
        let request = || tokio::task::unconstrained(service.replica().exclusive_slot(purpose, WAIT_TIMEOUT));
        let held = usize::from(purpose == SlotPurpose::Governance);
        for _ in held..limit.slots {
            assert!(is_waiting(pin!(request())).await, "{purpose:?}");
        }
        assert!(matches!(request().await, Err(SubmitError::Busy { .. })));
    }
    // Renew Tokio's polling budget, so that one poll takes the withdrawal all the way to the queue.
    tokio::task::yield_now().await;

    let mut withdrawal = pin!(send("disable"));
    assert!(is_waiting(withdrawal.as_mut()).await);
    for action in ["enable", "disable"] {
        assert_eq!(send(action).await.code(), "TooManyPendingTransactions", "{action}");
    }
    drop(hold);
    assert_eq!(withdrawal.await.status, 200);
    assert_eq!(send("status").await.body["status"], "disabled");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d112_always_conflicting_withdrawal_commits() {
    let world = open_world().await;
    let service = &world.dispatcher.context.service;
    let runtime = tokio::runtime::Handle::current();
    let mut rivals = JoinSet::new();
    let contested = |tx: &mut Tx| {
        tx.get("public:app.other", b"k");
        tx.put("public:app.other", "mine", "v");
        let mut rival = Tx::new(service.state());
        rival.put("public:app.other", "k", "v");
        let replica = service.replica().clone();
        let mut rival = Box::pin(async move { replica.submit(PendingTransaction::new(rival, [0; 32])).await });
        // The rival is ahead of this attempt in the queue, so it wins unless the attempt holds an exclusive slot.
        if tokio::task::block_in_place(|| runtime.block_on(is_waiting(rival.as_mut()))) {
            rivals.spawn(rival);
        }
        Ok(Output::empty())
    };
    service.withdraw("member", contested).await.unwrap();
    assert!(service.state().get("public:app.other", b"mine").is_some());
}

const STREAM: &str = "/app/contracts/c1/events/stream";

#[tokio::test]
async fn number_of_event_streams_is_limited() {
    let world = open_world().await;
    let service = &world.dispatcher.context.service;
    let user = |number: usize| {
        let key = SigningKey::generate(Curve::P384).unwrap();
        issue::self_signed(&key, &format!("CN=user{number}"), &[], issue::Validity { from: now(), days: 1 }).unwrap()
    };
    let users: Vec<Certificate> = (0..8).map(user).collect();
    let register = |tx: &mut Tx| {
        for user in &users {
            tx.put(tables::USERS_CERTS, user.id(), user.to_pem());
        }
        Ok(Output::empty())
    };
    service.write(register).await.unwrap();
    let mut open = Vec::new();
    for user in &users {
        for number in 0..32 {
            open.push(world.send_without_reading(STREAM, Some(user)).await);
            assert_eq!(open.last().unwrap().status(), 200, "stream {number}");
        }
        let surplus = world.send_without_reading(STREAM, Some(user)).await;
        let reply = (surplus.status().as_u16(), &surplus.headers()["retry-after"]);
        assert_eq!(reply, (503, &HeaderValue::from_static("10")), "the limit of one caller");
    }
    let member = Some(&world.member);
    assert_eq!(world.send_without_reading(STREAM, member).await.status(), 503, "there are 256");
    assert_eq!(refused_count(&world, "stream"), "9");
    open.clear();
    // Retry until the dropped streams notice that their clients have disconnected and release their slots.
    while world.send_without_reading(STREAM, member).await.status() != 200 {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// While the response memory is exhausted, pending events stay in the ledger instead of being buffered in memory.
#[tokio::test]
async fn unread_events_use_bounded_memory() {
    let world = open_world().await;
    let event = json!({"timestamp": "1796000000000", "data": "x".repeat(900_000)}).to_string();
    let write = |tx: &mut Tx| {
        tx.put("public:events-c1", "c1", event.clone());
        Ok(Output::empty())
    };
    world.dispatcher.context.service.write(write).await.unwrap();
    let (unread, _) = world.exhaust_response_memory().await;
    let mut stream =
        world.send_without_reading(&format!("{STREAM}?from_seqno=1"), Some(&world.member)).await.into_body();
    let mut next = async || timeout(WAIT_TIMEOUT, stream.frame()).await.unwrap().unwrap().unwrap().into_data().unwrap();
    assert_eq!(next().await, ": following\n\n");
    for _ in 0..2 {
        assert_eq!(next().await, ": \n\n", "the client hears that the connection lives");
    }
    drop(unread);
    while !next().await.starts_with(b"id: ") {}
}
