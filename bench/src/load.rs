//! Runs a benchmark case against a server with the load generator.

use std::path::PathBuf;
use std::process::Command;

use serde_json::Value;
use suites::{Member, Node, Result, run};

use crate::floor::BaselineServer;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum RequestKind {
    /// Reads one contract.
    Read,
    /// Reads one contract over a new connection, with a full TLS handshake for each request.
    FreshRead,
    /// Creates a new contract with PUT.
    Write,
}

/// A benchmark scenario: the request type and the concurrency.
#[derive(Clone, Copy)]
pub struct LoadCase {
    /// The label in the results table.
    pub name: &'static str,
    pub kind: RequestKind,
    /// Number of connections, each with one request in flight.
    pub connections: u32,
}

impl LoadCase {
    /// Returns a load case that only fills the service with writes before a measurement.
    pub fn fill(connections: u32) -> Self {
        Self { name: "fill", kind: RequestKind::Write, connections }
    }
}

/// Throughput and latency of one load run.
#[derive(Clone, Copy)]
pub struct LoadSample {
    /// Responses per second.
    pub rate: f64,
    /// Median latency in milliseconds.
    pub p50: f64,
    /// 99th percentile latency in milliseconds.
    pub p99: f64,
}

/// The node and baseline measurements from every round of one benchmark case.
pub struct CaseResults {
    pub case: LoadCase,
    rounds: Vec<(LoadSample, LoadSample)>,
}

impl CaseResults {
    pub fn new(case: LoadCase) -> Self {
        Self { case, rounds: Vec::new() }
    }

    pub fn add(&mut self, node: LoadSample, floor: LoadSample) {
        self.rounds.push((node, floor));
    }

    /// Returns the median of the value that `pick` extracts from each round.
    pub fn median(&self, pick: impl Fn(&(LoadSample, LoadSample)) -> f64) -> f64 {
        median(self.rounds.iter().map(pick).collect())
    }

    /// Returns the median node-to-baseline ratios for throughput and for p50 latency.
    pub fn ratios(&self) -> (f64, f64) {
        let rate = self.median(|(node, floor)| node.rate / floor.rate);
        (rate, self.median(|(node, floor)| node.p50 / floor.p50))
    }

    /// Returns the lowest and highest node-to-baseline throughput ratio across all rounds.
    pub fn range(&self) -> (f64, f64) {
        let ratios = || self.rounds.iter().map(|(node, floor)| node.rate / floor.rate);
        (ratios().fold(f64::INFINITY, f64::min), ratios().fold(0.0, f64::max))
    }
}

/// Returns the median. For an even number of values, this is the mean of the middle two.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => f64::NAN,
        count if count % 2 == 1 => values[middle],
        _ => f64::midpoint(values[middle - 1], values[middle]),
    }
}

/// A request template for the load generator. `{n}` expands to a new number for each request, and `{r}` to the run's
/// ID.
pub struct Request<'a> {
    pub method: &'a str,
    /// The URL path, including the query string.
    pub path: &'a str,
    /// A JSON body, or an empty string for no body.
    pub body: &'a str,
}

/// A server to put under load, and the client identity used to call it.
pub struct Target {
    url: String,
    authority: PathBuf,
    /// The client certificate and key. `None` for a clean room, which authenticates with evidence.
    identity: Option<(PathBuf, PathBuf)>,
    read_path: &'static str,
}

impl Target {
    /// Targets the node under test, authenticating as `member`.
    pub fn node(node: &Node, member: &Member) -> Self {
        let identity = Some((member.certificate_file.clone(), member.key_file.clone()));
        Self { url: node.url(), authority: node.service_certificate(), identity, read_path: "/app/contracts/bench" }
    }

    /// Targets the baseline server, authenticating as `member`.
    pub fn baseline(floor: &BaselineServer, member: &Member) -> Self {
        let identity = Some((member.certificate_file.clone(), member.key_file.clone()));
        Self { url: floor.url.clone(), authority: floor.certificate.clone(), identity, read_path: "/" }
    }

    /// Removes the client certificate from this target.
    pub fn anonymous(self) -> Self {
        Self { identity: None, ..self }
    }

    /// Runs `case` for the given number of seconds. Any non-2xx response is an error, because rejections are cheap and
    /// would inflate the result.
    pub fn load(&self, case: LoadCase, seconds: u64, body: &str) -> Result<LoadSample> {
        let request = self.default_request(case, body);
        self.load_with(case, seconds, &request)
    }

    /// Like [`Self::load`], but sends `request` instead of the case's default request.
    pub fn load_with(&self, case: LoadCase, seconds: u64, request: &Request<'_>) -> Result<LoadSample> {
        let result = self.generate(case, request, &["--seconds", &seconds.to_string(), "--warmup", "1"])?;
        let number = |path: &str| {
            result.pointer(path).and_then(Value::as_f64).ok_or("a figure is missing from the load generator's report")
        };
        Ok(LoadSample { rate: number("/rps")?, p50: number("/latency_ms/p50")?, p99: number("/latency_ms/p99")? })
    }

    /// Creates exactly `count` new contracts.
    pub fn write_many(&self, case: LoadCase, count: u32, body: &str) -> Result<()> {
        self.send_many(case, count, &self.default_request(case, body))
    }

    /// Sends `request` exactly `count` times.
    pub fn send_many(&self, case: LoadCase, count: u32, request: &Request<'_>) -> Result<()> {
        let result =
            self.generate(case, request, &["--requests", &count.to_string(), "--warmup", "0", "--seconds", "600"])?;
        let statuses = result["statuses"].as_object().ok_or("the load generator's report contains no status codes")?;
        let answered: u64 = statuses.values().filter_map(Value::as_u64).sum();
        if answered == u64::from(count) {
            Ok(())
        } else {
            Err(format!("expected {count} successful writes: {result}").into())
        }
    }

    fn default_request<'a>(&self, case: LoadCase, body: &'a str) -> Request<'a> {
        match case.kind {
            RequestKind::Write => Request { method: "PUT", path: "/app/contracts/b-{r}-{n}", body },
            RequestKind::Read | RequestKind::FreshRead => Request { method: "POST", path: self.read_path, body },
        }
    }

    fn generate(&self, case: LoadCase, request: &Request<'_>, options: &[&str]) -> Result<Value> {
        let mut command = Command::new(crate::tool("loadgen")?);
        let connections = case.connections.to_string();
        command.args(["--json", "--connections", &connections]).args(options).arg("--ca").arg(&self.authority);
        if let Some((certificate, key)) = &self.identity {
            command.arg("--cert").arg(certificate).arg("--key").arg(key);
        }
        if case.kind == RequestKind::FreshRead {
            command.arg("--no-keepalive");
        }
        if !request.body.is_empty() {
            command.args(["--header", "content-type: application/json", "--body", request.body]);
        }
        command.args(["--method", request.method, "--url", &format!("{}{}", self.url, request.path)]);
        let result: Value = serde_json::from_str(&run(&mut command)?.expect_success("loadgen")?)?;
        if result["non_2xx"] != 0 || result["errors"] != 0 {
            return Err(format!("{}: some requests failed: {result}", case.name).into());
        }
        Ok(result)
    }
}
