//! Attestation for an SEV-SNP node: the node key, and a CPU-signed report that binds the key.
//!
//! The evidence is obtained and verified before anything is written, and a TEE node does not start without it. The
//! virtual platform has no evidence.

mod guest;

use std::{path::Path, sync::Arc};

use attestation::{
    Caci, Proven, Trail, Verifier, simulated,
    snp::{self, ChipKey, Tcb},
    uvm,
};
use base64::prelude::*;
use crypto::{PublicKey, SigningKey};
use disk::Disk;
use evidence::{EvidenceError, GuestDevice, KeyInputs};
use governance::join::{Claims, Platform, UvmClaims};
use ledger::tables;
use protocol::{
    add_some,
    custody::{Binding, Program, SnpEvidence},
};
use serde_json::{Map, Value, json};

use crate::{
    NodeError, Result,
    config::{Attestation, CommandKind, Config},
    info::Quote,
    keys::keystore::{Keystore, KeystoreError, WrappingKey},
};
pub(crate) use guest::{Guest, certificates, collateral};
use guest::{missing_device, security_policy, uvm_endorsements};

const NO_REPORT: &str = "the evidence must be an attestation report with its certificate chain";

/// An SEV-SNP node's key, together with the evidence that attests it.
pub(crate) struct AttestedNodeKey {
    node_key: SigningKey,
    /// The evidence that binds the key, in the form recorded in the ledger.
    pub(crate) quote: Quote,
    /// The nonce that the evidence also binds, if any.
    pub(crate) nonce: Option<[u8; 32]>,
    /// A join policy that accepts exactly this node's claims.
    pub(crate) join_policy: JoinPolicy,
    /// This node's program and firmware.
    pub(crate) binding: Option<Binding>,
    /// The flaws of the firmware baseline that this node's evidence does not exclude.
    pub(crate) shortfalls: key_origin::Shortfalls,
    /// The CPU-derived key that encrypts the keystore's sealing key on disk. If `None`, the sealing key exists only in
    /// memory, so only this process can use the keystore.
    pub(crate) wrapping_key: Option<WrappingKey>,
}

impl AttestedNodeKey {
    /// Returns a copy of the key that the evidence binds.
    pub(crate) fn node_key(&self) -> Result<SigningKey> {
        Ok(self.node_key.try_clone()?)
    }
}

/// Logs a warning if the node lacks TEE protection, because it is a test build or runs on the virtual platform.
pub(crate) fn warn_if_unprotected(guest: Option<&Guest>, config: &Attestation) {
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
        // Nodes without a TEE also use certificate servers, for the evidence of clean rooms, so this is not an error.
        if GuestDevice.is_expected() || !config.snp_endorsements_servers.is_empty() {
            tracing::warn!(
                "this node does not use SEV-SNP, because {}. Set attestation.require_tee to prevent a start without \
                 a TEE",
                missing_device()
            );
        }
    }
}

