//! The messages exchanged between a joining node and the service. They are JSON with CCF's fields plus a few more.

use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::wrap::check_encryption_key;
use governance::genesis::ResumeMode;
use handler::{ApiError, Result, from_storable_json};
use protocol::{
    codes,
    custody::{AttestedOrigin, SnpEvidence},
};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::config::{Address, Network};

/// Path for submitting a join request and polling its status.
pub(crate) const JOIN_PATH: &str = "/node/join";
/// Path that returns a nonce for the joining node to bind into its evidence.
pub(crate) const NONCE_PATH: &str = "/node/join/nonce";

/// Maximum length of an address, in bytes.
const MAX_ADDRESS: usize = 300;
/// Maximum number of RPC interfaces per node.
const MAX_INTERFACES: usize = 16;
/// Maximum size of the data attached to a node, in bytes.
const MAX_NODE_DATA: usize = 64 << 10;

/// Maximum size of a signed statement, in bytes.
const MAX_STATEMENT: usize = 64 << 10;

/// The body of `POST /node/join`. The node's key is taken from its TLS client certificate.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct JoinRequest {
    /// A signed statement about the node's host data, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) code_transparent_statement: Option<String>,
    /// The signing request for the node certificate, in PEM format.
    pub(crate) certificate_signing_request: String,
    /// The highest format level that the node supports.
    #[serde(default = "first_format_level")]
    pub(crate) format_level: u64,
    /// Whether the node retains its encryption key for ledger secrets across restarts.
    #[serde(default)]
    pub(crate) keeps_encryption_key: bool,
    /// Data that the operator attaches to the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) node_data: Option<Value>,
    pub(crate) node_info_network: Addresses,
    /// The nonce that the evidence binds, in base64. Absent if the evidence source can bind only the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) nonce: Option<String>,
    /// The PEM-encoded RSA public key to which ledger secrets are encrypted.
    pub(crate) public_encryption_key: String,
    pub(crate) quote_info: QuoteInfo,
}

fn first_format_level() -> u64 {
    1
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Addresses {
    /// The interface that other nodes connect to.
    pub(crate) node_to_node_interface: Interface,
    /// The client-facing interfaces, keyed by name.
    pub(crate) rpc_interfaces: BTreeMap<String, Interface>,
}

impl Addresses {
    pub(crate) fn from_network(network: &Network) -> Self {
        let interfaces = network.rpc_interfaces.iter();
        Self {
            node_to_node_interface: Interface::from_address(&network.node_to_node),
            rpc_interfaces: interfaces
                .map(|interface| (interface.name.clone(), Interface::from_address(&interface.address)))
                .collect(),
        }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Interface {
    /// The `host:port` on which the node listens.
    pub(crate) bind_address: String,
    /// The `host:port` at which others can reach the interface.
    pub(crate) published_address: String,
}

impl Interface {
    pub(crate) fn from_address(address: &Address) -> Self {
        Self { bind_address: address.bind.clone(), published_address: address.published.clone() }
    }
}

/// Attestation evidence in the format of `nodes.info`. Binary fields are base64-encoded.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct QuoteInfo {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) endorsed_tcb: Option<String>,
    pub(crate) endorsements: String,
    pub(crate) format: String,
    pub(crate) quote: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) uvm_endorsements: Option<String>,
}

impl From<QuoteInfo> for SnpEvidence {
    fn from(info: QuoteInfo) -> Self {
        Self { quote: info.quote, endorsements: info.endorsements, uvm_endorsements: info.uvm_endorsements }
    }
}

/// The response to `POST` and `GET /node/join`. It does not implement `Debug`, because it contains the service key.
#[derive(Serialize, Deserialize)]
pub(crate) struct JoinResponse {
    /// The service's keys and nodes. Present only if the joining node is trusted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) network_info: Option<NetworkInfo>,
    pub(crate) node_id: String,
    /// The joining node's status: `Pending` or `Trusted`.
    pub(crate) node_status: String,
}

/// The service's keys and nodes, as sent to a trusted node.
#[derive(Serialize, Deserialize)]
pub(crate) struct NetworkInfo {
    /// The `iss` and `sub` claims of the ledger's COSE signatures.
    pub(crate) cose_signatures_config: CoseClaims,
    /// The PEM certificate that the service has issued to the joining node.
    pub(crate) endorsed_certificate: String,
    pub(crate) identity: ServiceIdentity,
    pub(crate) ledger_secrets: Vec<LedgerSecret>,
    /// The trusted nodes, excluding the joining node.
    pub(crate) nodes: Vec<Peer>,
    /// How the service resumes after a restart.
    pub(crate) resume: ResumeMode,
    /// The ID of a committed transaction whose state contains the joining node's record.
    pub(crate) transaction_id: String,
}

/// The service's certificate and private key, in PEM format, with the key's origin.
#[derive(Serialize, Deserialize)]
pub(crate) struct ServiceIdentity {
    pub(crate) cert: String,
    pub(crate) priv_key: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) origin: Option<AttestedOrigin>,
}

