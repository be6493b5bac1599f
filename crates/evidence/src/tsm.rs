//! Obtains attestation reports from the Linux kernel's configfs-tsm interface (Linux 6.7 and later,
//! `Documentation/ABI/testing/configfs-tsm`).
//!
//! **This module requires TEE hardware and has not been tested on it.** Tests simulate the kernel by populating the
//! request directory.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use attestation::{Caci, report_data_of, snp};

use crate::{
    Certificates, EvidenceError, Obtaining, Result, Source, certificates::read_bounded, table::CertificateTable,
};

/// The kernel's name for the SEV-SNP report provider.
const PROVIDER: &str = "sev_guest";
/// The highest VMPL number that a guest can use (`TSM_REPORT_PRIVLEVEL_MAX`).
const MAX_LEVEL: u8 = 3;
/// Maximum number of bytes to read from a configfs attribute.
const MAX_BLOB_BYTES: u64 = 64 << 10;

/// An evidence source that obtains SEV-SNP reports from the guest kernel. It uses the host's certificate chain if that
/// is valid, and otherwise fetches a chain through [`Certificates`].
#[derive(Debug, Clone)]
pub struct KernelReports {
    directory: PathBuf,
    certificates: Arc<Certificates>,
}

/// A raw report and the host's certificate table.
#[derive(Debug, PartialEq, Eq)]
struct Blobs {
    report: Vec<u8>,
    table: Vec<u8>,
}

impl KernelReports {
    /// The default mount point of configfs-tsm.
    pub const DEFAULT_DIRECTORY: &str = "/sys/kernel/config/tsm/report";

    /// Creates a source that uses the configfs-tsm `directory`.
    pub fn new(directory: impl Into<PathBuf>, certificates: Arc<Certificates>) -> Self {
        Self { directory: directory.into(), certificates }
    }

    pub(crate) async fn report(&self, report_data: [u8; 64]) -> Result<Caci> {
        // The callback lets tests populate the configfs request directory. Here the real kernel populates it.
        self.obtain(report_data, |_| ()).await
    }

    async fn obtain(&self, report_data: [u8; 64], filled: impl FnOnce(&Path) + Send + 'static) -> Result<Caci> {
        let directory = self.directory.clone();
        let asked = tokio::task::spawn_blocking(move || request_report(&directory, &report_data, filled)).await;
        let blobs = asked.map_err(|why| EvidenceError::NotFound(why.to_string()))??;
        let table = CertificateTable::read(&blobs.table);
        let (given, chip) = table.as_ref().map(|table| (table.chain(), table.chip.as_ref())).unwrap_or_default();
        let found = self.certificates.chain_for(&blobs.report, given.as_deref(), chip).await;
        let chain = match (found, table) {
            (Ok(chain), _) => chain,
            // If no other source has a chain either, report the host's malformed table as the error.
            (Err(_), Err(odd)) => return Err(odd),
            (Err(why), Ok(_)) => return Err(why),
        };
        Ok(Caci { report: blobs.report, chain, uvm_endorsements: None, endorsed_tcb: None })
    }
}

impl Source for KernelReports {
    fn evidence<'a>(&'a self, public_key_pem: &'a [u8], nonce: Option<&'a [u8; 32]>) -> Obtaining<'a> {
        let report_data = report_data_of(public_key_pem, nonce);
        Box::pin(async move { Ok(Box::new(self.report(report_data).await?) as _) })
    }
}

/// Returns whether this process can request SEV-SNP reports in `directory`, which may be missing, read-only or reserved
/// for root.
pub(crate) fn is_usable(directory: &Path) -> bool {
    let probe = ReportRequestDir::create(directory).and_then(|entry| entry.check_provider(PROVIDER));
    probe.inspect_err(|why| tracing::debug!(%why, "configfs-tsm is unavailable")).is_ok()
}

