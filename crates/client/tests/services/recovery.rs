//! Tests that a profile switches to a recovered service's new identity, and rejects any other identity.

use std::path::Path;

use client::{API_VERSION, ClientError, NodePolicy, PinPolicy, Profiles, Receipt, Service};
use serde_json::{Value, json};
use test_support::service::{
    CannedResponses, Keys, MockServer,
    consortium::{Consortium, NO, OpenServiceProposal, YES, member, recoveries, recovery, with_endorsements},
    profiles, receipt, receipt_path,
};

/// A profile pinned to transaction 2.5, together with its service before any recovery.
struct PinnedServiceFixture {
    directory: tempfile::TempDir,
    consortium: Consortium,
    keys: Keys,
    receipt: Receipt,
    server: MockServer,
    profiles: Profiles,
}

impl PinnedServiceFixture {
    async fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let consortium = Consortium::new();
        let keys = Keys::generate();
        let receipt = receipt(&keys, 1);
        let server = MockServer::start(&keys, consortium.responses(&keys.service, &receipt)).await;
        let profiles = profiles(directory.path(), &server.url, &keys.service);
        let pinned = Self { directory, consortium, keys, receipt, server, profiles };
        pinned.contact().await;
        pinned
    }

    async fn contact(&self) {
        let service = self.open().await.unwrap();
        service.network().await.unwrap();
        service.keep_pin().await.unwrap();
    }

    async fn open(&self) -> Result<Service, ClientError> {
        Service::open(&self.profiles, "me", PinPolicy::Enforce).await
    }

    /// Replaces the service with a service that has the keys `next` and reports the given recoveries.
    fn recover(&self, next: &Keys, all: &[Value]) {
        let receipt = with_endorsements(&self.receipt, &[&self.keys], next);
        self.recover_with(next, all, self.consortium.responses(&next.service, &receipt));
    }

    fn recover_with(&self, next: &Keys, all: &[Value], mut answers: CannedResponses) {
        answers.extend([recoveries(all)]);
        self.server.replace_node(next, answers);
    }

    fn files(&self) -> [String; 3] {
        ["profile.json", "pin.json", "service.json"].map(|name| read(&self.directory.path().join("me").join(name)))
    }

    /// Asserts that opening the service fails without changing the profile, and returns the error.
    async fn expect_open_error(&self) -> ClientError {
        let before = self.files();
        let error = self.open().await.unwrap_err();
        assert_eq!(self.files(), before, "{error}");
        error
    }
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_default()
}

#[tokio::test]
async fn profile_follows_service_recovered_by_its_members() {
    let pinned = PinnedServiceFixture::new().await;
    let Consortium { ada, grace, operator } = &pinned.consortium;
    let next = Keys::generate();
    let by_members = OpenServiceProposal::new(ada, &pinned.keys, &next).with_ballot(grace, YES);
    let by_operator = OpenServiceProposal::new(operator, &pinned.keys, &next);
    let [profile, pin, known] = pinned.files();
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>();
    for (opening, openers) in [(by_members, names(&["Ada", "Grace"])), (by_operator, names(&["Olga"]))] {
        pinned.recover(&next, &[recovery(1, &pinned.keys, &next, &opening.requests)]);
        let service = pinned.open().await.unwrap();
        let [recovered] = service.recovered() else { panic!("{:?}", service.recovered()) };
        let mut opened_by = recovered.opened_by.clone();
        opened_by.sort();
        assert_eq!((recovered.last_transaction_id.as_str(), opened_by), ("2.8", openers));
        assert_eq!(pinned.profiles.load("me").unwrap().service_certificate, next.service.to_pem());
        assert_eq!(pinned.files()[1], pin, "the pin is kept");
        assert!(pinned.open().await.unwrap().recovered().is_empty(), "the next call finds the new certificate");
        for (name, text) in [("profile.json", &profile), ("service.json", &known)] {
            std::fs::write(pinned.directory.path().join("me").join(name), text).unwrap();
        }
    }
}

