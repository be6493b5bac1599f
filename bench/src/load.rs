//! Puts a node and the baseline server under load with the load generator.

use std::fmt::Display;
use std::path::PathBuf;
use std::process::Command;

use serde_json::{Value, json};
use suites::{Member, Node, Result, run};

use crate::floor::BaselineServer;
use crate::service::CONTRACT_PATH;
use crate::statistics::medians;

/// A request template for the load generator. `{n}` expands to a new number for each request, and `{r}` to the run's
/// ID.
#[derive(Clone)]
pub struct Request {
    pub method: &'static str,
    /// The URL path, including the query string.
    pub path: String,
    /// A JSON body, or an empty string for no body.
    pub body: String,
    /// Whether each request opens a new connection, with a full TLS handshake.
    pub reconnects: bool,
}

impl Request {
    pub fn new(method: &'static str, path: impl Display, body: impl Display) -> Self {
        Self { method, path: path.to_string(), body: body.to_string(), reconnects: false }
    }

    /// Reads one contract, which the baseline server answers from memory.
    pub fn read(body: &str) -> Self {
        Self::new("POST", CONTRACT_PATH, body)
    }

    /// Creates a new contract, which the baseline server treats as a durable write.
    pub fn write(contract: impl Display) -> Self {
        Self::new("PUT", "/app/contracts/b-{r}-{n}", contract)
    }

    /// Stores a secret of `bytes` bytes in the contract at [`CONTRACT_PATH`].
    pub fn secret(name: &str, bytes: usize) -> Self {
        Self::new("PUT", format!("{CONTRACT_PATH}/secrets/{name}"), json!({"value": "x".repeat(bytes)}))
    }
}

/// Throughput and latency of one load run.
pub struct LoadSample {
    /// Responses per second.
    pub rate: f64,
    /// Median latency in milliseconds.
    p50: f64,
    /// 99th percentile latency in milliseconds.
    p99: f64,
}

/// One row of the request table: a request to a node, and its equivalent for the baseline server.
pub struct Comparison {
    name: &'static str,
    /// Number of connections, each with one request in flight.
    connections: u32,
    node: Request,
    floor: Request,
    /// The node's and the baseline's throughput, their ratio, the p50 latency ratio, and the node's p50 and p99.
    rounds: Vec<[f64; 6]>,
}

impl Comparison {
    pub fn new(name: &'static str, connections: u32, node: &Request, floor: &Request) -> Self {
        Self { name, connections, node: node.clone(), floor: floor.clone(), rounds: Vec::new() }
    }

    /// Loads the node and then the baseline server, each for `seconds`.
    pub fn run_round(&mut self, node: &Target, floor: &Target, seconds: u32) -> Result<()> {
        let Self { name, connections, .. } = *self;
        let LoadSample { rate, p50, p99 } = node.load(connections, seconds, &self.node)?;
        let floor = floor.load(connections, seconds, &self.floor)?;
        self.rounds.push([rate, floor.rate, rate / floor.rate, p50 / floor.p50, p50, p99]);
        println!("{name}, {connections} connection(s): {rate:.0}/s, baseline {:.0}/s", floor.rate);
        Ok(())
    }

    /// Formats the medians, and the range of the throughput ratio.
    pub fn row(&self) -> String {
        let [node, floor, rate_ratio, p50_ratio, p50, p99] = medians(&self.rounds);
        let ratios = self.rounds.iter().map(|[_, _, ratio, ..]| *ratio);
        let (low, high) = (ratios.clone().fold(f64::INFINITY, f64::min), ratios.fold(0.0, f64::max));
        let throughput = format!("{node:.0}/s | {floor:.0}/s | {rate_ratio:.2} ({low:.2} to {high:.2})");
        format!("| {} | {} | {throughput} | {p50_ratio:.2} | {p50:.2} | {p99:.2} |", self.name, self.connections)
    }
}

/// A server to put under load, and the client identity used to call it.
pub struct Target {
    url: String,
    authority: PathBuf,
    /// The client certificate and key. `None` for a clean room, which authenticates with evidence.
    identity: Option<(PathBuf, PathBuf)>,
}

impl Target {
    /// Targets the node under test, authenticating as `member`.
    pub fn node(node: &Node, member: &Member) -> Self {
        let identity = Some((member.certificate_file.clone(), member.key_file.clone()));
        Self { url: node.url(), authority: node.service_certificate(), identity }
    }

    /// Targets the baseline server, authenticating as `member`.
    pub fn baseline(floor: &BaselineServer, member: &Member) -> Self {
        let identity = Some((member.certificate_file.clone(), member.key_file.clone()));
        Self { url: floor.url.clone(), authority: floor.certificate.clone(), identity }
    }

    /// Removes the client certificate from this target.
    pub fn anonymous(self) -> Self {
        Self { identity: None, ..self }
    }

    /// Sends `request` for the given number of seconds, after a warm-up.
    pub fn load(&self, connections: u32, seconds: u32, request: &Request) -> Result<LoadSample> {
        let result = self.generate(request, &format!("--connections {connections} --seconds {seconds} --warmup 1"))?;
        let number = |path: &str| {
            result.pointer(path).and_then(Value::as_f64).ok_or("a figure is missing from the load generator's report")
        };
        Ok(LoadSample { rate: number("/rps")?, p50: number("/latency_ms/p50")?, p99: number("/latency_ms/p99")? })
    }

    /// Sends `request` exactly `count` times, to fill the service before a measurement.
    pub fn fill(&self, connections: u32, count: u32, request: &Request) -> Result<()> {
        let options = format!("--connections {connections} --requests {count} --warmup 0 --seconds 600");
        let result = self.generate(request, &options)?;
        if result["requests"] != count {
            return Err(format!("expected {count} successful writes: {result}").into());
        }
        Ok(())
    }

    /// Returns the load generator's report. Any non-2xx response is an error, because rejections are cheap and would
    /// inflate the result.
    fn generate(&self, request: &Request, options: &str) -> Result<Value> {
        let mut command = Command::new(crate::tool("loadgen")?);
        command.args(options.split(' ')).args(["--json", "--ca"]).arg(&self.authority);
        if let Some((certificate, key)) = &self.identity {
            command.arg("--cert").arg(certificate).arg("--key").arg(key);
        }
        if request.reconnects {
            command.arg("--no-keepalive");
        }
        if !request.body.is_empty() {
            command.args(["--header", "content-type: application/json", "--body", &request.body]);
        }
        command.args(["--method", request.method, "--url", &format!("{}{}", self.url, request.path)]);
        let result: Value = serde_json::from_str(&run(&mut command)?.expect_success("loadgen")?)?;
        if result["non_2xx"] != 0 || result["errors"] != 0 {
            return Err(format!("{}: some requests failed: {result}", request.path).into());
        }
        Ok(result)
    }
}
