use crypto::{Curve, SigningKey};

use super::*;
use crate::{
    drafts::USER_DOCUMENT,
    option_status::require_consent,
    runtime_options::{disable_contract, disable_document, enable_contract, enable_document},
    terms::CONTRACT_TERMS,
    testing::{
        NOW,
        deposits::{DepositWorld, request},
        member, refused, stored_record,
    },
};

fn payload(world: &DepositWorld, action: &str) -> Value {
    world.payload(&json!({ "kind": "execution" }), &json!({ "kind": action }))
}

fn signed(world: &DepositWorld, payload: &Value) -> Value {
    json!({ "request": world.sign(payload) })
}

fn enable(world: &mut DepositWorld, body: &Value) -> Result<Vec<String>> {
    world.run(|tx| enable_contract(tx, &member("active"), &request("c", "", body)))
}

fn disable(world: &mut DepositWorld, body: &Value) -> Result<Vec<String>> {
    world.run(|tx| disable_contract(tx, &member("active"), &request("c", "", body)))
}

fn is_enabled(world: &mut DepositWorld) -> bool {
    require_consent(&mut world.tx, "c", NOW).is_ok()
}

fn is_signed(written: Result<Vec<String>>) -> bool {
    written.unwrap().contains(&SIGNED_CONSENT.to_owned())
}

fn recorded(world: &mut DepositWorld) -> Value {
    let record = stored_record(&mut world.tx, SIGNED_CONSENT, b"active").unwrap().unwrap();
    json!(recorded_message(&mut world.tx, "active", &record).unwrap())
}

/// Returns variants of a request for `action` that the service must not take as signed.
fn forgeries(world: &mut DepositWorld, action: &str) -> Vec<Value> {
    let genuine = payload(world, action);
    let changes = [
        ("serviceKey", json!("00")),
        ("contractId", json!("other")),
        ("item", json!({ "kind": "sealedText" })),
        ("action", json!({ "kind": "delete" })),
        ("readAt", json!("soon")),
        ("more", json!(1)),
    ];
    let altered = changes.map(|(field, value)| {
        let mut payload = genuine.clone();
        payload[field] = value;
        signed(world, &payload)
    });
    let key = std::mem::replace(&mut world.key, SigningKey::generate(Curve::P256).unwrap());
    let other_key = signed(world, &genuine);
    world.key = key;
    altered.into_iter().chain([other_key, json!({ "request": "AAAA" })]).collect()
}

#[test]
fn signed_consent_is_published_with_its_change() {
    let mut world = DepositWorld::new();
    let withdrawal = payload(&world, "disable");
    let body = signed(&world, &withdrawal);
    assert!(is_signed(disable(&mut world, &body)));
    assert_eq!((is_enabled(&mut world), recorded(&mut world)), (false, withdrawal));
    let consent = payload(&world, "enable");
    let body = signed(&world, &consent);
    assert!(is_signed(enable(&mut world, &body)));
    assert_eq!((is_enabled(&mut world), recorded(&mut world)), (true, consent));
    assert!(!is_signed(disable(&mut world, &Value::Null)));
    assert!(!is_signed(enable(&mut world, &json!({}))));
    assert!(is_enabled(&mut world));
}

#[test]
fn signature_is_ignored_below_level_3() {
    let mut world = DepositWorld::before_upgrade();
    let body = signed(&world, &payload(&world, "enable"));
    assert_eq!(enable(&mut world, &body).unwrap(), enable(&mut world, &Value::Null).unwrap());
}

#[test]
fn consent_with_a_wrong_signature_is_refused() {
    let mut world = DepositWorld::new();
    for body in forgeries(&mut world, "enable") {
        assert_eq!(refused(enable(&mut world, &body)), (400, "ConsentInvalid"));
    }
}