#[tokio::test]
async fn new_identity_without_known_member_signatures_is_rejected() {
    let pinned = PinnedServiceFixture::new().await;
    let Consortium { ada, grace, .. } = &pinned.consortium;
    let next = Keys::generate();
    let other = Keys::generate();
    let stranger = member("stranger");
    let earlier = OpenServiceProposal::new(ada, &other, &pinned.keys).with_ballot(grace, YES);
    let elsewhere = OpenServiceProposal::new(ada, &pinned.keys, &other).with_ballot(grace, YES);
    let alone = || OpenServiceProposal::new(ada, &pinned.keys, &next);
    let mut forged = OpenServiceProposal::new(&stranger, &pinned.keys, &next);
    forged.requests[0]["memberId"] = ada.id().into();
    // Pass off a ballot on another proposal as a ballot on this one, either by relabelling the ballot or by giving this
    // proposal the other's ID.
    let mut renamed = alone();
    renamed.id = "ab".repeat(32);
    renamed.requests[0]["proposalId"] = renamed.id.as_str().into();
    let few = "was signed only by Ada, and it requires 2 known members";
    for (opening, why) in [
        (None, "it did not provide a member's signed proposal to open it"),
        (Some(earlier), "specifies a different previous_service_identity"),
        (Some(elsewhere), "specifies a different next_service_identity"),
        (Some(OpenServiceProposal::new(&stranger, &pinned.keys, &next)), "who was not an active member when"),
        (Some(forged), "the signature of Ada on a proposal is invalid"),
        (Some(alone()), few),
        (Some(alone().with_ballot(grace, NO)), few),
        (Some(alone().with_ballot(ada, YES)), few),
        (Some(alone().with_ballot(&stranger, YES)), few),
        (Some(alone().with_ballot_on(&"ab".repeat(32), grace, YES)), few),
        (Some(renamed.with_ballot(grace, YES)), few),
    ] {
        let requests = opening.map(|opening| opening.requests).unwrap_or_default();
        pinned.recover(&next, &[recovery(1, &pinned.keys, &next, &requests)]);
        let error = pinned.expect_open_error().await;
        assert!(matches!(error, ClientError::ServiceChanged { .. }), "{why}: {error}");
        assert!(error.to_string().contains(why), "{why}: {error}");
    }
    pinned.recover(&next, &[]);
    assert!(pinned.expect_open_error().await.to_string().contains("no recovery links that key to the pinned key"));
}

