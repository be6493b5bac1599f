//! Decides whether two actions are equivalent. They need not be byte-identical, because another member may build them
//! from its own copy of the consortium file, with different tools.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::Action;
use crypto::{Certificate, KeyParts, certificates_from_pem};
use protocol::{JsonFields as _, terms::TermsDocument};
use serde_json::{Map, Value, json};

use crate::{TextKind, agreement::purpose::join};

/// Fields that the service adds to a stored draft, which are ignored in comparisons.
const DRAFT_METADATA_FIELDS: [&str; 5] = ["id", "state", "version", "proposalId", "finalVotes"];
/// The arguments that identify the item on which an action operates.
const SUBJECTS: [&str; 6] = ["contractId", "documentId", "issuer", "name", "cert", "member_id"];
/// The JSON Web Key fields that the service stores in addition to the key material.
const STORED_JWK_FIELDS: [&str; 2] = ["kid", "issuer"];
pub(super) const SET_POLICY: &str = "set_clean_room_policy";
/// The arguments of a policy change that takes effect immediately.
const IMMEDIATE_POLICY_ARGS: [&str; 4] = ["contractId", "type", "policyType", "claims"];

/// Returns a comparison key that is equal for two actions if and only if they are equivalent.
pub(super) fn key(action: &Action) -> String {
    canonical_json(&json!([action.name, arguments(action)]))
}

/// Returns an action's arguments in canonical form.
pub(super) fn arguments(action: &Action) -> Value {
    let mut args = action.args.clone().unwrap_or_default();
    match action.name.as_str() {
        "set_contract" => update_field(&mut args, "contract", normalise_contract),
        "set_member_document" => update_field(&mut args, "document", normalise_draft),
        SET_POLICY => {
            update_field(&mut args, "claims", |values| *values = claims(values));
            if let Some(args) = args.as_object_mut() {
                let unnamed = attestation::EvidenceKind::of_unnamed().name;
                args.entry("policyType").or_insert_with(|| unnamed.into());
            }
        }
        "set_jwt_issuer" => update_field(&mut args, "jwks", normalise_key_set),
        "set_ca_cert_bundle" => update_field(&mut args, "cert_bundle", |bundle| *bundle = certificates(bundle)),
        "set_member" => update_field(&mut args, "cert", |certificate| *certificate = certificates(certificate)),
        "set_jwt_issuer_audiences" | "extend_contract" => args = sort_arrays(args),
        _ => {}
    }
    args
}

/// Returns a proposal's effective actions, indexed by [`key`]. Two proposals have the same effect if they have the same
/// keys.
///
/// The order of policy actions matters, because a replacement discards the actions before it, so each contract's policy
/// actions are merged into one. They are left unmerged if any of them removes claims or is scheduled for a later date.
pub(super) fn effect(actions: &[Action]) -> BTreeMap<String, Action> {
    let mut policies: BTreeMap<&str, Vec<&Action>> = BTreeMap::new();
    let mut decisions = Vec::new();
    for action in actions.iter().filter(|action| action.name != "assert_service_identity") {
        let contract = action.args.as_ref().and_then(|args| args.text("contractId"));
        match contract.filter(|_| action.name == SET_POLICY) {
            Some(contract) => policies.entry(contract).or_default().push(action),
            None => decisions.push(action.clone()),
        }
    }
    for (contract, parts) in policies {
        match merged_policy(contract, &parts) {
            Some(merged) => decisions.push(merged),
            None => decisions.extend(parts.into_iter().cloned()),
        }
    }
    decisions.into_iter().map(|action| (key(&action), action)).collect()
}

/// Returns the keys of [`effect`].
pub(super) fn keys(actions: &[Action]) -> BTreeSet<String> {
    effect(actions).into_keys().collect()
}

/// Merges the additions and immediate replacements for one contract's policy into a single action.
///
/// The result is only for comparison. It omits the evidence kind, because each claim belongs to exactly one kind.
fn merged_policy(contract: &str, parts: &[&Action]) -> Option<Action> {
    let mut claims = Map::new();
    let mut merged_operation = "add";
    for part in parts {
        let args = part.args.as_ref()?;
        let operation = args.text("type").filter(|operation| ["add", "replace"].contains(operation))?;
        if !args.as_object()?.keys().all(|name| IMMEDIATE_POLICY_ARGS.contains(&name.as_str())) {
            return None;
        }
        if operation == "replace" {
            merged_operation = operation;
        }
        deployment::change_policy(&mut claims, operation, args.get("claims")?.as_object()?);
    }
    let args = json!({ "contractId": contract, "type": merged_operation, "claims": claims });
    Some(Action::new(SET_POLICY, args))
}

/// Returns whether two actions set the same item, possibly to different values.
pub(super) fn has_same_target(one: &Action, other: &Action) -> bool {
    let subject = |action: &Action| {
        let args = arguments(action);
        SUBJECTS.iter().find_map(|name| args.get(name).cloned())
    };
    one.name == other.name && subject(one) == subject(other)
}

