//! Builds the actions of the built-in constitution, so that the names of their arguments are written once. Each
//! constructor has the name of its action in `constitution/actions.js`, which documents the arguments.

use serde_json::{Value, json};
use time::{OffsetDateTime, macros::format_description};

use super::Action;
use crate::without_nulls;

/// The only account type in the default constitution. It has no effect on users.
const ACCOUNT_TYPE: &str = "microsoft";

/// The validity period of a certificate that the service issues.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Validity {
    /// The start, as Unix time in seconds.
    from: i64,
    /// `None` for the service's maximum.
    days: Option<u32>,
}

impl Validity {
    /// Creates a period that starts at the Unix time `from`.
    pub fn new(from: i64, days: Option<u32>) -> Self {
        Self { from, days }
    }

    /// Creates a period that starts five minutes before `now`, so that machines whose clocks are behind accept it.
    pub fn starting_now(now: i64, days: Option<u32>) -> Self {
        Self::new(now - 300, days)
    }

    fn action(self, name: &str, node_id: Option<&str>) -> Action {
        // CCF expects the X.509 UTCTime format.
        let format = format_description!("[year repr:last_two][month][day][hour][minute][second]Z");
        let from = OffsetDateTime::from_unix_timestamp(self.from).ok().and_then(|from| from.format(format).ok());
        Action::without_nulls(
            name,
            json!({ "valid_from": from, "validity_period_days": self.days, "node_id": node_id }),
        )
    }
}

/// The arguments of `set_jwt_issuer`.
#[derive(Debug, Clone, Copy, Default)]
pub struct IssuerTrust<'a> {
    pub issuer: &'a str,
    pub auto_refresh: bool,
    pub ca_bundle: Option<&'a str>,
    pub keys: Option<&'a Value>,
    pub any_audience: bool,
}

impl Action {
    pub fn add_snp_measurement(measurement: &str) -> Self {
        Self::new("add_snp_measurement", json!({ "measurement": measurement }))
    }

    pub fn remove_snp_measurement(measurement: &str) -> Self {
        Self::new("remove_snp_measurement", json!({ "measurement": measurement }))
    }

    pub fn remove_snp_host_data(host_data: &str) -> Self {
        Self::new("remove_snp_host_data", json!({ "host_data": host_data }))
    }

    pub fn remove_node(node_id: &str) -> Self {
        Self::new("remove_node", json!({ "node_id": node_id }))
    }

    pub fn set_node_data(node_id: &str, node_data: &Value) -> Self {
        Self::new("set_node_data", json!({ "node_id": node_id, "node_data": node_data }))
    }

    pub fn set_constitution(constitution: &str) -> Self {
        Self::new("set_constitution", json!({ "constitution": constitution }))
    }

    pub fn set_recovery_threshold(recovery_threshold: u64) -> Self {
        Self::new("set_recovery_threshold", json!({ "recovery_threshold": recovery_threshold }))
    }

    pub fn set_member_data(member_id: &str, member_data: &Value) -> Self {
        Self::new("set_member_data", json!({ "member_id": member_id, "member_data": member_data }))
    }

    pub fn remove_user(user_id: &str) -> Self {
        Self::new("remove_user", json!({ "user_id": user_id }))
    }

    pub fn set_user_data(user_id: &str, user_data: &Value) -> Self {
        Self::new("set_user_data", json!({ "user_id": user_id, "user_data": user_data }))
    }

    pub fn remove_user_identity(id: &str) -> Self {
        Self::new("remove_user_identity", json!({ "id": id }))
    }

    pub fn remove_user_invitation_by_jwt_claims(invitation_id: &str) -> Self {
        Self::new("remove_user_invitation_by_jwt_claims", json!({ "invitationId": invitation_id }))
    }

    pub fn set_ca_cert_bundle(name: &str, cert_bundle: &str) -> Self {
        Self::new("set_ca_cert_bundle", json!({ "name": name, "cert_bundle": cert_bundle }))
    }

    pub fn remove_ca_cert_bundle(name: &str) -> Self {
        Self::new("remove_ca_cert_bundle", json!({ "name": name }))
    }

    pub fn set_jwt_public_signing_keys(issuer: &str, jwks: &Value) -> Self {
        Self::new("set_jwt_public_signing_keys", json!({ "issuer": issuer, "jwks": jwks }))
    }

    pub fn set_jwt_issuer_audiences(issuer: &str, audiences: &[String]) -> Self {
        Self::new("set_jwt_issuer_audiences", json!({ "issuer": issuer, "audiences": audiences }))
    }

    pub fn remove_jwt_issuer(issuer: &str) -> Self {
        Self::new("remove_jwt_issuer", json!({ "issuer": issuer }))
    }

    pub fn set_contract(contract_id: &str, contract: &Value) -> Self {
        Self::new("set_contract", json!({ "contractId": contract_id, "contract": contract }))
    }

    pub fn set_member_document(document_id: &str, document: &Value) -> Self {
        Self::new("set_member_document", json!({ "documentId": document_id, "document": document }))
    }

    pub fn keep_clean_room_policy(contract_id: &str) -> Self {
        Self::new("keep_clean_room_policy", json!({ "contractId": contract_id }))
    }

    pub fn hold_software(contract_id: &str) -> Self {
        Self::new("hold_software", json!({ "contractId": contract_id }))
    }

    pub fn admit_software(contract_id: &str) -> Self {
        Self::new("admit_software", json!({ "contractId": contract_id }))
    }

    pub fn enable_ca(contract_id: &str) -> Self {
        Self::new("enable_ca", json!({ "contractId": contract_id }))
    }

