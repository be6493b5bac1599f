//! Collects GPU evidence with NVIDIA's attestation tool, and fetches the reference values that NVIDIA publishes.

use std::{
    io::Read as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
    time::{Duration, Instant},
};

use attestation::{ParsedEvidence, check_gpu_references, gpu_reference_names, quote_nonce_of, report_data_of};
use base64::prelude::*;
use serde::Deserialize;
use serde_json::{Value, json};
use strict_input::json::from_unique_json;

use crate::{EvidenceError, Http, Result, documents::DocumentCache, http::REQUEST_TIMEOUT};

/// The NVIDIA driver's control device.
const DEVICE_PATH: &str = "/dev/nvidiactl";

/// Timeout for collecting the reports from all GPUs.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum size of the tool's output, in bytes. The reports from eight GPUs total 100 KiB.
const MAX_BYTES: u64 = 512 << 10;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A client for NVIDIA's reference value (RIM) service, or a mirror of it. Clones share a cache of fetched documents.
#[derive(Debug, Clone)]
pub struct NvidiaReferences {
    http: Http,
    url: String,
    /// Cached reference documents, keyed by the name under which NVIDIA publishes them.
    documents: Arc<DocumentCache<String, String>>,
}

/// A response from NVIDIA's RIM service, containing a base64-encoded document.
#[derive(Deserialize)]
struct RimResponse {
    rim: String,
}

impl NvidiaReferences {
    /// The URL of NVIDIA's public service.
    pub const DEFAULT_URL: &str = "https://rim.attestation.nvidia.com";

    /// Creates a client for the service at `url`.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Unreachable`] if the HTTP client cannot be created.
    pub fn at(url: &str) -> Result<Self> {
        // The server does not need to be authenticated, because NVIDIA signs the documents and requests contain no
        // secrets.
        Ok(Self {
            http: Http::trusting_anybody(REQUEST_TIMEOUT)?.with_retries(),
            url: url.trim_end_matches('/').to_owned(),
            documents: Arc::default(),
        })
    }

    /// Creates a client for the URL in the `NVAT_RIM_SERVICE_BASE_URL` environment variable, defaulting to NVIDIA's
    /// public service.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::at`].
    pub fn of_environment() -> Result<Self> {
        let url = std::env::var("NVAT_RIM_SERVICE_BASE_URL");
        let url = url.ok().filter(|url| !url.is_empty());
        Self::at(url.as_deref().unwrap_or(Self::DEFAULT_URL))
    }

    /// Adds the reference values for `gpus`, the reports that an attestation agent has included in `machine`.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Malformed`] if the evidence cannot hold the reference values.
    pub async fn add_to(&self, machine: &dyn ParsedEvidence, gpus: &Value) -> Result<Box<dyn ParsedEvidence>> {
        let references = self.fetch_if_published(gpus).await;
        let mut json = machine.to_json();
        if let Some(members) = json.as_object_mut() {
            members.insert("gpuReferences".to_owned(), json!(references));
        }
        let parsed = machine.platform().kind().parse(json);
        parsed.map_err(|why| EvidenceError::malformed(&self.url, why))
    }

    /// Returns no documents if they cannot be fetched. The attestation policy decides whether they are required, and
    /// NVIDIA has not always published them yet for the newest versions.
    async fn fetch_if_published(&self, gpus: &Value) -> Vec<String> {
        self.fetch_for_gpus(gpus).await.unwrap_or_else(|why| {
            tracing::warn!(%why, "sending the GPU measurements without NVIDIA's reference values");
            Vec::new()
        })
    }

    /// Fetches the reference documents for `gpus`, an evidence list in the format of NVIDIA's SDK.
    async fn fetch_for_gpus(&self, gpus: &Value) -> Result<Vec<String>> {
        let names = gpu_reference_names(gpus.clone()).map_err(|why| EvidenceError::malformed("the GPUs", why))?;
        let mut documents = Vec::new();
        for name in names {
            documents.push(self.documents.get(&name, self.request(&name)).await?);
        }
        Ok(documents)
    }

    async fn request(&self, name: &str) -> Result<String> {
        let url = format!("{}/v1/rim/{name}", self.url);
        let answer = self.http.get(&url, &[]).await?;
        let odd = |why: String| EvidenceError::malformed(&url, why);
        let published: RimResponse = serde_json::from_slice(&answer).map_err(|why| odd(why.to_string()))?;
        let document = BASE64_STANDARD.decode(published.rim).map_err(|why| odd(why.to_string()))?;
        let document = String::from_utf8(document).map_err(|why| odd(why.to_string()))?;
        // Validate the document before it is cached, because the connection is not authenticated.
        check_gpu_references(&document).map_err(|why| odd(why.to_string()))?;
        Ok(document)
    }
}

