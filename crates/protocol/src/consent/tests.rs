use serde_json::{Value, json};

use super::*;

fn policy() -> Value {
    json!({
        "contractId": "c",
        "accepted": true,
        "terms": {"parties": ["ada"], "limits": [{"kind": "secret", "most": 2}]},
        "claims": {"hostdata": ["a", "b"], "svn": [1]},
        "scheduled": {"from": "2030-01-01T00:00:00Z", "claims": {"hostdata": ["c"]}},
        "delegates": [
            {"delegateType": "secrets", "delegateId": "k", "claims": {"hostdata": ["d"]}},
            {"delegateType": "ca", "delegateId": "k", "claims": {"hostdata": ["e"]}},
        ],
        "withdrawnSoftware": [{"digest": "f"}],
        "softwareHeld": true,
        "enabledOptions": ["logging"],
    })
}

fn digest_with(pointer: &str, value: Value) -> String {
    let mut policy = policy();
    *policy.pointer_mut(pointer).unwrap() = value;
    serde_json::from_value::<ReleasePolicy>(policy).unwrap().digest()
}

#[test]
fn policy_digest_covers_every_part() {
    let changes = [
        ("", policy()),
        ("/contractId", json!("d")),
        ("/accepted", json!(false)),
        ("/terms/limits/0/most", json!(3)),
        ("/terms", Value::Null),
        ("/claims/hostdata", json!(["a"])),
        ("/claims/svn", json!(["1"])),
        ("/scheduled", Value::Null),
        ("/scheduled/from", json!("2031-01-01T00:00:00Z")),
        ("/scheduled/claims/hostdata", json!(["x"])),
        ("/delegates/0/delegateType", json!("events")),
        ("/delegates/0/delegateId", json!("l")),
        ("/delegates/0/claims/hostdata", json!(["x"])),
        ("/withdrawnSoftware", json!([])),
        ("/softwareHeld", json!(false)),
        ("/enabledOptions", json!([])),
    ];
    let count = changes.len();
    let digests = changes.map(|(pointer, value)| digest_with(pointer, value));
    assert_eq!(std::collections::BTreeSet::from(digests).len(), count);
}

#[test]
fn policy_digest_ignores_order_and_number_format() {
    let delegates = &policy()["delegates"];
    for (pointer, value) in [
        ("/claims", json!({"svn": 1.0, "hostdata": ["b", "a"]})),
        ("/terms/limits/0", json!({"most": 2.0, "kind": "secret"})),
        ("/delegates", json!([delegates[1], delegates[0]])),
    ] {
        assert_eq!(digest_with(pointer, value), digest_with("", policy()), "{pointer}");
    }
}

#[test]
fn misspelt_condition_is_rejected() {
    assert!(serde_json::from_value::<DepositConditions>(json!({"polcy": "00"})).is_err());
}

#[test]
fn consent_message_has_a_stable_format() {
    let text = json!({
        "serviceKey": "ab", "contractId": "c",
        "item": {"kind": "secret", "name": "k"},
        "action": {"kind": "deposit", "conditions": {"policy": "cd"}, "allowTrustedHost": false},
        "readAt": "2.17", "nonce": "ef",
    });
    let message: ConsentMessage = serde_json::from_value(text.clone()).unwrap();
    assert_eq!(json!(message), text);
}
