//! Tests that a node uses a lock key only for the request for which its owner has sent it (D243).

use protocol::{
    custody::{self, CustodyEvent, CustodyRecord},
    locks::{KeyedCheckpoint, LockKey, Unlock, outline},
};

use super::*;
use crate::{secrets::SecretValue, testing::machine};

impl Host {
    /// Returns a host whose secret 0 is locked, and the lock's key.
    fn with_lock() -> (Self, LockKey) {
        let mut host = Self::new(100, DAY);
        let key = LockKey::generate().unwrap();
        let locked = key.lock("active_0", "v").unwrap();
        host.tx.put("secrets-c", "active_0", json!({"value": outline(&locked.id, "v"), "locked": locked}).to_string());
        host.tx.put("result_lock_keys", "c", json!({"active": host.key.public().to_pem()}).to_string());
        host.commit();
        (host, key)
    }

    /// Has `caller` send the owner's checkpoint, with `key` for every listed ticket.
    fn unlock(&mut self, caller: &str, key: Option<&LockKey>) {
        let listed =
            status::chains(&mut self.tx.clone(), &member("active"), &[], NOW).unwrap().remove(0).locks.unwrap();
        let tickets = listed.tickets.into_iter().map(|listed| (listed.ticket, key.cloned())).collect();
        let unlock = Unlock { custody: custody::tip(&mut self.tx).unwrap().head, tickets, results: Vec::new() };
        let body = KeyedCheckpoint { checkpoint: self.checkpoint().unwrap(), unlock: Some(unlock) };
        self.post(caller, &json!(body)).unwrap();
        self.wait(2);
    }

    fn links(&mut self) -> u64 {
        status::chains(&mut self.tx, &member("active"), &[], NOW).unwrap()[0].count
    }
}

#[test]
fn d243_key_serves_one_delivery_to_one_clean_room() {
    let (mut host, key) = Host::with_lock();
    assert_eq!(host.ask(0), AWAITING);
    host.unlock("active", Some(&key));
    let mut other_room = Host { request: machine().request(), ..host.clone() };
    for _ in 0..3 {
        assert_eq!(other_room.obtain(0), AWAITING, "a checkpoint alone unlocks nothing");
        other_room.wait(2);
    }
    // This is the state before the delivery, in the memory after it.
    let mut replay = host.clone();
    assert_eq!(host.ask(0), RELEASED);
    assert_eq!(replay.ask(0), AWAITING);
}

#[test]
fn d243_owner_is_asked_again_after_an_election_without_another_count() {
    let (mut host, key) = Host::with_lock();
    host.ask(0);
    host.unlock("active", Some(&key));
    let counted = host.tx.written(RELEASES, "c");
    host.caches = Arc::default();
    assert_eq!((host.ask(0), host.links()), (AWAITING, 2));
    host.countersign();
    assert_eq!((host.ask(0), host.links()), (AWAITING, 2), "a client without keys is asked once a second at most");
    host.wait(2);
    host.ask(0);
    host.unlock("active", Some(&key));
    assert_eq!((host.ask(0), host.tx.written(RELEASES, "c")), (RELEASED, counted));
}

#[test]
fn d243_key_is_not_used_under_a_later_constitution() {
    for (event, expected) in
        [(CustodyEvent::Term, RELEASED), (CustodyEvent::Constitution { digest: "00".into() }, AWAITING)]
    {
        let (mut host, key) = Host::with_lock();
        host.ask(0);
        host.unlock("active", Some(&key));
        custody::append(&mut host.tx, &CustodyRecord { event, nonce: String::new() }).unwrap();
        host.commit();
        assert_eq!(host.ask(0), expected);
    }
}

#[test]
fn d243_only_the_owner_can_report_its_key_as_lost() {
    for (caller, expected) in [("active", "PolicyNotApproved"), ("other", AWAITING)] {
        let (mut host, _) = Host::with_lock();
        host.ask(0);
        host.unlock(caller, None);
        // A profile without a keyring names no chain.
        let constitution = CustodyEvent::Constitution { digest: "00".into() };
        custody::append(&mut host.tx, &CustodyRecord { event: constitution, nonce: String::new() }).unwrap();
        host.commit();
        assert_eq!(host.ask(0), expected);
    }
}

#[test]
fn d243_locked_secret_is_refused_without_its_countersigner_or_with_a_false_outline() {
    let (mut host, key) = Host::with_lock();
    host.tx.put(COUNTERSIGNERS, "c", "{}");
    host.commit();
    assert_eq!(host.ask(0), "PolicyNotApproved");

    let locked = key.lock("active_0", "v").unwrap();
    let record = json!({"value": outline(&locked.id, "AGE-SECRET-KEY-1OTHER"), "locked": locked});
    let opened = SecretValue::read("secrets-c", "active_0", &record).unwrap().open(Some(&key));
    assert_eq!(refused(opened), (403, "PolicyNotApproved"));
}
