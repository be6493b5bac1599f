//! Tests for per-kind policies, scheduled policy replacement and delegation.

use attestation::{
    ParsedEvidence as _,
    policy::Kind,
    report_data_of,
    simulated::{self, TdxMachine},
};
use crypto::RsaKey;
use handler::{Caller, Input};
use serde_json::json;

use super::{DelegateName, delegation::find, *};
use crate::{
    attested::{matching::NEXT_POLICIES, release::inconsistency},
    charges::{self, charge_budgets},
    contracts::{check_proposal, get_policy},
    delegates::put_delegate,
    events::put_event,
    records::{CHARGES, RELEASES},
    secrets::get_secret,
    terms::CONTRACT_TERMS,
    testing::{
        CleanRoom, NOW, body, commit, container, input, machine, member, run_attested_at, sign_at, token, with_policy,
        world,
    },
};

fn with_claims(rows: &[(&str, Value)]) -> Tx {
    let mut tx = world();
    for (name, values) in rows {
        tx.put("public:ccf.gov.policies.cleanroom-c", (*name).to_owned(), values.to_string());
    }
    tx
}

fn match_claims(tx: &mut Tx, kind: Kind, claims: Value) -> Result<MatchedPolicy, PolicyMismatch> {
    let claims: Claims = claims.as_object().unwrap().clone().into_iter().collect();
    find_match(tx, "c", None, (kind.into(), &claims), 0).unwrap()
}

#[test]
fn d10_evidence_matches_only_policy_of_its_own_kind() {
    let mut tx =
        with_claims(&[("x-ms-sevsnpvm-hostdata", json!(["ab"])), ("oid", json!(["u"])), ("pcr4", json!(["x"]))]);
    let endorsed = |mut claims: Value| {
        claims["uvm_endorsements-did"] = attestation::uvm::AZURE_ISSUER.into();
        claims["uvm_endorsements-feed"] = attestation::uvm::AZURE_FEED.into();
        claims
    };
    let all = endorsed(json!({"x-ms-sevsnpvm-hostdata": "ab", "oid": "u", "pcr4": "x"}));
    for (kind, own) in [(Kind::Caci, "x-ms-sevsnpvm-hostdata"), (Kind::Jwt, "oid"), (Kind::Cvm, "pcr4")] {
        assert_eq!(match_claims(&mut tx, kind, all.clone()).unwrap().name, "contract");
        assert!(match_claims(&mut tx, kind, endorsed(json!({own: all[own]}))).is_ok());
        let mut others = all.clone();
        others.as_object_mut().unwrap().remove(own);
        assert_eq!(match_claims(&mut tx, kind, others), Err(PolicyMismatch::ClaimsDiffer), "{kind:?}");
    }
    assert_eq!(
        match_claims(&mut with_claims(&[("oid", json!(["u"]))]), Kind::Caci, all.clone()),
        Err(PolicyMismatch::ClaimsDiffer)
    );
    assert_eq!(match_claims(&mut world(), Kind::Caci, all), Err(PolicyMismatch::NoPolicy));
}

