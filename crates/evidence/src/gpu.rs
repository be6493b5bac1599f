//! Evidence of NVIDIA GPUs from the tool of their maker, and the reference values that their maker publishes.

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

use crate::{EvidenceError, Http, Result, documents::Documents, http::REQUEST_TIMEOUT};

/// Device of the driver.
const DEVICE: &str = "/dev/nvidiactl";

/// Time for the reports of all GPUs.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Maximum size of the output in bytes. Reports of eight GPUs have 100 KiB.
const MAX_BYTES: u64 = 512 << 10;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// NVIDIA's service for reference values, or a copy of it. Clones share the documents that it has sent.
#[derive(Debug, Clone)]
pub struct NvidiaReferences {
    http: Http,
    url: String,
    /// By the name under which NVIDIA publishes them.
    documents: Arc<Documents<String, String>>,
}

/// A response of the service: a document in base64.
#[derive(Deserialize)]
struct Published {
    rim: String,
}

impl NvidiaReferences {
    /// The address of NVIDIA's own service.
    pub const DEFAULT_URL: &str = "https://rim.attestation.nvidia.com";

    /// Uses the service at a URL.
    ///
    /// # Errors
    /// [`EvidenceError::Unreachable`] if the HTTP client cannot be created.
    pub fn at(url: &str) -> Result<Self> {
        // NVIDIA has signed what it answers, and requests have no secrets.
        Ok(Self {
            http: Http::trusting_anybody(REQUEST_TIMEOUT)?.patient(),
            url: url.trim_end_matches('/').to_owned(),
            documents: Arc::default(),
        })
    }

    /// Uses the service at the address in the environment variable `NVAT_RIM_SERVICE_BASE_URL`, or NVIDIA's own.
    ///
    /// # Errors
    /// As [`Self::at`].
    pub fn of_environment() -> Result<Self> {
        let url = std::env::var("NVAT_RIM_SERVICE_BASE_URL");
        let url = url.ok().filter(|url| !url.is_empty());
        Self::at(url.as_deref().unwrap_or(Self::DEFAULT_URL))
    }

    /// Returns the reference values for GPUs, whose evidence is a list of NVIDIA's SDK.
    async fn of(&self, gpus: &Value) -> Result<Vec<String>> {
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
        let published: Published = serde_json::from_slice(&answer).map_err(|why| odd(why.to_string()))?;
        let document = BASE64_STANDARD
            .decode(published.rim)
            .map_err(|why| odd(why.to_string()))?;
        let document = String::from_utf8(document).map_err(|why| odd(why.to_string()))?;
        // The connection proves nothing, and the document is kept.
        check_gpu_references(&document).map_err(|why| odd(why.to_string()))?;
        Ok(document)
    }
}

/// Answers of the driver, without spaces and in small letters, for GPUs in good order, and for those in developer mode, in which the
/// host can read their memory. Their reports do not name it.
const GOOD_MODE: &str = "devtoolsmode:off";
const DEVELOPER_MODE: &str = "devtoolsmode:on";

/// Maximum number of characters of an unknown answer that an error repeats.
const MAX_SHOWN_CHARACTERS: usize = 200;

/// NVIDIA's command `nvattest`, of its attestation SDK.
#[derive(Debug, Clone)]
pub struct NvidiaTool {
    program: PathBuf,
    /// The command `nvidia-smi`, which asks the driver.
    driver: Option<PathBuf>,
    references: Option<NvidiaReferences>,
}

impl NvidiaTool {
    /// Uses the program at a path.
    #[must_use]
    pub fn at(program: impl Into<PathBuf>) -> Self {
        Self {
            program: program.into(),
            driver: None,
            references: None,
        }
    }

    /// Has the driver asked for the mode of the GPUs, by the program `nvidia-smi` at a path.
    #[must_use]
    pub fn with_driver(self, program: impl Into<PathBuf>) -> Self {
        Self {
            driver: Some(program.into()),
            ..self
        }
    }