/// Serialises JSON canonically, with sorted object keys and with numbers formatted as the service formats them.
pub(super) fn canonical_json(value: &Value) -> String {
    let mut value = value.clone();
    value.sort_all_objects();
    handler::to_js_text(&value)
}

/// Normalises a contract or document text to Unix line endings and a final newline, since editors and other tools may
/// change both.
pub(super) fn data(value: &Value) -> Value {
    let Value::String(text) = value else {
        return value.clone();
    };
    let mut text = text.replace("\r\n", "\n");
    if !text.ends_with('\n') {
        text.push('\n');
    }
    text.into()
}

/// Returns contract terms in canonical form, with lists sorted and unset fields omitted.
pub(super) fn terms(terms: &Value) -> Value {
    let known = TermsDocument::read(terms);
    sort_arrays(known.map_or_else(|| terms.clone(), |document| document.normalize().into()))
}

/// Returns a policy's claims in canonical form, with each claim's values as a sorted list. A single value becomes a
/// one-element list.
pub(super) fn claims(claims: &Value) -> Value {
    let mut claims = claims.clone();
    for values in claims.as_object_mut().into_iter().flat_map(|claims| claims.values_mut()) {
        if !values.is_array() {
            *values = json!([values.take()]);
        }
    }
    sort_arrays(claims)
}

/// Returns the sorted IDs of the certificates in a PEM bundle. A value without certificates is returned unchanged.
pub(super) fn certificates(bundle: &Value) -> Value {
    let found = certificates_from_pem(bundle.as_str().unwrap_or_default()).unwrap_or_default();
    if found.is_empty() {
        return bundle.clone();
    }
    json!(found.iter().map(Certificate::id).collect::<BTreeSet<_>>())
}

/// Returns a JSON Web Key's public key as a hex SubjectPublicKeyInfo, or `None` if its fields are inconsistent.
pub(super) fn public_key(key: &Value) -> Option<String> {
    let parts = KeyParts::from_jwk(key).ok().and_then(|parts| parts.to_spki_der().ok());
    let parts = parts.map(hex::encode);
    // An RSA key may be wrapped in a freshly generated `x5c` certificate, which differs every time, so compare the key
    // inside it.
    let carried = match key.get("x5c").and_then(Value::as_array).map(Vec::as_slice) {
        None => return parts,
        Some([carrier]) => key_in_certificate(carrier)?,
        Some(_) => return None,
    };
    parts.is_none_or(|key| key == carried).then_some(carried)
}

fn key_in_certificate(carrier: &Value) -> Option<String> {
    let certificate = Certificate::from_der(&STANDARD.decode(carrier.as_str()?).ok()?).ok()?;
    Some(hex::encode(certificate.spki_der()))
}

/// Returns a JSON Web Key Set in canonical form, with only the fields that the service stores.
pub(super) fn key_set(set: &Value) -> Value {
    let mut set = set.clone();
    normalise_key_set(&mut set);
    set
}

fn normalise_key_set(set: &mut Value) {
    for key in set.get_mut("keys").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(public) = public_key(key)
            && let Some(members) = key.as_object_mut()
        {
            members.retain(|name, _| STORED_JWK_FIELDS.contains(&name.as_str()));
            members.insert("key".into(), public.into());
        }
    }
    *set = sort_arrays(set.take());
}

fn normalise_draft(draft: &mut Value) {
    update_field(draft, "data", |text| *text = data(text));
    update_field(draft, "terms", |all| *all = terms(all));
    if let Some(members) = draft.as_object_mut() {
        let is_empty = |name: &str, value: &Value| name == "terms" && (value.is_null() || *value == json!({}));
        members.retain(|name, value| !DRAFT_METADATA_FIELDS.contains(&name.as_str()) && !is_empty(name, value));
    }
}

/// Like [`normalise_draft`], for a text that can be followed by its purpose.
fn normalise_contract(draft: &mut Value) {
    let mut purpose = None;
    update_field(draft, "data", |text| purpose = TextKind::Contract.take_purpose(text));
    normalise_draft(draft);
    update_field(draft, "data", |text| *text = join(text, purpose));
}

/// Recursively sorts every array in a JSON value.
fn sort_arrays(mut value: Value) -> Value {
    match &mut value {
        Value::Array(items) => {
            items.iter_mut().for_each(|item| *item = sort_arrays(item.take()));
            items.sort_by_cached_key(canonical_json);
        }
        Value::Object(members) => members.values_mut().for_each(|member| *member = sort_arrays(member.take())),
        _ => {}
    }
    value
}

fn update_field(value: &mut Value, name: &str, change: impl FnOnce(&mut Value)) {
    if let Some(value) = value.get_mut(name).filter(|value| !value.is_null()) {
        change(value);
    }
}
