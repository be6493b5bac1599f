//! A `cgs agent` process, with curl as its client.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::{ApiResponse, ChildGuard, Member, Node, Result, cgs_binary, run, wait_for_text};

const START_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

/// Counter that gives each request body file a unique name.
static REQUESTS: AtomicU32 = AtomicU32::new(0);

/// A member agent that runs in its own directory. Dropping it kills the process but leaves the directory.
pub struct Agent {
    directory: PathBuf,
    port: u16,
    process: ChildGuard,
}

impl Agent {
    /// An environment variable with which commands can read the key that the agent stores.
    pub const PASSPHRASE: (&'static str, &'static str) = ("CGS_PASSPHRASE", "a made-up passphrase");

    /// Starts an agent with additional arguments and environment variables, and waits until it responds.
    ///
    /// # Errors
    /// Fails if the agent exits or does not respond in time. The error includes the agent's log.
    pub fn start(directory: &Path, arguments: &[&str], environment: &[(&str, &str)]) -> Result<Self> {
        std::fs::create_dir_all(directory)?;
        let port = crate::reserve_port()?;
        let log = File::create(directory.join("agent.log"))?;
        let process = Command::new(cgs_binary())
            .arg("--profile-dir")
            .arg(directory.join("profiles"))
            .args(["agent", "serve", "--address", &format!("127.0.0.1:{port}")])
            .args(arguments)
            // The agent stores the passphrase of an uploaded key in its runtime directory.
            .env("XDG_RUNTIME_DIR", directory)
            .env("CGS_COUNTERSIGNER", "off")
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let mut agent = Self { directory: directory.to_path_buf(), port, process: ChildGuard(process) };
        let started = Instant::now();
        while !agent.ask("GET", "/ready", None).is_ok_and(|answer| answer.status == 200) {
            if agent.process.0.try_wait()?.is_some() || started.elapsed() > START_LIMIT {
                return Err(format!("the agent does not respond:\n{}", agent.log()).into());
            }
            std::thread::sleep(POLL);
        }
        Ok(agent)
    }

    /// Uploads a member's key to the agent, using the form that `az cleanroom governance client deploy` sends.
    ///
    /// # Errors
    /// Fails if the agent rejects the configuration.
    pub fn configure_member(&self, node: &Node, member: &Member) -> Result<()> {
        let file = |field: &str, path: &Path| format!("{field}=@{};filename={field}", path.display());
        let certificate = file("SigningCertPemFile", &member.certificate_file);
        self.configure(node, &[&certificate, &file("SigningKeyPemFile", &member.key_file)])
    }

    /// Configures the agent to act for a user whose tokens come from `LOCAL_IDP_ENDPOINT`.
    ///
    /// # Errors
    /// Fails if the agent rejects the configuration.
    pub fn configure_user(&self, node: &Node) -> Result<()> {
        self.configure_as(node, "LocalIdp")
    }

    /// Configures the agent to act for a user with the given authentication mode.
    ///
    /// # Errors
    /// Fails if the agent rejects the configuration.
    pub fn configure_as(&self, node: &Node, mode: &str) -> Result<()> {
        self.configure(node, &[&format!("AuthMode={mode}")])
    }

    fn configure(&self, node: &Node, identity: &[&str]) -> Result<()> {
        let endpoint = format!("CcfEndpoint={}", node.url());
        let certificate = format!("ServiceCertPemFile=@{}", node.service_certificate().display());
        let fields = [&endpoint, &certificate].map(String::as_str);
        let fields = fields.iter().chain(identity).flat_map(|field| ["--form", field]);
        self.curl("/configure", &fields.collect::<Vec<_>>())?.expect_status(200).map(drop)
    }

    /// Verifies the configured service in the agent's own profile, and accepts the `risks`. The agent must have been
    /// started with [`Self::PASSPHRASE`].
    ///
    /// # Errors
    /// Fails unless the verification passes.
    pub fn verify(&self, risks: &[&str]) -> Result<()> {
        let mut command = Command::new(cgs_binary());
        command.envs([Self::PASSPHRASE]).arg("--profile-dir").arg(self.directory.join("profiles/.agent/services"));
        command.args(["service", "verify"]).args(risks.iter().flat_map(|risk| ["--accept", risk]));
        run(&mut command)?.expect_success("cgs service verify").map(drop)
    }

    /// Sends a request to the agent, with a JSON body or an empty body.
    ///
    /// # Errors
    /// Fails if there is no response.
    pub fn ask(&self, method: &str, path: &str, body: Option<&Value>) -> Result<ApiResponse> {
        // Pass the body in a file, because a proposal can exceed the maximum length of a command-line argument.
        let number = REQUESTS.fetch_add(1, Ordering::Relaxed);
        let file = self.directory.join(format!("request-{number}.json"));
        let data = format!("@{}", file.display());
        let mut arguments = vec!["--request", method];
        if let Some(body) = body {
            std::fs::write(&file, body.to_string())?;
            arguments.extend(["--header", "content-type: application/json", "--data-binary", &data]);
        }
        self.curl(path, &arguments)
    }

    /// Runs `curl` against a path on the agent, with additional arguments.
    ///
    /// # Errors
    /// Fails if there is no response.
    pub fn curl(&self, path: &str, arguments: &[&str]) -> Result<ApiResponse> {
        let url = format!("http://localhost:{}{path}", self.port);
        // Override the `Expect` header, since otherwise curl would wait for `100 Continue` before sending a form.
        let usual = ["--silent", "--show-error", "--include", "--globoff", "--header", "expect:", &url];
        let output = run(Command::new("curl").args(usual).args(arguments))?.expect_success(&format!("curl {path}"))?;
        let (head, body) = output.split_once("\r\n\r\n").ok_or("an answer without a head")?;
        let status = head.split(' ').nth(1).and_then(|word| word.parse().ok()).ok_or("an answer without a status")?;
        let transaction = head.lines().find_map(|line| line.strip_prefix("x-ms-ccf-transaction-id: "));
        Ok(ApiResponse { status, transaction: transaction.map(str::to_owned), body: body.to_owned().into() })
    }

    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Waits until `text` appears in the agent's log.
    ///
    /// # Errors
    /// Fails if the text does not appear in time.
    pub fn wait_for_log(&self, text: &str) -> Result<()> {
        wait_for_text(|| self.log(), text)
    }

    /// Returns the agent's combined log and standard output.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.directory.join("agent.log")).unwrap_or_default()
    }
}
