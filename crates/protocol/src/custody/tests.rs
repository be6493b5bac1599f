use std::collections::BTreeMap;

use kv::{State, Tx, TxId};

use super::*;

/// Builds an epoch from one letter per holder, which is the holder's key. Capital letters are recovery owners.
fn epoch(threshold: u64, keys: &str) -> Epoch {
    let holder = |(index, key): (usize, char)| Holder {
        member: format!("m{index}"),
        key: key.to_lowercase().to_string(),
        owner: key.is_uppercase(),
    };
    Epoch { threshold, holders: keys.chars().enumerate().map(holder).collect(), ..Epoch::default() }
}

/// Returns a state whose chain has one event every ten transactions, starting at transaction 10.
fn state(events: impl IntoIterator<Item = CustodyEvent>) -> State {
    let mut state = State::default();
    for (number, event) in (1..).zip(events) {
        let mut tx = Tx::new(state.clone());
        let nonce = String::new();
        append(&mut tx, &CustodyRecord { event, nonce }).unwrap();
        state.apply(TxId::new(2, number * 10), tx.writes());
    }
    state
}

fn chain(upgraded: bool, epochs: &[(u64, &str)]) -> CustodyChain {
    let start = CustodyEvent::Start { strict: false, upgraded };
    let epochs = epochs.iter().map(|(threshold, keys)| epoch(*threshold, keys));
    let events = [start].into_iter().chain(epochs.map(CustodyEvent::Epoch));
    CustodyChain::load(&mut Tx::new(state(events))).unwrap()
}

#[test]
fn quorum_comparison_agrees_with_listing_every_key_set() {
    let holders = ["a", "ab", "abc", "abcd", "aab", "aabc", "bcd", "abC", "A", "bD"];
    let epochs = holders.iter().flat_map(|keys| (1..=4).map(|threshold| epoch(threshold, keys)));
    let epochs: Vec<Epoch> = epochs.collect();
    let opens = |epoch: &Epoch, set: u32| epoch.is_quorum(|holder| set >> "abcd".find(&holder.key).unwrap() & 1 == 1);
    for earlier in &epochs {
        for later in &epochs {
            let expected = (0..16).all(|set| !opens(earlier, set) || opens(later, set));
            assert_eq!(later.keeps_quorums_of(earlier), expected, "{earlier:?} {later:?}");
        }
    }
}

#[test]
fn key_is_stale_once_a_group_that_could_read_it_is_no_quorum() {
    let chain = chain(false, &[(1, "a"), (2, "ab"), (2, "abc")]);
    assert!(chain.is_stale(25), "the founder could read it alone");
    assert!(chain.is_stale(30), "the rekey itself is encrypted with the old secret");
    assert!(!chain.is_stale(31), "two of two are still two of three");
    assert!(!chain.is_stale(41));
}

#[test]
fn only_voter_reads_what_its_epoch_stored() {
    let with_voters = |voters: &[&str]| {
        let voters = voters.iter().map(|voter| (*voter).to_owned()).collect();
        CustodyEvent::Epoch(Epoch { voters, ..epoch(2, "ab") })
    };
    let events = [with_voters(&["m0"]), with_voters(&["m0", "m1"]), with_voters(&["m0", "m1", "m2"])];
    let chain = CustodyChain::load(&mut Tx::new(state(events))).unwrap();
    assert_eq!(Vec::from_iter(chain.readers(11).sole_readers()), ["m0"]);
    assert!(chain.is_stale(11), "on a copy, the only voter can lower the threshold");
    assert!(!chain.is_stale(21) && chain.readers(21).sole_readers().is_empty());
}

#[test]
fn key_that_was_never_confirmed_counts_for_every_member() {
    let unconfirmed = CustodyEvent::Epoch(Epoch { unconfirmed: vec!["c".into()], ..epoch(2, "abc") });
    let readers = |later: &str, confirmations: &BTreeMap<String, MemberConfirmation>| {
        let events = [unconfirmed.clone(), CustodyEvent::Epoch(epoch(2, later))];
        let chain = CustodyChain::load(&mut Tx::new(state(events))).unwrap();
        chain.readers(11).possible_sole_readers(|holder| holder.is_confirmed(confirmations)).len()
    };
    assert_eq!(readers("abd", &BTreeMap::new()), 2, "replacing the key does not protect earlier records");
    assert_eq!(readers("abc", &BTreeMap::new()), 0, "a later epoch lists the key as confirmed");
    let confirmation = MemberConfirmation { recovery_key: Some("c".into()), ..MemberConfirmation::default() };
    assert_eq!(readers("ab", &BTreeMap::from([("m2".into(), confirmation)])), 0);
}

#[test]
fn later_epoch_reads_earlier_records() {
    let chain = chain(false, &[(1, "a"), (2, "ab"), (1, "b"), (2, "bc")]);
    assert_eq!(chain.readers(31).epochs.len(), 3);
    assert_eq!(Vec::from_iter(chain.readers(31).sole_readers()), ["m0"]);
    assert!(chain.readers(51).sole_readers().is_empty());
}

#[test]
fn readers_of_records_from_before_an_upgrade_are_unrecorded() {
    let chain = chain(true, &[(2, "ab")]);
    assert!(chain.readers(5).is_unrecorded && chain.readers(20).is_unrecorded && chain.is_stale(5));
    assert!(!chain.readers(21).is_unrecorded && !chain.is_stale(21));
}

#[test]
fn duplicate_key_and_recovery_owner_read_alone() {
    assert_eq!(epoch(2, "aab").sole_readers().count(), 2);
    assert_eq!(epoch(2, "abC").sole_readers().count(), 1);
    assert_eq!(epoch(2, "abc").sole_readers().count(), 0);
}

#[test]
fn pages_link_to_the_head_and_reject_altered_records() {
    let mut tx = Tx::new(state((0..300).map(|_| CustodyEvent::Restart)));
    let first = page(&mut tx, 0).unwrap();
    let second = page(&mut tx, first.entries.len() as u64).unwrap();
    let mut chain = CustodyChain::default();
    for entry in first.entries.iter().chain(&second.entries) {
        chain.push(entry).unwrap();
    }
    assert_eq!((chain.head(), chain.head().length), (first.head, 300));
    assert_eq!(first.head.to_string().parse(), Ok(first.head));
    let earlier = chain.entries()[9].head;
    assert_eq!(chain.up_to(&earlier).unwrap().entries().len(), 10);
    assert_eq!(chain.up_to(&CustodyHead { length: 11, ..earlier }), None);

    let altered =
        PageEntry { record: Some(r#"{"event":{"kind":"recovery"},"nonce":""}"#.into()), ..first.entries[0].clone() };
    assert_eq!(chain.push(&altered), Err(CustodyError::InvalidEntry(300)));
}

#[test]
fn events_of_later_versions_are_kept_as_unknown() {
    let record: CustodyRecord = serde_json::from_str(r#"{"event":{"kind":"later","a":1},"nonce":""}"#).unwrap();
    assert_eq!(record.event, CustodyEvent::Unknown);
}