#[test]
fn withdrawal_with_an_unusable_signature_takes_effect_unsigned() {
    let mut world = DepositWorld::new();
    let used = signed(&world, &payload(&world, "disable"));
    disable(&mut world, &used).unwrap();
    for body in forgeries(&mut world, "disable").into_iter().chain([used, json!({ "request": 1 })]) {
        enable(&mut world, &Value::Null).unwrap();
        assert!(!is_signed(disable(&mut world, &body)));
        assert!(!is_enabled(&mut world));
    }
}

#[test]
fn consent_can_be_retried_but_not_replayed_after_a_withdrawal() {
    for (read_at, refusal) in [("2.1", (412, "PreconditionFailed")), ("9.9", (409, "ConsentReplayed"))] {
        let mut world = DepositWorld::new();
        let mut consent = payload(&world, "enable");
        consent["readAt"] = read_at.into();
        let body = signed(&world, &consent);
        enable(&mut world, &body).unwrap();
        assert!(enable(&mut world, &body).unwrap().is_empty());
        disable(&mut world, &Value::Null).unwrap();
        // A second signature over the same payload is the same message.
        let body = signed(&world, &consent);
        assert_eq!(refused(enable(&mut world, &body)), refusal);
        assert!(!is_enabled(&mut world));
    }
}

#[test]
fn document_consent_is_signed_for_one_document_and_option() {
    let mut world = DepositWorld::new();
    let document = json!({ "contractId": "c", "approvers": [{ "approverId": "active", "approverIdType": "member" }] });
    world.tx.put(USER_DOCUMENT.accepted.name, "d", document.to_string());
    world.commit();
    let mut send = |option: &str, action: &str| {
        let item = json!({ "kind": "document", "documentId": "d", "option": option });
        let mut input = request("c", "", &signed(&world, &world.payload(&item, &json!({ "kind": action }))));
        input.params.extend([("documentId", "d".into()), ("option", "execution".into())]);
        let handler = if action == "enable" { enable_document } else { disable_document };
        world.run(|tx| handler(tx, &member("active"), &input))
    };
    assert!(is_signed(send("execution", "disable")));
    assert_eq!(refused(send("telemetry", "enable")), (400, "ConsentInvalid"));
    assert!(is_signed(send("execution", "enable")));
}

#[test]
fn deposit_message_stays_private_and_stores_only_once() {
    let mut world = DepositWorld::new();
    let item = json!({ "kind": "secret", "name": "k" });
    let conditions = world.conditions("c");
    let action = json!({ "kind": "deposit", "conditions": conditions, "allowTrustedHost": false });
    let mut message = world.payload(&item, &action);
    message["readAt"] = "9.9".into();
    let body = json!({ "deposit": { "value": "secret" }, "conditions": conditions, "request": world.sign(&message) });
    let with = |field: &str, value: Value| {
        let mut body = body.clone();
        body[field] = value;
        body
    };
    let trusting = with("deposit", json!({ "value": "secret", "allowTrustedHost": true }));
    for altered in [with("conditions", json!({})), trusting] {
        assert_eq!(refused(world.put(&altered)), (400, "ConsentInvalid"));
    }
    let written = world.put(&body).unwrap();
    assert!(written.contains(&USED_MESSAGES.to_owned()));
    assert!(written.iter().all(|table| !table.starts_with("public:")), "{written:?}");
    assert!(world.put(&body).unwrap().is_empty());
    let replayed = (409, "ConsentReplayed");
    assert_eq!(refused(world.put(&with("deposit", json!({ "value": "other" })))), replayed);
    let deletion = world.payload(&item, &json!({ "kind": "delete" }));
    let deletion = signed(&world, &deletion);
    assert!(is_signed(world.delete("c", &deletion)));
    assert_eq!(refused(world.put(&body)), replayed);
}

#[test]
fn non_party_is_told_how_to_stop_releases() {
    let mut world = DepositWorld::new();
    world.tx.put(CONTRACT_TERMS, "c", r#"{"terms":{"parties":["accepted"]}}"#);
    let error = disable(&mut world, &Value::Null).unwrap_err();
    assert_eq!(error.code, "NotParty");
    assert!(error.message.contains("that you stored, delete it"), "{error}");
}
