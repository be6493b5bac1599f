//! Tests that requests which are too large, too deeply nested, ambiguous or not valid text are rejected with a specific
//! error and have no effect.

use std::{sync::atomic::Ordering::SeqCst, time::Instant};

use coset::cbor::{Value as Cbor, ser::into_writer};
use governance::envelope::MAX_NESTING;
use tokio::task::JoinSet;

use super::{
    preview::{ID, SlowScriptEngine, propose},
    *,
};

const CREATE: &str = "/gov/members/proposals:create?api-version=2024-07-01";
const TYPE: &str = "ccf.gov.msg.type";
const CREATED_AT: &str = "ccf.gov.msg.created_at";
const PROPOSAL_ID: &str = "ccf.gov.msg.proposal_id";

fn encode(value: &Cbor) -> Vec<u8> {
    let mut bytes = Vec::new();
    into_writer(value, &mut bytes).unwrap();
    bytes
}

fn text(name: &str, value: impl Into<Cbor>) -> (Cbor, Cbor) {
    (name.into(), value.into())
}

impl World {
    /// Returns the protected COSE headers for a governance request of type `kind` from the test member.
    fn header(&self, kind: &str) -> Vec<(Cbor, Cbor)> {
        let kid = Cbor::Bytes(self.member.id().into_bytes());
        let mut header = vec![(1.into(), (-35).into()), (4.into(), kid), text(TYPE, kind), text(CREATED_AT, now())];
        if kind == "ballot" || kind == "withdrawal" {
            header.push(text(PROPOSAL_ID, ID));
        }
        header
    }

    /// Builds a COSE_Sign1 message with the given headers and payload, signed with the test member's key.
    fn sign(&self, protected: &[u8], unprotected: Vec<(Cbor, Cbor)>, payload: &[u8]) -> Vec<u8> {
        let protected = Cbor::Bytes(protected.to_vec());
        let payload = Cbor::Bytes(payload.to_vec());
        let covered = Cbor::Array(vec!["Signature1".into(), protected.clone(), Cbor::Bytes(vec![]), payload.clone()]);
        let signature = Cbor::Bytes(self.member_key.sign(&encode(&covered)).unwrap());
        let parts = vec![protected, Cbor::Map(unprotected), payload, signature];
        encode(&Cbor::Tag(18, Box::new(Cbor::Array(parts))))
    }

    fn signed(&self, kind: &str, payload: impl AsRef<[u8]>) -> Vec<u8> {
        self.sign(&encode(&Cbor::Map(self.header(kind))), Vec::new(), payload.as_ref())
    }

    /// Returns a signed proposal that carries one extra protected header.
    fn proposal_with_header(&self, label: impl Into<Cbor>, value: impl Into<Cbor>) -> Vec<u8> {
        let mut header = self.header("proposal");
        header.push((label.into(), value.into()));
        self.sign(&encode(&Cbor::Map(header)), Vec::new(), b"{}")
    }

    async fn post(&self, path: &str, body: Vec<u8>) -> Reply {
        let mut headers = HeaderMap::new();
        headers.insert("content-type", HeaderValue::from_static("application/cose"));
        self.send("POST", path, headers, body, false).await
    }

    fn member_path(&self, what: &str) -> String {
        format!("/gov/members/{what}?api-version=2024-07-01").replace("MEMBER", &self.member.id())
    }

    fn seqno(&self) -> u64 {
        self.dispatcher.context.service.committed().state.tx_id().seqno
    }

    /// Asserts that each request is rejected quickly, with a short message that contains the expected text, and that
    /// nothing is written.
    async fn assert_rejects(&self, path: &str, cases: Vec<(Vec<u8>, &str)>) {
        let before = self.seqno();
        for (body, says) in cases {
            let started = Instant::now();
            let bytes = body.len();
            let put = path.starts_with("/app");
            let reply = if put {
                self.send("PUT", path, HeaderMap::new(), body, true).await
            } else {
                self.post(path, body).await
            };
            let shown = reply.body.to_string();
            assert!((400..500).contains(&reply.status), "{says}: {} {shown}", reply.status);
            assert!(shown.replace("\\\"", "\"").contains(says), "{path}: {says:?} is not in {shown:.500}");
            assert!(shown.len() < 1000, "{says}: {bytes} bytes are answered with {}", shown.len());
            assert!(started.elapsed() < Duration::from_secs(20), "{says}: it took {:?}", started.elapsed());
        }
        assert_eq!(self.seqno(), before, "something was written");
    }
}

