//! A local service for `cgs demo` and `cgs dev`: its nodes, its members and a clean room.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use attestation::uvm;
use client::{
    Ballot, ClientError, Connection, PinPolicy, Profile, Profiles, Proposal, ProposalState, Service,
    assessment::{Expectations, assess},
    custody::Risk,
    protection::TrustedPrograms,
};
use crypto::Certificate;
use hyper::Method;
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError, bail, usage},
    files::extend,
    members::new_keys::MemberFiles,
    new_file::make_directory,
    program::this_program,
};
use tempfile::TempDir;

use crate::{
    address::free_port,
    child_process::Process,
    local_api::{self, SidecarResponse},
    nodes::init::{SERVICE_CERT_FILE, set_join_command},
};

/// Genuine recorded evidence from a confidential container. Its private key is public, so it proves nothing about this
/// machine.
pub const EVIDENCE: &str = include_str!("../../../tests/data/attestation/caci/encryption/attestation.json");

/// Values from the recorded evidence, one per line: the base64-encoded container policy and its SHA-256 hash.
const VALUES: &str = include_str!("../../../tests/data/attestation/caci/values.txt");

/// A placeholder for the issuer URL of ID tokens.
pub const ISSUER: &str = "https://cgs.example/oidc";

const READY_TIMEOUT: Duration = Duration::from_secs(15);

const POLL_INTERVAL: Duration = Duration::from_millis(5);

const OPEN_TIMEOUT: Duration = Duration::from_secs(5);

const LOG: &str = "node.log";

const LOG_TAIL_LINES: usize = 12;

/// The working directory of a local service, which is temporary unless the user chooses a directory.
#[derive(Debug)]
pub struct WorkingDirectory {
    pub path: PathBuf,
    /// Deletes the directory on drop.
    pub temporary: Option<TempDir>,
}

impl WorkingDirectory {
    /// Uses the chosen directory, which must be empty or not exist yet, or creates a temporary directory.
    pub fn new(chosen: Option<&Path>, prefix: &str) -> Result<Self> {
        let Some(directory) = chosen else {
            let temporary = tasks::new_file::temporary_directory(prefix)?;
            return Ok(Self { path: temporary.path().to_path_buf(), temporary: Some(temporary) });
        };
        make_directory(directory)?;
        let mut entries = std::fs::read_dir(directory).map_err(TaskError::file(directory))?;
        if entries.next().is_some() {
            bail!("{} is not empty. Choose a different --dir", directory.display());
        }
        Ok(Self { path: std::path::absolute(directory).map_err(TaskError::file(directory))?, temporary: None })
    }
}

/// Returns the last lines of a log file, for inclusion in an error message.
pub fn log_tail(log: &Path) -> String {
    let text = std::fs::read_to_string(log).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines.get(lines.len().saturating_sub(LOG_TAIL_LINES)..).unwrap_or_default().join("\n")
}

/// Runs `cgs` as a subprocess and parses its JSON output. The subprocess inherits no profile, and so has no key or
/// service URL.
pub fn run_cgs(arguments: &[&str], files: &[&Path]) -> Result<Value> {
    let mut command = this_program();
    command.args(arguments).args(files).args(["--output", "json"]).stdin(Stdio::null());
    let output = command.env_remove("CGS_PROFILE").env("CGS_PROFILE_DIR", "/nonexistent").output()?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(TaskError::Demo(format!("cgs {} failed ({}): {said}", arguments.join(" "), output.status)));
    }
    serde_json::from_slice(&output.stdout).map_err(|why| TaskError::Demo(format!("cgs {}: {why}", arguments.join(" "))))
}

// The local service's nodes and members.

/// A founding member of a local service.
#[derive(Debug, Clone, Copy)]
pub struct Founder<'a> {
    /// The name in the founder's member record.
    pub name: &'a str,
    pub files: &'a MemberFiles,
}

/// A node process on this machine, with its own directory.
#[derive(Debug)]
pub struct LocalNode {
    pub directory: PathBuf,
    /// The node's address, as `HOST:PORT`.
    pub address: String,
    pub process: Process,
}

