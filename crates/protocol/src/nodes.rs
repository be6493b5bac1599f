//! A node's record in `nodes.info`, and the status that decides whether the node receives the service keys.

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::json_record;

/// The field of a node's record that is `true` if the node retains its encryption key across restarts.
pub const KEEPS_KEY_FIELD: &str = "keeps_encryption_key";

/// A node's status as recorded in the ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(inline))]
#[display("{}", self.name())]
pub enum NodeStatus {
    /// The node is waiting for admission.
    Pending,
    /// The node is part of the service and may receive the service keys.
    Trusted,
    /// The node was removed from the service, and must leave the Raft group.
    Retired,
    /// The node was removed and has left the Raft group. Its record is `Retired`, with `retired_committed` set.
    #[serde(skip)]
    Left,
}

impl NodeStatus {
    /// Parses the `status` field of a record or response. That field alone never means [`Self::Left`].
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Pending, Self::Trusted, Self::Retired].into_iter().find(|status| status.name() == name)
    }

    /// Returns the value of the `status` field in records and responses.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Trusted => "Trusted",
            Self::Retired | Self::Left => "Retired",
        }
    }

    /// Returns whether the node was removed from the service, whether or not it has left the Raft group.
    pub fn is_retired(self) -> bool {
        matches!(self, Self::Retired | Self::Left)
    }
}

json_record! {
    /// A node's record in `nodes.info`, with CCF's field names.
    pub struct NodeRecord<'a> {
        /// The status as stored, for responses. Decisions use [`Self::status`].
        stored_status: &'a Value = "status",
        /// Whether the node has permanently left the Raft group.
        retired_committed: bool = "retired_committed",
        /// The node's PEM-encoded signing key.
        public_key: Option<&'a str> = "public_key",
        /// The PEM-encoded request from which the service issues the node's certificate.
        signing_request: Option<&'a str> = "certificate_signing_request",
        /// The PEM-encoded RSA key with which the node receives ledger secrets.
        encryption_key: Option<&'a Value> = "encryption_pub_key",
        /// Whether the node retains its encryption key across restarts.
        keeps_encryption_key: bool = KEEPS_KEY_FIELD,
        /// The format level as stored. See [`Self::supported_level`].
        format_level: Option<&'a Value> = "format_level",
        /// The node's attestation evidence, a [`QuoteInfo`].
        quote_info: &'a Value = "quote_info",
        /// The [`NodeInterface`] for traffic between nodes.
        node_to_node_interface: &'a Value = "node_to_node_interface",
        /// Each [`NodeInterface`] for clients, by name.
        rpc_interfaces: Option<&'a Value> = "rpc_interfaces",
        /// Data attached by the operator or the members.
        node_data: Option<&'a Value> = "node_data",
    }
}

impl NodeRecord<'_> {
    /// Returns the node's status, or `None` if the record has no known status.
    pub fn status(&self) -> Option<NodeStatus> {
        match NodeStatus::from_name(self.stored_status.as_str()?)? {
            NodeStatus::Retired if self.retired_committed => Some(NodeStatus::Left),
            status => Some(status),
        }
    }

    #[must_use]
    pub fn is_trusted(&self) -> bool {
        self.status() == Some(NodeStatus::Trusted)
    }

    /// Returns whether the record states any status other than trusted, even an unknown one. A corrupt record states
    /// no status, so it is neither trusted nor untrusted.
    #[must_use]
    pub fn is_untrusted(&self) -> bool {
        self.stored_status.is_string() && !self.is_trusted()
    }

    /// Returns the highest format level that the node supports, or `None` if the field is invalid.
    /// Records omit level 1.
    pub fn supported_level(&self) -> Option<u64> {
        self.format_level.map_or(Some(1), Value::as_u64)
    }
}

json_record! {
    /// The attestation evidence in a [`NodeRecord`].
    pub struct QuoteInfo<'a> {
        /// The platform's name, such as `AMD_SEV_SNP_v1`.
        format: &'a Value = "format",
        /// The base64-encoded report.
        quote: &'a Value = "quote",
        endorsements: &'a Value = "endorsements",
        uvm_endorsements: Option<&'a Value> = "uvm_endorsements",
    }
}

impl QuoteInfo<'_> {
    /// Returns whether the node runs without a TEE.
    pub fn is_virtual(&self) -> bool {
        self.format == "Insecure_Virtual"
    }
}

json_record! {
    /// A network interface in a [`NodeRecord`].
    pub struct NodeInterface<'a> {
        bind_address: Option<&'a str> = "bind_address",
        published_address: Option<&'a str> = "published_address",
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn status_is_read_from_stored_format() {
        for (name, committed, expected) in [
            ("Pending", false, NodeStatus::Pending),
            ("Trusted", false, NodeStatus::Trusted),
            ("Trusted", true, NodeStatus::Trusted),
            ("Retired", false, NodeStatus::Retired),
            ("Retired", true, NodeStatus::Left),
        ] {
            let record = json!({"status": name, "retired_committed": committed});
            assert_eq!(NodeRecord::new(&record).status(), Some(expected));
            assert_eq!(expected.name(), name);
        }
    }

    #[test]
    fn unknown_status_is_never_trusted() {
        for (record, is_untrusted) in [
            (json!({"status": "trusted"}), true),
            (json!({"status": "Left"}), true),
            (json!({"status": ["Trusted"]}), false),
            (json!(["Trusted"]), false),
            (json!({}), false),
        ] {
            let node = NodeRecord::new(&record);
            assert_eq!((node.status(), node.is_trusted()), (None, false), "{record}");
            assert_eq!(node.is_untrusted(), is_untrusted, "{record}");
        }
    }

    #[test]
    fn omitted_format_level_is_one() {
        let level = |record: Value| NodeRecord::new(&record).supported_level();
        assert_eq!(level(json!({})), Some(1));
        assert_eq!(level(json!({"format_level": 3})), Some(3));
        assert_eq!(level(json!({"format_level": "3"})), None);
    }
}
