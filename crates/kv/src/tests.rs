//! Property tests against a naive model.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use crate::{ReadConflict, State, StateBuilder, Tx, TxId, WriteSet};

const MAPS: [&str; 3] = ["public:a", "public:b", "private"];

#[derive(Debug, Clone)]
enum Step {
    Put(usize, u8, u8),
    Remove(usize, u8),
    Get(usize, u8),
    Entries(usize),
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        (0..3usize, 0..6u8, any::<u8>()).prop_map(|(m, k, v)| Step::Put(m, k, v)),
        (0..3usize, 0..6u8).prop_map(|(m, k)| Step::Remove(m, k)),
        (0..3usize, 0..6u8).prop_map(|(m, k)| Step::Get(m, k)),
        (0..3usize).prop_map(Step::Entries),
    ]
}

type Model = BTreeMap<(usize, u8), u8>;

fn play(tx: &mut Tx, model: &mut Model, steps: &[Step]) {
    for step in steps {
        match *step {
            Step::Put(map, key, value) => {
                tx.put(MAPS[map], vec![key], vec![value]);
                model.insert((map, key), value);
            }
            Step::Remove(map, key) => {
                tx.remove(MAPS[map], vec![key]);
                model.remove(&(map, key));
            }
            Step::Get(map, key) => {
                let expected = model.get(&(map, key)).map(|value| Bytes::from(vec![*value]));
                assert_eq!(tx.get(MAPS[map], &[key]), expected);
                assert_eq!(tx.has(MAPS[map], &[key]), expected.is_some());
            }
            Step::Entries(map) => {
                let expected: Vec<_> = model
                    .iter()
                    .filter(|((of, _), _)| *of == map)
                    .map(|((_, key), value)| (Bytes::from(vec![*key]), Bytes::from(vec![*value])))
                    .collect();
                assert_eq!(tx.is_empty(MAPS[map]), expected.is_empty());
                assert_eq!(tx.entries(MAPS[map]), expected);
            }
        }
    }
}

proptest! {
    #[test]
    fn transactions_match_model_map(transactions in prop::collection::vec(prop::collection::vec(step(), 0..20), 0..12)) {
        let mut state = State::default();
        let mut model = Model::new();
        let mut snapshots = Vec::new();
        for (seqno, steps) in (1..).zip(&transactions) {
            snapshots.push((state.clone(), model.clone()));
            let mut tx = Tx::new(state.clone());
            play(&mut tx, &mut model, steps);
            let (reads, writes) = tx.into_parts();
            prop_assert_eq!(reads.check(&state), Ok(()));
            state.apply(TxId::new(2, seqno), &writes);
        }
        snapshots.push((state, model));
        // Previous snapshots are unaffected by later transactions.
        for (state, model) in snapshots {
            for (index, map) in MAPS.iter().enumerate() {
                let found: Vec<_> = state.iter(map).map(|(key, v)| (key[0], v.value[0])).collect();
                let expected: Vec<_> =
                    model.iter().filter(|((of, _), _)| *of == index).map(|((_, key), value)| (*key, *value)).collect();
                prop_assert_eq!(&found, &expected);
                prop_assert_eq!(state.len(map), expected.len());
            }
        }
    }

    /// Maps and entries can be added in any order.
    #[test]
    fn state_can_be_rebuilt_from_its_maps(
        transactions in prop::collection::vec(prop::collection::vec(step(), 0..20), 0..12),
        backwards: bool,
    ) {
        let mut state = State::default();
        for (seqno, steps) in (1..).zip(&transactions) {
            let mut tx = Tx::new(state.clone());
            for step in steps {
                match *step {
                    Step::Put(map, key, value) => tx.put(MAPS[map], vec![key], vec![value]),
                    Step::Remove(map, key) => tx.remove(MAPS[map], vec![key]),
                    Step::Get(..) | Step::Entries(_) => {}
                }
            }
            state.apply(TxId::new(2 + seqno / 4, seqno), &tx.into_parts().1);
        }
        let order = |mut maps: Vec<_>| if backwards { maps.reverse(); maps } else { maps };
        let mut builder = StateBuilder::new(state.tx_id());
        for (name, map) in order(state.maps().collect()) {
            prop_assert_eq!((map.changed(), map.len()), (state.changed(name), state.len(name)));
            builder.map(name, map.changed()).unwrap();
            let mut entries: Vec<_> = map.iter().collect();
            if backwards {
                entries.reverse();
            }
            for (key, versioned) in entries {
                builder.entry(key.clone(), versioned.value.clone(), versioned.written).unwrap();
            }
        }
        prop_assert_eq!(builder.finish(), state);
    }

    /// A conflict is reported if and only if running the second transaction after the first could change what it reads.
    #[test]
    fn transaction_conflicts_iff_its_reads_changed(
        before in prop::collection::vec(step(), 0..12),
        first in prop::collection::vec(step(), 0..6),
        second in prop::collection::vec(step(), 0..6),
    ) {
        let mut state = State::default();
        let mut model = Model::new();
        let mut tx = Tx::new(state.clone());
        play(&mut tx, &mut model, &before);
        state.apply(TxId::new(2, 1), &tx.into_parts().1);
        let mut one = Tx::new(state.clone());
        play(&mut one, &mut model.clone(), &first);
        let mut two = Tx::new(state.clone());
        play(&mut two, &mut model, &second);
        let (_, writes) = one.into_parts();
        let (reads, _) = two.into_parts();
        // Consider the second transaction's reads, except for reads of its own writes.
        let mut own: Vec<(usize, u8)> = Vec::new();
        let mut touched = false;
        for step in &second {
            match *step {
                Step::Put(map, key, _) | Step::Remove(map, key) => own.push((map, key)),
                Step::Get(map, key) => {
                    let changes = writes.get(MAPS[map], &[key]).is_some();
                    let absent = state.get(MAPS[map], &[key]).is_none();
                    let removed = writes.get(MAPS[map], &[key]) == Some(None);
                    touched |= !own.contains(&(map, key)) && changes && !(absent && removed);
                }
                Step::Entries(map) => touched |= writes.map(MAPS[map]).is_some(),
            }
        }
        state.apply(TxId::new(2, 2), &writes);
        prop_assert_eq!(reads.check(&state).is_err(), touched);
    }
}