/// Creates an open service with one Active member and one Open proposal.
async fn world_with_open_proposal() -> World {
    let world = world().await;
    world.open().await;
    world.activate().await;
    preview::propose(&world).await;
    world
}

fn nested(depth: usize) -> String {
    format!("{}{}", "[".repeat(depth), "]".repeat(depth))
}

#[tokio::test]
async fn oversized_or_malformed_envelopes_are_rejected() {
    let world = world_with_open_proposal().await;
    let long = "x".repeat(9000);
    let deep = (0..=MAX_NESTING).fold(Cbor::Null, |inner, _| Cbor::Array(vec![inner]));
    let not_text = |mut header: Vec<u8>| {
        // Corrupt the message type so that it is not valid UTF-8.
        let at = header.windows(8).position(|part| part == b"proposal").unwrap();
        header[at] = 0xff;
        world.sign(&header, Vec::new(), b"{}")
    };
    let plain = || encode(&Cbor::Map(world.header("proposal")));
    let mut raw_kid = world.header("proposal");
    raw_kid[1].1 = Cbor::Bytes(vec![0xff; 32]);
    let cases = vec![
        (
            world.proposal_with_header("x", long.as_str()),
            "the protected header is 9133 bytes long, but the limit is 8192 bytes",
        ),
        (
            world.sign(&plain(), vec![text("x", long.as_str())], b"{}"),
            "the unprotected header is 9006 bytes long, but the limit is 8192 bytes",
        ),
        (encode(&Cbor::Tag(18, Box::new(vec![Cbor::Null; 500_000].into()))), "payload and signature"),
        (world.proposal_with_header("x", deep.clone()), "at most 16 levels of nesting"),
        (world.sign(&plain(), vec![text("x", deep)], b"{}"), "nested more than 16 levels deep"),
        (vec![0x81; 1 << 20], "not tagged"),
        ([vec![0xd2], vec![0x81; 1 << 20]].concat(), "nested more than 16 levels deep"),
        (vec![0xc1; 1 << 20], "not tagged"),
        (world.proposal_with_header(4, Cbor::Bytes(b"other".to_vec())), "duplicate label 4 in the headers"),
        (world.proposal_with_header(TYPE, "ballot"), "duplicate label \"ccf.gov.msg.type\" in the headers"),
        (world.sign(&plain(), vec![(1.into(), (-7).into())], b"{}"), "duplicate label 1 in the headers"),
        (not_text(plain()), "must be a CBOR map with UTF-8 strings"),
        (world.sign(&encode(&Cbor::Map(raw_kid)), Vec::new(), b"{}"), "kid must be a UTF-8 member ID"),
    ];
    world.assert_rejects(CREATE, cases).await;
}

