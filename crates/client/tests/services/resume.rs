//! Tests that a member signs a restart only if the ledger contains everything that the member saw before (D31).

use std::path::Path;

use client::{
    AccessWithdrawal, ClientError, Identity, PinPolicy, Profile, Profiles, Receipt, Service, Switch, resume::Checked,
};
use crypto::{Curve, SigningKey, issue::self_signed};
use serde_json::{Value, json};
use test_support::service::{CannedResponses, Keys, MockServer, json, profiles, receipt, receipt_path, validity};

const PATH: &str = "/node/service/resume";

fn status(nonce: &str, awaited: &[&str]) -> Value {
    json!({
        "counter": 1, "awaited": awaited, "signed": [],
        "statement": {
            "counter": 1, "nonce": nonce, "previousRoot": "00", "previousTransactionId": "2.7", "transactionId": "4.8",
        },
    })
}

/// Returns the responses of a service that restarted after 2.7, and serves these receipts together with its restart
/// statement.
fn restarted_responses(me: &Identity, receipts: &[(&str, &Receipt, &str)]) -> CannedResponses {
    let ok = |body: Value| ("200 OK", "", body.to_string());
    let mut answers = CannedResponses::from([(PATH.into(), ok(json!({ "resume": status("aa", &[me.id()]) })))]);
    for (tx_id, receipt, nonce) in receipts {
        let seen = json!({ "transactionId": tx_id, "receipt": receipt });
        answers.insert(receipt_path(tx_id), ("200 OK", "", json(receipt)));
        let answer = json!({ "resume": status(nonce, &[me.id()]), "seen": seen });
        answers.insert(format!("{PATH}?seen={tx_id}"), ok(answer));
    }
    let path = format!("/gov/resume/members/{}:witness?api-version=2024-07-01", me.id());
    answers.insert(path, ok(json!({ "awaited": [], "signed": [me.id()] })));
    answers
}

struct MemberFixture {
    me: Identity,
    directory: tempfile::TempDir,
}

impl MemberFixture {
    /// Creates a member whose profile has these pinned receipts, oldest first.
    fn with_pins(pins: &[(&str, &Receipt)]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("ada.pem");
        let key = SigningKey::generate(Curve::P384).unwrap();
        let certificate = self_signed(&key, "ada", &[], validity()).unwrap();
        std::fs::write(&file, [key.to_pem().unwrap().as_str(), &certificate.to_pem()].concat()).unwrap();
        let me = client::read_identity(&file, &file).unwrap();
        std::fs::create_dir(directory.path().join("me")).unwrap();
        let mut pins: Vec<Value> =
            pins.iter().map(|(tx_id, receipt)| json!({ "transaction_id": tx_id, "receipt": receipt })).collect();
        if let Some(mut stored) = pins.pop() {
            stored["earlier"] = pins.into();
            std::fs::write(directory.path().join("me/pin.json"), stored.to_string()).unwrap();
        }
        Self { me, directory }
    }

    fn path(&self) -> &Path {
        self.directory.path()
    }

    async fn open(&self, keys: &Keys, url: &str) -> Result<Service, ClientError> {
        let profiles = profiles(self.path(), url, &keys.service);
        let file = self.path().join("ada.pem");
        let known = profiles.load("me").unwrap();
        let named = Profile { member_certificate_file: Some(file.clone()), member_key_file: Some(file), ..known };
        profiles.save("me", &named).unwrap();
        Service::open(&profiles, "me", PinPolicy::Enforce).await
    }
}

/// Checks the pinned receipts of a member that has yet to sign against a restarted service.
async fn check_restart(
    keys: &Keys,
    member: &MemberFixture,
    server: &MockServer,
) -> Result<(Service, Checked), ClientError> {
    let service = member.open(keys, &server.url).await?;
    let checked = service.check_resume(PinPolicy::Enforce).await?.unwrap();
    Ok((service, checked))
}

