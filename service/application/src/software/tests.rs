//! Tests for a signed software version's lifecycle under a contract: admitted, in use, on hold and withdrawn.

use attestation::simulated::{Ledger, Publisher, Release};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use handler::{Caller, Input};

use super::*;
use crate::{
    attested::release::inconsistency,
    records::RELEASES,
    runtime_options::get_contract_option,
    testing::{NOW, commit, container, input, run_attested, with_policy},
};

const HOST_DATA: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";
const POLICY: &str = "public:ccf.gov.policies.cleanroom-c";

/// A contract whose policy admits software signed by one publisher, from version 7 upwards.
struct World {
    tx: Tx,
    maker: Publisher,
    ledger: Ledger,
}

impl World {
    fn new() -> Self {
        let now = i64::try_from(NOW / 1000).unwrap();
        let maker = Publisher::new(now).unwrap();
        let ledger = Ledger::new("ledger.example", now).unwrap();
        let mut tx = with_policy();
        tx.remove(POLICY, "x-ms-sevsnpvm-hostdata");
        for (part, values) in [
            ("issuer", json!([maker.issuer()])),
            ("feed", json!(["room"])),
            ("svn", json!([7])),
            ("ledgers", json!(["ledger.example"])),
        ] {
            tx.put(POLICY, format!("container-software-{part}"), values.to_string());
        }
        let keys = json!({ "keys": [ledger.key().to_jwk()] });
        tx.put(LEDGERS, "ledger.example", keys.to_string());
        Self { tx: commit(tx), maker, ledger }
    }

    fn release(&self, svn: u64) -> Vec<u8> {
        let digest = hex::decode(HOST_DATA).unwrap();
        let release = Release { feed: "room", svn, digest: &digest };
        self.maker.sign(release).unwrap()
    }

    /// Checks consent as a clean room that presents `statement`. On refusal, returns the error code and message.
    fn ask(&mut self, statement: Option<&[u8]>) -> Result<(), String> {
        let mut body = container().request();
        if let Some(statement) = statement {
            body["softwareStatements"] = json!([STANDARD.encode(statement)]);
        }
        let request = Input {
            params: vec![("contractId", "c".to_owned()), ("option", "execution".to_owned())],
            body: body.to_string().into(),
            ..input("", "", "", b"")
        };
        let asked =
            run_attested(&mut self.tx, |tx, context| get_contract_option(tx, &Caller::anonymous(), &request, context));
        self.tx = commit(self.tx.clone());
        asked.map(drop).map_err(|why| format!("{} {}", why.code, why.message))
    }

    fn ask_as(&mut self, svn: u64) -> Result<(), String> {
        let statement = self.ledger.register(&self.release(svn)).unwrap();
        self.ask(Some(&statement))
    }

    fn set_rules(&mut self, rules: &Value) {
        self.tx.put(RULES, "c", rules.to_string());
        self.tx = commit(self.tx.clone());
    }
}

fn refused(asked: Result<(), String>, expected: &str) {
    let why = asked.unwrap_err();
    assert!(why.contains(expected), "{expected}: {why}");
}

#[test]
fn software_is_admitted_by_publisher_signature() {
    let mut world = World::new();
    refused(world.ask(None), "SoftwareNotProven The policy requires software signed by its publisher");
    let unregistered = world.release(7);
    refused(world.ask(Some(&unregistered)), "receipt.format");
    let stranger = Ledger::new("ledger.example", 1_790_000_000).unwrap();
    let other = stranger.register(&unregistered).unwrap();
    refused(world.ask(Some(&other)), "receipt.key");
    refused(world.ask_as(6), "VerifySnpAttestationFailed");
    world.ask_as(7).unwrap();
    world.ask_as(9).unwrap();
    world.ask_as(8).unwrap();
    world.ask_as(9).unwrap();
    let news = recently_used_versions(&mut world.tx, "active", NOW).unwrap();
    assert_eq!(news.iter().map(|(_, one)| one.svn).collect::<Vec<_>>(), [8, 9, 7]);
    assert!(super::recently_used_versions(&mut world.tx, "active", NOW + 40 * 86_400_000).unwrap().is_empty());
}