/// Obtains a report from a provider other than SEV-SNP. Such providers have no privilege levels or certificate table.
pub(crate) async fn report(directory: &Path, provider: &'static str, report_data: [u8; 64]) -> Result<Vec<u8>> {
    let directory = directory.to_path_buf();
    let asked = tokio::task::spawn_blocking(move || {
        let entry = ReportRequestDir::create(&directory)?;
        entry.check_provider(provider)?;
        entry.write("inblob", &report_data)?;
        entry.read("outblob")
    });
    asked.await.map_err(|why| EvidenceError::NotFound(why.to_string()))?
}

/// The configfs-tsm directory for one report request. It is removed on drop.
struct ReportRequestDir {
    path: PathBuf,
}

/// Requests an SEV-SNP report and reads the result. `filled` is called once the request directory exists, so that tests
/// can populate it.
fn request_report(directory: &Path, report_data: &[u8; 64], filled: impl FnOnce(&Path)) -> Result<Blobs> {
    let entry = ReportRequestDir::create(directory)?;
    filled(&entry.path);
    entry.check_provider(PROVIDER)?;
    let before = entry.generation()?;
    let level = entry.lowest_level()?;
    if let Some(level) = level {
        entry.write("privlevel", level.to_string().as_bytes())?;
    }
    entry.write("inblob", report_data)?;
    let report = entry.read("outblob")?;
    let table = entry.read("auxblob")?;
    // Each write to the configfs request directory increments its generation counter, so an unexpected value means that
    // another process also wrote to the directory.
    let written = entry.generation()?;
    if written != before + 1 + u64::from(level.is_some()) {
        return Err(entry.kernel_error(format!("the generation counter changed from {before} to {written}")));
    }
    if report.len() != snp::SIZE {
        return Err(entry.kernel_error(format!("the report has an unexpected size of {} bytes", report.len())));
    }
    Ok(Blobs { report, table })
}

impl ReportRequestDir {
    /// Creates a uniquely named request directory.
    fn create(directory: &Path) -> Result<Self> {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let path = directory.join(format!("cgs-{}-{number}", std::process::id()));
        fs::create_dir(&path).map_err(EvidenceError::file(&path))?;
        Ok(Self { path })
    }

    fn check_provider(&self, expected: &str) -> Result<()> {
        let provider = self.read("provider")?;
        if provider.trim_ascii() == expected.as_bytes() {
            return Ok(());
        }
        let found = String::from_utf8_lossy(&provider).trim().to_owned();
        Err(self.kernel_error(format!("unexpected provider {found:?}")))
    }

    fn read(&self, name: &str) -> Result<Vec<u8>> {
        let path = self.path.join(name);
        read_bounded(&path, MAX_BLOB_BYTES).map_err(EvidenceError::file(path))
    }

    fn write(&self, name: &str, bytes: &[u8]) -> Result<()> {
        let path = self.path.join(name);
        let failed = EvidenceError::file(&path);
        // configfs attributes already exist, and each must be written in a single `write` call.
        let written =
            fs::File::options().write(true).open(&path).and_then(|mut file| io::Write::write(&mut file, bytes));
        match written.map_err(failed)? {
            length if length == bytes.len() => Ok(()),
            length => Err(self.kernel_error(format!("{name} accepted only {length} of {} bytes", bytes.len()))),
        }
    }

    fn generation(&self) -> Result<u64> {
        let text = self.read("generation")?;
        let number = std::str::from_utf8(&text).ok().and_then(|text| text.trim().parse().ok());
        number.ok_or_else(|| {
            self.kernel_error(format!("invalid generation counter {:?}", String::from_utf8_lossy(&text)))
        })
    }

    /// Returns the lowest VMPL for which reports can be requested, or `None` if that is the default of 0. Under an
    /// SVSM, the guest kernel runs at a higher VMPL.
    fn lowest_level(&self) -> Result<Option<u8>> {
        let floor = match self.read("privlevel_floor") {
            // The `privlevel_floor` attribute exists only if the kernel's report provider supports VM privilege levels
            // (VMPLs).
            Err(EvidenceError::File { source, .. }) if source.kind() == io::ErrorKind::NotFound => return Ok(None),
            floor => floor?,
        };
        let level = std::str::from_utf8(&floor).ok().and_then(|text| text.trim().parse().ok());
        match level.filter(|level| *level <= MAX_LEVEL) {
            Some(level) => Ok(Some(level).filter(|level| *level > 0)),
            None => {
                Err(self.kernel_error(format!("invalid privlevel_floor {:?}", String::from_utf8_lossy(&floor).trim())))
            }
        }
    }

