//! Builds a node's ledger record, and reads the last signature that a node wrote.

use crypto::{ExposedKey, cose::Sign1, issue};
use kv::{State, UNIT_KEY};
use ledger::{signature, tables};
use protocol::nodes::{KEEPS_KEY_FIELD, NodeRecord, NodeStatus};
use serde_json::{Value, json};

use crate::{
    Result,
    config::{Config, CoseSignatures},
    info::{NodeInfo, VIRTUAL_HOST_DATA, VIRTUAL_MEASUREMENT},
    keys::keystore::Identity,
    startup::{attestation::JoinPolicy, files, join::protocol::Addresses},
};

/// Builds a trusted node's `nodes.info` record, with the same fields as CCF. The record includes the node's encryption
/// key only if the service has had other nodes, which use that key to send the node ledger secrets.
pub(crate) fn node(config: &Config, identity: &Identity, node: &NodeInfo, names: &[String]) -> Result<Value> {
    let subject = &config.node_certificate.subject_name;
    let addresses = Addresses::from_network(&config.network);
    let mut record = json!({
        "certificate_signing_request": issue::signing_request(&identity.node_key, subject, names)?,
        "code_digest": node.quote.measurement,
        "node_to_node_interface": addresses.node_to_node_interface,
        "public_key": identity.node_key.public().to_pem(),
        "quote_info": node.quote.record(),
        "rpc_interfaces": addresses.rpc_interfaces,
        "status": NodeStatus::Trusted.name(),
    });
    if let (Some(file), Some(members)) = (&config.node_data_json_file, record.as_object_mut()) {
        members.insert("node_data".into(), files::json("node_data_json_file", file)?);
    }
    if let (Some(pair), Some(members)) = (node.encryption_key.existing_pair(), record.as_object_mut()) {
        members.insert("encryption_pub_key".into(), pair.public.clone().into());
        keep_encryption_key(&mut record);
    }
    add_format_level(&mut record, replication::FORMAT_LEVEL);
    Ok(record)
}

/// Adds the highest format level that a node supports to its record. Level 1 is implied and therefore omitted.
pub(crate) fn add_format_level(record: &mut Value, level: u64) {
    if let Some(members) = record.as_object_mut().filter(|_| level > 1) {
        members.insert("format_level".into(), level.into());
    }
}

/// Marks in a node's record that the node retains its encryption key for ledger secrets across restarts.
pub(crate) fn keep_encryption_key(record: &mut Value) {
    if let Some(members) = record.as_object_mut() {
        members.insert(KEEPS_KEY_FIELD.into(), true.into());
    }
}

/// Checks that the configured node data contains no private key.
pub(crate) fn check_data(config: &Config, record: &Value) -> Result {
    let data = config.node_data_json_file.as_deref().zip(NodeRecord::new(record).node_data);
    data.map_or(Ok(()), |(file, data)| files::check_public("node_data_json_file", file, ExposedKey::find_in_json(data)))
}

/// Returns the join policy for the virtual platform, which accepts this node's claims.
pub(crate) fn join_policy() -> JoinPolicy {
    vec![
        (tables::NODES_VIRTUAL_MEASUREMENTS, VIRTUAL_MEASUREMENT.into(), br#""AllowedToJoin""#.to_vec()),
        (tables::NODES_VIRTUAL_HOST_DATA, VIRTUAL_HOST_DATA.into(), vec![0; 8]),
    ]
}

/// Returns a node's subject alternative names: the configured names, or else the hosts of its published addresses.
pub(crate) fn names(config: &Config) -> Vec<String> {
    if !config.node_certificate.subject_alt_names.is_empty() {
        return config.node_certificate.subject_alt_names.clone();
    }
    let addresses = config.network.rpc_interfaces.iter().map(|interface| &interface.address.published);
    let mut names: Vec<_> = addresses.filter_map(|address| name(address)).collect();
    names.sort();
    names.dedup();
    names
}

fn name(address: &str) -> Option<String> {
    let (host, _) = address.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let kind = if host.parse::<std::net::IpAddr>().is_ok() { "iPAddress" } else { "dNSName" };
    Some(format!("{kind}:{host}"))
}

/// Returns the claims in the ledger's last COSE signature. As in CCF, a recovered service and joining nodes keep using
/// the same claims.
pub(crate) fn claims(state: &State) -> CoseSignatures {
    let signature = last_signature(state);
    let claims = signature.as_ref().and_then(|message| Some((message.claimed_issuer()?, message.claimed_subject()?)));
    claims.map_or_else(CoseSignatures::default, |(issuer, subject)| CoseSignatures {
        issuer: issuer.into(),
        subject: subject.into(),
    })
}

/// Returns the last COSE signature in the ledger.
pub(crate) fn last_signature(state: &State) -> Option<Sign1> {
    let stored = state.get(tables::COSE_SIGNATURES, &UNIT_KEY)?;
    Sign1::from_bytes(&signature::cose_bytes(&stored.value).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_alt_name_type_matches_host_kind() {
        assert_eq!(name("127.0.0.1:8080").as_deref(), Some("iPAddress:127.0.0.1"));
        assert_eq!(name("[::1]:8080").as_deref(), Some("iPAddress:::1"));
        assert_eq!(name("localhost:8080").as_deref(), Some("dNSName:localhost"));
        assert_eq!(name("nonsense"), None);
    }
}
