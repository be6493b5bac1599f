use super::*;

fn history() -> HistoryIndex {
    let mut history = HistoryIndex::default();
    history.start_chunk();
    for (view, offset) in [(2, 8), (2, 100), (4, 200)] {
        history.append(view, offset, [1; 32]);
    }
    history.mark_signature(SigningTime::from_seconds(1_700_000_000));
    history.start_chunk();
    history.append(4, 8, [2; 32]);
    history
}

/// Builds an index of the same ledger as `history`, but started from a snapshot taken after the third transaction.
fn from_snapshot() -> HistoryIndex {
    let mut tree = Tree::new();
    (0..3).for_each(|_| tree.append([1; 32]));
    let mut history = HistoryIndex::after_snapshot(history().view_history(), tree);
    history.append(4, 8, [2; 32]);
    history
}

/// Applies `find` to the entries of the chunk that contains `seqno`. All entries must be in memory.
fn look_up<T>(
    history: &HistoryIndex,
    seqno: u64,
    find: impl Fn(&ChunkEntries) -> Option<T>,
) -> Result<Option<T>, NotIndexed> {
    Ok(match history.entries_at(seqno)? {
        None => None,
        Some(ContainingChunk::Open(entries)) => find(entries),
        Some(ContainingChunk::Complete(CompleteChunk { entries: EntryTable::Held(entries), .. })) => find(entries),
        Some(ContainingChunk::Complete(_)) => panic!("moved to a file"),
    })
}

fn locate(history: &HistoryIndex, seqno: u64) -> Result<Option<EntryLocation>, NotIndexed> {
    look_up(history, seqno, |entries| entries.locate(seqno))
}

fn signature_covering(history: &HistoryIndex, seqno: u64) -> Result<Option<u64>, NotIndexed> {
    look_up(history, seqno, |entries| entries.signature_covering(seqno))
}

fn location(history: &HistoryIndex, seqno: u64) -> Option<(u64, u64)> {
    locate(history, seqno).unwrap().map(|position| (position.chunk, position.offset))
}

#[test]
fn finds_entries_views_and_signatures() {
    let history = history();
    assert_eq!(location(&history, 2), Some((1, 100)));
    assert_eq!(location(&history, 4), Some((4, 8)));
    assert_eq!((location(&history, 0), location(&history, 5)), (None, None));
    assert_eq!(locate(&history, 4).unwrap().unwrap().leaf, [2; 32]);
    assert_eq!([1, 2, 3, 4].map(|seqno| history.view_of(seqno)), [Some(2), Some(2), Some(4), Some(4)]);
    assert_eq!((history.view_of(0), history.view_of(5)), (None, None));
    let signatures = [1, 3, 4, 5].map(|seqno| signature_covering(&history, seqno).unwrap());
    assert_eq!((signatures, history.last_signature()), ([Some(3), Some(3), None, None], 3));
}

#[test]
fn skipped_views_start_at_next_views_first_seqno() {
    let shown = |history: &HistoryIndex| history.view_history().iter().map(ToString::to_string).collect::<Vec<_>>();
    assert_eq!(shown(&history()), ["1.1", "2.1", "3.3", "4.3"]);
    assert_eq!(shown(&from_snapshot()), ["1.1", "2.1", "3.3", "4.3"]);
}

#[test]
fn prefix_before_snapshot_is_initially_unavailable() {
    let whole = history();
    let history = from_snapshot();
    assert_eq!((history.tree().root(), history.last_seqno()), (whole.tree().root(), 4));
    assert_eq!(
        [0, 1, 2, 3, 4, 5].map(|seqno| history.view_of(seqno)),
        [0, 1, 2, 3, 4, 5].map(|seqno| whole.view_of(seqno))
    );
    assert_eq!((location(&history, 4), history.last_signature()), (Some((4, 8)), 3));
    let missing = NotIndexed::Indexing(IndexProgress { done: 0, total: 3 });
    assert_eq!((locate(&history, 3), signature_covering(&history, 2)), (Err(missing.clone()), Err(missing.clone())));
    assert_eq!(history.writes_to("m", b"k", &all(1, 4)), Err(missing));
    assert_eq!(history.writes_to("m", b"k", &all(4, 4)), Ok(vec![]));
}

#[test]
fn inserting_prefix_completes_index() {
    let whole = history();
    let mut history = from_snapshot();
    assert_eq!(
        history.unindexed_prefix(),
        Some((3, {
            let mut tree = Tree::new();
            (0..3).for_each(|_| tree.append([1; 32]));
            tree.root()
        }))
    );
    history.set_progress(2);
    assert_eq!(locate(&history, 1), Err(NotIndexed::Indexing(IndexProgress { done: 2, total: 3 })));
    assert_eq!(history.status(), IndexStatus { indexed: 3, missing: 1, unreadable: false });
    history.set_unreadable("ledger_1-3.committed");
    assert_eq!(locate(&history, 1), Err(NotIndexed::Unreadable("ledger_1-3.committed".into())));
    assert_eq!(history.status(), IndexStatus { indexed: 1, missing: 3, unreadable: true });
    history.insert_prefix(whole.complete.clone(), Vec::new());
    assert_eq!(history.status(), IndexStatus { indexed: 4, missing: 0, unreadable: false });
    for seqno in 0..6 {
        assert_eq!(locate(&history, seqno), locate(&whole, seqno), "{seqno}");
        assert_eq!(signature_covering(&history, seqno), signature_covering(&whole, seqno), "{seqno}");
    }
}

