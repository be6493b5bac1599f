//! The messages between a joining node and the service: JSON with the members of CCF's, and a few more.

use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::wrap::check_encryption_key;
use governance::genesis::ResumeMode;
use handler::{ApiError, Result, from_kept_json};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::config::{Address, Network};

/// Path of the request to join, and of the questions for its outcome.
pub(crate) const JOIN_PATH: &str = "/node/join";
/// Path that returns a nonce for the evidence.
pub(crate) const NONCE_PATH: &str = "/node/join/nonce";

/// Maximum length of an address, in bytes.
const MAX_ADDRESS: usize = 300;
/// Maximum number of interfaces of a node.
const MAX_INTERFACES: usize = 16;
/// Maximum size of the data attached to a node, in bytes.
const MAX_NODE_DATA: usize = 64 << 10;

/// Maximum size of a signed statement, in bytes.
const MAX_STATEMENT: usize = 64 << 10;

/// `POST /node/join`. The key of the node is that of its TLS certificate.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct JoinRequest {
    /// Signed statement about the host data of the node, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) code_transparent_statement: Option<String>,
    /// Signing request for the node certificate, PEM.
    pub(crate) certificate_signing_request: String,
    /// Highest level of formats that the node supports.
    #[serde(default = "first_format_level")]
    pub(crate) format_level: u64,
    /// Whether the node keeps its key for ledger secrets over a restart.
    #[serde(default)]
    pub(crate) keeps_encryption_key: bool,
    /// Data that the operator attaches to the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) node_data: Option<Value>,
    /// The addresses of the node.
    pub(crate) node_info_network: Addresses,
    /// The nonce that the evidence binds, in base64; none if its source binds the key alone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) nonce: Option<String>,
    /// RSA key for ledger secrets, PEM.
    pub(crate) public_encryption_key: String,
    /// The evidence.
    pub(crate) quote_info: QuoteInfo,
}

fn first_format_level() -> u64 {
    1
}

/// Addresses of a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Addresses {
    /// For other nodes.
    pub(crate) node_to_node_interface: Interface,
    /// For clients, by name.
    pub(crate) rpc_interfaces: BTreeMap<String, Interface>,
}

impl Addresses {
    pub(crate) fn of(network: &Network) -> Self {
        let interfaces = network.rpc_interfaces.iter();
        Self {
            node_to_node_interface: Interface::of(&network.node_to_node),
            rpc_interfaces: interfaces
                .map(|one| (one.name.clone(), Interface::of(&one.address)))
                .collect(),
        }
    }
}

/// The addresses of an interface.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Interface {
    /// `host:port` on which the node listens.
    pub(crate) bind_address: String,
    /// `host:port` under which others reach it.
    pub(crate) published_address: String,
}

impl Interface {
    pub(crate) fn of(address: &Address) -> Self {
        Self {
            bind_address: address.bind.clone(),
            published_address: address.published.clone(),
        }
    }
}

/// Evidence as in `nodes.info`; binary members are in base64.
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

/// The response to a join request, and to `GET /node/join`. Contains the service key, so it has no `Debug`.
#[derive(Serialize, Deserialize)]
pub(crate) struct JoinResponse {
    /// Keys and nodes of the service, for a trusted node; `None` for others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) network_info: Option<NetworkInfo>,
    /// The id of the node.
    pub(crate) node_id: String,
    /// `Pending` or `Trusted`.
    pub(crate) node_status: String,
}

/// Keys of the service, and its nodes.
#[derive(Serialize, Deserialize)]
pub(crate) struct NetworkInfo {
    /// `iss` and `sub` of COSE ledger signatures.
    pub(crate) cose_signatures_config: CoseClaims,
    /// The certificate that the service has issued to the node, PEM.
    pub(crate) endorsed_certificate: String,
    /// The service key.
    pub(crate) identity: ServiceIdentity,
    /// All ledger secrets.
    pub(crate) ledger_secrets: Vec<LedgerSecret>,
    /// The trusted nodes, without the one that joins.
    pub(crate) nodes: Vec<Peer>,
    /// How the service resumes after a restart.
    pub(crate) resume: ResumeMode,
    /// A committed transaction with the record of the node.
    pub(crate) transaction_id: String,
}

/// The key and certificate of the service, PEM.
#[derive(Serialize, Deserialize)]
pub(crate) struct ServiceIdentity {
    pub(crate) cert: String,
    pub(crate) priv_key: String,
}

/// The claims of COSE ledger signatures.
#[derive(Serialize, Deserialize)]
pub(crate) struct CoseClaims {
    pub(crate) issuer: String,
    pub(crate) subject: String,
}

/// A ledger secret.
#[derive(Serialize, Deserialize)]
pub(crate) struct LedgerSecret {
    /// The first seqno that it applies to.
    pub(crate) version: u64,
    /// The key, in hexadecimal.
    pub(crate) key: String,
}

/// A node that the joining one can fetch the ledger from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Peer {
    /// Its id, which is the SHA-256 of its key.
    pub(crate) node_id: String,
    /// Its node-to-node address.
    pub(crate) address: String,
}

/// The response to `GET /node/join/nonce`.
#[derive(Debug, Deserialize)]
pub(crate) struct NonceResponse {
    /// 32 bytes in base64.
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
    /// Parses a request and checks everything that will be recorded.
    ///
    /// # Errors
    /// 400 `InvalidInput` with the name of the member.
    pub(crate) fn parse(body: &[u8]) -> Result<Self> {
        let request = from_kept_json(body).map_err(|why| invalid(why.to_string()))?;
        let request: Self = serde_json::from_value(request).map_err(|why| invalid(why.to_string()))?;
        request.check()?;
        Ok(request)
    }