    /// Sends reference values of this service with the reports.
    #[must_use]
    pub fn with_references(self, references: NvidiaReferences) -> Self {
        Self {
            references: Some(references),
            ..self
        }
    }

    /// Finds the program in `PATH`; `None` on a machine without it or without GPUs.
    #[must_use]
    pub fn find() -> Option<Self> {
        if !Path::new(DEVICE).exists() {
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

    /// Adds reports of the GPUs to the evidence of their machine. They are over the nonce that stands for the key and the
    /// nonce which that evidence binds.
    ///
    /// # Errors
    /// [`EvidenceError::Malformed`] if the program fails, or writes no evidence, and unless the driver says that the GPUs are not in
    /// developer mode.
    pub async fn add_to(
        &self,
        machine: &dyn ParsedEvidence,
        public_key_pem: &[u8],
        nonce: Option<&[u8; 32]>,
    ) -> Result<Box<dyn ParsedEvidence>> {
        let nonce = quote_nonce_of(&report_data_of(public_key_pem, nonce));
        let program = self.program.clone();
        let driver = self.driver.clone();
        let ask = move || {
            driver.map_or(Ok(()), |driver| check_mode(&driver))?;
            collect(&program, &nonce)
        };
        let gpus = tokio::task::spawn_blocking(ask).await;
        let gpus = gpus
            .map_err(|why| self.odd(&why.to_string()))?
            .map_err(|why| self.odd(&why))?;
        let references = match &self.references {
            Some(service) => service.of(&gpus).await,
            None => Ok(Vec::new()),
        };
        // A policy tells whether the service needs them. There are none yet for the newest versions.
        let references = references.unwrap_or_else(|why| {
            tracing::warn!(%why, "sending the GPU measurements without NVIDIA's reference values");
            Vec::new()
        });
        let mut json = machine.to_json();
        if let Some(members) = json.as_object_mut() {
            members.insert("gpus".to_owned(), gpus);
            members.insert("gpuReferences".to_owned(), json!(references));
        }
        machine
            .platform()
            .kind()
            .parse(json)
            .map_err(|why| self.odd(&why.to_string()))
    }

    fn odd(&self, why: &str) -> EvidenceError {
        EvidenceError::malformed(self.program.display().to_string(), why)
    }
}

/// Refuses GPUs in developer mode, and unknown answers: NVIDIA does not promise that the text stays the same. The program that asks is
/// part of what the machine has measured, so members can rely on it.
fn check_mode(driver: &Path) -> Result<(), String> {
    let answer = run(driver, &["conf-compute", "-d"]).map_err(|why| format!("{}: {why}", driver.display()))?;
    let answer = String::from_utf8_lossy(&answer);
    let modes = answer
        .lines()
        .map(|line| line.split_whitespace().collect::<String>().to_lowercase());
    let modes: Vec<String> = modes.filter(|mode| !mode.is_empty()).collect();
    if modes.iter().any(|mode| mode == DEVELOPER_MODE) {
        return Err("the GPUs are in developer mode, which lets the host read their memory".to_owned());
    }
    if !modes.is_empty() && modes.iter().all(|mode| mode == GOOD_MODE) {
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

/// Returns the list of reports that NVIDIA's program collects.
fn collect(program: &Path, nonce: &[u8; 32]) -> Result<Value, String> {
    let nonce = hex::encode(nonce);
    let arguments = [
        "collect-evidence",
        "--device",
        "gpu",
        "--format",
        "json",
        "--nonce",
        &nonce,
    ];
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
                // It may have ended by itself.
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

    /// A program that answers like NVIDIA's for one nonce.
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
    async fn reports_of_gpus_are_over_the_key_of_the_clean_room() {
        let gpu = Gpu::new(NOW).unwrap();
        let machine = TdxMachine::new(NOW).unwrap();
        for root in [gpu.root(), machine.root()] {
            simulated::accept_root(&hex::encode(crypto::sha256(root.der())));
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