/// The output of `nvidia-smi`, lowercased and without spaces, when the GPU's developer mode is off. The next constant
/// is the output when it is on. Developer mode lets the host read GPU memory, and GPU attestation reports do not reveal
/// it.
const DEVELOPER_MODE_OFF: &str = "devtoolsmode:off";
const DEVELOPER_MODE_ON: &str = "devtoolsmode:on";

/// Maximum number of characters of unrecognised driver output to include in an error.
const MAX_SHOWN_CHARACTERS: usize = 200;

/// Collects GPU evidence with `nvattest`, the command-line tool in NVIDIA's attestation SDK.
#[derive(Debug, Clone)]
pub struct NvidiaTool {
    program: PathBuf,
    /// Path to `nvidia-smi`, which is used to query the driver.
    driver: Option<PathBuf>,
    references: Option<NvidiaReferences>,
}

impl NvidiaTool {
    /// Uses the `nvattest` binary at the given path.
    pub fn at(program: impl Into<PathBuf>) -> Self {
        Self { program: program.into(), driver: None, references: None }
    }

    /// Enables the GPU developer mode check, using the `nvidia-smi` binary at the given path.
    #[must_use]
    pub fn with_driver(self, program: impl Into<PathBuf>) -> Self {
        Self { driver: Some(program.into()), ..self }
    }

    /// Attaches reference values from `references` to the GPU reports.
    #[must_use]
    pub fn with_references(self, references: NvidiaReferences) -> Self {
        Self { references: Some(references), ..self }
    }

    /// Finds `nvattest` in `PATH`. Returns `None` if it is not installed or the machine has no NVIDIA GPUs.
    pub fn find() -> Option<Self> {
        if !Path::new(DEVICE_PATH).exists() {
            return None;
        }
        let path = std::env::var_os("PATH")?;
        let find = |name: &str| {
            let mut programs = std::env::split_paths(&path).map(|directory| directory.join(name));
            programs.find(|program| program.is_file())
        };
        let tool = Self::at(find("nvattest")?);
        Some(match find("nvidia-smi") {
            Some(driver) => tool.with_driver(driver),
            None => tool,
        })
    }

    /// Adds GPU reports to a machine's evidence. The reports' nonce is derived from the public key and nonce that the
    /// machine's evidence binds.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Malformed`] if `nvattest` fails or outputs no evidence, or if the driver does not
    /// confirm that developer mode is off.
    pub async fn add_to(
        &self,
        machine: &dyn ParsedEvidence,
        public_key_pem: &[u8],
        nonce: Option<&[u8; 32]>,
    ) -> Result<Box<dyn ParsedEvidence>> {
        let nonce = quote_nonce_of(&report_data_of(public_key_pem, nonce));
        let program = self.program.clone();
        self.check_developer_mode().await?;
        let gpus = tokio::task::spawn_blocking(move || collect(&program, &nonce)).await;
        let gpus = gpus.map_err(|why| self.tool_error(&why.to_string()))?.map_err(|why| self.tool_error(&why))?;
        let references = match &self.references {
            Some(service) => service.fetch_if_published(&gpus).await,
            None => Vec::new(),
        };
        let mut json = machine.to_json();
        if let Some(members) = json.as_object_mut() {
            members.insert("gpus".to_owned(), gpus);
            members.insert("gpuReferences".to_owned(), json!(references));
        }
        machine.platform().kind().parse(json).map_err(|why| self.tool_error(&why.to_string()))
    }

    /// Asks the driver whether developer mode is off, if this check is enabled ([`Self::with_driver`]).
    ///
    /// # Errors
    /// Returns [`EvidenceError::Malformed`] if the driver does not confirm that developer mode is off.
    pub async fn check_developer_mode(&self) -> Result<()> {
        let Some(driver) = self.driver.clone() else {
            return Ok(());
        };
        let checked = tokio::task::spawn_blocking(move || check_mode(&driver)).await;
        checked.map_err(|why| self.tool_error(&why.to_string()))?.map_err(|why| self.tool_error(&why))
    }

    fn tool_error(&self, why: &str) -> EvidenceError {
        EvidenceError::malformed(self.program.display().to_string(), why)
    }
}

/// Fails if any GPU is in developer mode. Unrecognised output also fails, because NVIDIA does not guarantee a stable
/// format. Members can rely on this check because the program that performs it is part of the machine's measurement.
fn check_mode(driver: &Path) -> Result<(), String> {
    let answer = run(driver, &["conf-compute", "-d"]).map_err(|why| format!("{}: {why}", driver.display()))?;
    let answer = String::from_utf8_lossy(&answer);
    let modes = answer.lines().map(|line| line.split_whitespace().collect::<String>().to_lowercase());
    let modes: Vec<String> = modes.filter(|mode| !mode.is_empty()).collect();
    if modes.iter().any(|mode| mode == DEVELOPER_MODE_ON) {
        return Err("the GPUs are in developer mode, which lets the host read their memory".to_owned());
    }
    if !modes.is_empty() && modes.iter().all(|mode| mode == DEVELOPER_MODE_OFF) {
        return Ok(());
    }
    let shown: String = answer.chars().take(MAX_SHOWN_CHARACTERS).collect();
    Err(format!(
        "{} conf-compute -d printed {shown:?} instead of \"DevTools Mode: OFF\". The GPUs may be in developer mode, \
         which lets the host read their memory. If NVIDIA has changed this output, use an older driver or a newer \
         cgs version",
        driver.display()
    ))
}

