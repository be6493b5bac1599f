//! Attestation of a node on SEV-SNP: its key, and a report of the processor that binds it.
//!
//! The evidence is obtained and verified before anything is written; a protected node does not start without it. The
//! `virtual` platform has no evidence.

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

/// The device of a guest kernel, with or without [`KernelReports::DEFAULT_DIRECTORY`].
const DEVICE: &str = "/dev/sev-guest";

/// Timeout of a request for certificates.
const CERTIFICATES_TIMEOUT: Duration = Duration::from_secs(10);

/// The attested key of a node on SEV-SNP.
pub(crate) struct Attested {
    node_key: SigningKey,
    /// The evidence that binds the key, as it is recorded in the ledger.
    pub(crate) quote: Quote,
    /// The nonce that the evidence binds as well.
    pub(crate) nonce: Option<[u8; 32]>,
    /// The join policy: the claims of this node.
    pub(crate) join_policy: JoinPolicy,
    /// Encrypts the sealing key of the keystore. Without it, the keystore is of use to this process only.
    pub(crate) wrapping_key: Option<WrappingKey>,
}

impl Attested {
    /// Returns the key that the evidence binds.
    pub(crate) fn node_key(&self) -> Result<SigningKey> {
        Ok(SigningKey::from_pkcs8_der(&self.node_key.to_pkcs8_der()?)?)
    }
}

