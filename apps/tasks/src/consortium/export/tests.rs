//! Tests that an exported `consortium.yaml` can be read back unchanged.

use client::Member;

use super::*;
use crate::{
    consortium::{CurrentContract, CurrentState, Plan, agreed::Agreements, drift},
    reporter::Reporter,
};

const NAMES: [&str; 5] = ["ada", "Ada and Sons", "no", "Öko: \"Bank\"", "no"];

fn id(number: usize) -> String {
    format!("{number}a").repeat(32)
}

fn record<T: serde::de::DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn contract(data: Value, terms: &Value, policy: Value) -> CurrentContract {
    CurrentContract {
        text: record(json!({ "id": "x", "state": "Accepted", "data": data, "terms": terms })),
        status: Some(record(json!({ "time": "", "live": true, "terms": terms }))),
        policy: record(policy),
        next_policy: None,
        options: ["logging".to_owned()].into(),
    }
}

/// Returns a service state that uses every feature of `consortium.yaml`.
fn present() -> CurrentState {
    let members = (0..NAMES.len())
        .map(|at| {
            record::<Member>(json!({
                "memberId": id(at), "memberData": { "identifier": NAMES[at] }, "recoveryRole": "Participant", "status": "Active",
            }))
        })
        .collect();
    let mut present = CurrentState { members, recovery_threshold: 3, ..CurrentState::default() };
    let (key, _) = crypto::wrap::generate_rsa_pair().unwrap();
    present.issuers = record(json!({
        "issuers": {
            "https://login.example/x": { "autoRefresh": true, "caCertBundleName": "roots" },
            "keys": { "autoRefresh": false },
            "nothing": { "autoRefresh": false },
        },
        "keys": { "1": [{ "issuer": "keys", "publicKey": key }] },
        "caCertBundles": { "roots": include_str!("../../../../../crates/crypto/src/certificate/server-and-authority.pem") },
    }));
    present.audiences.insert("keys".into(), vec!["api://cgs".into()]);
    let terms = json!({
        "parties": [id(0), id(1), id(4)],
        "validUntil": "2099-06-30T12:00:00Z",
        "limits": [
            { "kind": "secret", "item": format!("{}_vitals", id(1)), "most": 20 },
            { "kind": "token", "most": 1, "perSeconds": 5400 },
            { "kind": "secret", "most": 7, "perSeconds": 86400 },
        ],
        "budgets": [
            { "name": "time: used", "most": 1, "exactMost": "0.00001", "warnAt": 80, "owners": [id(3), id(0)] },
            { "name": "privacy", "most": 8000, "onlyApproved": true },
        ],
        "replaces": "old",
        "results": { "reviewers": [id(0), id(1)], "needs": 1, "recipients": [
            { "id": id(3), "idType": "member" }, { "id": "4711", "idType": "user" },
        ] },
    });
    let policy =
        json!({ "pcr4": ["ab"], "x-ms-sevsnpvm-hostdata": ["cd", "ef"], "x-ms-sevsnpvm-is-debuggable": [false] });
    let unspeakable = json!({ "parties": [id(8)], "budgets": [{ "name": "a; b", "most": 5 }], "moon": true });
    let without = json!({});
    for (id, contract) in [
        ("trial", contract(json!({ "price": 1.5 }), &terms, policy)),
        ("Trial", contract(json!("a: 1 # EUR\n"), &unspeakable, json!({}))),
        ("../consortium", contract(json!("# Terms\n\nof § 1"), &without, json!({}))),
        ("5", contract(json!("5"), &without, json!({}))),
    ] {
        present.contracts.insert(id.into(), contract);
    }
    let next = json!({ "from": "2099-01-01T00:00:00Z", "policy": { "x-ms-sevsnpvm-hostdata": ["12"] } });
    present.contracts.get_mut("trial").unwrap().next_policy = Some(record(next));
    let document = json!({ "id": "annex", "state": "Accepted", "data": "b: 2\n", "contractId": "trial" });
    present.documents.insert("annex".into(), record(document));
    present
}

fn export(present: &CurrentState, is_threshold_voted: bool) -> Export {
    Export::new(&Agreements::new(present, is_threshold_voted).unwrap().consortium).unwrap()
}

#[test]
fn exported_file_plans_no_changes() {
    let mut present = present();
    let folder = tempfile::tempdir().unwrap();
    let agreed = Agreements::new(&present, true).unwrap();
    let export = Export::new(&agreed.consortium).unwrap();
    assert_eq!(agreed.left_out, ["the issuer nothing, which has no keys"]);
    let written = export.write(folder.path(), false).unwrap();
    let text = fs::read_to_string(folder.path().join(NAME)).unwrap();
    assert_eq!(written.len(), 11, "{written:?}");
    for line in [
        "limit: [\"secret Ada and Sons/vitals: 20\", \"tokens: 1 per 90 minutes\", \"secrets: 7 a day\"]",
        "party: [ada, Ada and Sons, ",
        "terms: Trial-terms.json",
    ] {
        assert!(text.contains(line), "{line}\n{text}");
    }

    let people = MemberDirectory::new(present.members.clone());
    let read = || text::read(folder.path(), &people, &Reporter::silent()).unwrap();
    let plan = Plan::new(&read(), &[], &present);
    assert!(!plan.differs(), "{text}\n{plan:#?}");
    assert_eq!(drift(&agreed.consortium, &read()), [], "{text}");
    present.contracts.get_mut("5").unwrap().text.data = "6".into();
    assert!(Plan::new(&read(), &[], &present).differs());
}

#[test]
fn recovery_threshold_is_exported_only_if_voted() {
    let present = present();
    for is_voted in [true, false] {
        let (_, text) = export(&present, is_voted).files.pop().unwrap();
        assert_eq!(text.contains("recovery-threshold"), is_voted, "{text}");
    }
}

#[test]
fn differing_files_are_overwritten_only_with_replace() {
    let present = present();
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path().join("new");
    let export = export(&present, true);
    export.write(&folder, false).unwrap();
    let mine = folder.join("trial.json");
    fs::write(&mine, "mine").unwrap();
    fs::remove_file(folder.join("annex.yaml")).unwrap();
    let refused = export.write(&folder, false).unwrap_err().to_string();
    assert!(refused.contains("already contains trial.json"), "{refused}");
    assert!(!folder.join("annex.yaml").exists(), "nothing was written");
    assert_eq!(export.write(&folder, true).unwrap(), ["trial.json", "annex.yaml"]);
    assert_eq!(export.write(&folder, false).unwrap(), [""; 0]);
}