/// Grace holds a recovery share but cannot vote, so Ada's signature is enough even though the threshold is two.
#[tokio::test]
async fn signatures_of_all_voting_members_are_sufficient() {
    let pinned = PinnedServiceFixture::new().await;
    let Consortium { ada, grace, .. } = &pinned.consortium;
    let next = Keys::generate();
    let mut answers = pinned.consortium.responses(&pinned.keys.service, &pinned.receipt);
    let members = answers.get_mut(&format!("/gov/service/members?{API_VERSION}")).unwrap();
    members.2 = members.2.replace(r#"{"name":"Grace"}"#, r#"{"name":"Grace","isRecoveryOperator":true}"#);
    std::fs::remove_file(pinned.directory.path().join("me/service.json")).unwrap();
    pinned.server.replace_node(&pinned.keys, answers);
    pinned.contact().await;
    for (member, is_enough) in [(grace, false), (ada, true)] {
        let opening = OpenServiceProposal::new(member, &pinned.keys, &next);
        pinned.recover(&next, &[recovery(1, &pinned.keys, &next, &opening.requests)]);
        assert_eq!(pinned.open().await.is_ok(), is_enough);
    }
}

#[tokio::test]
async fn recovered_ledger_without_pinned_transaction_is_rejected() {
    let pinned = PinnedServiceFixture::new().await;
    let Consortium { operator, .. } = &pinned.consortium;
    let next = Keys::generate();
    let opening = OpenServiceProposal::new(operator, &pinned.keys, &next);
    let all = [recovery(1, &pinned.keys, &next, &opening.requests)];
    let older = || {
        let mut answers = pinned.consortium.responses(&next.service, &pinned.receipt);
        let invalid = json!({ "error": { "code": "TransactionInvalid", "message": "Invalid" } });
        answers.insert(receipt_path("2.5"), ("404 NOT_FOUND", "", invalid.to_string()));
        answers
    };
    pinned.recover_with(&next, &all, older());
    let error = pinned.expect_open_error().await;
    assert!(matches!(error, ClientError::Forked { .. }), "{error}");
    assert!(error.to_string().contains("no longer has a receipt for transaction 2.5"), "{error}");

    pinned.recover_with(&next, &all, pinned.consortium.responses(&next.service, &pinned.receipt));
    let error = pinned.expect_open_error().await;
    assert!(matches!(error, ClientError::Receipt { .. }), "the earlier identity is not endorsed: {error}");

    // If the members agree to the rollback, discarding the pinned receipt accepts the older ledger.
    pinned.recover_with(&next, &all, older());
    Service::open(&pinned.profiles, "me", PinPolicy::Forget).await.unwrap();
    assert_eq!(pinned.profiles.load("me").unwrap().service_certificate, next.service.to_pem());
    assert_eq!(pinned.files()[1], "", "the pin is removed");
}

#[tokio::test]
async fn recovered_node_without_evidence_is_rejected() {
    let pinned = PinnedServiceFixture::new().await;
    let Consortium { operator, .. } = &pinned.consortium;
    let next = Keys::generate();
    let opening = OpenServiceProposal::new(operator, &pinned.keys, &next);
    let receipt = with_endorsements(&pinned.receipt, &[&pinned.keys], &next);
    let mut answers = pinned.consortium.responses(&next.service, &receipt);
    let quote = json!({ "format": "Insecure_Virtual", "node_id": "", "raw": "" }).to_string();
    answers.insert("/node/quotes/self".into(), ("200 OK", "", quote));
    pinned.recover_with(&next, &[recovery(1, &pinned.keys, &next, &opening.requests)], answers);
    let mut profile = pinned.profiles.load("me").unwrap();
    profile.nodes = NodePolicy::promised(None, Some(&"ab".repeat(32)));
    pinned.profiles.save("me", &profile).unwrap();
    pinned.server.take_requested_paths();
    let error = pinned.expect_open_error().await;
    assert!(matches!(error, ClientError::NotProven { .. }), "{error}");
    assert_eq!(pinned.server.take_requested_paths(), ["/node/quotes/self"]);
}

#[tokio::test]
async fn profile_follows_multiple_recoveries_in_one_open() {
    let pinned = PinnedServiceFixture::new().await;
    let Consortium { ada, grace, operator } = &pinned.consortium;
    let second = Keys::generate();
    let third = Keys::generate();
    let first = OpenServiceProposal::new(ada, &pinned.keys, &second).with_ballot(grace, YES);
    let last = OpenServiceProposal::new(operator, &second, &third);
    let first = recovery(1, &pinned.keys, &second, &first.requests);
    let last = recovery(2, &second, &third, &last.requests);
    let receipt = with_endorsements(&pinned.receipt, &[&pinned.keys, &second], &third);
    let answers = || pinned.consortium.responses(&third.service, &receipt);
    pinned.recover_with(&third, std::slice::from_ref(&last), answers());
    assert!(pinned.expect_open_error().await.to_string().contains("no recovery links that key to the pinned key"));
    pinned.recover_with(&third, &[first, last], answers());
    let service = pinned.open().await.unwrap();
    let numbers: Vec<u64> = service.recovered().iter().map(|recovered| recovered.recovery).collect();
    assert_eq!(numbers, [1, 2]);
}

#[tokio::test]
async fn opening_recovering_service_returns_recovering_error() {
    let pinned = PinnedServiceFixture::new().await;
    let next = Keys::generate();
    let mut answers = pinned.consortium.responses(&next.service, &pinned.receipt);
    let network = json!({ "service_status": "WaitingForRecoveryShares", "service_certificate": next.service.to_pem() });
    answers.insert("/node/network".into(), ("200 OK", "", network.to_string()));
    pinned.recover_with(&next, &[], answers.clone());
    let error = pinned.expect_open_error().await;
    assert!(matches!(error, ClientError::Recovering { .. }), "{error}");
    assert_eq!(error.hints(), [client::Hint::JoinRecovery]);

    // A ledger that does not extend the pinned receipt is reported before the members open the service.
    let unknown = json!({ "error": { "code": "TransactionPendingOrUnknown", "message": "Unknown" } }).to_string();
    answers.insert("/node/service/continuity?transaction_id=2.5".into(), ("404 NOT_FOUND", "", unknown));
    pinned.recover_with(&next, &[], answers);
    let error = pinned.expect_open_error().await;
    assert!(matches!(error, ClientError::Forked { .. }) && error.to_string().contains("2.5"), "{error}");
}

/// Profiles created by older versions have a pinned receipt but no member certificates.
#[tokio::test]
async fn member_certificates_are_stored_on_next_trusted_contact() {
    let pinned = PinnedServiceFixture::new().await;
    let known = pinned.directory.path().join("me/service.json");
    let Consortium { operator, .. } = &pinned.consortium;
    let next = Keys::generate();
    let opening = OpenServiceProposal::new(operator, &pinned.keys, &next);
    let all = [recovery(1, &pinned.keys, &next, &opening.requests)];
    std::fs::remove_file(&known).unwrap();
    pinned.recover(&next, &all);
    let error = pinned.expect_open_error().await;
    assert!(error.to_string().contains("has not stored the members' certificates"), "{error}");

    pinned.server.replace_node(&pinned.keys, pinned.consortium.responses(&pinned.keys.service, &pinned.receipt));
    pinned.contact().await;
    assert!(read(&known).contains(operator.id()));
    pinned.recover(&next, &all);
    pinned.open().await.unwrap();
}

/// If the profile switched while the original service still had a quorum, a host could create a second service by
/// recovering a copy of the running service and directing the members to the copy.
#[tokio::test]
#[ignore = "slow"]
async fn profile_does_not_switch_while_original_has_quorum_at_old_url() {
    let pinned = PinnedServiceFixture::new().await;
    let next = Keys::generate();
    let opening = OpenServiceProposal::new(&pinned.consortium.operator, &pinned.keys, &next);
    let receipt = with_endorsements(&pinned.receipt, &[&pinned.keys], &next);
    let mut answers = pinned.consortium.responses(&next.service, &receipt);
    answers.extend([recoveries(&[recovery(1, &pinned.keys, &next, &opening.requests)])]);
    let copy = MockServer::start(&next, answers).await;
    pinned.profiles.set_address("me", &copy.url).unwrap();
    let earlier = |status| {
        let mut answers = pinned.consortium.responses(&pinned.keys.service, &pinned.receipt);
        answers.insert("/node/commit".into(), (status, "", "{}".into()));
        pinned.server.replace_node(&pinned.keys, answers);
    };

    earlier("200 OK");
    let error = pinned.expect_open_error().await;
    assert!(matches!(&error, ClientError::ServiceLives { url } if *url == pinned.server.url), "{error}");
    // The original service has now lost its quorum, with only one node left.
    earlier("503 SERVICE_UNAVAILABLE");
    assert_eq!(pinned.open().await.unwrap().recovered().len(), 1);
}
