//! Tests that a member signs a restart only if the ledger contains everything that the member saw before (D31).

use std::path::Path;

use client::{ClientError, Identity, PinPolicy, Profile, Receipt, Service, resume::Checked};
use crypto::{Curve, SigningKey, issue::self_signed};
use serde_json::{Value, json};

use crate::common::{CannedResponses, Keys, MockServer, json, profiles, receipt, receipt_path, validity};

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
        let me = Identity::read(&file, &file).unwrap();
        std::fs::create_dir(directory.path().join("me")).unwrap();
        let mut pins: Vec<Value> = pins
            .iter()
            .map(|(tx_id, receipt)| json!({ "transaction_id": tx_id, "receipt": receipt }))
            .collect();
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
        let named = Profile {
            member_certificate_file: Some(file.clone()),
            member_key_file: Some(file),
            ..known
        };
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
    let server = MockServer::start(
        &keys,
        restarted_responses(&member.me, &[("2.5", &before, "aa"), ("4.9", &after, "aa")]),
    )
    .await;
    let (service, checked) = check_restart(&keys, &member, &server).await.unwrap();
    assert_eq!(checked.last_seen.unwrap().to_string(), "2.5");
    let signatures = service.witness_resume(&checked).await.unwrap();
    assert_eq!(signatures.signed, [member.me.id()]);
    assert!(server.take_requested_paths().last().unwrap().contains(":witness"));
    let pin: Value = serde_json::from_slice(&std::fs::read(member.path().join("me/pin.json")).unwrap()).unwrap();
    assert_eq!(
        (&pin["transaction_id"], pin.get("earlier")),
        (&json!("4.9"), None),
        "{pin}"
    );
}

#[tokio::test]
async fn d31_host_with_two_copies_gets_no_signature() {
    let keys = Keys::generate();
    let before = receipt(&keys, 1);
    let after = receipt(&keys, 2);
    let member = MemberFixture::with_pins(&[("2.5", &before), ("4.9", &after)]);
    // Simulate a host with two copies of the service. The older receipt comes from a different copy than the copy whose
    // restart the member would sign.
    let server = MockServer::start(
        &keys,
        restarted_responses(&member.me, &[("2.5", &before, "bb"), ("4.9", &after, "aa")]),
    )
    .await;
    let refused = check_restart(&keys, &member, &server).await.unwrap_err();
    assert!(refused.to_string().contains("two copies"), "{refused}");
    let other = receipt(&keys, 3);
    let server = MockServer::start(
        &keys,
        restarted_responses(&member.me, &[("2.5", &other, "aa"), ("4.9", &after, "aa")]),
    )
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
        assert!(
            matches!(&refused, ClientError::NothingSeen { transaction } if transaction == "4.8"),
            "{refused}"
        );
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
    for answer in [
        ("200 OK", "", r#"{"resume":null}"#.to_owned()),
        ("404 NOT_FOUND", "", String::new()),
    ] {
        let server = MockServer::start(&keys, CannedResponses::from([(PATH.into(), answer)])).await;
        let service = member.open(&keys, &server.url).await.unwrap();
        assert_eq!(service.check_resume(PinPolicy::Enforce).await.unwrap(), None);
    }
}