/// Runs `nvattest` and returns the list of GPU reports.
fn collect(program: &Path, nonce: &[u8; 32]) -> Result<Value, String> {
    let nonce = hex::encode(nonce);
    let arguments = ["collect-evidence", "--device", "gpu", "--format", "json", "--nonce", &nonce];
    let text = run(program, &arguments)?;
    let mut json = from_unique_json(&text).map_err(|why| why.to_string())?;
    let list = json.get_mut("evidences").map(Value::take);
    list.ok_or_else(|| "the output has no evidences field".to_owned())
}

/// Runs a program and returns its output.
fn run(program: &Path, arguments: &[&str]) -> Result<Vec<u8>, String> {
    let mut child = Command::new(program)
        .args(arguments)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|why| why.to_string())?;
    let output = child.stdout.take();
    let reader = std::thread::spawn(move || {
        let mut text = Vec::new();
        let read = output.map(|output| output.take(MAX_BYTES).read_to_end(&mut text));
        read.transpose().map(|_| text)
    });
    let started = Instant::now();
    let status = loop {
        match child.try_wait().map_err(|why| why.to_string())? {
            Some(status) => break status,
            None if started.elapsed() > TIMEOUT => {
                // Ignore errors, because the process may already have exited.
                let _ = child.kill();
                let _ = child.wait();
                return Err(format!("the command timed out after {TIMEOUT:?}"));
            }
            None => std::thread::sleep(POLL_INTERVAL),
        }
    };
    if !status.success() {
        return Err(format!("the command failed with {status}"));
    }
    let text = reader.join().map_err(|_| "the command's output could not be read")?;
    text.map_err(|why| why.to_string())
}

#[cfg(test)]
mod tests {
    use attestation::{
        Platform, Trail, Verifier,
        simulated::{self, Gpu, TdxMachine},
    };

    use super::*;

    const NOW: i64 = 1_800_000_000;

    /// Creates a mock `nvattest` script that returns evidence for one specific nonce.
    fn tool(directory: &Path, gpu: &Gpu, nonce: &[u8; 32]) -> NvidiaTool {
        let program = directory.join("nvattest");
        let answer = serde_json::json!({ "evidences": [gpu.evidence(nonce).unwrap()], "result_code": 0 });
        let script = format!(
            "#!/bin/sh\ncase \"$*\" in *{}*) cat <<'END'\n{answer}\nEND\n;; *) exit 3;; esac\n",
            hex::encode(nonce)
        );
        std::fs::write(&program, script).unwrap();
        std::fs::set_permissions(&program, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
        NvidiaTool::at(program)
    }

    #[tokio::test]
    async fn gpu_reports_are_bound_to_clean_room_key() {
        let gpu = Gpu::new(NOW).unwrap();
        let machine = TdxMachine::new(NOW).unwrap();
        for root in [gpu.root(), machine.root()] {
            simulated::accept_root(&crypto::sha256_hex(root.der()));
        }
        let report_data = report_data_of(b"key", Some(&[5; 32]));
        let evidence = machine.evidence(&report_data).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let tool = tool(directory.path(), &gpu, &quote_nonce_of(&report_data));
        let both = tool.add_to(&evidence, b"key", Some(&[5; 32])).await.unwrap();
        assert_eq!(both.platform(), Platform::Tdx);
        let proven = both.verify(&mut Verifier::new(0), &mut Trail::new()).unwrap();
        assert_eq!(proven.claims["tdx-gpu-driver"], "590.12");
        let other = tool.add_to(&evidence, b"other", None).await.unwrap_err().to_string();
        assert!(other.contains("exit status: 3"), "{other}");
        for (at, (answer, reason)) in [
            ("DevTools Mode: OFF", ""),
            ("DevTools Mode: ON", "the GPUs are in developer mode"),
            ("Developer Tools: disabled", "printed \"Developer Tools: disabled\\n\""),
            ("", "instead of \"DevTools Mode: OFF\""),
        ]
        .into_iter()
        .enumerate()
        {
            let driver = directory.path().join(at.to_string());
            std::fs::write(&driver, format!("#!/bin/sh\necho '{answer}'\n")).unwrap();
            std::fs::set_permissions(&driver, std::os::unix::fs::PermissionsExt::from_mode(0o700)).unwrap();
            let tool = tool.clone().with_driver(driver);
            let added = tool.add_to(&evidence, b"key", Some(&[5; 32])).await;
            let why = added.err().map(|why| why.to_string()).unwrap_or_default();
            assert!(why.contains(reason) && why.is_empty() == reason.is_empty(), "{why}");
        }
    }
}
