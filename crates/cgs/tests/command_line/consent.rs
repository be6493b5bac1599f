//! Tests signed consent and the conditions of deposits against real nodes and the default constitution.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use client::{Connection, Identity, Service, Switch};
use crypto::{Certificate, PublicKey, SigningKey};
use protocol::consent::{DepositState, SIGNED_CONSENT};
use serde_json::json;
use signer::{ExternalKey, SignerError};

use crate::support::{
    Answer, Node, TestUser,
    clean_room::{CleanRoom, HOST_DATA},
    open_service,
};

const PUT: &str = "secret put study key --value synthetic --accept virtual-platform \
     --accept existing-contract";

/// A service with the founder and Birch.
struct Study {
    founder: TestUser,
    birch: TestUser,
    room: CleanRoom,
    _node: Node,
    _scratch: tempfile::TempDir,
}

impl Study {
    fn new() -> Self {
        let (scratch, node, founder) = open_service();
        founder.write("study.json", &json!({"purpose": "study"}));
        let birch = founder.with_member("birch").wary();
        birch.run_line("service verify --accept virtual-platform").expect_exit(0);
        Self { room: CleanRoom::connect(&node), founder, birch, _node: node, _scratch: scratch }
    }

    /// Has the founder propose with its vote, and Birch accept.
    #[track_caller]
    fn agree(&self, line: &str) {
        self.founder.run_json(&format!("{line} --vote"));
        let voted = self.birch.approve("").expect_exit(0);
        assert!(voted.contains("is Accepted"), "{voted}");
    }

    /// Returns the status of a request for Birch's secret, and checks that Birch's list of deposits agrees.
    #[track_caller]
    fn release(&self, contract: &str) -> u16 {
        let (owner, deposits) = self.birch.online("birch", async |service| {
            let owner = service.connection().identity()?.id().to_owned();
            Ok((owner, service.deposits().await?))
        });
        let path = format!("/app/contracts/{contract}/secrets/{owner}_key");
        let status = self.room.request_status(&path);
        assert_eq!(deposits[0].withheld.is_some(), status == 403, "{deposits:?}");
        status
    }
}

/// Makes a proposal, and returns its ID and the warnings.
#[track_caller]
fn propose(member: &TestUser, line: &str) -> (String, String) {
    let proposed = member.run_line(&format!("{line} --output json"));
    assert_eq!(proposed.code, 0, "{proposed:#?}");
    let outcome: serde_json::Value = serde_json::from_str(&proposed.out).unwrap();
    (outcome["proposal"]["proposalId"].as_str().unwrap().to_owned(), proposed.err)
}

/// Proposes only an addition to the policy of `study`, as Azure's clients do, and returns the proposal's ID.
fn propose_addition(founder: &TestUser, claims: &serde_json::Value) -> String {
    let arguments = json!({"contractId": "study", "type": "add", "claims": claims});
    let actions = [client::Action::new("set_clean_room_policy", arguments)];
    founder.online("me", async |service| service.propose(&actions).await).id
}

/// Reads a proposal and votes for it. Returns what both commands print.
#[track_caller]
fn accept(member: &TestUser, id: &str, exit: i32) -> String {
    member.approve(id).expect_exit(exit)
}

fn policy(contract: &str, host_data: &str) -> String {
    format!("policy propose {contract} --host-data {host_data}")
}

#[test]
#[ignore = "slow"]
fn sole_party_cannot_change_who_receives_a_deposit() {
    let study = Study::new();
    let Study { founder, birch, .. } = &study;
    founder.run_json("contract create study --file study.json --party member0 --until 2098-01-01");
    founder.decide("contract propose study");
    birch.run_line(PUT).expect_exit(0);
    for change in
        [&policy("study", HOST_DATA), &policy("study", &"ab".repeat(32)), "contract amend study --until 2099-01-01"]
    {
        founder.decide(change);
        assert_eq!(study.release("study"), 403, "{change}");
        birch.run_line(PUT).expect_exit(0);
        assert_eq!(study.release("study"), 200, "{change}");
    }
    let refused = birch.run_line("consent withdraw study").expect_exit(4);
    assert!(refused.contains("cgs secret delete study NAME"), "{refused}");

    founder.run_json("contract create next --file study.json --party member0 --replaces study");
    founder.decide("contract propose next");
    founder.decide(&policy("next", HOST_DATA));
    assert_eq!(study.release("next"), 403);
    birch.run_line("secret delete study key").expect_exit(0);
    assert_eq!(study.release("next"), 404);
}

#[test]
#[ignore = "slow"]
fn deposit_follows_its_owners_votes() {
    let study = Study::new();
    let Study { founder, birch, .. } = &study;
    founder.run_json("contract create study --file study.json --until 2098-01-01");
    birch.run_line(PUT).expect_exit(0);
    study.agree("contract propose study");
    for change in [
        &policy("study", HOST_DATA),
        &policy("study", &"ab".repeat(32)),
        "contract amend study --until 2099-01-01",
        &format!("policy replace study --host-data {HOST_DATA}"),
    ] {
        study.agree(change);
        assert_eq!(study.release("study"), 200, "{change}");
    }
    founder.run_json("contract create next --file study.json --replaces study");
    study.agree("contract propose next");
    study.agree(&policy("next", HOST_DATA));
    assert_eq!(study.release("next"), 200);
}