#[test]
fn policy_version_covers_only_claims_of_evidence_kind() {
    let version = |rows: &[(&str, Value)]| {
        match_claims(&mut with_claims(rows), Kind::Jwt, json!({"oid": "u", "tid": "t"})).unwrap().version
    };
    let one = version(&[("oid", json!(["u"])), ("tid", json!(["t"]))]);
    assert_eq!(one, version(&[("tid", json!(["t"])), ("oid", json!(["u"])), ("pcr1", json!(["x"]))]));
    assert_ne!(one, version(&[("oid", json!(["u", "v"])), ("tid", json!(["t"]))]));
    assert_eq!(one, hex::encode(crypto::sha256(br#"{"oid":["u"],"tid":["t"]}"#)));
}

const HOST_DATA: &str = "x-ms-sevsnpvm-hostdata";

/// The time at which the scheduled policy takes effect: one hour after [`NOW`].
const SWITCH_TIME: (&str, u64) = ("2026-11-30T01:53:20Z", NOW + 3_600_000);

/// Sets up contract `c` with the policy `next` scheduled to take effect at [`SWITCH_TIME`].
fn with_scheduled_policy(next: &Value) -> Tx {
    let mut tx = with_policy();
    tx.put("secrets-c", "active_s", r#"{"value":"v"}"#);
    tx.put(NEXT_POLICIES, "c", json!({"from": SWITCH_TIME.0, "claims": next, "proposalId": "p"}).to_string());
    commit(tx)
}

/// Requests the secret and, if it is released, asserts that the key release record passes an audit.
fn request_secret(tx: &mut Tx, room: &CleanRoom, clock: u64) -> &'static str {
    let params = vec![("contractId", "c".to_owned()), ("secretName", "active_s".to_owned())];
    let asked = Input { params, body: room.request().to_string().into(), ..input("", "", "", b"") };
    if let Err(why) = run_attested_at(clock, tx, |tx, context| get_secret(tx, &Caller::anonymous(), &asked, context)) {
        return why.code;
    }
    let record: Value = serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap();
    assert_eq!(inconsistency(&mut Tx::new(tx.base().clone()), "c", &record).unwrap(), None);
    *tx = commit(tx.clone());
    "released"
}

#[test]
fn previous_workload_is_refused_after_policy_switch() {
    let mut tx = with_scheduled_policy(&json!({"pcr4": [machine().register(4)]}));
    let earlier = container();
    let next = machine();
    assert_eq!(request_secret(&mut tx, &earlier, SWITCH_TIME.1 - 1), "released");
    assert_eq!(request_secret(&mut tx, &earlier, SWITCH_TIME.1), "VerifySnpAttestationFailed");
    assert_eq!(request_secret(&mut tx, &next, SWITCH_TIME.1), "released");
    // Delegations made by the previous workload lapse when the scheduled policy takes effect and ends that workload's
    // own access.
    let data = json!({"type": "add", "claims": {HOST_DATA: "aa"}}).to_string();
    let params = [("contractId", "c"), ("delegateType", "secrets"), ("delegateId", "active_s")];
    let params = params.map(|(name, value)| (name, value.to_owned())).to_vec();
    let delegates = Input { params, body: earlier.signed_request(&data).to_string().into(), ..input("", "", "", b"") };
    run_attested_at(NOW, &mut tx, |tx, context| put_delegate(tx, &Caller::anonymous(), (&delegates).into(), context))
        .unwrap();
    let delegate = DelegateName { kind: "secrets", id: "active_s" };
    assert!(!find(&mut tx, "c", delegate, SWITCH_TIME.1 - 1).unwrap().claims.is_empty());
    assert!(find(&mut tx, "c", delegate, SWITCH_TIME.1).unwrap().claims.is_empty());
}

/// A scheduled policy replaces the previous policy's alternatives for every kind of evidence.
#[test]
fn tokens_accepted_by_previous_policy_are_refused_after_switch() {
    let mut tx = with_scheduled_policy(&json!({HOST_DATA: ["aa"]}));
    tx.put("public:ccf.gov.policies.cleanroom-c", "oid", r#"["o"]"#);
    let mut event = container().signed_request("{}");
    event["timestamp"] = "5".into();
    event.as_object_mut().unwrap().remove("attestation");
    let mut put = |clock: u64| {
        let asked = input("contractId", "c", "", event.to_string().as_bytes());
        let caller = token(&json!({"oid": "o", "tid": "t"}));
        run_attested_at(clock, &mut tx, |tx, context| put_event(tx, &caller, (&asked).into(), context)).map(drop)
    };
    put(SWITCH_TIME.1 - 1).unwrap();
    assert_eq!(put(SWITCH_TIME.1).unwrap_err().code, "VerifyJwtAttestationFailed");
}

#[test]
fn clock_rollback_cannot_restore_old_policy_after_later_signature() {
    let mut tx = with_scheduled_policy(&json!({HOST_DATA: ["aa"]}));
    assert_eq!(request_secret(&mut tx, &container(), NOW), "released");
    sign_at(&mut tx, "active", SWITCH_TIME.1);
    assert_eq!(request_secret(&mut tx, &container(), NOW), "VerifySnpAttestationFailed");
}

#[test]
fn audit_rejects_old_policy_release_dated_after_switch() {
    let mut tx = with_scheduled_policy(&json!({HOST_DATA: ["aa"]}));
    assert_eq!(request_secret(&mut tx, &container(), NOW), "released");
    let mut record: Value = serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap();
    assert_eq!(record["time"], "2026-11-30T00:53:20Z");
    record["time"] = SWITCH_TIME.0.into();
    assert!(inconsistency(&mut tx, "c", &record).unwrap().unwrap().contains("but the version in force was"));
    record.as_object_mut().unwrap().remove("time");
    assert!(inconsistency(&mut tx, "c", &record).unwrap().unwrap().contains("no time"));
}

/// Returns a clean room on a simulated TDX machine whose collateral was issued on the day of [`NOW`].
fn room_with_fresh_collateral() -> CleanRoom {
    let machine = TdxMachine::new(i64::try_from(NOW / 1000).unwrap()).unwrap();
    simulated::accept_root(&machine.root().id());
    let key = RsaKey::generate().unwrap();
    let public = key.public_pem().unwrap();
    let evidence = machine.evidence(&report_data_of(public.as_bytes(), None)).unwrap();
    CleanRoom {
        platform: "tdx",
        attestation: evidence.to_json(),
        public,
        private: key.to_pem().unwrap().as_str().to_owned(),
    }
}

/// Sets up contract `c` with a policy that requires Intel TDX collateral to be at most 30 days old.
fn with_30_day_collateral_limit() -> Tx {
    let mut tx = with_policy();
    let policy = json!({"tdx-mrtd": ["ab".repeat(48)], "tdx-tcb-status": ["UpToDate"], "tdx-collateral-age": [30]});
    for (claim, values) in policy.as_object().unwrap() {
        tx.put("public:ccf.gov.policies.cleanroom-c", claim.clone(), values.to_string());
    }
    tx.put("secrets-c", "active_s", r#"{"value":"v"}"#);
    commit(tx)
}

/// One day, in milliseconds.
const DAY: u64 = 86_400_000;

#[test]
fn collateral_older_than_policy_limit_is_refused() {
    let mut tx = with_30_day_collateral_limit();
    let room = room_with_fresh_collateral();
    assert_eq!(request_secret(&mut tx, &room, NOW + 30 * DAY), "released");
    assert_eq!(request_secret(&mut tx, &room, NOW + 31 * DAY), "VerifySnpAttestationFailed");
    assert_eq!(request_secret(&mut tx, &container(), NOW + 31 * DAY), "released", "others have no such limit");
    sign_at(&mut tx, "active", NOW + 31 * DAY);
    assert_eq!(request_secret(&mut tx, &room, NOW), "VerifySnpAttestationFailed", "a clock set back");
}

#[test]
fn audit_rechecks_collateral_age() {
    let mut tx = with_30_day_collateral_limit();
    assert_eq!(request_secret(&mut tx, &room_with_fresh_collateral(), NOW), "released");
    let record: Value = serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap();
    assert_eq!((&record["time"], &record["evidenceDate"]), (&json!("2026-11-30T00:53:20Z"), &json!(20_261_130)));
    let mut found = |name: &str, value: Value| {
        let mut changed = record.clone();
        changed[name] = value;
        inconsistency(&mut tx, "c", &changed).unwrap().unwrap()
    };
    assert!(found("evidenceDate", json!(20_261_001)).contains("older than the policy allows"));
    assert!(found("evidenceDate", Value::Null).contains("no evidence date"));
    assert!(found("time", Value::Null).contains("no valid time"));
}

#[test]
fn workload_charge_records_include_evidence_date() {
    let mut tx = with_30_day_collateral_limit();
    tx.put(CONTRACT_TERMS, "c", r#"{"terms":{"budgets":[{"name":"privacy","most":5}]}}"#);
    let mut tx = commit(tx);
    let room = room_with_fresh_collateral();
    let sent = room.signed_request(r#"{"amounts":{"privacy":1}}"#).to_string();
    let asked = input("contractId", "c", "", sent.as_bytes());
    let mut charge =
        |now| run_attested_at(now, &mut tx, |tx, context| charge_budgets(tx, &Caller::anonymous(), &asked, context));
    assert_eq!(charge(NOW + 31 * DAY).unwrap_err().code, "VerifySnpAttestationFailed");
    charge(NOW).unwrap();
    let record: Value = serde_json::from_slice(&tx.get(CHARGES, b"c").unwrap()).unwrap();
    assert_eq!(record["evidenceDate"], 20_261_130);
    let audit = |date: u64| {
        let mut changed = record.clone();
        changed["evidenceDate"] = date.into();
        charges::inconsistency(&mut Tx::new(tx.base().clone()), "c", &changed).unwrap()
    };
    assert_eq!(audit(20_261_130), None);
    assert!(audit(20_261_001).unwrap().contains("older than the policy allows"));
}

#[test]
fn scheduled_policy_is_reported_until_in_force() {
    let mut tx = with_scheduled_policy(&json!({HOST_DATA: ["aa"]}));
    let mut shown = |now: u64| {
        let asked = Input { now, ..input("contractId", "c", "", b"") };
        body(&get_policy(&mut tx, &member("active"), &asked).unwrap())
    };
    let before = shown(NOW);
    assert_eq!(before["next"], json!({"from": SWITCH_TIME.0, "policy": {HOST_DATA: ["aa"]}, "proposalId": "p"}));
    assert!(before["policy"]["pcr4"].is_array());
    assert_eq!(shown(SWITCH_TIME.1), json!({"proposalIds": [], "policy": {HOST_DATA: ["aa"]}}));
}

/// A `keep_clean_room_policy` proposal must be checked against the node's clock. The constitution checks only the
/// request's date, which a party could backdate to before the policy switch.
#[test]
fn keep_policy_proposal_is_rejected_after_switch() {
    let mut tx = with_scheduled_policy(&json!({HOST_DATA: ["aa"]}));
    let keep = json!({"actions": [{"name": "keep_clean_room_policy", "args": {"contractId": "c"}}]});
    check_proposal(&mut tx, &keep, SWITCH_TIME.1 - 1).unwrap();
    let why = check_proposal(&mut tx, &keep, SWITCH_TIME.1).unwrap_err();
    assert_eq!((why.status, why.code), (400, "ProposalFailedToValidate"));
    assert!(why.message.contains("actions[0]: the policy for contract 'c' has already been replaced"), "{why}");
}