    pub fn enable_signing(kid: &str) -> Self {
        Self::new("enable_signing", json!({ "kid": kid }))
    }

    pub fn enable_oidc_issuer(kid: &str) -> Self {
        Self::new("enable_oidc_issuer", json!({ "kid": kid }))
    }

    pub fn set_oidc_issuer_url(issuer_url: &str) -> Self {
        Self::new("set_oidc_issuer_url", json!({ "issuer_url": issuer_url }))
    }

    pub fn add_snp_host_data(host_data: &str) -> Self {
        Self::new("add_snp_host_data", json!({ "host_data": host_data, "security_policy": "" }))
    }

    pub fn transition_service_to_open(previous: Option<&str>, next: &str) -> Self {
        let identities = json!({ "previous_service_identity": previous, "next_service_identity": next });
        Self::without_nulls("transition_service_to_open", identities)
    }

    pub fn transition_node_to_trusted(node_id: &str, validity: Validity) -> Self {
        validity.action("transition_node_to_trusted", Some(node_id))
    }

    pub fn set_service_certificate_validity(validity: Validity) -> Self {
        validity.action("set_service_certificate_validity", None)
    }

    pub fn set_all_nodes_certificate_validity(validity: Validity) -> Self {
        validity.action("set_all_nodes_certificate_validity", None)
    }

    pub fn set_node_certificate_validity(node_id: &str, validity: Validity) -> Self {
        validity.action("set_node_certificate_validity", Some(node_id))
    }

    pub fn trigger_ledger_rekey() -> Self {
        Self { name: "trigger_ledger_rekey".into(), args: None }
    }

    pub fn trigger_recovery_shares_refresh() -> Self {
        Self { name: "trigger_recovery_shares_refresh".into(), args: None }
    }

    pub fn set_cgs_runtime_options(option: &str, is_enabled: bool) -> Self {
        let status = if is_enabled { "enabled" } else { "disabled" };
        Self::new("set_cgs_runtime_options", json!({ "option": option, "status": status }))
    }

    /// The constitution has one action for each option and direction.
    pub fn set_contract_runtime_options(contract_id: &str, option: &str, is_enabled: bool) -> Self {
        let verb = if is_enabled { "enable" } else { "disable" };
        Self::new(&format!("set_contract_runtime_options_{verb}_{option}"), json!({ "contractId": contract_id }))
    }

    pub fn set_member(certificate: &str, data: &Value, share_key: Option<&str>, role: Option<&str>) -> Self {
        let member =
            json!({ "cert": certificate, "member_data": data, "encryption_pub_key": share_key, "recovery_role": role });
        Self::without_nulls("set_member", member)
    }

    pub fn remove_member(member_id: &str, recovery_keys: Option<&[Value]>) -> Self {
        Self::without_nulls("remove_member", json!({ "member_id": member_id, "recovery_keys": recovery_keys }))
    }

    pub fn set_user(certificate: &str, data: Option<&Value>) -> Self {
        Self::without_nulls("set_user", json!({ "cert": certificate, "user_data": data }))
    }

    pub fn set_user_identity(id: &str, tenant: &str, name: Option<&str>, invitation: Option<&str>) -> Self {
        let data = without_nulls(json!({ "tenantId": tenant, "identifier": name }));
        let identity = json!({ "accountType": ACCOUNT_TYPE, "invitationId": invitation, "id": id, "data": data });
        Self::without_nulls("set_user_identity", identity)
    }

    pub fn set_user_invitation_by_jwt_claims(id: &str, claims: &Value) -> Self {
        let invitation = json!({ "invitationId": id, "type": "add", "accountType": ACCOUNT_TYPE, "claims": claims });
        Self::new("set_user_invitation_by_jwt_claims", invitation)
    }

    pub fn set_jwt_issuer(trust: IssuerTrust<'_>) -> Self {
        let issuer = json!({
            "issuer": trust.issuer,
            "auto_refresh": trust.auto_refresh.then_some(true),
            "ca_cert_bundle_name": trust.ca_bundle,
            "jwks": trust.keys,
            "any_audience": trust.any_audience.then_some(true),
        });
        Self::without_nulls("set_jwt_issuer", issuer)
    }

    pub fn set_deployment_spec(contract_id: &str, data: &Value) -> Self {
        Self::new("set_deployment_spec", json!({ "contractId": contract_id, "spec": { "data": data } }))
    }

    pub fn set_deployment_info(contract_id: &str, data: &Value) -> Self {
        Self::new("set_deployment_info", json!({ "contractId": contract_id, "info": { "data": data } }))
    }

    fn without_nulls(name: &str, args: Value) -> Self {
        Self::new(name, without_nulls(args))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_constructor_names_an_action_of_the_constitution() {
        let source = include_str!("constructors.rs").split("#[cfg(test)]").next().unwrap();
        let constructors = source.split("impl Action {").nth(1).unwrap().split("pub fn ").skip(1);
        for (name, body) in constructors.map(|constructor| constructor.split_once('(').unwrap()) {
            assert!(body.contains(&format!("\"{name}")), "{name} builds another action");
            assert!(crate::shipped_actions().keys().any(|action| action.starts_with(name)), "{name}");
        }
    }

    #[test]
    fn validity_has_the_format_of_ccf_and_omits_what_is_not_given() {
        let action = Action::transition_node_to_trusted("n", Validity::starting_now(1_800_000_300, None));
        assert_eq!(action.args, Some(json!({ "valid_from": "270115080000Z", "node_id": "n" })));
    }
}
