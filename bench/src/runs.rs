//! Measures how the cost of one question, and of an audit, depends on the number of earlier questions.
//!
//! Concurrent workers ask, answer and approve the questions. Each request time is a median of sequential requests, and
//! an audit's time is the CPU time of `cgs audit report` and its child processes.

use std::cell::Cell;
use std::process::Command;
use std::time::{Duration, Instant};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{SigningKey, hpke, sha256};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use suites::study::{self, CONTRACT, path};
use suites::{Api, ApiResponse, CleanRoom, Consortium, Member, Node, Result, cgs_binary, run};

use crate::machine::ProcessTimes;
use crate::service::{Bench, Service};
use crate::statistics::{medians, seconds};
use crate::table::{Rows, row};

/// The numbers of questions at which requests are timed, the two audits run, and requests are timed again.
const SIZES: [usize; 4] = [100, 1_020, 8_685, 10_000];
const QUICK_SIZES: [usize; 4] = [20, 100, 400, 500];

/// Number of questions in progress at a time. It must stay below the service's limit of 100 unanswered questions.
const WORKERS: usize = 24;
/// Number of times that each request is timed.
const SAMPLES: usize = 31;
/// Number of attempts for a request that keeps conflicting with the other workers' requests.
const ATTEMPTS: usize = 20;
/// Length of a reviewer's share of a result key, in bytes.
const SHARE_BYTES: usize = 44;

/// The requests that are timed. The clean room polls while no question is open.
const REQUESTS: [&str; 3] = ["ask a query", "poll for open queries", "show a query"];

/// Fills one contract with answered and approved questions, and pauses to measure at each size.
pub async fn measure(bench: &Bench) -> Result<Rows> {
    let [few, short, long, many] = if bench.options.quick { QUICK_SIZES } else { SIZES };
    let Service { mut node, consortium } = bench.open_unlimited("questions").await?;
    let study = Study::set_up(&node, &consortium).await?;
    study.fill(few).await?;
    let early = study.time_requests().await?;
    study.fill(short).await?;
    let short_audit = audit(&node, short)?;
    study.fill(long).await?;
    let long_audit = audit(&node, long)?;
    study.fill(many).await?;
    let late = study.time_requests().await?;
    node.stop().await?;
    let mut rows: Rows = early.into_iter().zip(late).flat_map(<[String; 2]>::from).collect();
    for (questions, seconds) in [(short, short_audit), (long, long_audit)] {
        rows.push(row(&format!("CPU time to audit {questions} queries (s)"), seconds, 1));
    }
    rows.push(row("Ratio of the two audit times", long_audit / short_audit, 1));
    Ok(rows)
}

/// A contract whose only party asks the questions and approves the answers, and its clean room.
struct Study<'a> {
    member: &'a Member,
    key: SigningKey,
    as_member: Api,
    as_room: Api,
    /// The digest of the analysis.
    digest: String,
    /// The clean room's request bodies, which are the same for every question.
    poll: Value,
    begin: Value,
    answer: Value,
    asked: Cell<usize>,
}

impl<'a> Study<'a> {
    async fn set_up(node: &Node, consortium: &'a Consortium) -> Result<Self> {
        let member = consortium.first();
        let (as_member, as_room) = (node.api(Some(member))?, node.api(None)?);
        let room = CleanRoom::genuine()?;
        let digest = study::agree(node, consortium, &room, &study::terms(&[member], 1_000_000)).await?;
        let content = STANDARD.encode(format!("{:<1024}", json!({"people": 390}).to_string()));
        Ok(Self {
            member,
            key: SigningKey::from_pem(&std::fs::read_to_string(&member.key_file)?)?,
            as_member,
            as_room,
            digest,
            poll: room.request(),
            begin: room.full_request(&json!({}))?,
            answer: room.full_request(&json!({ "content": content }))?,
            asked: Cell::new(0),
        })
    }

    /// Asks, answers and approves questions until the contract has `total` of them.
    async fn fill(&self, total: usize) -> Result<()> {
        let started = Instant::now();
        let worker = async || -> Result<()> {
            while self.asked.get() < total {
                let (id, body) = self.sign_run()?;
                self.ask(&id, &body).await?;
                self.answer_and_approve(&id).await?;
            }
            Ok(())
        };
        try_join_all((0..WORKERS).map(|_| worker())).await?;
        println!("filled to {total} questions in {:.1?}", started.elapsed());
        Ok(())
    }

