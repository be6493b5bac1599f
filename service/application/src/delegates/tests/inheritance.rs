//! Tests for how delegates inherit from the voted policy (D54, D55), and for auditing their key releases.

use attestation::{Claims, Trail, Verifier};

use super::*;
use crate::{
    attested::release::{earlier_rules_gap, inconsistency, unmet_claim},
    records::RELEASES,
    testing::body,
};

const REFUSED: &str = "VerifySnpAttestationFailed";

fn unendorsed() -> CleanRoom {
    let mut room = container();
    room.attestation["uvm_endorsements"] = "".into();
    room
}

fn claims_of(room: &CleanRoom) -> Claims {
    let kind = EvidenceKind::named(room.platform).unwrap();
    let evidence = kind.parse(room.attestation.clone()).unwrap();
    let proven = evidence.verify(&mut Verifier::new(0), &mut Trail::default());
    proven.unwrap().claims
}

/// Requests the secret `x_s` and returns the key release record, or the error code.
fn request_secret(tx: &mut Tx, room: &CleanRoom) -> Result<Value, &'static str> {
    tx.put("secrets-c", "x_s", r#"{"value":"v"}"#);
    let input = Input {
        params: vec![("contractId", "c".into()), ("secretName", "x_s".into())],
        ..input("", "", "", room.request().to_string().as_bytes())
    };
    run_attested(tx, |tx, context| secrets::get_secret(tx, &Caller::anonymous(), &input, context))
        .map_err(|why| why.code)?;
    Ok(serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap())
}

/// Stores the delegate `secrets/x_s` directly, bypassing the endpoint's checks, to simulate a record from an older
/// version of cgs.
fn store(tx: &mut Tx, claims: &Value, delegator: &Value) {
    let row = json!({"delegateType": "secrets", "delegateId": "x_s", "claims": claims, "vouchers": [delegator]});
    let key = records::composite_key("secrets", "x_s");
    tx.put("public:policies.cleanroom-delegates-c", key, row.to_string());
}

fn inactive(tx: &mut Tx) -> Value {
    let input = Input { params: request("", "", "").params, ..input("", "", "inactive=true", b"") };
    body(&list_delegates(tx, &member("accepted"), &input).unwrap())["inactive"].take()
}