#[test]
#[ignore = "slow"]
fn d162_last_voter_cannot_hold_an_addition_back_until_it_admits_any_container() {
    let study = Study::new();
    let Study { founder, birch, .. } = &study;
    founder.run_json("contract create study --file study.json");
    study.agree("contract propose study");
    study.agree(&policy("study", &"ab".repeat(32)));
    birch.run_line(PUT).expect_exit(0);
    birch.write("enclave.json", &json!({"nitro-pcr0": "cd".repeat(48)}));
    let addition = propose_addition(founder, &json!({"x-ms-sevsnpvm-is-debuggable": false}));
    assert!(!accept(birch, &addition, 0).contains("would withhold"));
    let (replacement, warnings) = propose(birch, "policy replace study --file enclave.json --kind nitro --vote");
    assert!(warnings.contains(&format!("together with proposal {addition:.12}")), "{warnings}");
    for id in [replacement, addition] {
        accept(founder, &id, 0);
    }
    assert_eq!(study.release("study"), 403);
    for party in [founder, birch] {
        let status = party.run_line("status study").expect_exit(0);
        assert!(!status.contains("✓ Policy") && !status.contains("✓ Data"), "{status}");
        assert!(status.contains("(birch): read the policy, and provide the withheld data again"), "{status}");
    }
    let (cure, _) = propose(founder, &format!("policy replace study --host-data {HOST_DATA} --vote"));
    assert!(accept(birch, &cure, 0).contains("approves the whole policy"));
    assert_eq!(study.release("study"), 200);
}

#[test]
#[ignore = "slow"]
fn d180_member_proposes_the_whole_policy_that_it_has_read() {
    let study = Study::new();
    let Study { founder, birch, .. } = &study;
    founder.run_json("contract create study --file study.json");
    study.agree("contract propose study");
    study.agree(&policy("study", HOST_DATA));
    birch.run_line(PUT).expect_exit(0);
    founder.write("weaker.json", &json!({"x-ms-sevsnpvm-hostdata": [HOST_DATA]}));
    study.agree("policy replace study --file weaker.json");
    let [first, second] = ["ab", "cd"].map(|byte| policy("study", &byte.repeat(32)));

    let bare = propose_addition(founder, &json!({"x-ms-sevsnpvm-hostdata": "ab".repeat(32)}));
    let shown = birch.run_line(&format!("proposal show {bare}")).expect_exit(0);
    assert!(shown.contains("would withhold your deposits (key)"), "{shown}");
    founder.run_line(&format!("proposal withdraw {bare}")).expect_exit(0);

    let [(whole, _), (stale, _)] = [&first, &second].map(|line| propose(birch, &format!("{line} --vote")));
    let shown = accept(founder, &whole, 0);
    assert!(shown.contains("This changes 1 of") && !shown.contains("withh"), "{shown}");
    assert_eq!(study.release("study"), 200);
    assert!(accept(founder, &stale, 1).contains("policy has changed since this was proposed"));

    // A replacement would cancel the scheduled one.
    study.agree("policy replace study --file weaker.json --from 2099-01-01");
    let (addition, warnings) = propose(birch, &format!("{second} --vote"));
    assert!(warnings.contains("would withhold your deposits (key)"), "{warnings}");
    accept(founder, &addition, 0);
    assert!(founder.run_json("policy show study")["next"].is_object());
    founder.run_line("audit report --contract study -o report.json").expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn d180_parties_do_not_wait_for_the_withheld_deposit_of_an_outsider() {
    let study = Study::new();
    let Study { founder, birch, .. } = &study;
    founder.run_json("contract create study --file study.json --party member0");
    founder.decide("contract propose study");
    founder.decide(&policy("study", HOST_DATA));
    birch.run_line(PUT).expect_exit(0);
    founder.decide(&policy("study", &"ab".repeat(32)));
    let status = founder.run_line("status study").expect_exit(0);
    assert!(status.contains("without the approval of birch") && !status.contains("withheld data again"), "{status}");
}

#[test]
#[ignore = "slow"]
fn audit_report_says_who_has_suspended_the_contract() {
    let study = Study::new();
    let Study { founder, birch, .. } = &study;
    let audit = |contract: &str| {
        let report = format!("audit report --contract {contract} -o report.json -o report.html");
        let printed = founder.run_line(&report).expect_exit(0);
        let read = |name: &str| fs::read_to_string(founder.directory.join(name)).unwrap();
        let report: serde_json::Value = serde_json::from_str(&read("report.json")).unwrap();
        let names = report["contract"]["suspendedBy"].as_array().cloned().unwrap_or_default();
        for text in [printed, read("report.html")] {
            assert_eq!(text.contains("” is suspended. "), !names.is_empty(), "{text}");
        }
        names
    };
    founder.run_json("contract create study --file study.json");
    study.agree("contract propose study");
    birch.run_line("consent withdraw study").expect_exit(0);
    let names = audit("study");
    assert!(names.len() == 1 && names[0].as_str().unwrap().contains("birch"), "{names:?}");

    // A replacement contract inherits the withdrawal.
    founder.run_json("contract create next --file study.json --replaces study");
    study.agree("contract propose next");
    assert_eq!(audit("next"), names);
    birch.run_line("consent give next").expect_exit(0);
    assert!(audit("next").is_empty());
}

/// The founder's key in a mock device, which calls `on_consent` before it signs a consent message.
struct Device<F> {
    key: SigningKey,
    on_consent: F,
}

impl<F> std::fmt::Debug for Device<F> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("Device")
    }
}

