//! A `cgs agent` process, with curl as its client.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use serde_json::Value;

use crate::{Answer, Member, Node, Result, Running, cgs_binary, run, wait_for_text};

const START_LIMIT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

/// Numbers the files with request bodies.
static REQUESTS: AtomicU32 = AtomicU32::new(0);

/// An agent in its own directory. Dropping it kills the process; the directory remains.
pub struct Agent {
    directory: PathBuf,
    port: u16,
    process: Running,
}

impl Agent {
    /// Starts an agent with additional arguments and environment variables, and waits until it responds.
    ///
    /// # Errors
    /// If it exits or times out; the text contains its log.
    pub fn start(directory: &Path, arguments: &[&str], environment: &[(&str, &str)]) -> Result<Self> {
        std::fs::create_dir_all(directory)?;
        let port = crate::reserve_port()?;
        let log = File::create(directory.join("agent.log"))?;
        let process = Command::new(cgs_binary())
            .arg("--profile-dir")
            .arg(directory.join("profiles"))
            .args(["agent", "serve", "--address", &format!("127.0.0.1:{port}")])
            .args(arguments)
            // The passphrase of an uploaded key.
            .env("XDG_RUNTIME_DIR", directory)
            .envs(environment.iter().copied())
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log)
            .spawn()?;
        let mut agent = Self {
            directory: directory.to_path_buf(),
            port,
            process: Running(process),
        };
        let started = Instant::now();
        while !agent
            .ask("GET", "/ready", None)
            .is_ok_and(|answer| answer.status == 200)
        {
            if agent.process.0.try_wait()?.is_some() || started.elapsed() > START_LIMIT {
                return Err(format!("the agent does not respond:\n{}", agent.log()).into());
            }
            std::thread::sleep(POLL);
        }
        Ok(agent)
    }

    /// Gives the agent the key of a member, with the form that `az cleanroom governance client deploy` sends.
    ///
    /// # Errors
    /// If the agent refuses it.
    pub fn configure_member(&self, node: &Node, member: &Member) -> Result<()> {
        let file = |field: &str, path: &Path| format!("{field}=@{};filename={field}", path.display());
        let certificate = file("SigningCertPemFile", &member.certificate_file);
        self.configure(node, &[&certificate, &file("SigningKeyPemFile", &member.key_file)])
    }

    /// Has the agent speak for a user whose tokens come from `LOCAL_IDP_ENDPOINT`.
    ///
    /// # Errors
    /// If the agent refuses it.
    pub fn configure_user(&self, node: &Node) -> Result<()> {
        self.configure_as(node, "LocalIdp")
    }

    /// Has the agent speak for a user with this authentication mode.
    ///
    /// # Errors
    /// If the agent refuses it.
    pub fn configure_as(&self, node: &Node, mode: &str) -> Result<()> {
        self.configure(node, &[&format!("AuthMode={mode}")])
    }

    fn configure(&self, node: &Node, identity: &[&str]) -> Result<()> {
        let endpoint = format!("CcfEndpoint={}", node.url());
        let certificate = format!("ServiceCertPemFile=@{}", node.service_certificate().display());
        let fields = [&endpoint, &certificate].map(String::as_str);
        let fields = fields.iter().chain(identity).flat_map(|field| ["--form", field]);
        self.curl("/configure", &fields.collect::<Vec<_>>())?
            .expect_status(200)
            .map(drop)
    }

    /// Sends a request with a JSON document, or with an empty body.
    ///
    /// # Errors
    /// If there is no response.
    pub fn ask(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Answer> {
        // A proposal can be longer than an argument may be.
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

    /// Runs `curl` for a path, with additional arguments.
    ///
    /// # Errors
    /// If there is no response.
    pub fn curl(&self, path: &str, arguments: &[&str]) -> Result<Answer> {
        let url = format!("http://localhost:{}{path}", self.port);
        // Without the header, curl would send the beginning of a form and wait.
        let usual = [
            "--silent",
            "--show-error",
            "--include",
            "--globoff",
            "--header",
            "expect:",
            &url,
        ];
        let output = run(Command::new("curl").args(usual).args(arguments))?.succeeded(&format!("curl {path}"))?;
        let (head, body) = output.split_once("\r\n\r\n").ok_or("an answer without a head")?;
        let status = head
            .split(' ')
            .nth(1)
            .and_then(|word| word.parse().ok())
            .ok_or("an answer without a status")?;
        let transaction = head
            .lines()
            .find_map(|line| line.strip_prefix("x-ms-ccf-transaction-id: "));
        Ok(Answer {
            status,
            transaction: transaction.map(str::to_owned),
            body: body.to_owned().into(),
        })
    }

    /// Returns the TCP port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Waits for a text in the log.
    ///
    /// # Errors
    /// If it does not appear.
    pub fn has_logged(&self, text: &str) -> Result<()> {
        wait_for_text(|| self.log(), text)
    }

    /// Returns the log and the output.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.directory.join("agent.log")).unwrap_or_default()
    }
}