#[tokio::test]
async fn d31_restart_is_signed_after_all_pins_are_verified() {
    let keys = Keys::generate();
    let before = receipt(&keys, 1);
    let after = receipt(&keys, 2);
    let member = MemberFixture::with_pins(&[("2.5", &before), ("4.9", &after)]);
    let server =
        MockServer::start(&keys, restarted_responses(&member.me, &[("2.5", &before, "aa"), ("4.9", &after, "aa")]))
            .await;
    let (service, checked) = check_restart(&keys, &member, &server).await.unwrap();
    assert_eq!(checked.last_seen.unwrap().to_string(), "2.5");
    let signatures = service.witness_resume(&checked).await.unwrap();
    assert_eq!(signatures.signed, [member.me.id()]);
    assert!(server.take_requested_paths().last().unwrap().contains(":witness"));
    let pin: Value = serde_json::from_slice(&std::fs::read(member.path().join("me/pin.json")).unwrap()).unwrap();
    assert_eq!((&pin["transaction_id"], pin.get("earlier")), (&json!("4.9"), None), "{pin}");
}

#[tokio::test]
async fn d31_host_with_two_copies_gets_no_signature() {
    let keys = Keys::generate();
    let before = receipt(&keys, 1);
    let after = receipt(&keys, 2);
    let member = MemberFixture::with_pins(&[("2.5", &before), ("4.9", &after)]);
    // Simulate a host with two copies of the service. The older receipt comes from a different copy than the copy whose
    // restart the member would sign.
    let server =
        MockServer::start(&keys, restarted_responses(&member.me, &[("2.5", &before, "bb"), ("4.9", &after, "aa")]))
            .await;
    let refused = check_restart(&keys, &member, &server).await.unwrap_err();
    assert!(refused.to_string().contains("two copies"), "{refused}");
    let other = receipt(&keys, 3);
    let server =
        MockServer::start(&keys, restarted_responses(&member.me, &[("2.5", &other, "aa"), ("4.9", &after, "aa")]))
            .await;
    let refused = check_restart(&keys, &member, &server).await.unwrap_err();
    assert!(refused.to_string().contains("receipt for transaction 2.5"), "{refused}");
}

#[tokio::test]
async fn d31_transaction_beyond_end_of_ledger_is_reported_missing() {
    let keys = Keys::generate();
    let lost = receipt(&keys, 1);
    let member = MemberFixture::with_pins(&[("2.9", &lost)]);
    let server = MockServer::start(&keys, restarted_responses(&member.me, &[("2.9", &lost, "aa")])).await;
    let refused = check_restart(&keys, &member, &server).await.unwrap_err();
    assert!(matches!(refused, ClientError::Forked { .. }), "{refused}");
    assert!(refused.to_string().contains("transaction 2.9 was missing"), "{refused}");
}

#[tokio::test]
async fn d31_profile_without_pre_restart_history_does_not_sign() {
    let keys = Keys::generate();
    let after = receipt(&keys, 2);
    for pins in [&[("4.9", &after)][..], &[]] {
        let member = MemberFixture::with_pins(pins);
        let server = MockServer::start(&keys, restarted_responses(&member.me, &[("4.9", &after, "aa")])).await;
        let refused = check_restart(&keys, &member, &server).await.unwrap_err();
        assert!(matches!(&refused, ClientError::NothingSeen { transaction } if transaction == "4.8"), "{refused}");
    }
    let member = MemberFixture::with_pins(&[]);
    let server = MockServer::start(&keys, restarted_responses(&member.me, &[])).await;
    let service = member.open(&keys, &server.url).await.unwrap();
    let checked = service.check_resume(PinPolicy::Forget).await.unwrap().unwrap();
    assert_eq!(checked.last_seen, None);
}

