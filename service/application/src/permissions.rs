//! Lists a caller's consents and secrets, which a member reviews after accepting a rollback (D57).
//!
//! The service compiles the list because a client would have to read every contract and document, and any member can
//! store records that a client cannot parse. Every entry is something that the caller voted for or stored, so others
//! cannot inflate the list.

use std::collections::BTreeSet;

use handler::{Caller, Input, Output, Result};
use kv::{Tx, lossy};
use protocol::{SecretId, parties_in};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use crate::{
    authorisation::{Principal, PrincipalKind, authorise},
    drafts::{self, USER_DOCUMENT},
    option_status,
    records::{ACCEPTED_CONTRACTS, DocumentRecord, RawObject, TERMS, TermsRecord},
    runtime_options, secrets, terms, unconfirmed_members,
};

/// The caller's consents and secrets.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Permissions {
    /// Whether the caller has accepted a rollback. If so, the caller's data is withheld until it confirms this list.
    awaits_confirmation: bool,
    /// The caller's active consents and stored secrets.
    value: Vec<Permission>,
}

/// A consent or a stored secret.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Permission {
    /// The contract under which the caller can withdraw the consent or delete the secret.
    contract_id: String,
    /// The kind of entry: consent to execute a contract, consent to use a user document, or a stored secret.
    #[schemars(extend("enum" = ["contract", "document", "secret"]))]
    kind: String,
    /// The contract ID, user document ID or secret name.
    name: String,
}

/// `GET /app/permissions`: lists the caller's current consents and its stored secrets. A consent whose status cannot be
/// read is included, because it is safer for a review to show too much than too little.
///
/// # Errors
/// Any error from [`authorise`].
pub fn list_permissions(tx: &mut Tx, caller: &Caller, _: &Input) -> Result<Output<Permissions>> {
    authorise(tx, caller)?;
    let me = caller.principal();
    let is_member = me.kind == PrincipalKind::Member;
    let mut permissions = document_consents(tx, &me);
    if is_member {
        permissions.extend(contract_consents(tx, &me.id));
    }
    if let Ok(owner) = secrets::owner(caller) {
        permissions.extend(stored_secrets(tx, owner));
    }
    Output::from_body(&Permissions {
        awaits_confirmation: is_member && unconfirmed_members::accepted_rollback(tx).contains(&me.id),
        value: permissions.into_iter().collect(),
    })
}

impl Permission {
    fn new(contract: &str, kind: &str, name: &str) -> Self {
        Self { contract_id: contract.to_owned(), kind: kind.to_owned(), name: name.to_owned() }
    }
}

fn contract_consents(tx: &mut Tx, member: &str) -> BTreeSet<Permission> {
    let mut permissions = BTreeSet::new();
    for contract in drafts::ids(tx, ACCEPTED_CONTRACTS) {
        // Read only the parties from the contract's terms, without validating the rest. A contract whose consent status
        // cannot be read is listed, and that must not include contracts between other members.
        let record = TERMS.get(tx, &contract).ok().flatten();
        let parties = record.as_ref().and_then(|record| parties_in(TermsRecord::new(record).terms?));
        let is_party = parties.is_none_or(|parties| parties.iter().any(|party| party == member));
        if is_party && option_status::member_consents(tx, &contract, member).unwrap_or(true) {
            permissions.insert(Permission::new(&contract, "contract", &contract));
        }
    }
    permissions
}

fn document_consents(tx: &mut Tx, me: &Principal) -> BTreeSet<Permission> {
    let mut permissions = BTreeSet::new();
    for (id, record) in tx.entries(USER_DOCUMENT.accepted.name) {
        // Skip a document whose record is not a JSON object. It has no approvers, and no clean room can use it.
        let Ok(record) = RawObject::read(USER_DOCUMENT.accepted.name, &record) else {
            continue;
        };
        let id = lossy(&id);
        let accepted = json!({ "contractId": record.get("contractId"), "approvers": record.get("approvers") });
        if runtime_options::approver_consents(tx, &id, &accepted, me) {
            let contract = DocumentRecord::new(&accepted).contract_id.unwrap_or_default();
            permissions.insert(Permission::new(contract, "document", &id));
        }
    }
    permissions
}

