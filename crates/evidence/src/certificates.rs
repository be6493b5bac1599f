//! Fetches CPU certificate chains from a local directory or from AMD and Azure servers.

mod online;

use std::{
    collections::{BTreeSet, VecDeque},
    fs,
    io::{self, Read, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use attestation::{
    Trail,
    snp::{self, ChainCache, ChipKey, Family, Report, Tcb},
};
use crypto::{Certificate, certificates_from_pem};
use parking_lot::Mutex;

use crate::{EvidenceError, Result, http::Http};
use online::ChainRequest;
pub use online::{Online, Server};

/// Maximum number of cached chains, each about 7 KiB.
const MAX_CACHED_CHAINS: usize = 16;

/// Finds the certificate chain for an attestation report by trying the host's certificates, the in-memory cache, the
/// directory and then each server in order. A chip's certificate is completed with AMD's built-in CA certificates. A
/// chain is returned only if it verifies the report. Otherwise, the next source is tried.
///
/// The directory layout follows AMD's Key Distribution Service. `vcek/v1/Genoa/CHIP-TCB.der` holds the VCEK
/// certificate, with the chip ID and TCB version in hexadecimal (see [`Tcb::to_hex`]). `vcek/v1/Genoa/cert_chain` holds
/// the two CA certificates as PEM. Chains fetched from servers are saved to the directory, because AMD rate-limits its
/// service.
#[derive(Debug)]
pub struct Certificates {
    directory: Option<CertificateDirectory>,
    servers: Vec<Server>,
    http: Http,
    cache: Cache,
    /// The setting that lists the servers, for error messages.
    setting: Option<&'static str>,
}

impl Certificates {
    /// Creates a chain finder that uses an optional directory and a list of servers. `limit` is the timeout for each
    /// request.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Unreachable`] if the HTTP client cannot be created.
    pub fn new(directory: Option<PathBuf>, servers: Vec<Server>, limit: Duration) -> Result<Self> {
        // Accept any TLS certificate from the certificate servers. Every fetched chain is verified against the
        // attestation report, and the requests contain no secrets.
        let http = Http::trusting_anybody(limit)?;
        Ok(Self {
            directory: directory.map(CertificateDirectory),
            servers,
            http,
            cache: Cache::new(MAX_CACHED_CHAINS),
            setting: None,
        })
    }

    /// Makes errors refer to `setting`, with which the user configures the servers.
    #[must_use]
    pub fn configured_by(self, setting: &'static str) -> Self {
        let setting = Some(setting);
        Self { setting, ..self }
    }

    /// Seeds the cache with the PEM chain in `file`. The file is untrusted, so it is ignored if it is missing or
    /// malformed, and the chain is used only for a report that it verifies.
    pub fn remember_file(&self, file: &Path) {
        let bytes = read_bounded(file, MAX_FILE_BYTES).unwrap_or_default();
        // Encoding the certificates again drops any other text, which would otherwise become part of the evidence.
        match certificates_from_pem(&String::from_utf8_lossy(&bytes)) {
            Ok(certificates) if !certificates.is_empty() => {
                self.cache.insert(attestation::complete_chain(&certificates));
            }
            _ => {}
        }
    }

    /// Seeds the cache with a chain in the response format of Azure's THIM service, which is how Azure hosts provide it
    /// to containers.
    ///
    /// # Errors
    /// Returns [`EvidenceError::Malformed`] if the response cannot be parsed.
    pub fn knowing(self, answer: &[u8]) -> Result<Self> {
        self.remember_thim_response(answer)?;
        Ok(self)
    }

    pub(crate) fn remember_thim_response(&self, response: &[u8]) -> Result<()> {
        self.cache.insert(online::parse_thim_chain("the host's certificates", response)?);
        Ok(())
    }

    /// Returns a PEM chain that verifies `report`. `chip` is the certificate for the report's signing key, if known. A
    /// VLEK certificate must be passed this way, because only the host can provide it.
    ///
    /// # Errors
    /// Returns an [`EvidenceError`] if no source provides a valid chain. If several sources fail, the error is
    /// [`EvidenceError::Several`]. After [`Self::configured_by`], it is wrapped in [`EvidenceError::NoChain`].
    pub async fn chain_of(&self, report: &[u8], chip: Option<&Certificate>) -> Result<String> {
        self.chain_for(report, None, chip).await
    }

    /// Like [`Self::chain_of`], but uses the `given` chain if it verifies the report. A chain from the host can fail to
    /// verify, because a host may still provide outdated certificates after a firmware update.
    ///
    /// # Errors
    /// Fails in the same cases as [`Self::chain_of`].
    pub async fn chain_for(&self, report: &[u8], given: Option<&str>, chip: Option<&Certificate>) -> Result<String> {
        let found = self.find_chain(report, given, chip).await;
        found.map_err(|why| match self.setting {
            Some(setting) => EvidenceError::NoChain { why: Box::new(why), setting },
            None => why,
        })
    }

    async fn find_chain(&self, report: &[u8], given: Option<&str>, chip: Option<&Certificate>) -> Result<String> {
        let mut failures = Vec::new();
        if let Some(chain) = given {
            match check(report, chain) {
                Ok(()) => return Ok(chain.to_owned()),
                Err(source) => failures.push(EvidenceError::NotProven { place: "the host".into(), source }),
            }
        }
        if let Some(chain) = chip.and_then(|chip| with_built_in_authorities(report, chip)) {
            return Ok(chain);
        }
        if let Some(chain) = self.cache.find(|chain| check(report, chain).is_ok()) {
            return Ok(chain);
        }
        match ChainQuery::from_report(report) {
            Ok(wanted) => match self.search_sources(report, &wanted, given, chip, &mut failures).await {
                Some(chain) => {
                    self.cache.insert(chain.clone());
                    Ok(chain)
                }
                None => Err(EvidenceError::all(failures)),
            },
            Err(why) => {
                failures.push(why);
                Err(EvidenceError::all(failures))
            }
        }
    }

    /// Tries each source in order and returns the first chain that verifies the report. Errors from the sources tried
    /// before it are appended to `failures`.
    async fn search_sources(
        &self,
        report: &[u8],
        wanted: &ChainQuery,
        given: Option<&str>,
        chip: Option<&Certificate>,
        failures: &mut Vec<EvidenceError>,
    ) -> Option<String> {
        let mut proving = |place: String, chain: Result<String>| {
            let proven = chain.and_then(|chain| match check(report, &chain) {
                Ok(()) => Ok(chain),
                Err(source) => Err(EvidenceError::NotProven { place, source }),
            });
            proven.map_err(|why| failures.push(why)).ok()
        };
        if let Some(directory) = &self.directory
            && let Some(chain) = proving(directory.0.display().to_string(), directory.chain(wanted, chip))
        {
            return Some(chain);
        }
        for (number, server) in self.servers.iter().enumerate() {
            let asking = ChainRequest {
                http: &self.http,
                wanted,
                chip,
                complete: &|chip| self.complete_chain(report, wanted, given, chip),
                is_last: number + 1 == self.servers.len(),
            };
            let chain = server.chain(&asking).await;
            if let Some(chain) = proving(server.url().to_owned(), chain) {
                self.write(wanted, &chain);
                return Some(chain);
            }
        }
        if self.directory.is_none() && self.servers.is_empty() {
            failures.push(EvidenceError::NotFound("neither a directory nor a server is configured".into()));
        }
        None
    }

    /// Builds a chain from a chip's certificate and known CA certificates, which are the same for all CPUs in a family.
    /// The CA certificates are built in, or come from cached chains, the directory or the host's outdated chain.
    fn complete_chain(
        &self,
        report: &[u8],
        wanted: &ChainQuery,
        given: Option<&str>,
        chip: &Certificate,
    ) -> Option<String> {
        if let Some(chain) = with_built_in_authorities(report, chip) {
            return Some(chain);
        }
        let in_directory = self.directory.as_ref().and_then(|directory| directory.authorities(wanted).ok());
        let of_chains = self.cache.authorities().into_iter().chain(given.and_then(authorities_of));
        let known = of_chains.map(String::into_bytes).chain(in_directory);
        known.map(|authorities| join_chain(chip, &authorities)).find(|chain| check(report, chain).is_ok())
    }

    /// Saves a chain to the directory, so that the next process does not have to query the servers again.
    fn write(&self, wanted: &ChainQuery, chain: &str) {
        let Some(directory) = &self.directory else { return };
        if let Err(why) = directory.store(wanted, chain) {
            tracing::warn!(directory = %directory.0.display(), %why, "failed to cache the processor certificates");
        }
    }
}

/// Completes a chip's certificate with AMD's built-in CA certificates, if the resulting chain verifies the report.
fn with_built_in_authorities(report: &[u8], chip: &Certificate) -> Option<String> {
    Some(attestation::complete_chain(std::slice::from_ref(chip))).filter(|chain| check(report, chain).is_ok())
}

/// Checks that a certificate chain verifies an attestation report. Failed checks that concern only the report's
/// contents (`snp::REPORT_CHECKS`) are ignored, and left to whoever verifies the evidence.
fn check(report: &[u8], chain: &str) -> attestation::Result<()> {
    let evidence = snp::Evidence { report, chain, endorsed_tcb: None };
    match snp::verify(&evidence, &mut ChainCache::new(0), &mut Trail::new()) {
        Err(why) if !snp::REPORT_CHECKS.contains(&why.check) => Err(why),
        _ => Ok(()),
    }
}

/// Identifies the CPU and TCB version for which a certificate chain is needed.
struct ChainQuery {
    family: Family,
    key: ChipKey,
    chip_id: Vec<u8>,
    tcb: Tcb,
}

impl ChainQuery {
    fn from_report(bytes: &[u8]) -> Result<Self> {
        let report = Report::parse(bytes, &mut Trail::new());
        let report = report.map_err(|why| EvidenceError::malformed("the report", why))?;
        let family = report.family();
        let family = family.ok_or(EvidenceError::Unnamed("the report does not specify the processor family"))?;
        let key = match report.signing_key() {
            0 => ChipKey::Vcek,
            1 => ChipKey::Vlek,
            7 => return Err(EvidenceError::Unnamed("the host has disabled report signing")),
            _ => {
                return Err(EvidenceError::Unnamed("the report is not signed by a VCEK or VLEK"));
            }
        };
        let chip_id = report.chip_id();
        let chip_id = chip_id.get(..family.chip_id_bytes()).unwrap_or_default().to_vec();
        if key == ChipKey::Vcek && chip_id.iter().all(|byte| *byte == 0) {
            return Err(EvidenceError::Unnamed(
                "the host masks the chip ID, so it must provide the certificates itself",
            ));
        }
        Ok(Self { family, key, chip_id, tcb: report.reported_tcb(family) })
    }

    /// Returns the key type as used in AMD's URL paths: `vcek` or `vlek`.
    fn kind(&self) -> &'static str {
        match self.key {
            ChipKey::Vcek => "vcek",
            ChipKey::Vlek => "vlek",
        }
    }

    /// Returns the path of the CA certificates in AMD's Key Distribution Service.
    fn ca_chain_path(&self) -> String {
        format!("{}/v1/{}/cert_chain", self.kind(), self.family)
    }

    /// Returns the chip ID and TCB version as Azure's servers expect them: in hexadecimal, with no leading zeros in the
    /// version.
    fn azure_parameters(&self) -> (String, String) {
        (hex::encode(&self.chip_id), self.tcb.to_hex().trim_start_matches('0').to_owned())
    }
}

/// Concatenates a chip's certificate and its PEM CA certificates into a chain.
fn join_chain(chip: &Certificate, authorities: &[u8]) -> String {
    format!("{}{}", chip.to_pem(), String::from_utf8_lossy(authorities))
}

/// Returns the URL of a chip's VCEK certificate for a TCB version in AMD's Key Distribution Service (AMD publication
/// 57230, section 4.1). The chip ID is truncated to the length that the CPU family uses.
pub fn chip_url(base: &str, family: Family, chip_id: &[u8], tcb: Tcb) -> String {
    let chip = hex::encode(chip_id.get(..family.chip_id_bytes()).unwrap_or(chip_id));
    let fmc = tcb.fmc().map(|level| format!("fmcSPL={level:02}&")).unwrap_or_default();
    let loader = tcb.boot_loader();
    let tee = tcb.tee();
    let snp = tcb.snp();
    let microcode = tcb.microcode();
    let levels = format!("{fmc}blSPL={loader:02}&teeSPL={tee:02}&snpSPL={snp:02}&ucodeSPL={microcode:02}");
    format!("{}/vcek/v1/{family}/{chip}?{levels}", base.trim_end_matches('/'))
}

/// Returns the URL of the CA certificates for a CPU family and key type in AMD's Key Distribution Service.
pub fn chain_url(base: &str, family: Family, key: ChipKey) -> String {
    format!("{}/{}/v1/{family}/cert_chain", base.trim_end_matches('/'), key.name().to_lowercase())
}

/// A cache of recently used certificate chains. It has no lookup key: a lookup tries each chain against the attestation
/// report. This is practical because a process runs on one chip, and a chip has one chain at a time.
#[derive(Debug)]
struct Cache {
    capacity: usize,
    chains: Mutex<VecDeque<String>>,
}

impl Cache {
    /// Creates a cache that holds up to `capacity` chains and evicts the oldest first.
    fn new(capacity: usize) -> Self {
        Self { capacity, chains: Mutex::new(VecDeque::new()) }
    }

    /// Returns the newest chain for which `fits` returns true.
    fn find(&self, fits: impl Fn(&str) -> bool) -> Option<String> {
        // `fits` verifies signatures, which is slow, so copy the chains and release the lock before calling it.
        let chains: Vec<String> = self.chains.lock().iter().rev().cloned().collect();
        chains.into_iter().find(|chain| fits(chain))
    }

    /// Returns the PEM CA certificates from all cached chains.
    fn authorities(&self) -> BTreeSet<String> {
        self.chains.lock().iter().filter_map(|chain| authorities_of(chain)).collect()
    }

    fn insert(&self, chain: String) {
        let mut chains = self.chains.lock();
        chains.retain(|cached| *cached != chain);
        chains.push_back(chain);
        while chains.len() > self.capacity {
            chains.pop_front();
        }
    }
}

/// Returns a PEM chain's CA certificates, which is everything after the first certificate.
fn authorities_of(chain: &str) -> Option<String> {
    let (_, authorities) = chain.split_once("-----END CERTIFICATE-----")?;
    Some(authorities.trim_start().to_owned())
}

// A directory of certificate chains, laid out like AMD's Key Distribution Service.
//
// The host can change the files at any time, so a chain is used only if it verifies the report.

/// Maximum size of a certificate file, in bytes. Genuine files are smaller than 5 KiB.
const MAX_FILE_BYTES: u64 = 32 << 10;

#[derive(Debug)]
struct CertificateDirectory(PathBuf);

impl CertificateDirectory {
    /// Reads a CPU's certificate chain. For a VLEK, the certificate must be passed as `chip`, because it is never
    /// stored in the directory.
    fn chain(&self, wanted: &ChainQuery, chip: Option<&Certificate>) -> Result<String> {
        let chip = match (chip_file(wanted), chip) {
            (Some(file), _) => {
                let file = self.0.join(file);
                let odd = |why: crypto::CryptoError| EvidenceError::malformed(file.display().to_string(), why);
                Certificate::from_der(&read(&file)?).map_err(odd)?
            }
            (None, Some(lent)) => lent.clone(),
            (None, None) => {
                return Err(EvidenceError::NotFound("a VLEK certificate is only available from the host".into()));
            }
        };
        Ok(join_chain(&chip, &self.authorities(wanted)?))
    }

    /// Reads the CA certificates for a CPU family.
    fn authorities(&self, wanted: &ChainQuery) -> Result<Vec<u8>> {
        read(&self.0.join(wanted.ca_chain_path()))
    }

    /// Saves a chain obtained from another source, for use by later processes.
    fn store(&self, wanted: &ChainQuery, chain: &str) -> io::Result<()> {
        let certificates = certificates_from_pem(chain).map_err(io::Error::other)?;
        let Some((chip, authorities)) = certificates.split_first() else {
            return Ok(());
        };
        let authorities: String = authorities.iter().map(Certificate::to_pem).collect();
        replace(&self.0.join(wanted.ca_chain_path()), authorities.as_bytes())?;
        match chip_file(wanted) {
            Some(file) => replace(&self.0.join(file), chip.der()),
            None => Ok(()),
        }
    }
}

/// Returns the relative path of a chip's VCEK certificate, or `None` for a VLEK.
fn chip_file(wanted: &ChainQuery) -> Option<PathBuf> {
    let chip = hex::encode(&wanted.chip_id);
    let version = wanted.tcb.to_hex();
    (wanted.key == ChipKey::Vcek).then(|| PathBuf::from(format!("vcek/v1/{}/{chip}-{version}.der", wanted.family)))
}

/// Reads a file that must exist. A file over the size limit is truncated, so it later fails to parse.
fn read(path: &Path) -> Result<Vec<u8>> {
    match read_bounded(path, MAX_FILE_BYTES) {
        Ok(bytes) => Ok(bytes),
        Err(why) if why.kind() == io::ErrorKind::NotFound => {
            Err(EvidenceError::NotFound(format!("{} does not exist", path.display())))
        }
        Err(why) => Err(EvidenceError::file(path)(why)),
    }
}

/// Reads at most `limit` bytes of a file.
pub(crate) fn read_bounded(path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    fs::File::open(path)?.take(limit).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Replaces a file atomically, so that readers never see partial content. Several processes can safely do this
/// concurrently. The host may control the directory, so a symbolic link is replaced instead of its target.
fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    if fs::read(path).is_ok_and(|present| present == bytes) {
        return Ok(());
    }
    let folder = path.parent().unwrap_or(Path::new("."));
    fs::create_dir_all(folder)?;
    let mut new = tempfile::Builder::new().permissions(fs::Permissions::from_mode(0o666)).tempfile_in(folder)?;
    new.write_all(bytes)?;
    new.persist(path)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::certificates::*;

    #[test]
    fn kds_urls_match_amd_specification() {
        let id: Vec<u8> = (0..64).collect();
        let url = |family, bytes| chip_url("https://kdsintf.amd.com/", family, &id, Tcb::new(family, bytes));
        let chip = hex::encode(&id);
        assert_eq!(
            url(Family::Milan, [3, 0, 0, 0, 0, 0, 8, 115]),
            format!("https://kdsintf.amd.com/vcek/v1/Milan/{chip}?blSPL=03&teeSPL=00&snpSPL=08&ucodeSPL=115")
        );
        assert!(
            url(Family::Genoa, [10, 0, 0, 0, 0, 0, 23, 84]).contains(&format!("/Genoa/{chip}?blSPL=10&teeSPL=00&"))
        );
        assert_eq!(
            url(Family::Turin, [1, 2, 3, 4, 0, 0, 0, 9]),
            "https://kdsintf.amd.com/vcek/v1/Turin/0001020304050607?fmcSPL=01&blSPL=02&teeSPL=03&snpSPL=04&ucodeSPL=09"
        );
        let chain = |family, key| chain_url("https://kdsintf.amd.com", family, key);
        assert_eq!(chain(Family::Genoa, ChipKey::Vcek), "https://kdsintf.amd.com/vcek/v1/Genoa/cert_chain");
        assert_eq!(chain(Family::Milan, ChipKey::Vlek), "https://kdsintf.amd.com/vlek/v1/Milan/cert_chain");
    }

    #[test]
    fn saved_certificate_replaces_a_link_and_not_its_target() {
        let folder = tempfile::tempdir().unwrap();
        let [pin, link] = ["pin", "chain.pem"].map(|name| folder.path().join(name));
        fs::write(&pin, "receipt").unwrap();
        std::os::unix::fs::symlink(&pin, &link).unwrap();
        replace(&link, b"chain").unwrap();
        assert_eq!([&pin, &link].map(|file| fs::read_to_string(file).unwrap()), ["receipt", "chain"]);
    }

    #[test]
    fn cache_evicts_oldest_chain() {
        let cache = Cache::new(2);
        for chain in ["a", "b", "a", "c"] {
            cache.insert(chain.into());
        }
        assert_eq!(cache.chains.lock().iter().collect::<Vec<_>>(), ["a", "c"]);
        assert_eq!(cache.find(|_| true).as_deref(), Some("c"));
        assert_eq!(cache.find(|chain| chain == "b"), None);
    }
}