#[tokio::test]
async fn unwitnessed_restart_needs_no_signature() {
    let keys = Keys::generate();
    let member = MemberFixture::with_pins(&[]);
    for answer in [("200 OK", "", r#"{"resume":null}"#.to_owned()), ("404 NOT_FOUND", "", String::new())] {
        let server = MockServer::start(&keys, CannedResponses::from([(PATH.into(), answer)])).await;
        let service = member.open(&keys, &server.url).await.unwrap();
        assert_eq!(service.check_resume(PinPolicy::Enforce).await.unwrap(), None);
    }
}

const WITHDRAW: &str = "/app/contracts/c/runtimeoptions/execution/disable";

/// A member that has checked the restart `aa`, and whose profile keeps a withdrawal from the contract `c`.
struct PendingFixture {
    member: MemberFixture,
    server: MockServer,
    service: Service,
    checked: Checked,
}

impl PendingFixture {
    /// `responses` lists further paths with their status line, headers and body.
    async fn new(responses: &[(&str, &'static str, &'static str, Value)]) -> Self {
        let keys = Keys::generate();
        let (before, after) = (receipt(&keys, 1), receipt(&keys, 2));
        let member = MemberFixture::with_pins(&[("2.5", &before), ("4.9", &after)]);
        let mut answers = restarted_responses(&member.me, &[("2.5", &before, "aa"), ("4.9", &after, "aa")]);
        for (path, status, headers, body) in responses {
            answers.insert((*path).into(), (status, headers, body.to_string()));
        }
        let server = MockServer::start(&keys, answers).await;
        let (service, checked) = check_restart(&keys, &member, &server).await.unwrap();
        let profiles = Profiles::in_directory(member.path().into());
        profiles.keep_withdrawal("me", None, &AccessWithdrawal::contract("c")).unwrap();
        Self { member, server, service, checked }
    }

    fn pending(&self) -> Vec<AccessWithdrawal> {
        Profiles::in_directory(self.member.path().into()).pending_withdrawals("me").unwrap()
    }
}

fn error_body(code: &str) -> Value {
    json!({"error": {"code": code}})
}

fn provisional(nonce: &str, refusal: Option<&str>) -> Value {
    json!({"error": {"code": "ServiceResuming", "withdrawal": {"restartNonce": nonce, "refusal": refusal}}})
}

#[tokio::test]
async fn d124_only_the_copy_that_processed_a_withdrawal_is_confirmed() {
    for (status, body, signs) in [
        ("503 X", provisional("aa", None), true),
        ("503 X", provisional("aa", Some("ContractNotAccepted")), true),
        ("503 X", provisional("decoy", None), false),
        ("200 OK", json!({}), false),
        ("400 X", error_body("ContractNotAccepted"), false),
        ("503 X", error_body("PrimaryNotFound"), false),
    ] {
        let fixture = PendingFixture::new(&[(WITHDRAW, status, "", body.clone())]).await;
        let outcome = fixture.service.witness_resume(&fixture.checked).await;
        let has_signed = fixture.server.take_requested_paths().iter().any(|path| path.contains(":witness"));
        assert_eq!((outcome.is_ok(), has_signed, fixture.pending().len()), (signs, signs, 1), "{body}");
    }
}

#[tokio::test]
async fn d124_older_node_must_withhold_data_before_it_is_confirmed() {
    let fixture = PendingFixture::new(&[(WITHDRAW, "503 X", "", error_body("ServiceResuming"))]).await;
    // The mock cannot place a hold.
    fixture.service.witness_resume(&fixture.checked).await.unwrap_err();
    assert!(fixture.member.path().join("me/rollback.json").exists());
}

#[tokio::test]
async fn d124_withdrawal_is_kept_until_the_pinned_copy_settles_it() {
    const PINNED: &str = "x-ms-ccf-transaction-id: 4.9\r\n";
    const OTHER_COPY: &str = "x-ms-ccf-transaction-id: 2.8\r\n";
    for (status, code, header, granted, kept) in [
        ("200 OK", "", PINNED, "d", 0),
        ("200 OK", "", OTHER_COPY, "d", 1),
        ("400 X", "ContractNotAccepted", PINNED, "d", 0),
        ("400 X", "ContractNotAccepted", PINNED, "c", 1),
        ("400 X", "ContractNotAccepted", OTHER_COPY, "d", 1),
        ("403 X", "CallerNotAuthorized", PINNED, "d", 1),
        ("404 X", "FrontendNotOpen", PINNED, "d", 1),
    ] {
        let permissions = json!({"value": [{"contractId": granted, "kind": "contract", "name": granted}]});
        let fixture = PendingFixture::new(&[
            (WITHDRAW, status, header, error_body(code)),
            ("/app/permissions", "200 OK", header, permissions),
        ])
        .await;
        let outcome = fixture.service.set_consent("c", Switch::Disabled).await;
        assert_eq!((outcome.is_ok(), fixture.pending().len()), (code.is_empty(), kept), "{code} {header} {granted}");
    }
}

#[tokio::test]
async fn d124_only_a_successful_grant_supersedes_a_withdrawal() {
    let give = "/app/contracts/c/runtimeoptions/execution/enable?if_unchanged_since=4.9";
    for (status, kept) in [("200 OK", 0), ("503 X", 1)] {
        let fixture = PendingFixture::new(&[(give, status, "", json!({}))]).await;
        let outcome = fixture.service.unchanged_since("4.9".parse().ok()).set_consent("c", Switch::Enabled).await;
        assert_eq!(fixture.pending().len(), kept, "{outcome:?}");
    }
}

#[tokio::test]
async fn d124_pending_withdrawal_follows_a_replaced_contract() {
    let terms = json!({"time": "", "live": false, "replacedBy": "d"});
    let fixture = PendingFixture::new(&[
        (WITHDRAW, "503 X", "", provisional("aa", Some("ContractEnded"))),
        ("/app/contracts/c/terms", "200 OK", "", terms),
        (&WITHDRAW.replace("/c/", "/d/"), "503 X", "", provisional("aa", None)),
    ])
    .await;
    fixture.service.witness_resume(&fixture.checked).await.unwrap();
    assert!(fixture.pending().contains(&AccessWithdrawal::contract("d")));
}

#[tokio::test]
async fn d124_pending_withdrawals_are_bounded() {
    let fixture = PendingFixture::new(&[]).await;
    let profiles = Profiles::in_directory(fixture.member.path().into());
    let keep = |name: u32| profiles.keep_withdrawal("me", None, &AccessWithdrawal::secret("c", &name.to_string()));
    std::thread::scope(|scope| {
        for names in [1..128, 128..256] {
            scope.spawn(|| names.for_each(|name| keep(name).unwrap()));
        }
    });
    keep(256).unwrap_err();
    keep(1).unwrap();
    assert_eq!(fixture.pending().len(), 256);
}

#[tokio::test]
async fn d176_countersigner_does_not_stop_signing_for_a_service_that_cannot_record_its_departure() {
    let keys = Keys::generate();
    let member = MemberFixture::with_pins(&[]);
    let answers = CannedResponses::from([("/app/countersigners".into(), ("200 OK", "", r#"{"value":[]}"#.into()))]);
    let server = MockServer::start(&keys, answers).await;
    let service = member.open(&keys, &server.url).await.unwrap();
    let file = member.path().join("me/countersigning.json");
    let state = r#"{"lineages":{"c":{"contracts":["c"]}}}"#;
    std::fs::write(&file, state).unwrap();
    std::fs::copy(member.path().join("ada.pem"), member.path().join("me/countersigning_privk.pem")).unwrap();
    let why = service.leave_countersigning("c", None).await.unwrap_err();
    assert!(why.to_string().contains("upgraded"), "{why}");
    assert_eq!(std::fs::read_to_string(file).unwrap(), state);
}