/// Lists the secrets stored by `owner`, including secrets for contracts that do not exist yet (D26). A replaced
/// contract's secrets are listed under its successor, whose clean rooms receive them.
fn stored_secrets(tx: &mut Tx, owner: &str) -> BTreeSet<Permission> {
    let prefix = SecretId::prefix(owner);
    let mut permissions = BTreeSet::new();
    for contract in secrets::contracts(tx) {
        for id in secrets::ids(tx, &contract) {
            if let Some(name) = id.strip_prefix(&prefix) {
                let latest = terms::latest(tx, &contract).unwrap_or_else(|_| contract.clone());
                permissions.insert(Permission::new(&latest, "secret", name));
            }
        }
    }
    permissions
}

#[cfg(test)]
mod tests {
    use protocol::JsonFields;
    use protocol::tables::ACCEPTED_ROLLBACKS;
    use serde_json::Value;

    use super::*;
    use crate::{
        terms::CONTRACT_TERMS,
        testing::{body, commit, input, member, world},
    };

    fn response(tx: Tx) -> Value {
        body(&list_permissions(&mut commit(tx), &member("active"), &input("", "", "", b"")).unwrap())
    }

    fn listed(tx: Tx) -> Vec<String> {
        let line = |item: &Value| ["contractId", "kind", "name"].map(|field| item.text(field).unwrap()).join(" ");
        response(tx).list("value").iter().map(line).collect()
    }

    fn accept_contract(tx: &mut Tx, id: &str, terms: &Value) {
        tx.put(ACCEPTED_CONTRACTS, id.to_owned(), r#"{"data":1}"#);
        tx.put(CONTRACT_TERMS, id.to_owned(), terms.to_string());
    }

    fn accept_document(tx: &mut Tx, id: &str, contract: &str, approver: &str) {
        let approvers = json!([{ "approverId": approver, "approverIdType": "member" }]);
        let record = json!({ "contractId": contract, "data": 1, "approvers": approvers });
        tx.put(USER_DOCUMENT.accepted.name, id.to_owned(), record.to_string());
    }

    #[test]
    fn d57_consents_and_secrets_with_unusual_ids_are_listed() {
        let mut tx = world();
        accept_contract(&mut tx, ".hid", &json!({}));
        accept_document(&mut tx, "d=1", ".hid", "active");
        tx.put(&secrets::table("no%20draft").name, "active_k=1", "{}");
        let expected = [".hid contract .hid", ".hid document d=1", "no%20draft secret k=1"];
        assert_eq!(listed(tx), expected);
    }

    #[test]
    fn d57_other_members_records_neither_break_nor_extend_list() {
        let mut tx = world();
        accept_contract(&mut tx, "mine", &json!({}));
        let unknown_terms = json!({ "terms": { "parties": ["other"], "unknown": 1 } });
        accept_contract(&mut tx, "theirs", &unknown_terms);
        accept_document(&mut tx, "of-other", "theirs", "other");
        tx.put(USER_DOCUMENT.accepted.name, "damaged", "[");
        tx.put(USER_DOCUMENT.drafts.name, "draft", "[");
        tx.put(&secrets::table("mine").name, "other_key", "{}");
        assert_eq!(listed(tx), ["mine contract mine"]);
    }

    #[test]
    fn d57_consents_with_an_unreadable_status_are_listed() {
        let mut tx = world();
        accept_contract(&mut tx, "c", &json!({ "terms": { "unknown": 1 } }));
        accept_document(&mut tx, "d", "c", "active");
        tx.put(protocol::tables::DOCUMENT_CONSENT, "d_execution", "[");
        assert_eq!(listed(tx), ["c contract c", "c document d"]);
    }

    #[test]
    fn d57_withdrawn_consents_are_omitted_and_secrets_move_to_the_successor() {
        let mut tx = world();
        accept_contract(&mut tx, "old", &json!({ "replacedBy": "new" }));
        accept_contract(&mut tx, "new", &json!({ "terms": { "replaces": "old" } }));
        accept_document(&mut tx, "d", "new", "active");
        tx.put(&secrets::table("old").name, "active_key", "{}");
        option_status::set_execution_consent(&mut tx, "old", member("active").principal(), false).unwrap();
        let mut request = input("documentId", "d", "", b"");
        request.params.push(("option", "execution".into()));
        runtime_options::disable_document(&mut tx, &member("active"), &request).unwrap();
        assert_eq!(listed(tx), ["new secret key"]);
    }

    #[test]
    fn d57_awaits_confirmation_reflects_only_callers_own_rollback() {
        for (held, expected) in [("active", true), ("accepted", false)] {
            let mut tx = world();
            tx.put(ACCEPTED_ROLLBACKS, held, "{}");
            assert_eq!(response(tx), json!({ "awaitsConfirmation": expected, "value": [] }));
        }
    }
}