/// The CWT claims in the ledger's COSE signatures.
#[derive(Serialize, Deserialize)]
pub(crate) struct CoseClaims {
    pub(crate) issuer: String,
    pub(crate) subject: String,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct LedgerSecret {
    /// The first seqno that this secret encrypts.
    pub(crate) version: u64,
    /// The hex-encoded key.
    pub(crate) key: String,
}

/// A node from which the joining node can fetch the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Peer {
    /// The peer's node ID, which is the SHA-256 hash of its public key.
    pub(crate) node_id: String,
    /// The peer's node-to-node address.
    pub(crate) address: String,
}

/// The response to `GET /node/join/nonce`.
#[derive(Debug, Deserialize)]
pub(crate) struct NonceResponse {
    /// The 32-byte nonce, in base64.
    pub(crate) nonce: String,
}

impl NonceResponse {
    pub(crate) fn bytes(&self) -> Option<[u8; 32]> {
        nonce(&self.nonce)
    }
}

fn nonce(text: &str) -> Option<[u8; 32]> {
    BASE64_STANDARD.decode(text).ok()?.try_into().ok()
}

impl JoinRequest {
    /// Parses a join request and validates every field that will be recorded in the ledger.
    ///
    /// # Errors
    /// Returns 400 `InvalidInput` with the name of the offending field.
    pub(crate) fn parse(body: &[u8]) -> Result<Self> {
        let request = from_storable_json(body).map_err(|why| invalid(why.to_string()))?;
        let request: Self = serde_json::from_value(request).map_err(|why| invalid(why.to_string()))?;
        request.check()?;
        Ok(request)
    }

    fn check(&self) -> Result {
        let Addresses { node_to_node_interface, rpc_interfaces } = &self.node_info_network;
        if rpc_interfaces.len() > MAX_INTERFACES {
            return Err(invalid(format!("rpc_interfaces: at most {MAX_INTERFACES} interfaces are allowed")));
        }
        check_interface("node_to_node_interface", node_to_node_interface)?;
        for (name, interface) in rpc_interfaces {
            if name.len() > MAX_ADDRESS {
                return Err(invalid(format!("rpc_interfaces: a name exceeds the limit of {MAX_ADDRESS} bytes")));
            }
            check_interface("rpc_interfaces", interface)?;
        }
        if self.node_data.as_ref().is_some_and(|data| data.to_string().len() > MAX_NODE_DATA) {
            return Err(invalid(format!("node_data: exceeds the limit of {MAX_NODE_DATA} bytes")));
        }
        check_encryption_key(&self.public_encryption_key)
            .map_err(|why| invalid(format!("public_encryption_key: {why}")))
    }

    /// Decodes the signed statement about the node's host data, if there is one.
    ///
    /// # Errors
    /// Returns 400 `InvalidInput` if the statement is not valid base64 or is too long.
    pub(crate) fn host_data_statement(&self) -> Result<Option<Vec<u8>>> {
        let Some(text) = &self.code_transparent_statement else {
            return Ok(None);
        };
        let decoded = BASE64_STANDARD.decode(text).ok().filter(|bytes| bytes.len() <= MAX_STATEMENT);
        let invalid = || {
            invalid(format!("code_transparent_statement: must be base64 that decodes to at most {MAX_STATEMENT} bytes"))
        };
        decoded.map(Some).ok_or_else(invalid)
    }