/// Sets up a contract whose voted policy excludes the test container, but in which a confidential VM has made that
/// container a delegate.
fn with_delegated_container() -> Tx {
    let mut tx = with_policy();
    tx.put(POLICY, HOST_DATA, r#"["aa"]"#);
    let claims = json!({HOST_DATA: [claims_of(&container())[HOST_DATA]]});
    store(&mut tx, &claims, &json!({"pcr4": machine().register(4)}));
    tx
}

fn as_earlier_version(mut record: Value) -> Value {
    assert_eq!(record.as_object_mut().unwrap().remove("policyRules"), Some(json!(2)));
    record
}

#[test]
fn d55_stored_delegate_inherits_from_policy_in_force() {
    let mut tx = with_delegated_container();
    assert_eq!(request_secret(&mut tx, &container()).unwrap()["policy"], "secrets/x_s");
    assert_eq!(request_secret(&mut tx, &unendorsed()), Err(REFUSED));
    assert_eq!(inactive(&mut tx), json!([]));
    for (claim, values, code) in [
        ("uvm_endorsements-svn", "[104]", REFUSED),
        ("container-gpu-count", "[1]", REFUSED),
        ("container-nonce-bound", "[true]", "NonceMissing"),
    ] {
        tx.put(POLICY, claim, values);
        assert_eq!(request_secret(&mut tx, &container()), Err(code), "{claim}");
        tx.remove(POLICY, claim);
    }

    tx.remove(POLICY, HOST_DATA);
    assert_eq!(request_secret(&mut tx, &container()), Err(REFUSED));
    assert_eq!(
        inactive(&mut tx),
        json!([{
            "delegateType": "secrets", "delegateId": "x_s", "policyType": "snp-caci",
            "reason": "the contract has no policy for snp-caci evidence",
        }])
    );
}

#[test]
fn d55_delegation_ruled_out_by_voted_policy_is_refused() {
    let mut tx = with_policy();
    tx.put(POLICY, "x-ms-sevsnpvm-is-debuggable", "[false]");
    for (kind, claim, value, named) in [
        ("nitro", "nitro-pcr0", json!("aa"), "no policy for nitro"),
        ("snp-caci", "x-ms-sevsnpvm-is-debuggable", json!(true), "is-debuggable"),
        ("snp-caci", "uvm_endorsements-did", json!("did:own"), "did:own"),
    ] {
        let change = json!({"type": "add", "policyType": kind, "claims": {claim: value}});
        let why = put(&mut tx, "secrets", "x_s", &change).unwrap_err();
        assert_eq!((why.status, why.code), (400, "InvalidInput"));
        assert!(why.message.contains(named), "{why}");
        assert_eq!(get(&mut tx, "secrets", "x_s"), json!({}));
    }
}

#[test]
fn d54_delegation_without_recorded_endorsement_admits_no_clean_room() {
    let mut tx = with_policy();
    tx.put(POLICY, "pcr4", r#"["another image"]"#);
    let claims = json!({"pcr4": [machine().register(4)]});
    store(&mut tx, &claims, &json!({HOST_DATA: claims_of(&container())[HOST_DATA]}));
    assert_eq!(request_secret(&mut tx, &machine()), Err(REFUSED));
    assert_eq!(get(&mut tx, "secrets", "x_s"), claims);
    assert!(inactive(&mut tx)[0]["reason"].to_string().contains("UVM endorsement"));

    put(&mut tx, "secrets", "x_s", &add_host_data("bb")).unwrap();
    assert_eq!(get(&mut tx, "secrets", "x_s"), json!({HOST_DATA: ["bb"]}));
    assert_eq!(inactive(&mut tx), json!([]));
}

#[test]
fn d54_audit_applies_recorded_rules_and_flags_older_releases() {
    let kind = EvidenceKind::of_unnamed();
    let (endorsed, bare) = (claims_of(&container()), claims_of(&unendorsed()));
    for mut tx in [with_policy(), with_delegated_container()] {
        let current = request_secret(&mut tx, &container()).unwrap();
        let earlier = as_earlier_version(current.clone());
        for record in [&current, &earlier] {
            assert_eq!(inconsistency(&mut tx, "c", record).unwrap(), None);
            assert_eq!(unmet_claim(&mut tx, "c", record, (kind, &endorsed)).unwrap(), None);
        }
        let mut unmet = |record| unmet_claim(&mut tx, "c", record, (kind, &bare)).unwrap();
        assert_eq!(unmet(&current).as_deref(), Some("uvm_endorsements-did is missing"));
        assert_eq!(unmet(&earlier), None);

        let mut gap = |record, proven| earlier_rules_gap(&mut tx, "c", record, proven).unwrap();
        let required = "the current rules also require uvm_endorsements-did, uvm_endorsements-feed";
        assert_eq!(gap(&current, None), None);
        assert_eq!(gap(&earlier, Some(&endorsed)), None);
        assert_eq!(gap(&earlier, Some(&bare)), Some(format!("{required}, which the evidence does not prove")));
        assert_eq!(gap(&earlier, None), Some(format!("{required}, which the service did not check")));
    }
}

#[test]
fn d55_audit_accepts_delegate_of_unvoted_kind_only_under_old_rules() {
    let mut tx = with_delegated_container();
    let current = request_secret(&mut tx, &container()).unwrap();
    let earlier = as_earlier_version(current.clone());
    tx.remove(POLICY, HOST_DATA);
    assert!(inconsistency(&mut tx, "c", &current).unwrap().is_some());
    assert_eq!(inconsistency(&mut tx, "c", &earlier).unwrap(), None);
    assert_eq!(
        earlier_rules_gap(&mut tx, "c", &earlier, None).unwrap().as_deref(),
        Some("the current rules do not accept this delegate")
    );
}
