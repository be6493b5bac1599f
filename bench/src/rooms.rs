//! Benchmarks clean room requests, each carrying attestation evidence, against the baseline server.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;
use suites::{CleanRoom, Consortium, KeyFolder, Node, Result, Settings, action};

use crate::floor::BaselineServer;
use crate::load::{CaseResults, LoadCase, Request, RequestKind, Target};
use crate::options::Options;

const CONTRACT: &str = "joint";
const SECRET: &str = "the key to the data";
/// The number of events written for the pagination benchmark is `--transactions` divided by this value.
const WRITES_PER_EVENT: u32 = 20;

/// A request to benchmark, with its performance target.
struct BenchmarkRequest {
    name: &'static str,
    /// The kind of request that is sent to the baseline server for comparison: either a durable write of the same body,
    /// or a read.
    kind: RequestKind,
    method: &'static str,
    path: String,
    body: String,
    /// Whether the request is sent by a member rather than a clean room.
    is_member: bool,
}

/// Benchmarks each request with many connections and with one, alternating between the node and the baseline server.
pub async fn measure(options: &Options, directory: &Path, keys: &KeyFolder) -> Result<Vec<CaseResults>> {
    let consortium = Consortium::from_keys(keys)?;
    let settings = Settings { releases_per_second: Some(u32::MAX), ..Settings::on_free_port()? };
    let mut node = Node::prepare(&directory.join("rooms"), keys.path(), settings)?;
    node.start().await?;
    let questions = prepare(&node, &consortium, options.transactions / WRITES_PER_EVENT).await?;
    let member = consortium.first();
    let mut figures = Vec::new();
    for question in &questions {
        let server = Target::node(&node, member);
        let server = if question.is_member { server } else { server.anonymous() };
        let floor = BaselineServer::start(
            &directory.join(format!("floor-{}", figures.len())),
            response_size(&node, &consortium, question).await?,
        )?;
        let ground = Target::baseline(&floor, member);
        for connections in [64, 1] {
            let case = LoadCase { name: question.name, kind: question.kind, connections };
            figures.push(run_alternating_rounds(options, case, question, &server, &ground)?);
        }
    }
    node.stop().await?;
    Ok(figures)
}

fn run_alternating_rounds(
    options: &Options,
    case: LoadCase,
    question: &BenchmarkRequest,
    server: &Target,
    ground: &Target,
) -> Result<CaseResults> {
    let mut figure = CaseResults::new(case);
    let request = Request { method: question.method, path: &question.path, body: &question.body };
    for round in 1..=options.rounds {
        let measured = server.load_with(case, options.seconds, &request)?;
        let lowest = ground.load(case, options.seconds, &question.body)?;
        let LoadCase { name, connections, .. } = case;
        println!(
            "round {round}, {name}, {connections} connection(s): {:.0}/s, baseline {:.0}/s",
            measured.rate, lowest.rate
        );
        figure.add(measured, lowest);
    }
    Ok(figure)
}

/// Returns the size of the node's response in bytes, so that the baseline server can match it.
async fn response_size(node: &Node, consortium: &Consortium, question: &BenchmarkRequest) -> Result<usize> {
    let api = node.api(question.is_member.then(|| consortium.first()))?;
    let body = question.body.clone().into_bytes();
    let answer = api.send(question.method.parse()?, &question.path, "application/json", body).await?;
    if answer.status >= 300 {
        return Err(format!("{}: {answer:?}", question.name).into());
    }
    Ok(answer.body.len().max(16))
}

/// Sets up a contract with everything that clean rooms can request, plus an event history. Returns the requests to
/// benchmark.
async fn prepare(node: &Node, consortium: &Consortium, events: u32) -> Result<Vec<BenchmarkRequest>> {
    consortium.activate_and_open(node).await?;
    let room = CleanRoom::genuine()?;
    room.admit(consortium, node, CONTRACT).await?;
    let issuer = json!({"issuer_url": format!("{}/app/oidc", node.url())});
    let actions = [action("enable_oidc_issuer", &json!({"kid": "key"})), action("set_oidc_issuer_url", &issuer)];
    consortium.pass(&node.api(None)?, &actions).await?;
    let api = node.api(Some(consortium.first()))?;
    api.post("/app/oidc/generateSigningKey").await?.expect_status(200)?;
    let path = format!("/app/contracts/{CONTRACT}/secrets/data");
    let put = api.put(&path, &json!({"value": SECRET})).await?.expect_status(200)?.json()?;
    let secret = put["secretId"].as_str().ok_or("the response contains no secret ID")?;

    let mut questions = clean_room_requests(&room, secret)?;
    let event = questions.last().ok_or("no clean room requests are defined")?;
    let request = Request { method: event.method, path: &event.path, body: &event.body };
    Target::node(node, consortium.first()).anonymous().send_many(LoadCase::fill(64), events.max(200), &request)?;
    questions.push(event_page_request(&api, events.max(200)).await?);
    Ok(questions)
}

/// Builds the requests that clean rooms send. The last request records an event.
fn clean_room_requests(room: &CleanRoom, secret: &str) -> Result<Vec<BenchmarkRequest>> {
    let asks = room.request().to_string();
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let token = format!("iat={}&exp={}&jti=1&sub={CONTRACT}&tid=t&aud=bench", now.as_secs(), now.as_secs() + 3000);
    let mut event = room.signed(&json!({"source": "bench", "message": "x".repeat(200)}))?;
    event["timestamp"] = now.as_millis().to_string().into();
    let question = |name, kind, method, path: String, body| {
        let path = format!("/app/contracts/{CONTRACT}/{path}");
        BenchmarkRequest { name, kind, method, path, body, is_member: false }
    };
    Ok(vec![
        question("Secret release", RequestKind::Write, "POST", format!("secrets/{secret}"), asks.clone()),
        question("Token issuance", RequestKind::Write, "POST", format!("oauth/token?{token}"), asks.clone()),
        question("Consent check", RequestKind::Read, "POST", "runtimeoptions/execution/status".into(), asks),
        question("Event write", RequestKind::Write, "PUT", "events".into(), event.to_string()),
    ])
}

/// Builds a request for a page of 100 events from the middle of a history of `events` events.
async fn event_page_request(api: &suites::Api, events: u32) -> Result<BenchmarkRequest> {
    let path = format!("/app/contracts/{CONTRACT}/events");
    let last = api.get(&path).await?.expect_status(200)?.json()?;
    let last = last["value"][0]["seqno"].as_u64().ok_or("no event was recorded")?;
    let path = format!("{path}?from_seqno={}&to_seqno={last}&max_seqno_per_page=100", last - u64::from(events) / 2);
    Ok(BenchmarkRequest {
        name: "Page of 100 events",
        kind: RequestKind::Read,
        method: "GET",
        path,
        body: String::new(),
        is_member: true,
    })
}
