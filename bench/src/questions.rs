//! Measures how the cost of one question, and of an audit, depends on the number of earlier questions.

use std::cell::Cell;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{SigningKey, hpke, sha256};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use suites::study::{self, CONTRACT, path};
use suites::{Api, ApiResponse, CleanRoom, Consortium, KeyFolder, Member, Node, Result, Settings, cgs_binary, run};

use crate::load::median;
use crate::options::Options;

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

pub struct QuestionResults {
    pub few: RequestTimes,
    pub many: RequestTimes,
    pub short_audit: AuditTime,
    pub long_audit: AuditTime,
}

/// The median times of requests on one connection, in milliseconds.
pub struct RequestTimes {
    /// Number of earlier questions.
    pub questions: usize,
    pub ask: f64,
    /// A clean room's poll while no question is open.
    pub poll: f64,
    pub show: f64,
}

pub struct AuditTime {
    pub questions: usize,
    /// CPU time of `cgs audit report`, in seconds.
    pub seconds: f64,
}

/// Fills one contract with answered and approved questions, and pauses to measure at each size.
pub async fn measure(options: &Options, directory: &Path, keys: &KeyFolder) -> Result<QuestionResults> {
    let [few, short, long, many] = if options.is_quick { QUICK_SIZES } else { SIZES };
    let consortium = Consortium::from_keys(keys)?;
    let settings = Settings { releases_per_second: Some(u32::MAX), ..Settings::on_free_port()? };
    let mut node = Node::prepare(&directory.join("questions"), keys.path(), settings)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    let study = Study::set_up(&node, &consortium).await?;
    study.fill(few).await?;
    let few = study.time_requests().await?;
    study.fill(short).await?;
    let short_audit = audit(&node, short)?;
    study.fill(long).await?;
    let long_audit = audit(&node, long)?;
    study.fill(many).await?;
    let many = study.time_requests().await?;
    node.stop().await?;
    Ok(QuestionResults { few, many, short_audit, long_audit })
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
                let (id, body) = self.sign_question()?;
                self.ask(&id, &body).await?;
                self.answer_and_approve(&id).await?;
            }
            Ok(())
        };
        try_join_all((0..WORKERS).map(|_| worker())).await?;
        println!("filled to {total} questions in {:.1?}", started.elapsed());
        Ok(())
    }

    async fn time_requests(&self) -> Result<RequestTimes> {
        let questions = self.asked.get();
        let (mut ask, mut poll, mut show) = (Vec::new(), Vec::new(), Vec::new());
        for _ in 0..SAMPLES {
            let (id, body) = self.sign_question()?;
            poll.push(milliseconds(self.as_room.post_json(&path("questions"), &self.poll)).await?);
            ask.push(milliseconds(self.ask(&id, &body)).await?);
            self.answer_and_approve(&id).await?;
            show.push(milliseconds(self.as_member.get(&path(&format!("questions/{id}")))).await?);
        }
        Ok(RequestTimes { questions, ask: median(ask), poll: median(poll), show: median(show) })
    }

    /// Returns the ID and request body of the next question. The IDs are hashes, like those of `cgs ask`.
    fn sign_question(&self) -> Result<(String, Value)> {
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
    let started = Instant::now();
    request.await?.expect_status(200)?;
    Ok(started.elapsed().as_secs_f64() * 1000.0)
}

/// Audits the ledger of the idle node, which must show no inconsistency.
fn audit(node: &Node, questions: usize) -> Result<AuditTime> {
    let before = cpu_seconds_of_children()?;
    let mut command = Command::new(cgs_binary());
    command.args(["audit", "report"]).arg(node.ledger());
    command.arg("--service-cert").arg(node.service_certificate());
    command.args(["--contract", CONTRACT, "--file"]);
    run(command.arg(node.directory().join(format!("audit-{questions}.html"))))?.expect_success("cgs audit report")?;
    let seconds = cpu_seconds_of_children()? - before;
    println!("audit of {questions} questions: {seconds:.2} s of CPU time");
    Ok(AuditTime { questions, seconds })
}

/// Returns the CPU time of the child processes that have exited, including their own children. See `cutime` and
/// `cstime` in proc(5).
fn cpu_seconds_of_children() -> Result<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat")?;
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    let ticks = fields.skip(13).take(2).map(str::parse::<f64>);
    // Linux reports CPU time in ticks of 10 ms.
    Ok(ticks.sum::<std::result::Result<f64, _>>()? / 100.0)
}
