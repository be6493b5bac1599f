//! Nodes and their transactions.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::Extensible;
use crate::nodes::NodeStatus;

/// The stage of a node's lifecycle.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub enum NodeStage {
    /// The node has the complete state.
    PartOfNetwork,
    /// The service is being recovered, and the node has only the public tables.
    PartOfPublicNetwork,
    /// The node is recovering the private tables.
    ReadingPrivateLedger,
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct Node {
    /// The node's PEM-encoded certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate: Option<String>,
    /// Data attached by the operator.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub node_data: Value,
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]*$")))]
    #[serde(rename = "nodeId")]
    pub id: String,
    /// The node's attestation evidence. For a virtual node, the decoded evidence is also included.
    #[cfg_attr(feature = "schema", schemars(with = "Map<String, Value>"))]
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub quote_info: Value,
    /// Whether the node has permanently left the service.
    #[serde(skip_deserializing, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schemars(!skip_deserializing, required))]
    pub retired_committed: Option<bool>,
    /// The node's addresses, keyed by interface name.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub rpc_interfaces: Map<String, Value>,
    pub status: Extensible<NodeStatus>,
}

/// The software that the join policy admits for new SEV-SNP nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", schemars(inline))]
pub struct SnpPolicy {
    /// Container policies, keyed by digest.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub host_data: Map<String, Value>,
    /// The join program, which evaluates signed statements about unlisted host data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub join_program: Option<String>,
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub measurements: Vec<String>,
    /// The host data of trusted nodes that the current or a previous join program admitted based on a signed statement.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signed_host_data: Option<BTreeSet<String>>,
    /// The minimum firmware version for each processor model.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub tcb_versions: Map<String, Value>,
    /// The trusted issuers of utility VM endorsements, with their feeds.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub uvm_endorsements: Map<String, Value>,
}

impl SnpPolicy {
    /// Returns `true` if the policy admits no attested software.
    pub fn is_empty(&self) -> bool {
        self.host_data.is_empty() && self.measurements.is_empty()
    }
}

/// A node's attestation evidence.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Quote {
    /// The report's certificate chain, as base64-encoded PEM.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub endorsements: String,
    /// `Insecure_Virtual`, `AMD_SEV_SNP_v1` or `OE_SGX_v1`.
    pub format: String,
    /// The hex-encoded launch measurement.
    #[cfg_attr(feature = "schema", schemars(required))]
    pub measurement: Option<String>,
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9a-f]*$")))]
    pub node_id: String,
    /// The base64-encoded attestation report.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default, extend("format" = "byte")))]
    pub raw: String,
    /// The base64-encoded endorsement of the utility VM that hosts the container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uvm_endorsements: Option<String>,
}

impl Quote {
    /// Returns whether the node runs on the `virtual` platform, whose evidence provides no security guarantees.
    pub fn is_virtual(&self) -> bool {
        self.format == "Insecure_Virtual"
    }
}

/// A transaction's status, as defined by CCF.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
pub enum TransactionStatus {
    /// The transaction is signed and durable on a quorum. This status is final.
    Committed,
    /// A different transaction has taken this seqno. This status is final.
    Invalid,
    /// The transaction has been ordered but not yet committed.
    Pending,
    /// This node does not know the transaction.
    #[serde(other)]
    Unknown,
}

/// The status of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Transaction {
    pub status: TransactionStatus,
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$")))]
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(!default))]
    pub transaction_id: String,
}

/// The last committed transaction.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "schema", schemars(rename = "Committed"))]
pub struct CommitResponse {
    #[cfg_attr(feature = "schema", schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$")))]
    pub transaction_id: String,
    /// The first transaction of each view.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub view_history: Option<Vec<String>>,
}
