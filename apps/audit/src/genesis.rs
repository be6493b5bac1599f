//! Checks a service's first (genesis) transaction. There is no vote on it: the founding members accept it by
//! acknowledging the state.
//!
//! The founders review only the members and the constitution, so the transaction must contain no other records that
//! have an effect, such as an accepted contract or a proposal with votes. The check rebuilds the transaction from its
//! own contents and compares the writes.

use bytes::Bytes;
use crypto::Certificate;
use governance::{
    APPLICATION, MEMBERS_ONLY, OPTIONS_OF_SERVICE, RESUME_MODE,
    genesis::{GenesisInput, GenesisMember, GenesisNode, genesis},
    service::{ServiceConfiguration, ServiceInfo, THRESHOLD_FOLLOWS},
};
use itertools::Itertools;
use kv::UNIT_KEY;
use ledger::{entry::Entry, tables};
use protocol::JsonFields as _;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{
    compare::{Difference, differences, key_text},
    custody,
    formatting::{quoted, readable},
    narrative::Members,
    records::{json_or_null, table_writes, utf8, writes_to, written_keys, written_value},
    report::{Detail, Fact, Kind},
    service_keys,
    timeline::Description,
};

/// Returns the application's name, version and build digest, as recorded in the transaction.
pub(crate) fn application(entry: &Entry<'_>) -> Option<String> {
    let record: Value = single(entry, APPLICATION).ok()?;
    let text = |name: &str| record.text(name).unwrap_or_default();
    Some(format!("{} {}, build {}", text("name"), text("version"), text("buildDigest")))
}

/// Returns whether the transaction records a node without hardware attestation, whose operator can therefore read its
/// memory.
pub(crate) fn lacks_attestation(entry: &Entry<'_>) -> bool {
    let mut nodes = table_writes(entry, tables::NODES_INFO).map(|(_, node)| json_or_null(node.as_ref()));
    let is_insecure = |format: &str| format.starts_with("Insecure");
    nodes.any(|node| node.pointer("/quote_info/format").and_then(Value::as_str).is_some_and(is_insecure))
}

pub(crate) fn describe(entry: &Entry<'_>, members: &Members) -> Description {
    let names = written_keys(entry, tables::MEMBERS_INFO).map(|id| members.display_name(&id)).join(", ");
    let constitution: Value = single(entry, tables::CONSTITUTION).unwrap_or_default();
    let text = constitution.as_str().unwrap_or_default();
    let mut facts =
        vec![Fact::new("Founding members", names), Fact::new("SHA-256 of the constitution", crypto::sha256_hex(text))];
    facts.extend(application(entry).map(|application| Fact::new("Application", application)));
    if let Some(mode) = written_value(entry, RESUME_MODE, &UNIT_KEY) {
        facts.push(Fact::new("Restart mode", quoted(String::from_utf8_lossy(mode).trim_matches('"'))));
    }
    let mut description = Description::new(Kind::Founding, "The service was created.");
    description.facts = facts;
    description.details =
        vec![Detail::new("Constitution (the rules that govern all decisions)", readable(&constitution))];
    description.differences = check_member_ids(entry);
    if description.differences.is_empty() {
        description.differences = unexpected_writes(entry);
    }
    description
}

pub(crate) fn single<T: DeserializeOwned>(entry: &Entry<'_>, table: &'static str) -> Result<T, &'static str> {
    parse_table_value(table, written_value(entry, table, &UNIT_KEY))
}

/// The tables that make up the node join policy.
pub(crate) const JOIN_POLICY: [&str; 6] = [
    tables::NODES_SNP_HOST_DATA,
    tables::NODES_SNP_MEASUREMENTS,
    tables::NODES_SNP_TCB_VERSIONS,
    tables::NODES_SNP_UVM_ENDORSEMENTS,
    tables::NODES_VIRTUAL_HOST_DATA,
    tables::NODES_VIRTUAL_MEASUREMENTS,
];