/// Says what protects the node, and from whom.
pub(crate) fn announce(guest: Option<&Guest>) {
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

/// Opens the keystore of an earlier start on this machine.
///
/// # Errors
/// [`KeystoreError::NoKey`] if the sealing key was only in the memory of that start.
pub(crate) fn open_keystore(
    guest: Option<&Guest>,
    disk: &Arc<dyn Disk>,
    directory: &Path,
) -> Result<Keystore, KeystoreError> {
    let disk = disk.clone();
    let directory = directory.to_owned();
    match guest {
        None => Keystore::open(disk, directory),
        // A sealing key in the clear could be one that the host has put there.
        Some(guest) => match &guest.processor {
            Some(processor) => Keystore::unseal(disk, directory, &**processor),
            None => Err(KeystoreError::NoKey { file: directory }),
        },
    }
}

impl Guest {
    /// Obtains evidence that binds a stored key, or a new one. It also binds the nonce of a service that the node joins, if the
    /// source can do that.
    ///
    /// # Errors
    /// [`NodeError::Evidence`] if the evidence is missing, or does not prove the key and a protected machine.
    pub(crate) async fn attest(
        &self,
        config: &Config,
        stored: Option<&SigningKey>,
        nonce: Option<&[u8; 32]>,
    ) -> Result<Attested> {
        if simulated::are_accepted() {
            return Err(NodeError::evidence(
                "a node in a TEE does not accept simulated machines. Run this demo on a machine without SEV-SNP",
            ));
        }
        let (node_key, bound) = self.key(stored, config.node_certificate.curve)?;
        let (document, nonce) = match self.source.evidence(&bound, nonce).await {
            // The published key of recorded evidence must not join a service.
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
        note(&proven, node_key.public());
        let quote = quote(evidence, &proven, self.is_canned());
        let wrapping_key = proven.snp.as_ref().and_then(|report| self.wrapping_key(report));
        Ok(Attested {
            node_key,
            quote,
            nonce: nonce.copied(),
            join_policy,
            wrapping_key,
        })
    }

    /// Derives the key that encrypts the sealing key, for the committed firmware.
    fn wrapping_key(&self, proven: &snp::Verified) -> Option<WrappingKey> {
        const CONSEQUENCE: &str =
            "this node's keys exist only in memory. If all nodes stop, the members must recover the service";
        let Some(processor) = &self.processor else {
            tracing::info!("{CONSEQUENCE}");
            return None;
        };
        // The firmware would derive from this key, and not from that of the chip.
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

fn note(proven: &Proven, key: &PublicKey) {
    let Some(snp) = &proven.snp else { return };
    tracing::info!(
        node = key.id(),
        measurement = hex::encode(snp.report.measurement()),
        host_data = hex::encode(snp.report.host_data()),
        tcb = snp.tcb().to_hex(),
        "obtained hardware evidence for this node's key"
    );
}

// Claims and policy.

/// Returns the claims that the join policy judges; `None` for evidence without a processor's report.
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
        uvm_endorsement: endorsement.map(|one| UvmClaims {
            did: one.did.clone(),
            feed: one.feed.clone(),
            svn: one.svn.clone(),
        }),
    })
}

/// Rows of the join policy: table, key, value.
pub(crate) type JoinPolicy = Vec<(&'static str, Vec<u8>, Vec<u8>)>;

/// Returns the policy that accepts exactly the claims of this node, as CCF does for the first node. `security` is the
/// text whose digest is the host data; `None` if it is unknown.
///
/// # Errors
/// [`NodeError::Evidence`] if the host data is the digest of another text.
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
    policy.extend(minimum(snp).map(|(cpuid, tcb)| entry(tables::NODES_SNP_TCB_VERSIONS, cpuid, &tcb)));
    Ok(policy)
}

/// The processor model and the minimum TCB version; `None` for reports before version 3, which do not name the model.
fn minimum(snp: &snp::Verified) -> Option<(String, Value)> {
    let cpuid = snp.report.cpuid_eax()?;
    Some((format!("{cpuid:08x}"), versions(snp.tcb())))
}

/// The JSON of CCF, with sorted members.
fn versions(tcb: Tcb) -> Value {
    let mut versions = Map::from_iter([("boot_loader".to_owned(), Value::from(tcb.boot_loader()))]);
    versions.extend(tcb.fmc().map(|fmc| ("fmc".to_owned(), fmc.into())));
    versions.insert("hexstring".into(), tcb.to_hex().into());
    versions.insert("microcode".into(), tcb.microcode().into());
    versions.insert("snp".into(), tcb.snp().into());
    versions.insert("tee".into(), tcb.tee().into());
    versions.into()
}

// The machine and its settings.

/// The guest of SEV-SNP that this node runs in.
#[derive(Clone)]
pub(crate) struct Guest {
    /// The source of its evidence.
    pub(super) source: Arc<dyn Source>,
    /// Derives the keys that seal its files; `None` if the evidence is from an agent or a file.
    pub(super) processor: Option<Arc<dyn DerivedKeys>>,
    /// The key that recorded evidence binds, with the PEM whose digest it binds.
    pub(super) given: Option<Arc<(SigningKey, Vec<u8>)>>,
}

impl Guest {
    /// Selects the configured source, or else the kernel of a guest of SEV-SNP; `None` on other machines.
    pub(crate) fn find(config: &Attestation) -> Result<Option<Self>> {
        if let Some(file) = &config.insecure_evidence_file {
            return Self::canned(file).map(Some);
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

    fn canned(file: &Path) -> Result<Self> {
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

    /// Returns whether the private key is published.
    fn is_canned(&self) -> bool {
        self.given.is_some()
    }

    /// Returns the key of the node, `stored` or a new one, and the bytes whose digest the evidence binds. These are its
    /// SubjectPublicKeyInfo, whose digest is also the node's id (CCF), except for recorded evidence.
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

/// Refuses settings that only a protected node can use, since they express that protection is expected.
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

/// Returns the servers for the processor's certificate chain, which are asked if the host's chain does not fit the
/// report.
pub(crate) fn certificates(config: &Attestation) -> Result<Certificates> {
    let server = |server: &EndorsementsServer| {
        let address = server.url.as_deref().map(expanded).transpose()?;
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
    let given = decoded("snp_endorsements_file", config.snp_endorsements_file.as_deref())?;
    match given {
        Some(answer) => certificates.knowing(&answer).map_err(NodeError::evidence),
        None => Ok(certificates),
    }
}

/// Returns the configured service for Intel's collateral, which nodes fetch for pods on Intel TDX.
pub(crate) fn collateral(config: &Attestation) -> Result<Option<IntelService>> {
    let Some(url) = &config.tdx_collateral_url else {
        return Ok(None);
    };
    let url = expanded(url)?;
    if !["http://", "https://"].iter().any(|scheme| url.starts_with(scheme)) {
        return Err(NodeError::evidence(format!(
            "attestation.tdx_collateral_url is {url:?}, but must be a URL such as {}",
            IntelService::DEFAULT_URL
        )));
    }
    IntelService::at(&url).map(Some).map_err(NodeError::evidence)
}

/// Reads the configured endorsement of the utility VM.
fn uvm_endorsements(config: &Attestation) -> Result<Option<Vec<u8>>> {
    decoded("snp_uvm_endorsements_file", config.snp_uvm_endorsements_file.as_deref())
}

/// Reads the configured security policy, whose digest is the host data.
fn security_policy(config: &Attestation) -> Result<Option<String>> {
    let policy = decoded("snp_security_policy_file", config.snp_security_policy_file.as_deref())?;
    let text = policy.map(String::from_utf8).transpose();
    text.map_err(|_| NodeError::evidence("attestation.snp_security_policy_file must contain base64-encoded UTF-8 text"))
}

/// Reads a base64 file, the format in which Azure provides them to containers.
fn decoded(setting: &str, file: Option<&Path>) -> Result<Option<Vec<u8>>> {
    let Some(file) = file else { return Ok(None) };
    let setting = format!("attestation.{setting}");
    let file = PathBuf::from(expanded(&file.to_string_lossy())?);
    let text = files::text(&setting, &file)?;
    let bytes = BASE64_STANDARD.decode(text.trim());
    bytes.map(Some).map_err(|why| NodeError::File {
        setting,
        file,
        why: format!("is not valid base64: {why}"),
    })
}

/// Expands a leading environment variable, as in `$UVM_SECURITY_CONTEXT_DIR/host-amd-cert-base64` (CCF).
fn expanded(text: &str) -> Result<String> {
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
