//! Runs a `cgs sidecar` process against a service, with curl as its client.

use std::ffi::OsString;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use suites::{ChildGuard, Node, Result, evidence, launched_by, run, sidecar_binary, wait_for_text};

const READY_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug)]
pub struct CurlResponse {
    pub status: u16,
    pub headers: String,
    pub body: String,
}

impl CurlResponse {
    /// Parses the body as JSON, or returns an error if the status is not `status`.
    pub fn json(&self, status: u16) -> Result<Value> {
        if self.status != status {
            return Err(format!("{} instead of {status}: {}", self.status, self.body).into());
        }
        serde_json::from_str(&self.body).map_err(|why| format!("{why}: {self:?}").into())
    }

    /// Returns the transaction ID from the `x-ms-ccf-transaction-id` header.
    pub fn transaction(&self) -> Option<&str> {
        let line = self.headers.lines().find_map(|line| line.strip_prefix("x-ms-ccf-transaction-id:"));
        line.map(str::trim)
    }
}

/// A `cgs sidecar` process, which is killed on drop.
pub struct Sidecar {
    port: u16,
    directory: PathBuf,
    name: String,
    process: ChildGuard,
}

impl Sidecar {
    /// Starts a sidecar with recorded evidence, and waits until it is ready.
    pub fn start(node: &Node, name: &str, more: &[&str]) -> Result<Self> {
        let report = evidence().join("attestation.json").display().to_string();
        Self::spawn(node, name, &[&["--attestation-report", &report], more].concat())?.ready()
    }

    /// Starts a sidecar with the extra arguments in `more`. Unless they select a service certificate or a discovery
    /// endpoint, the sidecar trusts the certificate that the node wrote.
    pub fn spawn(node: &Node, name: &str, more: &[&str]) -> Result<Self> {
        Self::spawn_with(node, name, more, &[])
    }

    /// Like [`Self::spawn`], but also sets environment variables.
    pub fn spawn_with(node: &Node, name: &str, more: &[&str], variables: &[(&str, &str)]) -> Result<Self> {
        Self::spawn_in(&[], node, name, more, variables)
    }

    /// Like [`Self::spawn_with`], but runs the sidecar through `launcher`, such as a simulated guest.
    pub fn spawn_in(
        launcher: &[OsString],
        node: &Node,
        name: &str,
        more: &[&str],
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        let port = suites::reserve_port()?;
        let directory = node.directory().to_path_buf();
        let file = |kind: &str| File::create(directory.join(format!("{name}.{kind}")));
        let mut command = launched_by(launcher, &sidecar_binary());
        command.args(["sidecar", "--port", &port.to_string()]).args(more);
        if !more.iter().any(|option| ["--discovery-endpoint", "--service-cert"].contains(option)) {
            command.arg("--service-cert").arg(node.service_certificate());
        }
        // Start from an empty environment, as in a minimal container.
        command.env_clear();
        if launcher.is_empty() {
            // A sidecar that rejects its certificates would ask AMD for others. A simulated guest has its own mock.
            command.env("ccrgovEndorsementsServers", format!("AMD=127.0.0.1:{}", suites::reserve_port()?));
        }
        command.envs(variables.iter().copied());
        // If no contract is given, configure the sidecar through environment variables, like ccr-governance. Each
        // request then specifies its contract.
        if more.iter().any(|option| ["--contract", "--api-path-prefix"].contains(option)) {
            command.args(["--endpoint", &node.url()]);
        } else {
            command.env("ccrgovEndpoint", node.url());
        }
        command.stdin(Stdio::null()).stdout(file("out")?).stderr(file("log")?);
        Ok(Self { port, name: name.to_owned(), process: ChildGuard(command.spawn()?), directory })
    }

    pub fn wait_for_log(&self, text: &str) -> Result<()> {
        wait_for_text(|| self.log(), text)
    }

    pub fn ready(self) -> Result<Self> {
        self.wait_for_response(|got| got.status == 200)
    }

    /// Waits until the sidecar responds to requests, even if it is not ready yet.
    pub fn listening(self) -> Result<Self> {
        self.wait_for_response(|_| true)
    }

    fn wait_for_response(mut self, enough: impl Fn(&CurlResponse) -> bool) -> Result<Self> {
        let started = Instant::now();
        loop {
            if self.has_exited()? || started.elapsed() > READY_TIMEOUT {
                return Err(format!("the sidecar does not get ready:\n{}", self.log()).into());
            }
            if self.curl(&["/ready"]).is_ok_and(|got| enough(&got)) {
                return Ok(self);
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    fn has_exited(&mut self) -> Result<bool> {
        Ok(self.process.0.try_wait()?.is_some())
    }

    /// Runs `curl localhost:PORT/PATH …`. The first argument is the path, and the remaining arguments are passed to
    /// curl.
    pub fn curl(&self, arguments: &[&str]) -> Result<CurlResponse> {
        let (path, more) = arguments.split_first().ok_or("a path")?;
        let url = format!("http://localhost:{}{path}", self.port);
        let said = run(Command::new("curl").args(["--silent", "--show-error", "--include", &url]).args(more))?;
        let said = said.expect_success(&format!("curl {path}"))?;
        let (headers, body) = said.split_once("\r\n\r\n").ok_or("an answer has a head")?;
        let status = headers.split(' ').nth(1).and_then(|word| word.parse().ok()).ok_or("a status")?;
        Ok(CurlResponse { status, headers: headers.to_lowercase(), body: body.to_owned() })
    }

    /// Sends a POST request without a body, as workloads do.
    pub fn post(&self, path: &str) -> Result<CurlResponse> {
        self.curl(&[path, "--request", "POST"])
    }

    pub fn send(&self, method: &str, path: &str, body: &Value) -> Result<CurlResponse> {
        let body = body.to_string();
        self.curl(&[path, "--request", method, "--header", "content-type: application/json", "--data", &body])
    }

    /// Sends SIGTERM without waiting for the sidecar to exit.
    pub fn ask_to_stop(&self) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.process.0), Signal::TERM)?)
    }

    /// Stops the sidecar, and returns its exit code and standard output.
    pub fn stop(mut self) -> Result<(i32, String)> {
        self.ask_to_stop()?;
        let asked = Instant::now();
        while asked.elapsed() < STOP_TIMEOUT {
            if let Some(status) = self.process.0.try_wait()? {
                let printed = std::fs::read_to_string(self.file("out"))?;
                return Ok((status.code().unwrap_or(-1), printed));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(format!("the sidecar does not stop:\n{}", self.log()).into())
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    /// Returns the process's peak resident memory in KiB.
    pub fn peak_memory(&self) -> Result<usize> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.0.id()))?;
        let peak = status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1);
        Ok(peak.ok_or("the status has no peak")?.parse()?)
    }

    pub fn log(&self) -> String {
        std::fs::read_to_string(self.file("log")).unwrap_or_default()
    }

    fn file(&self, kind: &str) -> PathBuf {
        Path::new(&self.directory).join(format!("{}.{kind}", self.name))
    }
}