    fn check(&self) -> Result {
        let Addresses {
            node_to_node_interface,
            rpc_interfaces,
        } = &self.node_info_network;
        if rpc_interfaces.len() > MAX_INTERFACES {
            return Err(invalid(format!(
                "rpc_interfaces: at most {MAX_INTERFACES} interfaces are allowed"
            )));
        }
        check_interface("node_to_node_interface", node_to_node_interface)?;
        for (name, interface) in rpc_interfaces {
            if name.len() > MAX_ADDRESS {
                return Err(invalid(format!(
                    "rpc_interfaces: a name exceeds the limit of {MAX_ADDRESS} bytes"
                )));
            }
            check_interface("rpc_interfaces", interface)?;
        }
        if self
            .node_data
            .as_ref()
            .is_some_and(|data| data.to_string().len() > MAX_NODE_DATA)
        {
            return Err(invalid(format!(
                "node_data: exceeds the limit of {MAX_NODE_DATA} bytes"
            )));
        }
        check_encryption_key(&self.public_encryption_key)
            .map_err(|why| invalid(format!("public_encryption_key: {why}")))
    }

    /// Returns the signed statement about the host data, if there is one.
    ///
    /// # Errors
    /// 400 `InvalidInput` if it is not base64, or too long.
    pub(crate) fn host_data_statement(&self) -> Result<Option<Vec<u8>>> {
        let Some(text) = &self.code_transparent_statement else {
            return Ok(None);
        };
        let decoded = BASE64_STANDARD
            .decode(text)
            .ok()
            .filter(|bytes| bytes.len() <= MAX_STATEMENT);
        let invalid = || {
            invalid(format!(
                "code_transparent_statement: must be base64 that decodes to at most {MAX_STATEMENT} bytes"
            ))
        };
        decoded.map(Some).ok_or_else(invalid)
    }

    /// Returns the nonce, if there is one.
    ///
    /// # Errors
    /// 400 `InvalidInput` if it is not 32 bytes.
    pub(crate) fn nonce(&self) -> Result<Option<[u8; 32]>> {
        let Some(text) = &self.nonce else { return Ok(None) };
        let invalid = || {
            invalid(format!(
                "nonce: must be the base64-encoded 32-byte value returned by GET {NONCE_PATH}"
            ))
        };
        nonce(text).map(Some).ok_or_else(invalid)
    }
}

fn check_interface(name: &str, interface: &Interface) -> Result {
    for (member, address) in [
        ("bind_address", &interface.bind_address),
        ("published_address", &interface.published_address),
    ] {
        let is_valid = |(host, port): (&str, &str)| !host.is_empty() && port.parse::<u16>().is_ok_and(|port| port > 0);
        let is_plain = address.len() <= MAX_ADDRESS && address.bytes().all(|byte| byte.is_ascii_graphic());
        if !is_plain || !address.rsplit_once(':').is_some_and(is_valid) {
            return Err(invalid(format!("{name}.{member}: must have the form host:port")));
        }
    }
    Ok(())
}

/// The refusal of a request that is not as documented.
pub(crate) fn invalid(why: impl std::fmt::Display) -> ApiError {
    ApiError::bad_request("InvalidInput", format!("The join request is invalid: {why}."))
}

#[cfg(test)]
pub(crate) mod tests {
    use serde_json::json;

    use super::*;

    /// Returns a request of a virtual node, without evidence.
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
    fn invalid_requests_are_refused_by_member() {
        let (public, _) = crypto::wrap::generate_rsa_pair().unwrap();
        let good = request(&public);
        JoinRequest::parse(good.to_string().as_bytes()).unwrap();
        let many: Value = (0..17)
            .map(|at| {
                (
                    at.to_string(),
                    good["node_info_network"]["node_to_node_interface"].clone(),
                )
            })
            .collect();
        let long = format!("{}:1", "x".repeat(300));
        for (pointer, value, expected) in [
            ("/quote_info", json!(1), "QuoteInfo"),
            ("/public_encryption_key", json!("x"), "public_encryption_key: "),
            (
                "/node_info_network/node_to_node_interface/published_address",
                json!("node"),
                "published_address: must have the form host:port",
            ),
            (
                "/node_info_network/node_to_node_interface/published_address",
                json!("node:0"),
                "published_address",
            ),
            (
                "/node_info_network/node_to_node_interface/bind_address",
                json!("a\u{1b}[1m:1"),
                "bind_address",
            ),
            (
                "/node_info_network/rpc_interfaces/primary/bind_address",
                json!(long),
                "rpc_interfaces.bind_address",
            ),
            ("/node_info_network/rpc_interfaces", many, "at most 16"),
        ] {
            let mut bad = good.clone();
            *bad.pointer_mut(pointer).unwrap() = value;
            let why = JoinRequest::parse(bad.to_string().as_bytes()).unwrap_err();
            assert!(
                why.code == "InvalidInput" && why.message.contains(expected),
                "{}",
                why.message
            );
        }
        let nonce = |value: Value| {
            let mut request = good.clone();
            request["nonce"] = value;
            JoinRequest::parse(request.to_string().as_bytes()).unwrap().nonce()
        };
        assert_eq!(nonce(Value::Null), Ok(None));
        assert_eq!(nonce(json!(BASE64_STANDARD.encode([7; 32]))), Ok(Some([7; 32])));
        assert!(
            nonce(json!("AAAA"))
                .unwrap_err()
                .message
                .contains("nonce: must be the base64-encoded 32-byte value")
        );
        let mut large = good;
        large["node_data"] = json!("x".repeat(MAX_NODE_DATA));
        assert!(
            JoinRequest::parse(large.to_string().as_bytes())
                .unwrap_err()
                .message
                .contains("node_data")
        );
        assert!(JoinRequest::parse(b"{").unwrap_err().message.contains("invalid"));
    }
}
