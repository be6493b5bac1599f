//! Tests how the built-in constitution handles software versions that parties withdraw.

use serde_json::{Value, json};

use crate::common::consortium::{Consortium, consortium, single_action};

const RULES: &str = "software_rules";

fn release(contract: &str, svn: u64) -> Value {
    json!({"contractId": contract, "issuer": "did:x", "feed": "room", "svn": svn})
}

fn state(consortium: &Consortium, proposal: &str) -> Value {
    consortium.get("proposals_info", proposal)["state"].clone()
}

#[test]
fn repeated_withdrawal_persists_into_successor_contract() {
    let (mut consortium, _) = consortium();
    let ours = json!({"contractId": "1234"});
    consortium.apply(&single_action("withdraw_software", release("1234", 7))).unwrap();
    consortium.record("restore", &single_action("restore_software", release("1234", 7)), "Open");
    consortium.record("other", &single_action("restore_software", release("5678", 7)), "Open");
    consortium.record("admit", &single_action("admit_software", ours.clone()), "Open");
    consortium.apply(&single_action("withdraw_software", release("1234", 7))).unwrap();
    let states = ["restore", "other", "admit"].map(|proposal| state(&consortium, proposal));
    assert_eq!(states, ["Dropped", "Open", "Open"]);
    consortium.apply(&single_action("hold_software", ours.clone())).unwrap();
    assert_eq!(state(&consortium, "admit"), "Dropped");

    let next = json!({"data": 1, "terms": {"replaces": "1234"}});
    let next = json!({"contractId": "next", "contract": next});
    consortium.apply(&single_action("set_contract", next)).unwrap();
    let rules = consortium.get(RULES, "next");
    assert_eq!((&rules["heldBy"], &rules["withdrawn"][0]["svn"]), (&json!("P"), &json!(7)));
    let why = consortium.validation_error("hold_software", ours).unwrap();
    assert!(why.contains("was replaced by 'next'"), "{why}");
}

#[test]
fn software_withdrawal_limit_is_per_proposer() {
    let (mut consortium, _) = consortium();
    for (proposer, is_full) in [("p", true), ("q", false)] {
        let withdrawal = |svn: u64| json!({"issuer": "did:x", "feed": "room", "svn": svn, "proposer": proposer});
        let withdrawn: Vec<Value> = (0..100).map(withdrawal).collect();
        consortium.put(RULES, "1234", &json!({ "withdrawn": withdrawn }));
        // The limit on withdrawals applies per proposer. The test consortium records `p` as the proposer of every
        // proposal, so only 100 previous withdrawals by `p` make this one fail.
        let result = consortium.apply(&single_action("withdraw_software", release("1234", 200)));
        assert_eq!(result.is_err(), is_full, "{proposer}");
    }
}

#[test]
fn publisher_did_accepts_any_sha2_ca_fingerprint() {
    let (mut consortium, _) = consortium();
    for (hash, length, is_name) in
        [("sha256", 43, true), ("sha384", 64, true), ("sha512", 86, true), ("sha512", 43, false), ("sha1", 27, false)]
    {
        let issuer = format!("did:x509:0:{hash}:{}::subject:CN:helio", "a".repeat(length));
        let why = consortium.validation_error("set_statement_publisher", json!({ "issuer": issuer }));
        assert_eq!(why.is_none(), is_name, "{issuer}: {why:?}");
    }
}