#[tokio::test]
async fn oversized_or_malformed_signed_payloads_are_rejected() {
    let world = world_with_open_proposal().await;
    let cases = vec![
        (vec![b' '; (2 << 20) + 1], "The signed proposal is 2097153 bytes long, but the limit is 2097152 bytes"),
        (nested(200).into(), "recursion limit exceeded"),
        (br#"{"actions":[{"name":"a","args":{"id":1,"\u0069d":2}}]}"#.to_vec(), r#"duplicate member "id""#),
        (b"{\"actions\":\"\xff\"}".to_vec(), "The proposal is not valid UTF-8"),
        (br#"{"a":"\ud800"}"#.to_vec(), "the JSON is not interoperable"),
    ];
    let signed = |kind, cases: Vec<(Vec<u8>, &'static str)>| {
        cases.into_iter().map(|(payload, says)| (world.signed(kind, payload), says)).collect::<Vec<_>>()
    };
    world.assert_rejects(CREATE, signed("proposal", cases)).await;
    let ballot = |text: &str| json!({ "ballot": text }).to_string().into_bytes();
    let cases = vec![
        (vec![b' '; (256 << 10) + 1], "The signed ballot is 262145 bytes long, but the limit is 262144 bytes"),
        (ballot(&"x".repeat(40_000)), "The ballot is 40000 bytes long, but the limit is 32768 bytes"),
        (nested(200).into(), "recursion limit exceeded"),
        (br#"{"ballot":"yes","ballot":"no"}"#.to_vec(), r#"duplicate member "ballot""#),
        (b"{\"ballot\":\"\xff\"}".to_vec(), "invalid unicode code point"),
    ];
    let path = world.member_path(&format!("proposals/{ID}/ballots/MEMBER:submit"));
    world.assert_rejects(&path, signed("ballot", cases)).await;
    let large = vec![b' '; 4097];
    let cases = vec![(large.clone(), "The signed withdrawal is 4097 bytes long, but the limit is 4096 bytes")];
    world.assert_rejects(&world.member_path(&format!("proposals/{ID}:withdraw")), signed("withdrawal", cases)).await;
    let cases = vec![(large.clone(), "The signed state_digest is 4097 bytes long, but the limit is 4096 bytes")];
    world.assert_rejects(&world.member_path("state-digests/MEMBER:update"), signed("state_digest", cases)).await;
    let cases = vec![
        (large, "The signed ack is 4097 bytes long, but the limit is 4096 bytes"),
        (nested(200).into(), "recursion limit exceeded"),
        (br#"{"stateDigest":"a","stateDigest":"b"}"#.to_vec(), r#"duplicate member "stateDigest""#),
        (b"{\"stateDigest\":\"\xff\"}".to_vec(), "invalid unicode code point"),
    ];
    world.assert_rejects(&world.member_path("state-digests/MEMBER:ack"), signed("ack", cases)).await;
}

#[tokio::test]
async fn malformed_documents_and_queries_are_rejected() {
    let world = world_with_open_proposal().await;
    let cases = vec![
        (nested(200).into_bytes(), "recursion limit exceeded"),
        (br#"{"data":1,"data":2}"#.to_vec(), r#"duplicate member "data""#),
        (b"{\"data\":\"\xff\"}".to_vec(), "invalid unicode code point"),
        (format!(r#"{{"{0}":1,"{0}":2}}"#, "x".repeat(500_000)).into_bytes(), "duplicate member \"xxx"),
    ];
    world.assert_rejects("/app/contracts/c1", cases).await;
    // If a query parameter is repeated, the last value wins, as in Azure CGS. Invalid UTF-8 is decoded lossily, so it
    // matches no API version.
    let reply = world.request("GET", "/gov/service/info?api-version=nope&api-version=2024-07-01").await;
    assert_eq!(reply.status, 200);
    let reply = world.request("GET", "/gov/service/info?api-version=2024-07-01%ff").await;
    assert_eq!((reply.status, reply.code()), (400, "UnsupportedApiVersionValue"));
}

#[tokio::test]
async fn exclusive_slot_lasts_as_long_as_script_budget() {
    let world = world_with_open_proposal().await;
    let raise = |tx: &mut Tx| {
        tx.put(tables::JS_RUNTIME_OPTIONS, UNIT_KEY.to_vec(), r#"{"max_execution_time_ms":5000}"#);
        Ok(Output::empty())
    };
    world.dispatcher.context.service.write(raise).await.unwrap();
    // Concurrent writes make this proposal conflict until it is retried in an exclusive slot, which blocks other
    // writes. The proposal takes longer to resolve than such a slot would last under the default script budget.
    let proposal = world.signed("proposal", r#"{"takes":1700}"#);
    let proposing = world.post(CREATE, proposal);
    tokio::pin!(proposing);
    let reply = loop {
        let other = |tx: &mut Tx| {
            tx.put("public:app.other", "k", "v");
            Ok(Output::empty())
        };
        tokio::select! {
            reply = &mut proposing => break reply,
            written = world.dispatcher.context.service.write(other) => drop(written.unwrap()),
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    };
    assert_eq!((reply.status, &reply.body["proposalState"]), (200, &json!("Accepted")), "{}", reply.body);
}

/// Anyone with a copy of the ledger can replay signed requests any number of times, so a replay must have no effect.
#[tokio::test]
async fn replayed_requests_run_no_scripts() {
    let engine = Arc::new(SlowScriptEngine::default());
    let world = world_with(engine.clone()).await;
    world.activate().await;
    let proposal = world.signed("proposal", "{}");
    assert_eq!(world.post(CREATE, proposal.clone()).await.status, 200);
    let calls = engine.calls.load(SeqCst);
    assert_eq!(world.post(CREATE, proposal).await.code(), "ProposalReplay");
    assert_eq!(engine.calls.load(SeqCst), calls);
}

/// A mock script engine whose constitution is slow and leaves every proposal open.
struct NeverResolvingEngine;

impl Engine for NeverResolvingEngine {
    fn run(&self, _: &str, call: &Call, _: &mut dyn Tables, _: &mut Budget) -> Result<ScriptOutcome, ScriptError> {
        let value = match call.function.as_str() {
            "validate" => json!({"valid": true}),
            "resolve" => {
                std::thread::sleep(Duration::from_millis(30));
                "Open".into()
            }
            _ => true.into(),
        };
        Ok(ScriptOutcome { value, writes: Vec::new(), effects: Vec::new() })
    }
}

/// A replayed ballot causes the proposal to be resolved again (D6), even if the sender is not the member who signed the
/// ballot. Such replays must not delay that member's own requests.
#[tokio::test]
async fn replayed_requests_do_not_block_signing_member() {
    let world = Arc::new(world_with(Arc::new(NeverResolvingEngine)).await);
    world.activate().await;
    propose(&world).await;
    let path = world.member_path(&format!("proposals/{ID}/ballots/MEMBER:submit"));
    let ballot = world.signed("ballot", r#"{"ballot":"x"}"#);
    assert_eq!(world.post(&path, ballot.clone()).await.status, 200);
    let mut others = JoinSet::new();
    for _ in 0..100 {
        let world = world.clone();
        let path = path.clone();
        let ballot = ballot.clone();
        others.spawn(async move { world.post(&path, ballot).await });
    }
    while others.join_next().await.unwrap().unwrap().status != 503 {}
    let new = world.post(CREATE, world.signed("proposal", "{}")).await;
    assert_eq!(new.status, 200, "{}", new.body);
    while others.try_join_next().is_some() {}
    assert!(others.len() > 20, "it had to wait for them");
}

/// Each ballot is checked against the quota remaining after previous ballots, even if all ballots are sent
/// concurrently.
#[tokio::test]
async fn concurrent_ballots_share_one_quota() {
    let world = Arc::new(world_with(Arc::new(NeverResolvingEngine)).await);
    world.activate().await;
    let ids: Vec<String> = (0..40).map(|number| hex::encode(crypto::sha256(&[number]))).collect();
    let info = json!({"proposer_id": world.member.id(), "state": "Open", "ballots": {}}).to_string();
    let open = |tx: &mut Tx| {
        for id in &ids {
            tx.put(tables::PROPOSALS, id.clone(), "{}");
            tx.put(tables::PROPOSALS_INFO, id.clone(), info.clone());
            tx.put("public:ccf.internal.cgs_open_proposals", id.clone(), UNIT_KEY.to_vec());
        }
        Ok(Output::empty())
    };
    world.dispatcher.context.service.write(open).await.unwrap();
    let mut ballots = JoinSet::new();
    for id in &ids {
        let mut header = world.header("ballot");
        header.pop();
        header.push(text(PROPOSAL_ID, id.as_str()));
        let payload = json!({ "ballot": "x".repeat(32 << 10) }).to_string();
        let ballot = world.sign(&encode(&Cbor::Map(header)), Vec::new(), payload.as_bytes());
        let (world, path) = (world.clone(), world.member_path(&format!("proposals/{id}/ballots/MEMBER:submit")));
        ballots.spawn(async move { world.post(&path, ballot).await });
    }
    let reply = ballots.join_all().await;
    assert_eq!(reply.iter().filter(|reply| reply.status == 200).count(), 31, "1 MiB, and what JSON adds");
    assert!(reply.iter().all(|reply| reply.status == 200 || reply.code() == "TooManyOpenProposals"));
}
