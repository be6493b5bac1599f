//! Whether two actions ask for the same. Another member makes them from its own copy of the text, with other tools.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::Action;
use crypto::{Certificate, KeyParts, certificates_from_pem};
use protocol::{JsonFields as _, terms::TermsDocument};
use serde_json::{Map, Value, json};

/// Fields that the service adds to the text of a draft.
const OF_DRAFT: [&str; 5] = ["id", "state", "version", "proposalId", "finalVotes"];
/// Arguments that name the subject of an action.
const SUBJECTS: [&str; 6] = ["contractId", "documentId", "issuer", "name", "cert", "member_id"];
/// Members of a JSON Web Key that services keep, beside the key itself.
const OF_KEY: [&str; 2] = ["kid", "issuer"];
/// Name of the action that changes a policy.
const SET_POLICY: &str = "set_clean_room_policy";
/// Arguments of a policy change that takes effect immediately.
const OF_POLICY: [&str; 4] = ["contractId", "type", "policyType", "claims"];

/// Returns a text that is the same for actions that ask for the same, and for no others.
pub(super) fn key(action: &Action) -> String {
    text(&json!([action.name, arguments(action)]))
}

/// Returns the arguments of an action in one form.
pub(super) fn arguments(action: &Action) -> Value {
    let mut args = action.args.clone().unwrap_or_default();
    match action.name.as_str() {
        "set_contract" => change(&mut args, "contract", draft),
        "set_member_document" => change(&mut args, "document", draft),
        SET_POLICY => {
            change(&mut args, "claims", |values| *values = claims(values));
            if let Some(args) = args.as_object_mut() {
                let unnamed = attestation::EvidenceKind::of_unnamed().name;
                args.entry("policyType").or_insert_with(|| unnamed.into());
            }
        }
        "set_jwt_issuer" => change(&mut args, "jwks", key_set),
        "set_ca_cert_bundle" => change(&mut args, "cert_bundle", |bundle| *bundle = certificates(bundle)),
        "set_member" => change(&mut args, "cert", |certificate| {
            *certificate = certificates(certificate)
        }),
        "set_jwt_issuer_audiences" | "extend_contract" => args = in_order(args),
        _ => {}
    }
    args
}

/// Returns the decisions of a proposal, by their [`key`]s. Two proposals have the same effect if these keys are the same.
///
/// The order of policy actions matters, because a replacement discards the actions before it. So all policy actions of a
/// contract are merged into one. If any of them removes claims or has a date, they are left as they are.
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

/// Merges additions and immediate replacements of one policy. The result is for comparison only: it has no evidence kind,
/// because each claim belongs to exactly one kind.
fn merged_policy(contract: &str, parts: &[&Action]) -> Option<Action> {
    let mut claims = Map::new();
    let mut merged_operation = "add";
    for part in parts {
        let args = part.args.as_ref()?;
        let operation = args
            .text("type")
            .filter(|operation| ["add", "replace"].contains(operation))?;
        if !args.as_object()?.keys().all(|name| OF_POLICY.contains(&name.as_str())) {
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

/// Returns whether two actions set the same thing, perhaps to different values.
pub(super) fn is_about_same(one: &Action, other: &Action) -> bool {
    let subject = |action: &Action| {
        let args = arguments(action);
        SUBJECTS.iter().find_map(|name| args.get(name).cloned())
    };
    one.name == other.name && subject(one) == subject(other)
}

/// Returns JSON with sorted members, and with numbers as the service writes them.
pub(super) fn text(value: &Value) -> String {
    let mut value = value.clone();
    value.sort_all_objects();
    handler::to_js_text(&value)
}

/// Returns the text of a contract or document with the line ends of Unix, since programs change them.
pub(super) fn data(value: &Value) -> Value {
    match value {
        Value::String(text) => text.replace("\r\n", "\n").into(),
        other => other.clone(),
    }
}

/// Returns terms in one form: all their lists are sets, and what is not given is left out.
pub(super) fn terms(terms: &Value) -> Value {
    let known = TermsDocument::read(terms);
    in_order(known.map_or_else(|| terms.clone(), |document| document.normalize().into()))
}

/// Returns the claims of a policy with sorted lists of values. One value is a list of one.
pub(super) fn claims(claims: &Value) -> Value {
    let mut claims = claims.clone();
    for values in claims
        .as_object_mut()
        .into_iter()
        .flat_map(|claims| claims.values_mut())
    {
        if !values.is_array() {
            *values = json!([values.take()]);
        }
    }
    in_order(claims)
}

/// Returns the ids of the certificates in a bundle. A text without any stays as it is.
pub(super) fn certificates(bundle: &Value) -> Value {
    let found = certificates_from_pem(bundle.as_str().unwrap_or_default()).unwrap_or_default();
    if found.is_empty() {
        return bundle.clone();
    }
    json!(found.iter().map(Certificate::id).collect::<BTreeSet<_>>())
}

/// Returns the public key of a JSON Web Key, as SubjectPublicKeyInfo in hex; `None` if its members contradict each other.
pub(super) fn public_key(key: &Value) -> Option<String> {
    let parts = KeyParts::from_jwk(key).ok().and_then(|parts| parts.to_spki_der().ok());
    let parts = parts.map(hex::encode);
    // A certificate is made to carry an RSA key, another one each time.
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

fn key_set(set: &mut Value) {
    for key in set.get_mut("keys").and_then(Value::as_array_mut).into_iter().flatten() {
        if let Some(public) = public_key(key)
            && let Some(members) = key.as_object_mut()
        {
            members.retain(|name, _| OF_KEY.contains(&name.as_str()));
            members.insert("key".into(), public.into());
        }
    }
    *set = in_order(set.take());
}

fn draft(draft: &mut Value) {
    change(draft, "data", |text| *text = data(text));
    change(draft, "terms", |all| *all = terms(all));
    if let Some(members) = draft.as_object_mut() {
        let is_empty = |name: &str, value: &Value| name == "terms" && (value.is_null() || *value == json!({}));
        members.retain(|name, value| !OF_DRAFT.contains(&name.as_str()) && !is_empty(name, value));
    }
}

/// Sorts all lists.
fn in_order(mut value: Value) -> Value {
    match &mut value {
        Value::Array(items) => {
            items.iter_mut().for_each(|item| *item = in_order(item.take()));
            items.sort_by_cached_key(text);
        }
        Value::Object(members) => members
            .values_mut()
            .for_each(|member| *member = in_order(member.take())),
        _ => {}
    }
    value
}

fn change(value: &mut Value, name: &str, change: impl FnOnce(&mut Value)) {
    if let Some(value) = value.get_mut(name).filter(|value| !value.is_null()) {
        change(value);
    }
}
