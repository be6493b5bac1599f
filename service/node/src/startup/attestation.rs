//! Attestation for an SEV-SNP node: the node key, and a CPU-signed report that binds the key.
//!
//! The evidence is obtained and verified before anything is written, and a TEE node does not start without it. The
//! virtual platform has no evidence.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use attestation::{
    Caci, Document, Proven, Trail, Verifier, simulated,
    snp::{self, ChipKey, Tcb},
};
use base64::prelude::*;
use crypto::{Curve, PublicKey, SigningKey};
use disk::Disk;
use evidence::{
    Canned, Certificates, Certified, DerivedKeys, EvidenceError, GuestDevice, IntelService, KernelReports, KeyInputs,
    Online, Server, SkrAgent, Source,
};
use governance::join::{Claims, Platform, UvmClaims};
use ledger::tables;
use serde_json::{Map, Value, json};

use super::files;
use crate::{
    NodeError, Result,
    config::{Attestation, Config, EndorsementsServer},
    info::Quote,
    keys::keystore::{Keystore, KeystoreError, WrappingKey},
};

/// The SEV guest device, which exists in a guest whether or not the kernel provides
/// [`KernelReports::DEFAULT_DIRECTORY`].
const DEVICE: &str = "/dev/sev-guest";

/// Timeout for fetching the VCEK certificate chain.
const CERTIFICATES_TIMEOUT: Duration = Duration::from_secs(10);

/// An SEV-SNP node's key, together with the evidence that attests it.
pub(crate) struct AttestedNodeKey {
    node_key: SigningKey,
    /// The evidence that binds the key, in the form recorded in the ledger.
    pub(crate) quote: Quote,
    /// The nonce that the evidence also binds, if any.
    pub(crate) nonce: Option<[u8; 32]>,
    /// A join policy that accepts exactly this node's claims.
    pub(crate) join_policy: JoinPolicy,
    /// The CPU-derived key that encrypts the keystore's sealing key on disk. If `None`, the sealing key exists only in
    /// memory, so only this process can use the keystore.
    pub(crate) wrapping_key: Option<WrappingKey>,
}

impl AttestedNodeKey {
    /// Returns a copy of the key that the evidence binds.
    pub(crate) fn node_key(&self) -> Result<SigningKey> {
        Ok(SigningKey::from_pkcs8_der(&self.node_key.to_pkcs8_der()?)?)
    }
}

/// Logs a warning if the node lacks TEE protection, because it is a test build or runs on the virtual platform.
pub(crate) fn warn_if_unprotected(guest: Option<&Guest>) {
    if snp::ACCEPTS_SIMULATED_PROCESSOR {
        tracing::warn!(
            "TEST BUILD: this binary accepts simulated attestation reports, which anyone can forge. Use it only for \
             testing"
        );
    }
    if guest.is_none() {
        tracing::warn!(
            "platform `virtual`: the operator of this machine can read this node's memory and keys, and can roll \
             back its disk. Use it only for development or if all parties trust the host"
        );
    }
}

/// Opens the keystore that a previous start left on this machine.
///
/// # Errors
/// Returns [`KeystoreError::NoKey`] if the sealing key existed only in the previous process's memory.
pub(crate) fn open_keystore(
    guest: Option<&Guest>,
    disk: &Arc<dyn Disk>,
    directory: &Path,
) -> Result<Keystore, KeystoreError> {
    let disk = disk.clone();
    let directory = directory.to_owned();
    match guest {
        None => Keystore::open(disk, directory),
        // Never use a plaintext sealing key in a TEE, because the host could have planted it.
        Some(guest) => match &guest.processor {
            Some(processor) => Keystore::unseal(disk, directory, &**processor),
            None => Err(KeystoreError::NoKey { file: directory }),
        },
    }
}