/// Checks that the processor is available if it has sealed the keys in the state directory. Otherwise, a missing driver
/// would look like lost keys, and a configured recovery would replace intact keys, possibly without a TEE.
///
/// # Errors
/// Returns [`NodeError::NoProcessor`] if the processor is needed but unavailable.
pub(crate) fn check_processor_is_reachable(guest: Option<&Guest>, disk: &Arc<dyn Disk>, config: &Config) -> Result {
    let state = &config.state_directory;
    if guest.is_some_and(|guest| guest.processor.is_some()) || !Keystore::needs_processor(disk, state)? {
        return Ok(());
    }
    let why = match GuestDevice.check_access() {
        Err(why) => why.to_string(),
        Ok(()) => "attestation.snp_agent_url or attestation.insecure_evidence_file replaces the device. Remove that \
                   setting"
            .to_owned(),
    };
    let is_recovery = matches!(config.command.kind, CommandKind::Recover(_));
    Err(NodeError::NoProcessor { state: state.clone(), why, is_recovery })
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
        let Some(mut evidence) = document.map_err(NodeError::evidence)?.downcast::<Caci>() else {
            return Err(NodeError::evidence(NO_REPORT));
        };
        // A configured endorsement replaces the security context's, but not the one that an agent provides.
        if evidence.uvm_endorsements.is_none() || self.processor.is_some() {
            evidence.uvm_endorsements = uvm_endorsements(&config.attestation)?.or(evidence.uvm_endorsements);
        }
        let proven = Verifier::new(0).verify(&evidence, &mut Trail::new()).map_err(NodeError::evidence)?;
        proven.bound.check_key_and_nonce(&bound, nonce).map_err(NodeError::evidence)?;
        let join_policy = join_policy(&proven, security_policy(&config.attestation)?)?;
        log_evidence(&proven, node_key.public());
        let quote = quote(evidence, &proven, self.is_canned());
        let wrapping_key = proven.snp.as_ref().and_then(|report| self.wrapping_key(report));
        Ok(AttestedNodeKey {
            node_key,
            quote,
            nonce: nonce.copied(),
            binding: key_origin::describe_node(&proven),
            shortfalls: key_origin::Shortfalls::from_evidence(&proven),
            join_policy,
            wrapping_key,
        })
    }

    /// Obtains the evidence for a statement about a new key, with the same utility VM endorsement as the node's evidence.
    pub(super) async fn attest_statement(&self, statement: &[u8], node: &AttestedNodeKey) -> Result<SnpEvidence> {
        let document = self.source.evidence(statement, None).await;
        let Some(evidence) = document.map_err(NodeError::evidence)?.downcast::<Caci>() else {
            return Err(NodeError::evidence(NO_REPORT));
        };
        Ok(SnpEvidence {
            quote: BASE64_STANDARD.encode(evidence.report),
            endorsements: BASE64_STANDARD.encode(evidence.chain),
            uvm_endorsements: node.quote.record().uvm_endorsements,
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
        let derived = WrappingKey::derive(&**processor, KeyInputs { tcb, vmpl: proven.report.vmpl() });
        derived.inspect_err(|why| tracing::warn!("{why}; {CONSEQUENCE}")).ok()
    }
}

fn quote(evidence: Caci, proven: &Proven, is_canned: bool) -> Quote {
    let measurement = proven.snp.as_ref().map(|snp| hex::encode(snp.report.measurement())).unwrap_or_default();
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
        flawless_key: false,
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
    let mut policy =
        vec![entry(tables::NODES_SNP_HOST_DATA, hex::encode(host_data), &security.unwrap_or_default().into())];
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

impl AttestedNodeKey {
    /// Returns this node's join policy, with the minimum versions of a bound key in place of the node's own.
    pub(crate) fn join_policy_for(&self, key: Option<&Binding>) -> JoinPolicy {
        let mut policy = self.join_policy.clone();
        let Some(key) = key else { return policy };
        policy.retain(|(table, ..)| *table != tables::NODES_SNP_TCB_VERSIONS);
        if let Program::Container { minimum_svn, .. } = key.program {
            let feeds = json!({ (uvm::AZURE_FEED): { "svn": minimum_svn.to_string() } });
            let endorsers = policy.iter_mut().filter(|(table, ..)| *table == tables::NODES_SNP_UVM_ENDORSEMENTS);
            endorsers.for_each(|(.., value)| *value = feeds.to_string().into_bytes());
        }
        policy.extend(key.minimum_tcb.iter().filter_map(|(cpuid, version)| {
            let tcb = Tcb::from_hex(key_origin::baseline::family_of(cpuid)?, version)?;
            let value = tcb_json(tcb).to_string().into_bytes();
            Some((tables::NODES_SNP_TCB_VERSIONS, cpuid.clone().into_bytes(), value))
        }));
        policy
    }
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
    add_some(&mut versions, "fmc", tcb.fmc());
    versions.insert("hexstring".into(), tcb.to_hex().into());
    versions.insert("microcode".into(), tcb.microcode().into());
    versions.insert("snp".into(), tcb.snp().into());
    versions.insert("tee".into(), tcb.tee().into());
    versions.into()
}

#[cfg(test)]
mod tests;