#[test]
fn held_or_withdrawn_software_is_refused_and_flagged_by_audits() {
    let mut world = World::new();
    world.ask_as(8).unwrap();
    let record: Value = serde_json::from_slice(&world.tx.get(RELEASES, b"c").unwrap()).unwrap();
    assert_eq!((&record["software"]["svn"], &record["software"]["digest"]), (&json!(8), &json!(HOST_DATA)));
    assert_eq!(inconsistency(&mut world.tx, "c", &record).unwrap(), None);

    world.set_rules(&json!({"heldBy": "p"}));
    world.ask_as(8).unwrap();
    refused(world.ask_as(9), "SoftwareHeld");
    refused(world.ask_as(7), "SoftwareHeld");
    let issuer = world.maker.issuer();
    let line = |svn: u64| json!({"issuer": issuer, "feed": "room", "svn": svn, "proposalId": "p"});
    let mut earlier = line(9);
    earlier["andEarlier"] = json!(true);
    for withdrawal in [json!({"digest": HOST_DATA, "proposalId": "p"}), line(8), earlier] {
        world.set_rules(&json!({ "withdrawn": [withdrawal] }));
        refused(world.ask_as(8), "SoftwareWithdrawn");
        let found = inconsistency(&mut world.tx, "c", &record).unwrap().unwrap();
        assert!(found.contains("withdrawn"), "{found}");
    }
    world.set_rules(&json!({ "withdrawn": [line(9)] }));
    world.ask_as(8).unwrap();
    refused(world.ask_as(9), "SoftwareWithdrawn");
}

#[test]
fn withdrawal_applies_without_statement_and_to_successor_contract() {
    let mut world = World::new();
    world.ask_as(8).unwrap();
    let noted = world.tx.get(CURRENT, b"c").unwrap();
    world.tx.put(CURRENT, "old", noted);
    world.tx.remove(CURRENT, "c");
    world.tx.put(terms::CONTRACT_TERMS, "c", r#"{"terms":{"replaces":"old"}}"#);
    world.set_rules(&json!({"heldBy": "p"}));
    world.ask_as(8).unwrap();

    for part in RELEASE_CLAIM_PARTS {
        world.tx.remove(POLICY, format!("container-software-{part}"));
    }
    world.tx.put(POLICY, "x-ms-sevsnpvm-hostdata", json!([HOST_DATA]).to_string());
    world.set_rules(&json!({"withdrawn": []}));
    world.ask(None).unwrap();
    // Some tools encode the issuer's fingerprint as standard base64 rather than base64url.
    let issuer = world.maker.issuer();
    let (head, subject) = issuer.split_once("::").unwrap();
    let issuer = format!("{}=::{subject}", head.replace('-', "+").replace('_', "/"));
    let withdrawal = json!({"issuer": issuer, "feed": "room", "svn": 9, "andEarlier": true, "proposalId": "p"});
    world.set_rules(&json!({ "withdrawn": [withdrawal] }));
    refused(world.ask(None), "SoftwareWithdrawn");
}

#[test]
fn unidentified_software_is_admitted_until_any_withdrawal() {
    let mut world = World::new();
    let kind = EvidenceKind::named("snp-cvm").unwrap();
    let policy = Map::from_iter([("pcr15".to_owned(), json!(["AA"]))]);
    for (rules, is_good) in
        [(json!({"heldBy": "p"}), true), (json!({"withdrawn": [{"digest": HOST_DATA, "proposalId": "p"}]}), false)]
    {
        world.set_rules(&rules);
        let judged = check_admissible(&mut world.tx, "c", &policy, (kind, &Claims::new())).unwrap();
        let difference = difference(&mut world.tx, "c", (kind, &policy), &json!({})).unwrap();
        assert_eq!((judged.is_ok(), difference.is_none()), (is_good, is_good), "{rules}");
    }
}

#[test]
fn publisher_policy_requires_party_confirmation_after_recovery() {
    let mut world = World::new();
    let recovery = json!({"createTransactionId": "4.100", "lastTransactionId": "2.99"});
    world.tx.put(terms::RECOVERIES, "1", recovery.to_string());
    let obstacle = |tx: &mut Tx| terms::Lineage::read(tx, "c").unwrap().obstacle(tx, NOW);
    let why = obstacle(&mut world.tx).unwrap().unwrap();
    assert_eq!(why.code, "RecoveryNotConfirmed");
    assert_eq!(terms::awaiting_confirmation(&mut world.tx, "active").unwrap(), ["c".to_owned()]);
    let confirmed = r#"{"createTransactionId":"4.100"}"#;
    world.tx.put(terms::CONFIRMATIONS, "active", confirmed);
    assert_eq!(obstacle(&mut world.tx).unwrap(), None);
}