impl Guest {
    /// Obtains evidence that binds the `stored` key, or a new key if there is none. If the evidence source supports
    /// nonces, the evidence also binds `nonce`, which comes from the service that the node is joining.
    ///
    /// # Errors
    /// Returns [`NodeError::Evidence`] if no evidence is available, or if it does not prove both the key and a TEE.
    pub(crate) async fn attest(
        &self,
        config: &Config,
        stored: Option<&SigningKey>,
        nonce: Option<&[u8; 32]>,
    ) -> Result<AttestedNodeKey> {
        if simulated::are_accepted() {
            return Err(NodeError::evidence(
                "a node in a TEE does not accept simulated machines. Run this demo on a machine without SEV-SNP",
            ));
        }
        let (node_key, bound) = self.key(stored, config.node_certificate.curve)?;
        let (document, nonce) = match self.source.evidence(&bound, nonce).await {
            // If the evidence source cannot bind a nonce, retry without the nonce. Recorded test evidence is excluded,
            // because its private key is published and must never join a service.
            Err(EvidenceError::NoNonce { .. }) if !self.is_canned() => (self.source.evidence(&bound, None).await, None),
            found => (found, nonce),
        };
        let Document::Caci(mut evidence) = document.map_err(NodeError::evidence)? else {
            return Err(NodeError::evidence(
                "the evidence must be an attestation report with its certificate chain",
            ));
        };
        if evidence.uvm_endorsements.is_none() {
            evidence.uvm_endorsements = uvm_endorsements(&config.attestation)?;
        }
        let document = Document::Caci(evidence.clone());
        let proven = Verifier::new(0)
            .verify(&document, &mut Trail::new())
            .map_err(NodeError::evidence)?;
        proven
            .bound
            .check_key_and_nonce(&bound, nonce)
            .map_err(NodeError::evidence)?;
        let join_policy = join_policy(&proven, security_policy(&config.attestation)?)?;
        log_evidence(&proven, node_key.public());
        let quote = quote(evidence, &proven, self.is_canned());
        let wrapping_key = proven.snp.as_ref().and_then(|report| self.wrapping_key(report));
        Ok(AttestedNodeKey {
            node_key,
            quote,
            nonce: nonce.copied(),
            join_policy,
            wrapping_key,
        })
    }

    /// Asks the CPU to derive the key that encrypts the keystore's sealing key, for the committed firmware version in
    /// the attestation report. Returns `None` if no suitable key can be derived.
    fn wrapping_key(&self, proven: &snp::Verified) -> Option<WrappingKey> {
        const CONSEQUENCE: &str =
            "this node's keys exist only in memory. If all nodes stop, the members must recover the service";
        let Some(processor) = &self.processor else {
            tracing::info!("{CONSEQUENCE}");
            return None;
        };
        // A VLEK is an endorsement key that the cloud provider shares between machines. If one is loaded, the firmware
        // would derive the wrapping key from it instead of from the chip's own key.
        if proven.chain.key() == ChipKey::Vlek {
            tracing::warn!(
                "the cloud provider has loaded an endorsement key that is shared with other machines (VLEK), so \
                 {CONSEQUENCE}"
            );
            return None;
        }
        let tcb = proven.report.committed_tcb(proven.chain.family()).to_bits();
        let derived = WrappingKey::derive(
            &**processor,
            KeyInputs {
                tcb,
                vmpl: proven.report.vmpl(),
            },
        );
        derived.inspect_err(|why| tracing::warn!("{why}; {CONSEQUENCE}")).ok()
    }
}

fn quote(evidence: Caci, proven: &Proven, is_canned: bool) -> Quote {
    let measurement = proven
        .snp
        .as_ref()
        .map(|snp| hex::encode(snp.report.measurement()))
        .unwrap_or_default();
    Quote {
        format: "AMD_SEV_SNP_v1",
        raw: evidence.report,
        endorsements: evidence.chain.into_bytes(),
        uvm_endorsements: evidence.uvm_endorsements,
        endorsed_tcb: evidence.endorsed_tcb,
        measurement,
        is_canned,
    }
}

fn log_evidence(proven: &Proven, key: &PublicKey) {
    let Some(snp) = &proven.snp else { return };
    tracing::info!(
        node = key.id(),
        measurement = hex::encode(snp.report.measurement()),
        host_data = hex::encode(snp.report.host_data()),
        tcb = snp.tcb().to_hex(),
        "obtained hardware evidence for this node's key"
    );
}

/// Extracts the claims that the join policy evaluates. Returns `None` if the evidence contains no SEV-SNP report.
pub(crate) fn claims(proven: &Proven) -> Option<Claims> {
    let snp = proven.snp.as_ref()?;
    let endorsement = proven.uvm.as_ref();
    Some(Claims {
        cpuid: snp.report.cpuid_eax().map(|model| format!("{model:08x}")),
        host_data: hex::encode(snp.report.host_data()),
        host_data_statement: None,
        measurement: hex::encode(snp.report.measurement()),
        platform: Platform::Snp,
        tcb_version: Some(snp.tcb().to_hex()),
        uvm_endorsement: endorsement.map(|uvm| UvmClaims {
            did: uvm.did.clone(),
            feed: uvm.feed.clone(),
            svn: uvm.svn.clone(),
        }),
    })
}

