//! Builds the genesis transaction, the first transaction of a service, as in CCF.

use std::collections::BTreeSet;

use crypto::Certificate;
use handler::sorted_text;
use kv::{State, Tx, TxId, UNIT_KEY, WriteSet};
use ledger::tables;
use protocol::{
    add_some,
    api::{MemberStatus, RecoveryRole, ServiceStatus},
    custody::AttestedOrigin,
    nodes::NodeRecord,
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{
    APPLICATION, GovernanceError, MEMBERS_ONLY, OPTIONS_OF_SERVICE, RESUME_MODE, Result, custody,
    service::{ServiceConfiguration, ServiceInfo, THRESHOLD_FOLLOWS},
};

#[derive(Debug, Clone)]
pub struct GenesisMember {
    /// The member's PEM certificate, whose digest is the member ID.
    pub certificate: String,
    /// PEM-encoded RSA public key for encrypting the member's recovery share.
    pub encryption_public_key: Option<String>,
    /// Arbitrary data attached to the member.
    pub data: Option<Value>,
    /// The member's recovery role. Defaults to participant if the member has an encryption key.
    pub recovery_role: Option<RecoveryRole>,
}

/// The first node, and the join policy for additional nodes.
#[derive(Debug, Clone)]
pub struct GenesisNode {
    /// Hex-encoded SHA-256 of the node's public key.
    pub id: String,
    /// The node's record for `nodes.info`, with status Trusted.
    pub info: Value,
    /// The PEM certificate that the service issued to the node.
    pub endorsed_certificate: String,
    /// Join policy entries as (table, key, value), where the table is one of `nodes.virtual.*` or `nodes.snp.*`.
    pub join_policy: Vec<(&'static str, Vec<u8>, Vec<u8>)>,
    /// The firmware baseline that the node enforces for a bound key, which is recorded with the key's origin.
    pub baseline: Option<protocol::custody::AttestedBaseline>,
}

/// Determines who must confirm a restart of the service (D31).
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ResumeMode {
    /// The service resumes without the members, so a restored disk can undo a withdrawal.
    Auto,
    /// The service resumes once the members have signed a confirmation of the restart.
    #[default]
    Witnessed,
    /// The service can resume only through disaster recovery.
    Recovery,
}

/// Identifies the application that the service runs (D2).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Application {
    pub name: String,
    pub version: String,
    /// Hex-encoded build digest, or empty if unknown.
    pub build_digest: String,
    /// Measurement of the first node.
    pub node_measurement: String,
}

#[derive(Debug, Clone)]
pub struct GenesisInput {
    /// Source code of the constitution, stored unchanged.
    pub constitution: String,
    /// Initial members, in any order.
    pub members: Vec<GenesisMember>,
    pub node: GenesisNode,
    /// The service configuration. A recovery threshold of 0 is replaced by the number of recovery participants, and
    /// then tracks the number of share holders.
    pub configuration: ServiceConfiguration,
    /// The service certificate, in PEM.
    pub service_certificate: String,
    /// The ID of the genesis transaction.
    pub tx_id: TxId,
    /// Arbitrary data that the operator attaches to the service.
    pub service_data: Option<Value>,
    /// Determines who must confirm a restart of the service.
    pub resume: ResumeMode,
    /// Whether unauthenticated callers can read only the information that they need to assess and verify the service.
    pub is_for_members_only: bool,
    /// Whether the service is strict (D63), which implies members-only governance and can never be changed.
    pub is_strict: bool,
    /// The origin of the service key, if the key is bound.
    pub origin: Option<AttestedOrigin>,
    pub application: Application,
}

/// Builds the write set of a service's first transaction.
///
/// # Errors
/// Returns [`GovernanceError::Genesis`] for an invalid certificate or key, a duplicate member, a recovery role without
/// an encryption key, or an unreachable recovery threshold.
pub fn genesis(input: &GenesisInput) -> Result<WriteSet> {
    let mut writes = WriteSet::default();
    put_single(&mut writes, tables::CONSTITUTION, &json!(input.constitution));
    let mut seen = BTreeSet::new();
    for (index, member) in input.members.iter().enumerate() {
        put_member(&mut writes, &mut seen, index, member)?;
    }
    put_node(&mut writes, &input.node);
    // A new service has no older node to wait for, so it starts at the level that its first node supports.
    if let Some(level) = NodeRecord::new(&input.node.info).format_level {
        put_single(&mut writes, protocol::tables::FORMAT, level);
    }
    put_single(&mut writes, tables::SERVICE_CONFIG, &json!(configuration(input)?));
    if input.configuration.recovery_threshold == 0 {
        put_single(&mut writes, THRESHOLD_FOLLOWS, &json!(true));
    }
    let info = ServiceInfo {
        cert: input.service_certificate.clone(),
        current_service_create_txid: Some(input.tx_id.to_string()),
        previous_service_identity_version: None,
        recovery_count: 0,
        service_data: input.service_data.clone().unwrap_or_default(),
        status: ServiceStatus::Opening,
    };
    put_single(&mut writes, tables::SERVICE_INFO, &json!(info));
    put_single(&mut writes, RESUME_MODE, &json!(input.resume));
    put_single(&mut writes, APPLICATION, &json!(input.application));
    if input.is_for_members_only || input.is_strict {
        let status = sorted_text(&json!({ "status": "enabled" }));
        writes.put(OPTIONS_OF_SERVICE, MEMBERS_ONLY.as_bytes().to_vec(), status);
    }
    let mut tx = Tx::new(State::default());
    tx.restore_writes(writes);
    custody::start_new_service(&mut tx, input.is_strict, &input.service_certificate)
        .map_err(|why| GovernanceError::Genesis(why.to_string()))?;
    if let Some(origin) = input.origin.as_ref().filter(|_| input.is_strict) {
        custody::record_origin(&mut tx, origin, input.node.baseline.as_ref())?;
    }
    Ok(tx.into_parts().1)
}

fn put_single(writes: &mut WriteSet, table: &str, value: &Value) {
    writes.put(table, UNIT_KEY.to_vec(), sorted_text(value));
}

fn put_member(writes: &mut WriteSet, seen: &mut BTreeSet<String>, index: usize, member: &GenesisMember) -> Result {
    let wrong = |why: String| GovernanceError::Genesis(format!("member {index}: {why}"));
    let certificate = Certificate::from_pem(&member.certificate).map_err(|why| wrong(why.to_string()))?;
    certificate.public_key().map_err(|why| wrong(why.to_string()))?;
    let id = certificate.id();
    if !seen.insert(id.clone()) {
        return Err(wrong(format!("duplicate certificate {id}")));
    }
    if let Some(key) = &member.encryption_public_key {
        crypto::wrap::check_encryption_key(key).map_err(|why| wrong(format!("recovery key: {why}")))?;
        writes.put(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, id.clone(), key.clone());
    } else if member.recovery_role.is_some_and(|role| role != RecoveryRole::NonParticipant) {
        return Err(wrong("recovery_role requires a recovery key".into()));
    }
    let mut info = Map::new();
    add_some(&mut info, "member_data", member.data.clone());
    info.extend(member.recovery_role.map(|role| ("recovery_role".to_owned(), json!(role))));
    info.insert("status".into(), json!(MemberStatus::Accepted));
    writes.put(tables::MEMBERS_INFO, id.clone(), sorted_text(&Value::Object(info)));
    writes.put(tables::MEMBERS_CERTS, id.clone(), member.certificate.clone());
    writes.put(tables::MEMBERS_ACKS, id, r#"{"state_digest":""}"#);
    Ok(())
}

fn put_node(writes: &mut WriteSet, node: &GenesisNode) {
    writes.put(tables::NODES_INFO, node.id.clone(), sorted_text(&node.info));
    writes.put(tables::NODES_ENDORSED_CERTIFICATES, node.id.clone(), node.endorsed_certificate.clone());
    for (table, key, value) in &node.join_policy {
        writes.put(table, key.clone(), value.clone());
    }
}

/// Returns the service configuration after validating its recovery threshold and resolving a threshold of 0.
fn configuration(input: &GenesisInput) -> Result<ServiceConfiguration> {
    let count = |wanted: RecoveryRole| input.members.iter().filter(|member| role(member) == wanted).count();
    let participants = count(RecoveryRole::Participant);
    let owners = count(RecoveryRole::Owner);
    if participants + owners == 0 {
        let why = "at least one member must have a recovery key, otherwise the service cannot be recovered";
        return Err(GovernanceError::Genesis(why.into()));
    }
    let most = participants.max(1) as u64;
    let mut configuration = input.configuration.clone();
    match configuration.recovery_threshold {
        0 => configuration.recovery_threshold = most,
        threshold if threshold > most => {
            return Err(GovernanceError::Genesis(format!(
                "recovery_threshold is {threshold}, but the number of members with a recovery share is {participants}"
            )));
        }
        _ => {}
    }
    Ok(configuration)
}

fn role(member: &GenesisMember) -> RecoveryRole {
    let default = match member.encryption_public_key {
        Some(_) => RecoveryRole::Participant,
        None => RecoveryRole::NonParticipant,
    };
    member.recovery_role.unwrap_or(default)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::genesis_input;

    /// Renders a write set as text for snapshot tests, replacing random values with the placeholders in `names`.
    fn render_writes(writes: &WriteSet, names: &[(&str, &str)]) -> String {
        let shown = |bytes: &[u8]| match std::str::from_utf8(bytes) {
            Ok(text) if !text.contains('\0') => text.to_owned(),
            _ => bytes.escape_ascii().to_string(),
        };
        let mut text = String::new();
        for (table, records) in writes.maps() {
            for (key, value) in records {
                let value = value.as_ref().map_or_else(|| "(removed)".into(), |value| shown(value));
                text += &format!("{table} [{}]\n    {value}\n", shown(key));
            }
        }
        for (value, name) in names {
            let escaped = json!(value).to_string();
            text = text.replace(escaped.trim_matches('"'), name).replace(value, name);
        }
        text
    }

    #[test]
    fn genesis_writes_ccf_compatible_records() {
        let (input, members) = genesis_input(1);
        let key = input.members[0].encryption_public_key.clone().unwrap();
        let node_key = input.node.info["public_key"].as_str().unwrap();
        let names = [
            (members[0].id.as_str(), "MEMBER_ID"),
            (&members[0].certificate, "MEMBER_CERTIFICATE"),
            (&key, "ENCRYPTION_KEY"),
            (&input.node.endorsed_certificate, "NODE_CERTIFICATE"),
            (node_key, "NODE_KEY"),
            (&input.service_certificate, "SERVICE_CERTIFICATE"),
        ];
        insta::assert_snapshot!(render_writes(&genesis(&input).unwrap(), &names));
    }

    #[test]
    fn d31_genesis_records_resume_mode() {
        let (mut input, _) = genesis_input(1);
        input.resume = ResumeMode::Witnessed;
        let writes = genesis(&input).unwrap();
        let value = |table: &str| writes.get(table, &UNIT_KEY).unwrap().unwrap().clone();
        assert_eq!(value(RESUME_MODE), r#""witnessed""#);
        let info = String::from_utf8(value(tables::SERVICE_INFO).to_vec()).unwrap();
        assert!(!info.contains("resume") && !info.contains("witnessed"));
    }

    #[test]
    fn d02_genesis_records_application() {
        let (input, _) = genesis_input(1);
        let writes = genesis(&input).unwrap();
        assert_eq!(
            *writes.get(APPLICATION, &UNIT_KEY).unwrap().unwrap(),
            r#"{"buildDigest":"bd","name":"cgs","nodeMeasurement":"m","version":"0.1.0"}"#
        );
    }

    #[test]
    fn contradictory_genesis_settings_are_refused() {
        let refuse = |change: &dyn Fn(&mut GenesisInput)| {
            let (mut input, _) = genesis_input(2);
            change(&mut input);
            genesis(&input).unwrap_err().to_string()
        };
        assert!(refuse(&|input| input.configuration.recovery_threshold = 2).contains("recovery_threshold is 2"));
        assert!(refuse(&|input| input.members[1].certificate = "x".into()).contains("member 1"));
        assert!(refuse(&|input| input.members[0].encryption_public_key = Some("x".into())).contains("recovery key"));
        assert!(refuse(&|input| input.members[0].encryption_public_key = None).contains("at least one member"));
        assert!(refuse(&|input| input.members[1].recovery_role = Some(RecoveryRole::Owner)).contains("recovery_role"));
        assert!(refuse(&|input| input.members[1] = input.members[0].clone()).contains("duplicate"));
        assert!(refuse(&|input| input.members.clear()).contains("at least one member"));
    }

    #[test]
    fn zero_threshold_means_all_participants() {
        let (mut input, _) = genesis_input(2);
        input.members[1].encryption_public_key = input.members[0].encryption_public_key.clone();
        input.configuration.recovery_threshold = 0;
        let writes = genesis(&input).unwrap();
        assert_eq!(*writes.get(tables::SERVICE_CONFIG, &UNIT_KEY).unwrap().unwrap(), r#"{"recovery_threshold":2}"#);
        assert_eq!(*writes.get(THRESHOLD_FOLLOWS, &UNIT_KEY).unwrap().unwrap(), "true");
    }
}