    /// Decodes the nonce, if there is one.
    ///
    /// # Errors
    /// Returns 400 `InvalidInput` if the nonce is not 32 bytes of base64.
    pub(crate) fn nonce(&self) -> Result<Option<[u8; 32]>> {
        let Some(text) = &self.nonce else { return Ok(None) };
        let invalid =
            || invalid(format!("nonce: must be the base64-encoded 32-byte value returned by GET {NONCE_PATH}"));
        nonce(text).map(Some).ok_or_else(invalid)
    }
}

fn check_interface(name: &str, interface: &Interface) -> Result {
    for (member, address) in
        [("bind_address", &interface.bind_address), ("published_address", &interface.published_address)]
    {
        let is_valid = |(host, port): (&str, &str)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0);
        let is_plain = address.len() <= MAX_ADDRESS && address.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_plain || !address.rsplit_once(':').is_some_and(is_valid) {
            return Err(invalid(format!("{name}.{member}: must have the form host:port")));
        }
    }
    Ok(())
}

/// Returns the 400 `InvalidInput` error for a malformed join request.
pub(crate) fn invalid(why: impl std::fmt::Display) -> ApiError {
    ApiError::bad_request(codes::INVALID_INPUT, format!("The join request is invalid: {why}."))
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a join request from a virtual node, without evidence.
    pub(crate) fn request(encryption_key: &str) -> Value {
        let interface = json!({ "bind_address": "127.0.0.1:1", "published_address": "node:1" });
        json!({
            "certificate_signing_request": "",
            "node_info_network": { "node_to_node_interface": interface, "rpc_interfaces": { "primary": interface } },
            "public_encryption_key": encryption_key,
            "quote_info": { "endorsements": "", "format": "Insecure_Virtual", "quote": "" },
        })
    }

    #[test]
    fn invalid_requests_are_rejected_with_field_name() {
        let (public, _) = crypto::wrap::generate_rsa_pair().unwrap();
        let good = request(&public);
        JoinRequest::parse(good.to_string().as_bytes()).unwrap();
        let many: Value =
            (0..17).map(|at| (at.to_string(), good["node_info_network"]["node_to_node_interface"].clone())).collect();
        let long = format!("{}:1", "x".repeat(300));
        for (pointer, value, expected) in [
            ("/quote_info", json!(1), "QuoteInfo"),
            ("/public_encryption_key", json!("x"), "public_encryption_key: "),
            (
                "/node_info_network/node_to_node_interface/published_address",
                json!("node"),
                "published_address: must have the form host:port",
            ),
            ("/node_info_network/node_to_node_interface/published_address", json!("node:0"), "published_address"),
            ("/node_info_network/node_to_node_interface/bind_address", json!("a\u{1b}[1m:1"), "bind_address"),
            ("/node_info_network/rpc_interfaces/primary/bind_address", json!(long), "rpc_interfaces.bind_address"),
            ("/node_info_network/rpc_interfaces", many, "at most 16"),
        ] {
            let mut bad = good.clone();
            *bad.pointer_mut(pointer).unwrap() = value;
            let why = JoinRequest::parse(bad.to_string().as_bytes()).unwrap_err();
            assert!(why.code == "InvalidInput" && why.message.contains(expected), "{}", why.message);
        }
        let nonce = |value: Value| {
            let mut request = good.clone();
            request["nonce"] = value;
            JoinRequest::parse(request.to_string().as_bytes()).unwrap().nonce()
        };
        assert_eq!(nonce(Value::Null), Ok(None));
        assert_eq!(nonce(json!(BASE64_STANDARD.encode([7; 32]))), Ok(Some([7; 32])));
        assert!(nonce(json!("AAAA")).unwrap_err().message.contains("nonce: must be the base64-encoded 32-byte value"));
        let mut large = good;
        large["node_data"] = json!("x".repeat(MAX_NODE_DATA));
        assert!(JoinRequest::parse(large.to_string().as_bytes()).unwrap_err().message.contains("node_data"));
        assert!(JoinRequest::parse(b"{").unwrap_err().message.contains("invalid"));
    }
}