fn all(from: u64, to: u64) -> HistoryRange {
    HistoryRange { from, to, limit: 10, order: ScanOrder::OldestFirst }
}

/// Builds an index with seven transactions per chunk, in which every third transaction writes the same key.
fn history_with_writes() -> HistoryIndex {
    let mut history = HistoryIndex::default();
    for seqno in 1..=50 {
        if seqno % 7 == 1 {
            history.start_chunk();
        }
        history.append(2, 8 * seqno, [0; 32]);
        if seqno % 3 == 0 {
            history.record_write("m", b"k", seqno);
        }
    }
    history
}

#[test]
fn writes_are_paged_from_either_end() {
    let history = history_with_writes();
    for (from, to, limit) in [(1, 50, 3), (0, 99, 100), (9, 9, 1), (10, 11, 5), (4, 30, 4), (49, 50, 1), (30, 20, 9)] {
        let all: Vec<u64> = (from..=to).filter(|seqno| (1..=50).contains(seqno) && seqno % 3 == 0).collect();
        let range = |order| HistoryRange { from, to, limit, order };
        let expected: Vec<u64> = all.iter().copied().take(limit + 1).collect();
        assert_eq!(history.writes_to("m", b"k", &range(ScanOrder::OldestFirst)).unwrap(), expected, "{from}-{to}");
        let expected: Vec<u64> = all.iter().rev().copied().take(limit + 1).collect();
        assert_eq!(history.writes_to("m", b"k", &range(ScanOrder::NewestFirst)).unwrap(), expected, "{from}-{to}");
    }
}

#[test]
fn newest_writes_are_available_before_prefix_is_indexed() {
    let mut history = from_snapshot();
    for seqno in 5..10 {
        history.append(4, 8 * seqno, [0; 32]);
        history.record_write("m", b"k", seqno);
    }
    let newest = |limit| HistoryRange { from: 1, to: 9, limit, order: ScanOrder::NewestFirst };
    assert_eq!(history.writes_to("m", b"k", &newest(4)), Ok(vec![9, 8, 7, 6, 5]));
    assert!(history.writes_to("m", b"k", &newest(5)).is_err(), "whether there is one more is not known");
}

/// Runs a query over the open chunk and then over the complete chunks.
fn select<'a>(
    history: &HistoryIndex,
    to: u64,
    since: Option<i64>,
    keys: &'a (dyn Fn(&str) -> Keys<'a> + Sync),
) -> Vec<u64> {
    let query = TransactionQuery { to, since, limit: 9, keys };
    let (mut found, chunks) = history.begin_search(&query);
    chunks.iter().rev().for_each(|writes| found.extend(writes.select(&query)));
    found
}

#[test]
fn queries_select_transactions_by_key_and_time() {
    let mut history = HistoryIndex::default();
    for seqno in 1..=12 {
        if seqno % 4 == 1 {
            history.start_chunk();
        }
        history.append(2, 8 * seqno, [0; 32]);
        history.record_write(["m", "n"][seqno as usize % 2], &[seqno as u8 % 3], seqno);
        if seqno % 2 == 0 {
            history.mark_signature(SigningTime::from_seconds(1000 + seqno.cast_signed()));
        }
    }
    let only = [vec![0]].into();
    assert_eq!(select(&history, 99, None, &|_| Keys::All), (1..=12).rev().collect::<Vec<_>>());
    assert_eq!(select(&history, 9, None, &|map| if map == "m" { Keys::All } else { Keys::None }), [8, 6, 4, 2]);
    assert_eq!(select(&history, 11, None, &|_| Keys::Only(&only)), [9, 6, 3]);
    // A transaction's time is the timestamp of the next signature.
    assert_eq!(select(&history, 99, Some(1008), &|_| Keys::All), [12, 11, 10, 9, 8, 7]);
    assert_eq!(select(&history, 99, Some(2000), &|_| Keys::All), [0u64; 0]);
    assert_eq!([1, 7, 8, 13].map(|seqno| history.time_of(seqno).unwrap()), [Some(1002), Some(1008), Some(1008), None]);
}

#[test]
fn watched_maps_are_public() {
    assert!(WATCHED.iter().chain(&WATCHED_PREFIXES).all(|map| kv::is_public(map)));
    for (map, watched) in [
        ("public:cgs.releases", true),
        ("public:cgs.releases2", false),
        ("public:cgs.questions-c", true),
        ("public:events-c", true),
        ("public:scoped_events-c", true),
        ("public:events", false),
        ("events-c", false),
    ] {
        assert_eq!(is_watched(map), watched, "{map}");
    }
}