#[test]
fn exact_base_transaction_conflicts_with_any_later_one() {
    let mut state = State::default();
    state.apply(TxId::new(2, 1), &WriteSet::default());
    let mut tx = Tx::new(state.clone());
    tx.require_exact_base();
    let (reads, _) = tx.into_parts();
    assert_eq!(reads.check(&state), Ok(()));
    state.apply(TxId::new(2, 2), &WriteSet::default());
    assert_eq!(
        reads.check(&state),
        Err(ReadConflict::StaleBase { expected: TxId::new(2, 1), actual: TxId::new(2, 2) })
    );
}

#[test]
fn read_set_deduplicates_repeated_reads() {
    let mut state = State::default();
    let mut writes = WriteSet::default();
    for key in 0..100_u8 {
        writes.put("public:a", vec![key], "v");
    }
    state.apply(TxId::new(2, 1), &writes);
    let mut tx = Tx::new(state.clone());
    for round in 0..1000_u32 {
        tx.get("public:a", &[(round % 100) as u8]);
        tx.get("b", b"absent");
    }
    let (reads, _) = tx.into_parts();
    assert!(reads.recorded_keys() < 500, "{}", reads.recorded_keys());
    assert_eq!(reads.map_names().into_iter().collect::<Vec<_>>(), ["b", "public:a"]);
    assert_eq!(reads.check(&state), Ok(()));
    for (map, key) in [("public:a", vec![0]), ("public:a", vec![99]), ("b", b"absent".to_vec())] {
        let mut writes = WriteSet::default();
        writes.put(map, key, "later");
        let mut changed = state.clone();
        changed.apply(TxId::new(2, 2), &writes);
        assert_eq!(reads.check(&changed), Err(ReadConflict::Key { map: map.into() }));
    }
}

#[test]
fn written_returns_version_from_base_state() {
    let mut state = State::default();
    let mut writes = WriteSet::default();
    writes.put("m", "k", "v");
    state.apply(TxId::new(2, 7), &writes);
    let mut tx = Tx::new(state);
    tx.put("m", "k", "own");
    assert_eq!(tx.written("m", b"k"), Some(TxId::new(2, 7)));
    assert_eq!(tx.written("m", b"other"), None);
}

#[test]
fn apply_decoded_matches_apply() {
    let mut copied = State::default();
    let mut moved = State::default();
    for seqno in 1..20 {
        let mut writes = WriteSet::default();
        writes.put("public:a", format!("{}", seqno % 7), format!("{seqno}"));
        writes.remove("b", format!("{}", seqno % 5));
        writes.put("b", format!("{}", seqno % 3), "v");
        copied.apply(TxId::new(2, seqno), &writes);
        moved.apply_decoded(TxId::new(2, seqno), writes);
        assert_eq!(copied, moved);
    }
}

#[test]
fn private_maps_can_be_added_later() {
    let mut whole = State::default();
    let mut public = State::default();
    let mut private = State::default();
    for seqno in 1..20 {
        let mut all = WriteSet::default();
        let mut some = WriteSet::default();
        let mut rest = WriteSet::default();
        for (map, part) in [("public:a", &mut some), ("b", &mut rest)] {
            part.put(map, format!("{}", seqno % 7), format!("{seqno}"));
            all.put(map, format!("{}", seqno % 7), format!("{seqno}"));
        }
        whole.apply(TxId::new(2, seqno), &all);
        public.apply(TxId::new(2, seqno), &some);
        private.apply(TxId::new(2, seqno), &rest);
    }
    assert_ne!(public, whole);
    public.add_maps(&private);
    assert_eq!(public, whole);
}

#[test]
fn conditional_removals_write_only_existing_keys_and_record_their_reads() {
    let mut writes = WriteSet::default();
    writes.put("a", "old", "1");
    writes.put("b", b"\xff".as_slice(), "2");
    let mut state = State::default();
    state.apply(TxId::new(2, 1), &writes);
    let mut tx = Tx::new(state);
    tx.remove_existing("a", "missing");
    assert!(tx.is_read_only());
    assert_eq!(tx.text_keys("b"), ["\u{fffd}"]);
    tx.remove_existing("a", "old");
    tx.clear("b");
    assert_eq!(tx.text("a", "old"), None);
    assert!(tx.is_empty("b"));
    assert_eq!(Vec::from_iter(tx.into_parts().0.map_names()), ["a", "b"]);
}
