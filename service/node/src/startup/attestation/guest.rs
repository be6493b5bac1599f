//! Selects an SEV-SNP node's evidence source and certificate sources from its settings and its machine.

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use base64::prelude::*;
use crypto::{Curve, SigningKey};
use disk::RealDisk;
use evidence::{
    AzureContainer, Canned, Certificates, Certified, DerivedKeys, EvidenceError, GuestDevice, GuestReports,
    IntelService, Online, Server, SkrAgent, Source,
};

use crate::{
    NodeError, Result,
    config::{Attestation, Config, EndorsementsServer},
    keys::keystore::PROCESSOR_CHAIN,
    startup::files,
};

/// Timeout for fetching the VCEK certificate chain.
const CERTIFICATES_TIMEOUT: Duration = Duration::from_secs(10);

/// The SEV-SNP guest in which this node runs.
#[derive(Clone)]
pub(crate) struct Guest {
    /// The source of the guest's attestation evidence.
    pub(in crate::startup) source: Arc<dyn Source>,
    /// Derives the keys that seal the node's files. `None` if the evidence comes from an agent or a file.
    pub(in crate::startup) processor: Option<Arc<dyn DerivedKeys>>,
    /// When recorded test evidence is used, its published private key, and the PEM encoding whose digest the evidence
    /// binds.
    pub(in crate::startup) given: Option<Arc<(SigningKey, Vec<u8>)>>,
    /// The file that caches the processor's certificate chain between starts.
    pub(in crate::startup) chain_file: Option<PathBuf>,
}

impl Guest {
    /// Selects the evidence source without sending a request to the processor. Returns `None` on a machine without a
    /// TEE, if the settings allow that.
    pub(crate) fn find(config: &Attestation) -> Result<Option<Self>> {
        Self::select(config, None)
    }

    /// Like [`Self::find`], but also loads the host's and the cached certificates. It must be called before the process
    /// holds any key (see [`GuestReports::with_host_certificates`]).
    pub(crate) fn find_for_start(config: &Config) -> Result<Option<Self>> {
        // The usual advice does not apply, because such a node can neither use an agent nor run without a TEE.
        if config.is_untrusted && !GuestDevice.exists() {
            return Err(NodeError::evidence(format!(
                "--untrusted-config requires an SEV-SNP guest, but {}",
                missing_device()
            )));
        }
        Self::select(&config.attestation, Some(config.state_directory.join(PROCESSOR_CHAIN)))
    }

    /// `chain_file` is `None` unless the node is starting.
    fn select(config: &Attestation, chain_file: Option<PathBuf>) -> Result<Option<Self>> {
        if let Some(file) = &config.insecure_evidence_file {
            if config.require_tee {
                return Err(NodeError::evidence(
                    "attestation.require_tee forbids attestation.insecure_evidence_file, because recorded evidence \
                     proves nothing. Remove one of the two settings",
                ));
            }
            return Self::from_recorded_evidence(file).map(Some);
        }
        let container = AzureContainer::from_environment();
        let has_direct_access = || container.as_ref().is_some_and(AzureContainer::can_use_device);
        let agent_url = config.snp_agent_url.as_ref().filter(|_| !has_direct_access());
        if agent_url.is_none() && !GuestDevice.exists() {
            return check_unprotected(config).map(|()| None);
        }
        // An agent provides a chain itself, so it needs no default server.
        let defaults = match agent_url {
            Some(_) => Vec::new(),
            None => Online::defaults(container.is_some()),
        };
        let certificates = certificates_with_defaults(config, defaults)?;
        if let Some(file) = &chain_file {
            certificates.remember_file(file);
        }
        if let Some(url) = agent_url {
            let agent = SkrAgent::at(url).map_err(NodeError::evidence)?;
            return Ok(Some(Self {
                source: Arc::new(Certified::new(agent, certificates)),
                processor: None,
                given: None,
                chain_file,
            }));
        }
        let mut reports = GuestReports::open(certificates, container).map_err(NodeError::evidence)?;
        if chain_file.is_some() {
            reports = reports.with_host_certificates();
        }
        Ok(Some(Self { source: Arc::new(reports), processor: Some(Arc::new(GuestDevice)), given: None, chain_file }))
    }

    /// Stores the PEM `chain` for the next start. A failure is only logged, because the chain can be fetched again.
    pub(crate) fn cache_chain(&self, chain: &[u8]) {
        if let Some(file) = &self.chain_file
            && let Err(why) = disk::write_atomically(&RealDisk, file, chain)
        {
            tracing::warn!(%why, "failed to cache the processor's certificates");
        }
    }

    fn from_recorded_evidence(file: &Path) -> Result<Self> {
        tracing::warn!(
            file = %file.display(),
            "attestation.insecure_evidence_file: the private key for this node's evidence is public, so the evidence \
             proves nothing"
        );
        let canned = Canned::read(file).map_err(NodeError::evidence)?;
        let key = SigningKey::from_pem(canned.private_key_pem()).map_err(|why| {
            NodeError::evidence(format!("{}: the key cannot be used as a node key: {why}", file.display()))
        })?;
        let bound = canned.public_key_pem().as_bytes().to_vec();
        Ok(Self { source: Arc::new(canned), processor: None, given: Some(Arc::new((key, bound))), chain_file: None })
    }

    /// Returns whether this guest uses recorded evidence, whose private key is published.
    pub(crate) fn is_canned(&self) -> bool {
        self.given.is_some()
    }

