//! Tests when a profile sends and destroys its lock keys (D243).

use protocol::{
    custody::CustodyHead,
    locks::{LockStatus, LockedResult, LockedTicket, Unlock, result_context},
};

use super::*;

impl Profile {
    fn lock(&self, name: &str, value: &str) -> protocol::locks::DepositLock {
        self.file.lock("c", (&format!("me_{name}"), name), value, CustodyHead::default()).unwrap()
    }

    /// Answers a copy in which the secrets have the locks `current`, and in which one request waits for each of `wanted`.
    fn unlock(&self, events: &str, current: &[&String], wanted: &[&String]) -> Option<Unlock> {
        let tickets = wanted.iter().map(|lock| LockedTicket { ticket: "t".into(), lock: (*lock).clone() }).collect();
        let current = Some(current.iter().map(|lock| (*lock).clone()).collect());
        self.send(events, LockStatus { current, tickets, results: Vec::new() }, true).1
    }

    fn send(&self, events: &str, locks: LockStatus, is_approved: bool) -> (Verdict, Option<Unlock>) {
        let copies = [ChainStatus { locks: Some(locks), ..self.copy(events, 0) }];
        let approvals = [("c".to_owned(), is_approved.then(CustodyHead::default))].into();
        let (_, verdict, sent) =
            self.file.sign(&self.file.read().unwrap(), &copies, ("me", &approvals), 0).unwrap().remove(0);
        (verdict, sent.and_then(|sent| sent.unlock))
    }
}

fn has_keys(unlock: Option<Unlock>) -> Vec<bool> {
    unlock.unwrap().tickets.iter().map(|(_, key)| key.is_some()).collect()
}

#[test]
fn d243_old_lock_lasts_until_its_replacement_is_countersigned() {
    let profile = Profile::new();
    let [lost, old, new] = ["lost", "old", "new"].map(|value| profile.lock("rows", value).value.id);
    assert_eq!(has_keys(profile.unlock("n", &[&old], &[&lost, &old, &new])), [false, true, true]);
    assert_eq!(profile.lock("rows", "new").value.id, new);
    assert_eq!(has_keys(profile.unlock("nn", &[&new], &[&old, &new])), [false, true]);
    // Another profile has deleted the secret.
    assert_eq!(has_keys(profile.unlock("nnw", &[], &[&new])), [false]);
}

#[test]
fn d243_removal_destroys_only_that_secrets_keys() {
    let profile = Profile::new();
    let [rows, more] = ["rows", "more"].map(|name| profile.lock(name, "value").value.id);
    let deletion = AccessWithdrawal::secret("c", "rows");
    profile.file.withdraw(&deletion).unwrap();
    profile.file.discard(&deletion).unwrap();
    assert_eq!(has_keys(profile.unlock("n", &[&rows, &more], &[&rows, &more])), [false, true]);
    assert_ne!(profile.lock("rows", "value").value.id, rows);
}

#[test]
fn d243_first_lock_after_a_lost_profile_has_a_new_key_for_results() {
    let profile = Profile::new();
    profile.file.change("c", |lineage| lineage.role = Role::Successor).unwrap();
    let keys = profile.file.offer("c", &[]).unwrap().unwrap();
    let interim = keys.transfer.to_pem();
    let next = protocol::countersigning::Successor {
        position: Position::default(),
        state: interim.clone(),
        public_key: keys.countersigning.to_pem(),
    };
    assert!(profile.file.receive("c", Some(&next)).unwrap());
    let [first, second] = ["rows", "more"].map(|name| profile.lock(name, "value").result_key);
    assert!(first != interim && first == second);

    // Until the service has stored one of these deposits, it seals results to the interim key.
    let copy = profile.copy("na", 0);
    let link = copy.links.last().unwrap().position.clone();
    let sealed = hex::encode(crypto::hpke::seal(&keys.transfer, &result_context("c", &link), &[7; 32]).unwrap());
    let results = vec![LockedResult { result: "r".into(), link, sealed }];
    let chain = ChainStatus { locks: Some(LockStatus { results, ..LockStatus::default() }), ..copy };
    let stored = profile.lock("rows", "value").value.id;
    let mut keyring = profile.file.keyrings().unwrap().remove("c").unwrap();
    let key = profile.file.key(&keys.countersigning.id()).unwrap();
    for (current, opened) in [(vec![], 1), (vec![stored], 0)] {
        keyring.keep_only(&current);
        assert_eq!(keyring.unlock(&key, &chain, CustodyHead::default()).unwrap().results.len(), opened);
    }
}

#[test]
fn d243_no_key_leaves_after_a_withdrawal_or_without_approval() {
    let profile = Profile::new();
    let lock = profile.lock("rows", "value").value.id;
    let locks = LockStatus { tickets: vec![LockedTicket { ticket: "t".into(), lock }], ..LockStatus::default() };
    assert!(matches!(profile.send("n", locks.clone(), false), (Verdict::Unapproved, None)));
    assert_eq!(profile.lineage().position, None);
    profile.file.withdraw(&AccessWithdrawal::contract("c")).unwrap();
    assert!(matches!(profile.send("nw", locks, true), (Verdict::Signed, None)));
}

#[test]
fn d243_value_is_sent_only_for_a_link_of_the_signed_history() {
    let profile = Profile::new();
    let key = PublicKey::from_pem(&profile.lock("rows", "value").result_key).unwrap();
    let end = |events| profile.copy(events, 0).links.pop().unwrap().position;
    let result = |name: &str, stated: &Position, bound: &Position| {
        let sealed = hex::encode(crypto::hpke::seal(&key, &result_context("c", bound), &[7; 32]).unwrap());
        LockedResult { result: name.into(), link: stated.clone(), sealed }
    };
    let (own, other) = (end("na"), end("nb"));
    let results = vec![result("own", &own, &own), result("other", &other, &other), result("forged", &own, &other)];
    let sent = profile.send("na", LockStatus { results, ..LockStatus::default() }, true).1.unwrap();
    assert_eq!(Vec::from_iter(sent.results.iter().map(|(name, _)| name)), ["own"]);
}
