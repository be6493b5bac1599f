//! Input and output of the two generators: for Azure's own clean rooms, and for small ones.

use serde_json::{Value, json};

use crate::text::indented;

/// A contract and the service that has it.
#[derive(Debug, Clone, Copy)]
pub struct Order<'a> {
    /// Id of the contract.
    pub contract: &'a str,
    /// Data of the contract.
    pub data: &'a Value,
    /// Address of the service for clean rooms. A slash more at its end is another container policy.
    pub endpoint: &'a str,
    /// Certificate of the service as PEM. A line break more at its end is another container policy.
    pub certificate: &'a str,
}

/// The deployment of a clean room.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Generated {
    /// Template of Azure Resource Manager, JSON.
    pub template: String,
    /// Container policy.
    pub container_policy: String,
    /// Input from which `az confcom` makes a container policy, JSON.
    pub policy_input: String,
    /// Change of the attestation policy as Azure's tools write it, JSON.
    pub attestation_policy: String,
    /// SHA-256 of the container policy, which clean rooms prove.
    pub host_data: String,
}

impl Generated {
    /// Adds the attestation policy that admits the clean room of a template. There is no input for `az confcom`.
    pub(crate) fn new(template: &Value, container_policy: String) -> Self {
        let host_data = hex::encode(crypto::sha256(container_policy.as_bytes()));
        Self {
            template: indented(template),
            policy_input: String::new(),
            attestation_policy: indented(&json!({
                "type": "add",
                "policyType": "snp-caci",
                "claims": {"x-ms-sevsnpvm-is-debuggable": false, "x-ms-sevsnpvm-hostdata": host_data},
            })),
            container_policy,
            host_data,
        }
    }
}