    /// Returns the node key (`stored`, or a new key) and the bytes whose digest the evidence binds. Except for recorded
    /// evidence, those bytes are the key's SubjectPublicKeyInfo, whose digest is also the node ID, as in CCF.
    pub(super) fn key(&self, stored: Option<&SigningKey>, curve: Curve) -> Result<(SigningKey, Vec<u8>)> {
        if let Some((key, bound)) = self.given.as_deref() {
            return Ok((key.try_clone()?, bound.clone()));
        }
        let key = stored.map_or_else(|| SigningKey::generate(curve), SigningKey::try_clone)?;
        let bound = key.public().spki_der().to_vec();
        Ok((key, bound))
    }
}

/// Returns the error that explains how to make the guest device available.
pub(super) fn missing_device() -> EvidenceError {
    EvidenceError::Device(ErrorKind::NotFound.into())
}

/// Rejects a start without a TEE if the settings require one. Settings that only a TEE node can use count too, because
/// they show that the operator expects TEE protection.
fn check_unprotected(config: &Attestation) -> Result {
    let settings = [
        ("require_tee", config.require_tee),
        ("snp_security_policy_file", config.snp_security_policy_file.is_some()),
        ("snp_uvm_endorsements_file", config.snp_uvm_endorsements_file.is_some()),
        ("snp_endorsements_file", config.snp_endorsements_file.is_some()),
    ];
    let Some((setting, _)) = settings.into_iter().find(|(_, is_set)| *is_set) else {
        return Ok(());
    };
    Err(NodeError::evidence(format!(
        "attestation.{setting} requires an SEV-SNP guest, but {}, or set attestation.snp_agent_url. If you remove \
         attestation.{setting}, the node runs without a TEE",
        missing_device()
    )))
}

/// Returns the configured sources of VCEK certificate chains, for the evidence of clean rooms. There is no default
/// server here, because any caller could then use up the rate limit that the node needs for its own chain.
pub(crate) fn certificates(config: &Attestation) -> Result<Certificates> {
    certificates_with_defaults(config, Vec::new())
}

/// Returns the configured sources of VCEK certificate chains. `defaults` apply if no server is configured.
fn certificates_with_defaults(config: &Attestation, defaults: Vec<Online>) -> Result<Certificates> {
    let server = |server: &EndorsementsServer| {
        let address = server.url.as_deref().map(expand_env_prefix).transpose()?;
        let online = Online::of_type(&server.kind, address.as_deref()).ok_or_else(|| {
            let kind = &server.kind;
            NodeError::evidence(format!(
                "attestation.snp_endorsements_servers contains the unknown server type {kind:?}. Use AMD, Azure or \
                 THIM"
            ))
        })?;
        Ok(Server { online, retries: server.retries })
    };
    let servers = match config.snp_endorsements_servers.as_slice() {
        [] => Server::with_default_retries(defaults),
        configured => configured.iter().map(server).collect::<Result<_>>()?,
    };
    let certificates = Certificates::new(None, servers, CERTIFICATES_TIMEOUT)
        .map_err(NodeError::evidence)?
        .configured_by("attestation.snp_endorsements_servers");
    let given = read_base64_file("snp_endorsements_file", config.snp_endorsements_file.as_deref())?;
    match given {
        Some(answer) => certificates.knowing(&answer).map_err(NodeError::evidence),
        None => Ok(certificates),
    }
}

/// Returns the configured Intel collateral service, from which nodes fetch collateral for pods on Intel TDX.
pub(crate) fn collateral(config: &Attestation) -> Result<Option<IntelService>> {
    let Some(url) = &config.tdx_collateral_url else {
        return Ok(None);
    };
    let url = expand_env_prefix(url)?;
    if !["http://", "https://"].iter().any(|scheme| url.starts_with(scheme)) {
        return Err(NodeError::evidence(format!(
            "attestation.tdx_collateral_url is {url:?}, but must be a URL such as {}",
            IntelService::DEFAULT_URL
        )));
    }
    IntelService::at(&url).map(Some).map_err(NodeError::evidence)
}

/// Reads the configured utility VM (UVM) endorsements.
pub(super) fn uvm_endorsements(config: &Attestation) -> Result<Option<Vec<u8>>> {
    read_base64_file("snp_uvm_endorsements_file", config.snp_uvm_endorsements_file.as_deref())
}

/// Reads the configured security policy, whose digest is the host data.
pub(super) fn security_policy(config: &Attestation) -> Result<Option<String>> {
    let policy = read_base64_file("snp_security_policy_file", config.snp_security_policy_file.as_deref())?;
    let text = policy.map(String::from_utf8).transpose();
    text.map_err(|_| NodeError::evidence("attestation.snp_security_policy_file must contain base64-encoded UTF-8 text"))
}

/// Reads and decodes a base64 file, which is the format in which Azure provides attestation files to containers.
fn read_base64_file(setting: &str, file: Option<&Path>) -> Result<Option<Vec<u8>>> {
    let Some(file) = file else { return Ok(None) };
    let setting = format!("attestation.{setting}");
    let file = PathBuf::from(expand_env_prefix(&file.to_string_lossy())?);
    let text = files::text(&setting, &file)?;
    let bytes = BASE64_STANDARD.decode(text.trim());
    bytes.map(Some).map_err(|why| NodeError::File { setting, file, why: format!("is not valid base64: {why}") })
}

/// Expands a leading environment variable as CCF does, for example in `$UVM_SECURITY_CONTEXT_DIR/host-amd-cert-base64`.
fn expand_env_prefix(text: &str) -> Result<String> {
    let Some(rest) = text.strip_prefix('$') else {
        return Ok(text.to_owned());
    };
    let end = rest.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(rest.len());
    let (name, rest) = rest.split_at(end);
    let value = std::env::var(name);
    value.map(|value| value + rest).map_err(|_| NodeError::evidence(format!("{text}: ${name} is not set")))
}
