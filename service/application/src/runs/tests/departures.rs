//! Tests of a countersigner's successor and departure (D176).

use kv::UNIT_KEY;
use ledger::tables::SERVICE_INFO;
use protocol::{
    consent::service_key_digest,
    countersigning::{COUNTERSIGNERS, Checkpoint, LAST_LINK_LEVEL, LastLink, Link, Position, Successor},
};

use super::{consent::DELETED, *};
use crate::{
    countersigning::{audit::inconsistency, chain::Chain, post_checkpoint, post_last_link},
    results::list_results,
    secrets,
};

const LEFT: (u16, &str) = (403, "OwnerLeft");
const INVALID: (u16, &str) = (409, "CheckpointInvalid");
const SPARE_KEYS: &str = "spare keys of the test";

fn spare_key(tx: &mut Tx, member: &str) -> Option<String> {
    tx.text(SPARE_KEYS, member)
}

fn new_key() -> SigningKey {
    SigningKey::generate(Curve::P256).unwrap()
}

/// Birch's countersigning key and spare key, and the digest of the service key.
struct Signer {
    key: SigningKey,
    spare: SigningKey,
    service: String,
}

impl World {
    fn with_last_links() -> Self {
        let mut world = Self::with_cheap_query();
        world.switch_to_level(LAST_LINK_LEVEL);
        world
    }

    /// Makes Birch a countersigner, with a chain of one link.
    fn nominate(&mut self) -> Signer {
        let service = self_signed(&new_key(), "service", &[], Validity { from: 1_700_000_000, days: 1 }).unwrap();
        self.tx.put(SERVICE_INFO, UNIT_KEY.to_vec(), json!({"cert": service.to_pem()}).to_string());
        let signer = Signer { key: new_key(), spare: new_key(), service: service_key_digest(&service) };
        let birch = self.birch.id.clone();
        self.tx.put(SPARE_KEYS, birch.clone(), signer.spare.public().to_pem());
        let signers = json!({ birch: {"publicKey": signer.key.public().to_pem(), "request": ""} });
        self.tx.put(COUNTERSIGNERS, "c", signers.to_string());
        Chain::read_or_new(&mut self.tx, "c").unwrap().append(&mut self.tx, b"first", Link::default()).unwrap();
        self.tx = commit(self.tx.clone());
        signer
    }

    /// Sends, audits and commits Birch's last link.
    fn send_last_link(&mut self, service: &str, key: &SigningKey, successor: Option<Successor>) -> Result {
        let mut link = LastLink { member_id: self.birch.id.clone(), successor, signature: String::new() };
        link.signature = hex::encode(key.sign(link.statement(service, "c").as_bytes()).unwrap());
        let request = input("contractId", "c", "", json!(link).to_string().as_bytes());
        let mut tx = self.tx.clone();
        post_last_link(&mut tx, (&request).into(), spare_key)?;
        assert_eq!(inconsistency(tx.base(), tx.writes(), spare_key), None);
        self.last = tx.clone();
        self.tx = self.ledger.commit(tx);
        Ok(())
    }

    fn checkpoint(&mut self, key: &SigningKey) -> Result {
        let chain = Chain::read_or_new(&mut self.tx, "c")?;
        let end = chain.link(&mut self.tx, chain.length())?.unwrap().position;
        let body = json!(Checkpoint::sign(key, "c", end).unwrap()).to_string();
        let request = input("contractId", "c", "", body.as_bytes());
        crate::testing::run_attested(&mut self.tx, |tx, context| {
            post_checkpoint(tx, &member("active"), (&request).into(), context)
        })?;
        self.tx = commit(self.tx.clone());
        Ok(())
    }

    fn store_key(&mut self, owner: &str) -> Result {
        let request = input("contractId", "c", "", b"");
        secrets::store(&mut self.tx, &request, &format!("{owner}_other"), &json!({"value": "key"}))
    }
}

fn successor(key: &SigningKey, event: &[u8]) -> Option<Successor> {
    let position = Position::default().extended(event);
    Some(Successor { position, state: "00".into(), public_key: key.public().to_pem() })
}

#[test]
fn d176_successor_needs_the_old_key_and_a_copy_with_its_position() {
    let mut world = World::with_last_links();
    let Signer { key, spare, service } = world.nominate();
    let next = new_key();
    for (service, signer, successor) in [
        (service.as_str(), &spare, successor(&next, b"first")),
        (service.as_str(), &next, successor(&next, b"first")),
        ("another service", &key, successor(&next, b"first")),
        (service.as_str(), &key, successor(&next, b"another copy")),
        (service.as_str(), &key, successor(&key, b"first")),
    ] {
        assert_eq!(refused(world.send_last_link(service, signer, successor)), INVALID);
    }
    for _ in 0..2 {
        world.send_last_link(&service, &key, successor(&next, b"first")).unwrap();
        assert_eq!(Chain::read_or_new(&mut world.tx, "c").unwrap().length(), 2);
    }
    assert_eq!(refused(world.send_last_link(&service, &key, successor(&new_key(), b"first"))), INVALID);
    assert_eq!(refused(world.send_last_link(&service, &key, None)), INVALID);
    assert_eq!(refused(world.checkpoint(&key)), INVALID);
    world.checkpoint(&next).unwrap();
    world.store_key(&world.birch.id.clone()).unwrap();
}