    /// Returns a row for each of the [`REQUESTS`], with its median time on one connection.
    async fn time_requests(&self) -> Result<Rows> {
        let questions = self.asked.get();
        let mut samples = Vec::new();
        for _ in 0..SAMPLES {
            let (id, body) = self.sign_run()?;
            let poll = milliseconds(self.as_room.post_json(&path("questions?languages=people_3"), &self.poll)).await?;
            let ask = milliseconds(self.ask(&id, &body)).await?;
            self.answer_and_approve(&id).await?;
            samples.push([ask, poll, milliseconds(self.as_member.get(&path(&format!("questions/{id}")))).await?]);
        }
        let times = REQUESTS.iter().zip(medians(&samples));
        Ok(times.map(|(what, time)| row(&format!("Time to {what} after {questions} queries (ms)"), time, 2)).collect())
    }

    /// Returns the ID and request body of the next question. The IDs are hashes, like those of `cgs query run`.
    fn sign_run(&self) -> Result<(String, Value)> {
        let number = self.asked.replace(self.asked.get() + 1);
        let id = format!("counts-{}", hex::encode(&sha256(&number.to_be_bytes())[..6]));
        let body = study::question(self.member, &id, &self.digest, number)?;
        Ok((id, body))
    }

    fn sign(&self, kind: &str, payload: &Value) -> Result<String> {
        Ok(STANDARD.encode(self.member.sign(kind, None, payload.to_string().as_bytes())?))
    }

    async fn ask(&self, id: &str, body: &Value) -> Result<ApiResponse> {
        let path = path(&format!("questions/{id}"));
        retry(async || self.as_member.put(&path, body).await).await
    }

    async fn answer_and_approve(&self, id: &str) -> Result<()> {
        let post = async |api: &Api, rest: String, body: &Value| {
            retry(async || api.post_json(&path(&rest), body).await).await?.json()
        };
        post(&self.as_room, format!("questions/{id}/begin"), &self.begin).await?;
        post(&self.as_room, format!("questions/{id}/answer"), &self.answer).await?;
        let result = post(&self.as_member, format!("results/{id}"), &json!({})).await?;
        let review = post(&self.as_member, format!("results/{id}/review"), &json!({})).await?;
        let sealed = STANDARD.decode(review["sealed"].as_str().ok_or("the response contains no share")?)?;
        let length = u32::try_from(CONTRACT.len())?.to_be_bytes();
        let context = [b"cgs result share", &length[..], CONTRACT.as_bytes(), id.as_bytes()].concat();
        let opened = hpke::open(&self.key, &context, &sealed)?;
        let share = STANDARD.encode(opened.get(..SHARE_BYTES).ok_or("the share is too short")?);
        let decision = json!({
            "contractId": CONTRACT, "resultId": id, "commitment": result["commitment"], "decision": "approve",
        });
        let approval = json!({"request": self.sign("result_decision", &decision)?, "share": share});
        post(&self.as_member, format!("results/{id}/approve"), &approval).await?;
        Ok(())
    }
}

/// Sends a request until the node processes it. The workers all write the same tables, so a request can lose every
/// conflict, which changes nothing.
async fn retry(send: impl AsyncFn() -> Result<ApiResponse>) -> Result<ApiResponse> {
    for _ in 1..ATTEMPTS {
        let response = send().await?;
        if ![409, 503].contains(&response.status) {
            return response.expect_status(200);
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    send().await?.expect_status(200)
}

async fn milliseconds(request: impl Future<Output = Result<ApiResponse>>) -> Result<f64> {
    Ok(seconds(async { request.await?.expect_status(200) }).await? * 1000.0)
}

/// Audits the ledger of the idle node, which must show no inconsistency. Returns the CPU time in seconds.
fn audit(node: &Node, questions: usize) -> Result<f64> {
    let before = ProcessTimes::read("/proc/self")?.children_seconds;
    let mut command = Command::new(cgs_binary());
    command.args(["audit", "report"]).arg(node.ledger());
    command.arg("--service-cert").arg(node.service_certificate());
    command.args(["--contract", CONTRACT, "--file"]);
    run(command.arg(node.directory().join(format!("audit-{questions}.html"))))?.expect_success("cgs audit report")?;
    let seconds = ProcessTimes::read("/proc/self")?.children_seconds - before;
    println!("audit of {questions} questions: {seconds:.2} s of CPU time");
    Ok(seconds)
}