    fn kernel_error(&self, found: String) -> EvidenceError {
        EvidenceError::Kernel { path: self.path.clone(), found }
    }
}

impl Drop for ReportRequestDir {
    fn drop(&mut self) {
        // Ignore a failure to remove the request directory, because a leftover directory costs the kernel only a few
        // bytes.
        let _ = fs::remove_dir(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use outside_samples::{Origin, test_each_origin};

    use super::*;
    use crate::table::tests::genuine;

    fn report(name: &str) -> Vec<u8> {
        fs::read(outside_samples::evidence(name).join("report.bin")).unwrap()
    }

    /// The contents that a mock kernel writes into a request directory.
    #[derive(Clone)]
    struct MockKernel {
        provider: &'static str,
        report: Vec<u8>,
        table: Vec<u8>,
        /// The generation counter's value after all writes.
        counts: u64,
        /// The content of `privlevel_floor`, if it exists.
        floor: Option<&'static str>,
    }

    impl MockKernel {
        fn for_sample(name: &str) -> Self {
            Self { provider: "sev_guest\n", report: report(name), table: genuine(name).0, counts: 1, floor: None }
        }

        /// Returns a callback that populates a request directory and increments its generation counter after the write.
        fn fill(self) -> impl FnOnce(&Path) + Send + 'static {
            move |entry| {
                let put = |name: &str, bytes: &[u8]| fs::write(entry.join(name), bytes).unwrap();
                put("provider", self.provider.as_bytes());
                put("inblob", b"");
                put("generation", b"0\n");
                put("auxblob", &self.table);
                if let Some(floor) = self.floor {
                    put("privlevel_floor", floor.as_bytes());
                    put("privlevel", b"");
                }
                // Make `outblob` a FIFO, so that reading the report blocks until the mock kernel writes it.
                let pipe = entry.join("outblob");
                assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
                let entry = entry.to_path_buf();
                std::thread::spawn(move || {
                    let mut pipe = fs::File::options().write(true).open(&pipe).unwrap();
                    fs::write(entry.join("generation"), self.counts.to_string()).unwrap();
                    io::Write::write_all(&mut pipe, &self.report).unwrap();
                });
            }
        }
    }

    fn reports(directory: &Path) -> KernelReports {
        KernelReports::new(directory, Arc::new(Certificates::new(None, Vec::new(), Duration::from_secs(1)).unwrap()))
    }

    #[tokio::test]
    async fn report_includes_host_certificate_chain() {
        let directory = tempfile::tempdir().unwrap();
        let wanted = report_data_of(b"key", None);
        let obtained = reports(directory.path()).obtain(wanted, MockKernel::for_sample("simulated").fill()).await;
        let evidence = obtained.unwrap();
        assert_eq!((&evidence.report, &evidence.chain), (&report("simulated"), &genuine("simulated").1));
        attestation::Verifier::new(0).verify(&evidence, &mut attestation::Trail::new()).unwrap();
        let entries: Vec<_> = fs::read_dir(directory.path()).unwrap().collect();
        assert_eq!(entries.len(), 1, "files of a real directory keep it; the kernel's do not");
        let entry = entries[0].as_ref().unwrap().path();
        assert_eq!(fs::read(entry.join("inblob")).unwrap(), wanted);
    }

    #[tokio::test]
    async fn report_uses_kernel_vmpl_under_svsm() {
        for (floor, counts, written) in [("0\n", 1, ""), ("1\n", 2, "1"), ("3\n", 2, "3")] {
            let directory = tempfile::tempdir().unwrap();
            let kernel = MockKernel { floor: Some(floor), counts, ..MockKernel::for_sample("simulated") };
            reports(directory.path()).obtain([7; 64], kernel.fill()).await.unwrap();
            let entry = fs::read_dir(directory.path()).unwrap().next().unwrap().unwrap().path();
            assert_eq!(fs::read_to_string(entry.join("privlevel")).unwrap(), written, "{floor:?}");
        }
    }

    async fn outdated_host_certificates_are_replaced(origin: Origin) {
        let directory = tempfile::tempdir().unwrap();
        let kernel =
            || MockKernel { table: genuine(&origin.name("milan-v2")).0, ..MockKernel::for_sample("simulated") };
        let error = reports(directory.path()).obtain([7; 64], kernel().fill()).await.unwrap_err().to_string();
        assert!(error.contains("the evidence from the host failed verification: chain."), "{error}");
        assert!(error.contains("neither a directory nor a server"), "{error}");
        // Retry with the correct certificates available from another source.
        let known = serde_json::json!({"vcekCert": genuine("simulated").1, "certificateChain": ""}).to_string();
        let certificates = Certificates::new(None, Vec::new(), Duration::from_secs(1)).unwrap();
        let reports = KernelReports::new(directory.path(), Arc::new(certificates.knowing(known.as_bytes()).unwrap()));
        let obtained = reports.obtain([7; 64], kernel().fill()).await.unwrap();
        attestation::Verifier::new(0).verify(&obtained, &mut attestation::Trail::new()).unwrap();
    }
    test_each_origin!(async outdated_host_certificates_are_replaced);

    #[tokio::test]
    async fn unexpected_kernel_content_is_reported() {
        for (change, expected) in [
            (
                Box::new(|kernel: &mut MockKernel| kernel.provider = "tdx_guest") as Box<dyn Fn(&mut MockKernel)>,
                "unexpected provider \"tdx_guest\"",
            ),
            (Box::new(|kernel: &mut MockKernel| kernel.report.truncate(1183)), "an unexpected size of 1183 bytes"),
            (Box::new(|kernel: &mut MockKernel| kernel.report.resize(1 << 20, 0)), "an unexpected size of 65536 bytes"),
            (Box::new(|kernel: &mut MockKernel| kernel.counts = 2), "the generation counter changed from 0 to 2"),
            (Box::new(|kernel: &mut MockKernel| kernel.floor = Some("4\n")), "invalid privlevel_floor \"4\""),
            (
                Box::new(|kernel: &mut MockKernel| kernel.floor = Some("1\n")),
                "the generation counter changed from 0 to 1",
            ),
            (Box::new(|kernel: &mut MockKernel| kernel.table.truncate(40)), "are missing"),
        ] {
            let directory = tempfile::tempdir().unwrap();
            let mut kernel = MockKernel::for_sample("simulated");
            change(&mut kernel);
            let obtained = reports(directory.path()).obtain([7; 64], kernel.fill()).await;
            let error = obtained.unwrap_err().to_string();
            assert!(error.contains(expected), "{expected}: {error}");
        }
    }

    #[tokio::test]
    async fn missing_chain_without_fallback_source_is_not_found() {
        let directory = tempfile::tempdir().unwrap();
        let kernel = MockKernel { table: Vec::new(), ..MockKernel::for_sample("simulated") };
        let error = reports(directory.path()).obtain([7; 64], kernel.fill()).await.unwrap_err();
        assert!(matches!(error, EvidenceError::NotFound(_)), "{error}");
    }

    #[tokio::test]
    async fn evidence_fails_without_configfs_tsm() {
        let directory = tempfile::tempdir().unwrap();
        let error = reports(directory.path()).evidence(b"key", None).await.unwrap_err();
        assert!(matches!(error, EvidenceError::File { ref path, .. } if path.ends_with("provider")), "{error}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0, "the request is removed");
        let missing = directory.path().join("missing");
        let error = reports(&missing).evidence(b"key", None).await.unwrap_err();
        assert!(error.to_string().contains("missing"), "{error}");
        assert!(!is_usable(&missing) && !is_usable(directory.path()));
    }
}