#[test]
fn d243_spare_key_cannot_name_a_successor_that_has_already_inherited() {
    let mut world = World::with_last_links();
    let Signer { key, spare, service } = world.nominate();
    world.switch_to_level(protocol::LEVEL_9);
    let moved = successor(&new_key(), b"first");
    world.send_last_link(&service, &key, moved.clone()).unwrap();
    let lost = moved.map(|next| Successor { state: new_key().public().to_pem(), ..next });
    assert_eq!(refused(world.send_last_link(&service, &spare, lost)), INVALID);
}

#[test]
fn d244_query_waits_seven_days_for_an_owners_machine() {
    let mut world = World::with_query(|_| json!({"language": "people_3"}));
    world.set_unit(Some("rho"));
    world.switch_to_level(protocol::LEVEL_9);
    world.nominate();
    world.ask("q", 60).unwrap();
    world.now += 7 * 24 * HOUR - 1000;
    assert_eq!(world.states(), ["Asked"]);
    world.now += 1000;
    assert_eq!(world.states(), ["Expired"]);
}

#[test]
fn d176_last_link_needs_format_level_8() {
    let mut world = World::with_last_links();
    let signer = world.nominate();
    world.switch_to_level(LAST_LINK_LEVEL - 1);
    assert_eq!(refused(world.send_last_link(&signer.service, &signer.key, None)), (400, "UpgradeIncomplete"));
}

#[test]
fn d176_departure_ends_every_use_of_the_leavers_tables() {
    // The host can replay the departure into a copy that does not have the key yet.
    for has_key in [true, false] {
        let mut world = World::with_last_links();
        let [ada, birch] = [&world.ada, &world.birch].map(|person| person.id.clone());
        world.add_table("patients", &birch);
        if !has_key {
            world.tx.remove("secrets-c", format!("{birch}_patients"));
        }
        world.complete("answered");
        world.ask("begun", 60).unwrap();
        world.begin("begun").unwrap();
        let signer = world.nominate();
        let key = if has_key { &signer.key } else { &signer.spare };
        for _ in 0..2 {
            world.send_last_link(&signer.service, key, None).unwrap();
        }
        assert!(secrets::ids(&mut world.tx, "c").is_empty());
        world.ask("later", 60).unwrap();
        assert_eq!(refused(world.begin("later")), DELETED);
        assert_eq!(refused(world.send(answer, "begun", &content("1"))), DELETED);
        assert_eq!(refused(world.get_content(&ada, "answered")), DELETED);
        assert_eq!(refused(world.as_reviewer(results::review, "answered", &json!({}))), DELETED);
        for owner in [birch.as_str(), "cleanroom"] {
            assert_eq!(refused(world.store_key(owner)), LEFT);
        }
    }
}

#[test]
fn d176_other_owners_continue_after_a_departure() {
    let mut world = World::with_last_links();
    let ada = world.ada.id.clone();
    world.add_table("patients", &ada);
    let signer = world.nominate();
    world.send_last_link(&signer.service, &signer.key, None).unwrap();
    world.complete("q");
    world.get_content(&ada, "q").unwrap();
    world.as_reviewer(results::review, "q", &json!({})).unwrap();
    world.store_key(&ada).unwrap();
}

#[test]
fn d176_departure_closes_what_the_service_cannot_attribute() {
    let mut world = World::with_last_links();
    let ada = world.ada.id.clone();
    // No description says whose table this query reads.
    world.complete("query");
    let signer = world.nominate();
    let custom = container().signed_request(r#"{"name": "rows", "summary": "rows", "text": "rows"}"#);
    world.call(announce, &Caller::anonymous(), "custom", &custom).unwrap();
    world.send_last_link(&signer.service, &signer.key, None).unwrap();

    for id in ["query", "custom"] {
        assert_eq!(refused(world.as_reviewer(results::review, id, &json!({}))), DELETED);
        let shown = world.as_reviewer(results::get_result, id, &json!({})).unwrap();
        assert_eq!((&shown["closed"]["code"], shown.get("description")), (&json!(DELETED.1), None));
    }
    let listed = body(&list_results(&mut world.tx, &member(&ada), &input("contractId", "c", "", b"")).unwrap());
    assert!(listed["value"].as_array().unwrap().iter().all(|result| result.get("name").is_none()));
    assert_eq!(refused(world.call(announce, &Caller::anonymous(), "later", &custom)), LEFT);
}

#[test]
fn d176_audit_rejects_a_departure_that_nobody_signed() {
    let mut world = World::with_last_links();
    let signer = world.nominate();
    let mut silent = world.tx.clone();
    silent.put(COUNTERSIGNERS, "c", "{}");
    assert!(inconsistency(silent.base(), silent.writes(), spare_key).is_some());
    world.send_last_link(&signer.service, &signer.spare, None).unwrap();
    assert!(inconsistency(world.last.base(), world.last.writes(), |_, _| None).is_some());
}
