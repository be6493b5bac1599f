//! The machine that runs the demo's clean room: either recorded evidence, or a simulated machine with Intel TDX and a
//! GPU.
//!
//! A simulated machine's hardware vendors have their own root keys, which exist for a single demo run. The demo's nodes
//! are configured to trust these roots, and run as `cgs demo` because `cgs node` has no such option. A node that has
//! its own evidence refuses to start with these roots, so a service running in a TEE never accepts a simulated machine.

use attestation::{
    EvidenceKind, ParsedEvidence, Trail, Verifier, quote_nonce_of, report_data_of,
    simulated::{self, Gpu, SimulationError, TdxMachine},
};
use client::now;
use crypto::{Certificate, RsaKey, sha256_hex};
use serde_json::{Value, json};
use tasks::error::{Result, TaskError};

use crate::{child_process, local_service};

/// Kinds of machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum MachineKind {
    /// Recorded evidence from an AMD SEV-SNP machine
    Snp,
    /// A simulated Intel TDX machine with a GPU
    Tdx,
}

/// A clean room machine, with its attestation evidence and the policies that admit it.
#[derive(Debug)]
pub(super) struct Machine {
    /// The evidence and its key, in the format that `cgs sidecar --attestation-report` reads.
    pub(super) report: String,
    /// The type and claims of each alternative attestation policy. The first policy matches the recorded evidence, for
    /// which the deployment is generated.
    pub(super) policies: Vec<Value>,
    /// The message printed when the clean room starts.
    pub(super) description: &'static str,
    /// SHA-256 hashes of a simulated machine's root certificates.
    roots: Vec<String>,
}

impl Machine {
    pub(super) fn new(kind: MachineKind) -> Result<Self> {
        match kind {
            MachineKind::Snp => Ok(Self {
                report: local_service::EVIDENCE.to_owned(),
                policies: vec![recorded_evidence_policy()],
                description: "starts with recorded AMD SEV-SNP evidence (for testing only: its key is public)",
                roots: Vec::new(),
            }),
            MachineKind::Tdx => Self::simulated(),
        }
    }

    fn simulated() -> Result<Self> {
        let failed = |why: SimulationError| TaskError::Demo(why.to_string());
        let key = RsaKey::generate()?;
        let public_key = key.public_pem()?;
        let report_data = report_data_of(public_key.as_bytes(), None);
        let machine = TdxMachine::new(now()).map_err(failed)?;
        let gpu = Gpu::new(now()).map_err(failed)?;
        let mut attestation = machine.evidence(&report_data).map_err(failed)?.to_json();
        if let Some(members) = attestation.as_object_mut() {
            let report = gpu.evidence(&quote_nonce_of(&report_data)).map_err(failed)?;
            members.insert("gpus".to_owned(), json!([report]));
            members.insert("gpuReferences".to_owned(), json!(gpu.references().map_err(failed)?));
        }
        let fingerprint = |root: &Certificate| sha256_hex(root.der());
        let roots = vec![fingerprint(machine.root()), fingerprint(gpu.root())];
        roots.iter().for_each(|root| simulated::accept_root(root));
        let private_key = key.to_pem()?;
        Ok(Self {
            policies: vec![recorded_evidence_policy(), policy(&attestation)?],
            report: json!({
                "publicKey": public_key, "privateKey": private_key.as_str(), "report": { "tdx": attestation },
            })
            .to_string(),
            description: "starts with evidence from a simulated Intel TDX machine and its GPU",
            roots,
        })
    }

    /// Returns the arguments of `cgs` that run a node.
    pub(super) fn node_arguments(&self) -> Vec<&str> {
        if self.roots.is_empty() {
            return child_process::NODE_ARGS.to_vec();
        }
        let mut arguments = vec!["demo", "--node", "node.json"];
        arguments.extend(self.roots.iter().flat_map(|root| ["--accept-root", root.as_str()]));
        arguments
    }
}

fn recorded_evidence_policy() -> Value {
    json!({ "claims": local_service::policy() })
}

/// Returns the attestation policy that admits a machine's evidence, as `cgs policy propose --evidence` would generate
/// it.
fn policy(attestation: &Value) -> Result<Value> {
    let refused = |why: attestation::Rejection| TaskError::Demo(format!("the simulated machine was rejected: {why}"));
    let evidence = EvidenceKind::parse_any(attestation.to_string().as_bytes()).map_err(refused)?;
    let proven = evidence.verify(&mut Verifier::new(0), &mut Trail::new()).map_err(refused)?;
    let kind = proven.platform.kind();
    Ok(json!({ "policyType": kind.name, "claims": kind.admitting(&proven.claims) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn simulated_machine_policy_includes_tdx_and_gpu_claims() {
        let machine = Machine::new(MachineKind::Tdx).unwrap();
        let policy = machine.policies.last().unwrap();
        assert_eq!(policy["policyType"], "tdx");
        for claim in ["tdx-mrtd", "tdx-tcb-status", "tdx-collateral-age", "tdx-gpu-driver"] {
            assert!(policy["claims"][claim].is_array(), "{policy}");
        }
        let arguments = machine.node_arguments();
        assert_eq!((arguments.first(), machine.roots.len()), (Some(&"demo"), 2));
        assert_eq!(Machine::new(MachineKind::Snp).unwrap().node_arguments(), ["node", "--config", "node.json"]);
    }
}