impl LocalNode {
    /// Starts the first node of a new service with `arguments`, such as `NODE_ARGS`. If `outlives` is set, the node keeps
    /// running after this process exits. `configure` can change the node's configuration.
    pub fn start_new_service(
        directory: PathBuf,
        founders: &[Founder<'_>],
        arguments: &[&str],
        outlives: bool,
        configure: fn(&mut Value),
    ) -> Result<Self> {
        make_directory(&directory)?;
        let mut members = Vec::new();
        for (number, founder) in founders.iter().enumerate() {
            let data = format!("member{number}_data.json");
            write(&directory.join(&data), json!({ "identifier": founder.name }).to_string())?;
            let mut member = json!({ "certificate_file": founder.files.certificate, "data_json_file": data });
            if let Some(key) = &founder.files.encryption_certificate {
                extend(&mut member, "", json!({ "encryption_public_key_file": key }));
            }
            members.push(member);
        }
        Self::run(directory, arguments, outlives, |configuration| {
            // Without `constitution_files`, the node uses the default constitution.
            if let Some(start) = configuration.pointer_mut("/command/start").and_then(Value::as_object_mut) {
                start.remove("constitution_files");
            }
            extend(configuration, "/command/start", json!({ "members": members }));
            configure(configuration);
        })
    }

    /// Starts an additional node that joins the service through this node.
    pub fn start_joining_node(&self, directory: PathBuf, arguments: &[&str], outlives: bool) -> Result<Self> {
        make_directory(&directory)?;
        let certificate = directory.join(SERVICE_CERT_FILE);
        std::fs::copy(self.certificate(), &certificate).map_err(TaskError::file(&certificate))?;
        Self::run(directory, arguments, outlives, |configuration| set_join_command(configuration, &self.address))
    }

    /// Starts a node on a free port, using the example configuration as modified by `change`.
    fn run(directory: PathBuf, arguments: &[&str], outlives: bool, change: impl FnOnce(&mut Value)) -> Result<Self> {
        let address = format!("127.0.0.1:{}", free_port()?);
        let mut configuration = node::config::example(&address, &["iPAddress:127.0.0.1", "dNSName:localhost"]);
        change(&mut configuration);
        write(&directory.join("node.json"), format!("{configuration:#}"))?;
        let process = Process::spawn(arguments, &directory.join(LOG), None, outlives)?;
        Ok(Self { directory, address, process })
    }

    pub fn url(&self) -> String {
        format!("https://{}", self.address)
    }

    pub fn certificate(&self) -> PathBuf {
        self.directory.join(SERVICE_CERT_FILE)
    }

    /// Returns the last lines of the node's log, for inclusion in an error message.
    pub fn log_tail(&self) -> String {
        log_tail(&self.directory.join(LOG))
    }

    /// Waits until the node responds, and returns the service certificate.
    pub async fn wait_until_ready(&mut self) -> Result<String> {
        let deadline = tokio::time::Instant::now() + READY_TIMEOUT;
        while tokio::time::Instant::now() < deadline {
            if let Some(status) = self.process.exit_status()? {
                return Err(TaskError::Demo(format!("the node exited during startup ({status})")));
            }
            if let Some(certificate) = self.probe().await? {
                return Ok(certificate);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(TaskError::Demo(format!("the node did not respond within {READY_TIMEOUT:?}")))
    }

    async fn probe(&self) -> Result<Option<String>> {
        let pem = std::fs::read_to_string(self.certificate()).unwrap_or_default();
        // The certificate file may exist before it has been written completely.
        let Ok(certificate) = Certificate::from_pem(&pem) else {
            return Ok(None);
        };
        let service = Service::without_pin(Connection::new(&self.url(), certificate, None)?);
        match service.network().await {
            Ok(_) => Ok(Some(pem)),
            Err(ClientError::Unreachable { .. } | ClientError::Refused { .. }) => Ok(None),
            Err(other) => Err(other.into()),
        }
    }
}

pub fn write(file: &Path, content: impl AsRef<[u8]>) -> Result {
    std::fs::write(file, content).map_err(TaskError::file(file))
}

/// Saves a member's profile and connects to the service, as `cgs login` does.
pub async fn log_in(
    login: &str,
    files: &MemberFiles,
    (url, certificate): (&str, &str),
    profiles: &Profiles,
) -> Result<Service> {
    let profile = Profile {
        url: url.to_owned(),
        service_certificate: certificate.to_owned(),
        member_certificate_file: Some(files.certificate.clone()),
        member_key_file: Some(files.key.clone()),
        nodes: None,
        token_file: None,
    };
    profiles.save(login, &profile)?;
    Ok(Service::open(profiles, login, PinPolicy::Enforce).await?)
}

/// Verifies a service without a TEE and activates the member, as `cgs service verify --accept virtual-platform` and
/// `cgs member activate` do.
pub async fn activate(service: &Service) -> Result {
    let expectations = Expectations { constitution: sandbox::DEFAULT_CONSTITUTION, invitation: None, build: None };
    let (assessment, _, report) = Box::pin(assess(service, expectations, &TrustedPrograms::default())).await?;
    Box::pin(service.record_verification(&assessment, &report, None, &[Risk::VirtualPlatform])).await?;
    let activated = Box::pin(service.activate(&assessment.judged)).await?;
    activated.map(drop).map_err(|changes| {
        TaskError::Demo(format!("the service state changed after it was verified: {}", changes.join("; ")))
    })
}

/// Casts each party's vote for a proposal while it is still open, and returns the proposal's resulting state.
pub async fn vote_for(proposal: Proposal, parties: &[&Service]) -> Result<ProposalState> {
    let mut state = proposal.state;
    for service in parties {
        if state == ProposalState::Open {
            state = service.vote(&proposal.id, &Ballot::Accept).await?.state;
        }
    }
    Ok(state)
}

/// Waits until the service is open for clean rooms. On timeout, builds the error with `failed`.
pub async fn wait_until_open(service: &Service, failed: fn(String) -> TaskError) -> Result {
    let opening = async {
        while !service.is_open().await? {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok::<(), TaskError>(())
    };
    let late = |_| failed("the service did not open after the vote".into());
    tokio::time::timeout(OPEN_TIMEOUT, opening).await.map_err(late)?
}

// Clean rooms.

/// Returns a named value from the recorded evidence.
pub fn evidence_value(name: &str) -> &'static str {
    VALUES.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default().trim()
}

/// Returns attestation policy claims that the recorded evidence satisfies: its container policy, a Microsoft-endorsed
/// utility VM, and debugging disabled.
pub fn policy() -> Value {
    json!({
        "x-ms-sevsnpvm-hostdata": [evidence_value("hostdata:")],
        "x-ms-sevsnpvm-is-debuggable": false,
        "uvm_endorsements-did": [uvm::AZURE_ISSUER],
        "uvm_endorsements-feed": [uvm::AZURE_FEED],
    })
}

/// A running `cgs sidecar` that presents recorded evidence.
#[derive(Debug)]
pub struct Sidecar {
    pub process: Process,
    port: u16,
}

#[derive(Debug, Clone, Copy)]
pub struct SidecarSetup<'a> {
    /// Directory for the evidence, the log and the pinned receipt written on exit.
    pub directory: &'a Path,
    pub node: &'a LocalNode,
    pub contract: &'a str,
    pub port: u16,
    /// The evidence that the sidecar presents, such as [`EVIDENCE`].
    pub evidence: &'a str,
}

impl Sidecar {
    /// Starts a sidecar and waits until it is ready. If a previous sidecar left a pinned receipt in the directory, the
    /// new sidecar loads it.
    pub async fn start(room: SidecarSetup<'_>, options: &[&str]) -> Result<Self> {
        let directory = room.directory;
        make_directory(directory)?;
        write(&directory.join("attestation.json"), room.evidence)?;
        let next = directory.join("pin.json");
        let has_pin = std::fs::rename(&next, directory.join("last-pin.json")).is_ok();
        let port = room.port.to_string();
        let url = room.node.url();
        let certificate = room.node.certificate();
        let mut arguments = vec!["sidecar", "--port", &port, "--endpoint", &url];
        arguments.extend(["--service-cert", utf8(&certificate)?, "--contract", room.contract]);
        arguments.extend(["--attestation-report", "attestation.json"]);
        arguments.extend(options);
        if has_pin {
            arguments.extend(["--pin", "last-pin.json"]);
        }
        let log = directory.join("sidecar.log");
        let mut sidecar = Self { process: Process::spawn(&arguments, &log, Some(&next), false)?, port: room.port };
        sidecar.until_ready(&log).await?;
        Ok(sidecar)
    }

    async fn until_ready(&mut self, log: &Path) -> Result {
        let deadline = tokio::time::Instant::now() + READY_TIMEOUT;
        while self.process.exit_status()?.is_none() && tokio::time::Instant::now() < deadline {
            if self.request(Method::GET, "/ready", None).await.is_ok_and(|answer| answer.status == 200) {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Err(TaskError::Demo(format!("the sidecar did not become ready:\n{}", log_tail(log))))
    }

    pub async fn request(&self, method: Method, path: &str, body: Option<&Value>) -> Result<SidecarResponse> {
        let failed = |why: String| TaskError::Demo(format!("the sidecar request to {path} failed: {why}"));
        local_api::send_request(&format!("127.0.0.1:{}", self.port), method, path, body).await.map_err(failed)
    }
}

pub fn utf8(path: &Path) -> Result<&str> {
    path.to_str().ok_or_else(|| usage!("the path {} is not valid UTF-8. Choose a different --dir", path.display()))
}