/// Returns the first node of a new or recovered service.
pub(crate) fn node(entry: &Entry<'_>) -> Result<GenesisNode, &'static str> {
    let (id, record) =
        table_writes(entry, tables::NODES_INFO).find(|(_, record)| record.is_some()).ok_or(tables::NODES_INFO)?;
    let policy = JOIN_POLICY.into_iter().flat_map(|table| {
        let records = table_writes(entry, table);
        records.filter_map(move |(key, value)| Some((table, key.to_vec(), value.as_ref()?.to_vec())))
    });
    let awaited: Vec<(String, String, String)> =
        single(entry, protocol::tables::AWAITED_JOIN_POLICY).unwrap_or_default();
    let awaited = awaited.into_iter().filter_map(|(table, key, value)| {
        Some((JOIN_POLICY.into_iter().find(|known| *known == table)?, key.into(), value.into()))
    });
    Ok(GenesisNode {
        id: utf8(id),
        info: parse_table_value(tables::NODES_INFO, record.as_ref())?,
        endorsed_certificate: text(entry, tables::NODES_ENDORSED_CERTIFICATES, id)
            .ok_or(tables::NODES_ENDORSED_CERTIFICATES)?,
        join_policy: policy.chain(awaited).collect(),
        baseline: service_keys::recorded_baseline(entry),
    })
}

/// Checks that each member's ID is the digest of its certificate.
fn check_member_ids(entry: &Entry<'_>) -> Vec<Difference> {
    let certificates = table_writes(entry, tables::MEMBERS_CERTS);
    let wrong = certificates.filter_map(|(id, pem)| {
        let pem = String::from_utf8_lossy(pem.as_ref()?);
        let digest = Certificate::from_pem(&pem).map_or_else(|why| why.to_string(), |certificate| certificate.id());
        let what = format!("certificate of member {}", key_text(id));
        (digest.as_bytes() != id.as_ref()).then(|| Difference::new(what, "a certificate with this digest", digest))
    });
    wrong.collect()
}

/// Returns the differences between the first transaction and the writes that creating a service produces.
fn unexpected_writes(entry: &Entry<'_>) -> Vec<Difference> {
    let invalid =
        |why: String| vec![Difference::new("the service's first transaction", "the records of a new service", why)];
    let private =
        (!entry.private.is_empty()).then(|| Difference::new("private tables in the first transaction", "none", "some"));
    let found = match genesis_input(entry).map(|input| genesis(&input)) {
        Ok(Ok(writes)) => differences(&writes, &entry.public),
        Ok(Err(why)) => invalid(why.to_string()),
        Err(table) => invalid(format!("no valid record in {table}")),
    };
    private.into_iter().chain(found).collect()
}

/// Reconstructs the input from which the first transaction was built. On failure, returns the name of the table whose
/// record is missing or invalid.
fn genesis_input(entry: &Entry<'_>) -> Result<GenesisInput, &'static str> {
    let service: ServiceInfo = single(entry, tables::SERVICE_INFO)?;
    let members = table_writes(entry, tables::MEMBERS_INFO);
    let mut configuration: ServiceConfiguration = single(entry, tables::SERVICE_CONFIG)?;
    if writes_to(entry, THRESHOLD_FOLLOWS) {
        configuration.recovery_threshold = 0;
    }
    Ok(GenesisInput {
        constitution: single(entry, tables::CONSTITUTION)?,
        members: members.map(|(id, record)| member(entry, id, record.as_ref())).collect::<Result<_, _>>()?,
        node: node(entry)?,
        configuration,
        service_certificate: service.cert,
        tx_id: entry.tx_id,
        service_data: Some(service.service_data),
        resume: single(entry, RESUME_MODE)?,
        is_for_members_only: entry.public.get(OPTIONS_OF_SERVICE, MEMBERS_ONLY.as_bytes()).is_some(),
        is_strict: custody::starts_strict_service(entry),
        origin: service_keys::recorded_origin(entry),
        application: single(entry, APPLICATION)?,
    })
}

fn parse_table_value<T: DeserializeOwned>(table: &'static str, value: Option<&Bytes>) -> Result<T, &'static str> {
    value.and_then(|value| serde_json::from_slice(value).ok()).ok_or(table)
}

fn text(entry: &Entry<'_>, table: &str, key: &[u8]) -> Option<String> {
    String::from_utf8(entry.public.get(table, key)??.to_vec()).ok()
}

fn member(entry: &Entry<'_>, id: &Bytes, record: Option<&Bytes>) -> Result<GenesisMember, &'static str> {
    let record: Value = parse_table_value(tables::MEMBERS_INFO, record)?;
    let role = record.get("recovery_role").cloned().map(serde_json::from_value).transpose();
    Ok(GenesisMember {
        certificate: text(entry, tables::MEMBERS_CERTS, id).ok_or(tables::MEMBERS_CERTS)?,
        encryption_public_key: text(entry, tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, id),
        data: record.get("member_data").cloned(),
        recovery_role: role.map_err(|_| tables::MEMBERS_INFO)?,
    })
}
