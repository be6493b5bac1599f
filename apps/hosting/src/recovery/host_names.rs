//! Carries a service's DNS names and IP addresses over to the node that recovers it.
//!
//! Members' profiles and clean room policies contain the service URL, so the recovered node's certificate must be valid
//! for the same hosts as the certificates of the lost nodes.

use std::collections::BTreeSet;

use crypto::Certificate;
use kv::{State, Tx};
use ledger::tables;
use serde_json::{Value, json};

const NAMES_SETTING: &str = "/node_certificate/subject_alt_names";

/// The subject alternative names of a service's trusted nodes, such as `dNSName:cgs.example`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct HostNames(BTreeSet<String>);

impl HostNames {
    /// Reads the names from the node certificates in the ledger. Nodes that have been removed do not count.
    pub(crate) fn from_state(state: &State) -> Self {
        let mut tx = Tx::new(state.clone());
        let mut names = BTreeSet::new();
        for (id, pem) in tx.entries(tables::NODES_ENDORSED_CERTIFICATES) {
            if governance::nodes::is_trusted(&mut tx, &String::from_utf8_lossy(&id)).unwrap_or(false)
                && let Ok(certificate) = Certificate::from_pem(&String::from_utf8_lossy(&pem))
            {
                names.extend(certificate.host_names());
            }
        }
        Self(names)
    }

    /// Returns the DNS names without their prefix. `localhost` is omitted, because only local clients use it.
    pub(crate) fn dns_names(&self) -> Vec<&str> {
        let names = self.0.iter().filter_map(|name| name.strip_prefix("dNSName:"));
        names.filter(|name| *name != "localhost").collect()
    }

    /// Adds the names to the certificate settings of a generated node configuration.
    pub(super) fn add_to(&self, configuration: &mut Value) {
        let mut names = self.0.clone();
        names.extend(configured_names(configuration).map(str::to_owned));
        if let Some(setting) = configuration.pointer_mut(NAMES_SETTING) {
            *setting = json!(names);
        }
    }

    /// Returns a warning if the certificate of a node with this configuration and published address would lack one of
    /// the DNS names. An existing configuration is not corrected, because its operator may have removed the name.
    pub(super) fn warning(&self, configuration: &Value, published: &str) -> Option<String> {
        let mut configured: Vec<_> =
            configured_names(configuration).map(|name| name.strip_prefix("dNSName:").unwrap_or(name)).collect();
        if configured.is_empty() {
            // Without configured names, the node certificate lists the published host.
            configured.extend(published.rsplit_once(':').map(|(host, _)| host));
        }
        let missing: Vec<_> = self
            .dns_names()
            .into_iter()
            .filter(|name| !configured.iter().any(|other| other.eq_ignore_ascii_case(name)))
            .map(|name| format!("{:?}", format!("dNSName:{name}")))
            .collect();
        (!missing.is_empty()).then(|| {
            format!(
                "warning: node_certificate.subject_alt_names in node.json lacks {}, which the previous nodes had. \
                 Before you start the node, add every name that members or clean rooms connect to",
                missing.join(", ")
            )
        })
    }
}

fn configured_names(configuration: &Value) -> impl Iterator<Item = &str> {
    let names = configuration.pointer(NAMES_SETTING).and_then(Value::as_array);
    names.into_iter().flatten().filter_map(Value::as_str)
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey, issue};
    use kv::{TxId, WriteSet};

    use super::*;
    use crate::nodes::node_config;

    fn ledger_names() -> HostNames {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let mut writes = WriteSet::default();
        for (id, status, names) in [
            ("a", "Trusted", ["dNSName:cgs.example", "iPAddress:192.0.2.1"]),
            ("b", "Trusted", ["dNSName:localhost", "iPAddress:2001:db8::1"]),
            ("c", "Retired", ["dNSName:removed.example", "iPAddress:192.0.2.3"]),
        ] {
            let validity = issue::Validity { from: 0, days: 1 };
            let certificate = issue::self_signed(&key, "CN=node", &names.map(str::to_owned), validity).unwrap();
            writes.put(tables::NODES_INFO, id, json!({ "status": status }).to_string());
            writes.put(tables::NODES_ENDORSED_CERTIFICATES, id, certificate.to_pem());
        }
        let mut state = State::default();
        state.apply(TxId { view: 2, seqno: 1 }, &writes);
        HostNames::from_state(&state)
    }

    #[test]
    fn new_configuration_keeps_the_names_of_trusted_nodes() {
        let names = ledger_names();
        let mut configuration = node_config::configuration("192.0.2.9:8080");
        names.add_to(&mut configuration);
        assert_eq!(
            configured_names(&configuration).collect::<Vec<_>>(),
            [
                "dNSName:cgs.example",
                "dNSName:localhost",
                "iPAddress:127.0.0.1",
                "iPAddress:192.0.2.1",
                "iPAddress:192.0.2.9",
                "iPAddress:2001:db8::1"
            ]
        );
        assert_eq!(names.dns_names(), ["cgs.example"]);
        assert_eq!(names.warning(&configuration, "192.0.2.9:8080"), None);
    }

    #[test]
    fn existing_configuration_without_a_dns_name_gets_a_warning() {
        let names = ledger_names();
        let warning = names.warning(&node_config::configuration("192.0.2.9:8080"), "192.0.2.9:8080");
        assert!(warning.unwrap().contains(r#"lacks "dNSName:cgs.example", which"#));
        assert_eq!(names.warning(&json!({}), "CGS.example:443"), None);
        assert!(names.warning(&json!({}), "192.0.2.9:443").is_some());
    }
}