/// A join policy, as a list of (table, key, value) entries.
pub(crate) type JoinPolicy = Vec<(&'static str, Vec<u8>, Vec<u8>)>;

/// Returns a join policy that accepts exactly this node's claims, as CCF does for the first node. `security` is the
/// security policy whose digest is the host data, or `None` if it is unknown.
///
/// # Errors
/// Returns [`NodeError::Evidence`] if the host data is not the digest of `security`.
fn join_policy(proven: &Proven, security: Option<String>) -> Result<JoinPolicy> {
    let Some(snp) = &proven.snp else {
        return Ok(JoinPolicy::new());
    };
    let host_data = snp.report.host_data();
    if let Some(text) = &security
        && crypto::sha256(text.as_bytes()) != host_data
    {
        let found = hex::encode(host_data);
        return Err(NodeError::evidence(format!(
            "attestation.snp_security_policy_file does not match the policy that the host was given, whose digest is \
             {found}"
        )));
    }
    let entry = |table, key: String, value: &Value| (table, key.into_bytes(), value.to_string().into_bytes());
    let mut policy = vec![entry(
        tables::NODES_SNP_HOST_DATA,
        hex::encode(host_data),
        &security.unwrap_or_default().into(),
    )];
    policy.push(match &proven.uvm {
        Some(uvm) => {
            let feeds = Map::from_iter([(uvm.feed.clone(), json!({ "svn": uvm.svn }))]);
            entry(tables::NODES_SNP_UVM_ENDORSEMENTS, uvm.did.clone(), &feeds.into())
        }
        None => {
            let measurement = hex::encode(snp.report.measurement());
            entry(tables::NODES_SNP_MEASUREMENTS, measurement, &"AllowedToJoin".into())
        }
    });
    policy.extend(minimum_tcb(snp).map(|(cpuid, tcb)| entry(tables::NODES_SNP_TCB_VERSIONS, cpuid, &tcb)));
    Ok(policy)
}

/// Returns the CPU model and its minimum TCB version. Returns `None` for reports older than version 3, which do not
/// include the model.
fn minimum_tcb(snp: &snp::Verified) -> Option<(String, Value)> {
    let cpuid = snp.report.cpuid_eax()?;
    Some((format!("{cpuid:08x}"), tcb_json(snp.tcb())))
}

/// Formats a TCB version in CCF's JSON form, with the fields in sorted order.
fn tcb_json(tcb: Tcb) -> Value {
    let mut versions = Map::from_iter([("boot_loader".to_owned(), Value::from(tcb.boot_loader()))]);
    versions.extend(tcb.fmc().map(|fmc| ("fmc".to_owned(), fmc.into())));
    versions.insert("hexstring".into(), tcb.to_hex().into());
    versions.insert("microcode".into(), tcb.microcode().into());
    versions.insert("snp".into(), tcb.snp().into());
    versions.insert("tee".into(), tcb.tee().into());
    versions.into()
}

// The SEV-SNP guest and its settings.

/// The SEV-SNP guest in which this node runs.
#[derive(Clone)]
pub(crate) struct Guest {
    /// The source of the guest's attestation evidence.
    pub(super) source: Arc<dyn Source>,
    /// Derives the keys that seal the node's files. `None` if the evidence comes from an agent or a file.
    pub(super) processor: Option<Arc<dyn DerivedKeys>>,
    /// When recorded test evidence is used, its published private key, and the PEM encoding whose digest the evidence
    /// binds.
    pub(super) given: Option<Arc<(SigningKey, Vec<u8>)>>,
}

impl Guest {
    /// Selects the evidence source: the configured source if there is one, and otherwise the SEV-SNP guest kernel.
    /// Returns `None` on any other machine.
    pub(crate) fn find(config: &Attestation) -> Result<Option<Self>> {
        if let Some(file) = &config.insecure_evidence_file {
            return Self::from_recorded_evidence(file).map(Some);
        }
        if let Some(url) = &config.snp_agent_url {
            let agent = SkrAgent::at(url).map_err(NodeError::evidence)?;
            let agent = Certified::new(agent, certificates(config)?);
            return Ok(Some(Self {
                source: Arc::new(agent),
                processor: None,
                given: None,
            }));
        }
        if !Path::new(DEVICE).exists() {
            return check_unprotected(config).map(|()| None);
        }
        let certificates = certificates(config)?;
        let kernel = KernelReports::new(KernelReports::DEFAULT_DIRECTORY, Arc::new(certificates));
        Ok(Some(Self {
            source: Arc::new(kernel),
            processor: Some(Arc::new(GuestDevice)),
            given: None,
        }))
    }

    fn from_recorded_evidence(file: &Path) -> Result<Self> {
        tracing::warn!(
            file = %file.display(),
            "attestation.insecure_evidence_file: the private key for this node's evidence is public, so the evidence \
             proves nothing"
        );
        let canned = Canned::read(file).map_err(NodeError::evidence)?;
        let key = SigningKey::from_pem(canned.private_key_pem()).map_err(|why| {
            NodeError::evidence(format!(
                "{}: the key cannot be used as a node key: {why}",
                file.display()
            ))
        })?;
        let bound = canned.public_key_pem().as_bytes().to_vec();
        Ok(Self {
            source: Arc::new(canned),
            processor: None,
            given: Some(Arc::new((key, bound))),
        })
    }

    /// Returns whether this guest uses recorded evidence, whose private key is published.
    fn is_canned(&self) -> bool {
        self.given.is_some()
    }

    /// Returns the node key (`stored`, or a new key) and the bytes whose digest the evidence binds. Except for recorded
    /// evidence, those bytes are the key's SubjectPublicKeyInfo, whose digest is also the node ID, as in CCF.
    fn key(&self, stored: Option<&SigningKey>, curve: Curve) -> Result<(SigningKey, Vec<u8>)> {
        let copy = |key: &SigningKey| SigningKey::from_pkcs8_der(&key.to_pkcs8_der()?);
        if let Some((key, bound)) = self.given.as_deref() {
            return Ok((copy(key)?, bound.clone()));
        }
        let key = stored.map_or_else(|| SigningKey::generate(curve), copy)?;
        let bound = key.public().spki_der().to_vec();
        Ok((key, bound))
    }
}

/// Rejects settings that only a TEE node can use, because their presence shows that the operator expects TEE
/// protection.
fn check_unprotected(config: &Attestation) -> Result {
    let files = [
        ("snp_security_policy_file", &config.snp_security_policy_file),
        ("snp_uvm_endorsements_file", &config.snp_uvm_endorsements_file),
        ("snp_endorsements_file", &config.snp_endorsements_file),
    ];
    let Some((setting, _)) = files.into_iter().find(|(_, file)| file.is_some()) else {
        return Ok(());
    };
    Err(NodeError::evidence(format!(
        "attestation.{setting} requires an SEV-SNP guest, but {DEVICE} does not exist. Make the device available to \
         the container, or set attestation.snp_agent_url. If you remove attestation.{setting}, the node runs without \
         a TEE"
    )))
}

/// Returns the servers from which to fetch the VCEK certificate chain if the chain supplied by the host does not match
/// the report.
pub(crate) fn certificates(config: &Attestation) -> Result<Certificates> {
    let server = |server: &EndorsementsServer| {
        let address = server.url.as_deref().map(expand_env_prefix).transpose()?;
        let online = Online::of_type(&server.kind, address.as_deref()).ok_or_else(|| {
            let kind = &server.kind;
            NodeError::evidence(format!(
                "attestation.snp_endorsements_servers contains the unknown server type {kind:?}. Use AMD, Azure or \
                 THIM"
            ))
        })?;
        Ok(Server {
            online,
            retries: server.retries,
        })
    };
    let servers = config
        .snp_endorsements_servers
        .iter()
        .map(server)
        .collect::<Result<_>>()?;
    let certificates = Certificates::new(None, servers, CERTIFICATES_TIMEOUT).map_err(NodeError::evidence)?;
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
fn uvm_endorsements(config: &Attestation) -> Result<Option<Vec<u8>>> {
    read_base64_file("snp_uvm_endorsements_file", config.snp_uvm_endorsements_file.as_deref())
}

/// Reads the configured security policy, whose digest is the host data.
fn security_policy(config: &Attestation) -> Result<Option<String>> {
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
    bytes.map(Some).map_err(|why| NodeError::File {
        setting,
        file,
        why: format!("is not valid base64: {why}"),
    })
}

/// Expands a leading environment variable as CCF does, for example in `$UVM_SECURITY_CONTEXT_DIR/host-amd-cert-base64`.
fn expand_env_prefix(text: &str) -> Result<String> {
    let Some(rest) = text.strip_prefix('$') else {
        return Ok(text.to_owned());
    };
    let end = rest
        .find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        .unwrap_or(rest.len());
    let (name, rest) = rest.split_at(end);
    let value = std::env::var(name);
    value
        .map(|value| value + rest)
        .map_err(|_| NodeError::evidence(format!("{text}: ${name} is not set")))
}

#[cfg(test)]
mod tests;