impl<F: Fn() -> signer::Result<()> + Send + Sync> ExternalKey for Device<F> {
    fn public(&self) -> &PublicKey {
        self.key.public()
    }

    fn sign(&self, message: &[u8]) -> signer::Result<Vec<u8>> {
        if String::from_utf8_lossy(message).contains("serviceKey") {
            (self.on_consent)()?;
        }
        Ok(self.key.sign(message).unwrap())
    }
}

fn with_device<T>(
    node: &Node,
    founder: &TestUser,
    on_consent: impl Fn() -> signer::Result<()> + Send + Sync + 'static,
    work: impl AsyncFnOnce(&Service) -> client::Result<T>,
) -> T {
    founder.online("me", async |service| {
        let key = fs::read_to_string(node.directory.join("member0_privk.pem")).unwrap();
        let key = SigningKey::from_pem(&key).unwrap();
        let certificate: Certificate = service.connection().identity()?.certificate().clone();
        let identity = Identity::with_external_key(certificate, Arc::new(Device { key, on_consent }))?;
        let connection = Connection::new(&node.url, service.connection().service().clone(), Some(identity))?;
        work(&Service::without_pin(connection).asking(Arc::new(Answer(true)))).await
    })
}

#[test]
fn consent_is_signed_but_a_withdrawal_does_not_depend_on_the_key() {
    let (_scratch, node, founder) = open_service();
    founder.write("study.json", &json!({"purpose": "study"}));
    founder.run_json("contract create study --file study.json");
    founder.decide("contract propose study");
    founder.online("me", async |service| {
        service.put_secret("study", "key", "synthetic").await?;
        service.set_consent("study", Switch::Disabled).await?;
        service.set_consent("study", Switch::Enabled).await
    });
    let unplugged = || Err(SignerError::Unreachable { key: "the token".into(), why: "it was unplugged".into() });
    with_device(&node, &founder, unplugged, async |service| {
        service.set_consent("study", Switch::Disabled).await?;
        service.delete_secret("study", "key").await?;
        let restored = service.set_consent("study", Switch::Enabled).await;
        assert!(matches!(restored, Err(client::ClientError::Signer(_))), "{restored:?}");
        assert_eq!(service.contract_consent("study").await?.status.status, Switch::Disabled);
        assert_eq!(service.deposits().await?[0].state, DepositState::Deleted);
        Ok(())
    });
    founder.run_line("service backup copy").expect_exit(0);
    let show = format!("ledger show copy/ledger --table {SIGNED_CONSENT}");
    let shown = founder.run_line(&show).expect_exit(0);
    assert_eq!(shown.matches("\"request\"").count(), 2, "{shown}");
}

#[test]
#[ignore = "slow"]
fn deposit_passes_the_gate_again_while_the_custody_chain_changes() {
    for (changes, attempts, code) in [(1, 2, None), (usize::MAX, 6, Some("CustodyChanged"))] {
        let (_scratch, node, founder) = open_service();
        let other = TestUser::new(&founder.directory, founder.profiles.parent().unwrap().to_str().unwrap());
        let count = Arc::new(AtomicUsize::new(0));
        let signed = count.clone();
        let amend = move || {
            let attempt = signed.fetch_add(1, Ordering::SeqCst);
            if attempt < changes {
                let amended = format!("{}\n// {attempt}\n", sandbox::DEFAULT_CONSTITUTION);
                fs::write(other.directory.join("amended.js"), amended).unwrap();
                other.decide("constitution propose amended.js");
            }
            Ok(())
        };
        with_device(&node, &founder, amend, async |service| {
            let stored = service.put_secret("study", "key", "synthetic").await;
            assert_eq!(stored.as_ref().err().map(client::ClientError::code), code.map(Some), "{stored:?}");
            assert_eq!(service.deposits().await?.len(), usize::from(code.is_none()));
            Ok(())
        });
        assert_eq!(count.load(Ordering::SeqCst), attempts);
    }
}
