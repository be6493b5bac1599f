use crypto::AesKey;
use handler::ApiError;
use ledger::{
    entry::{EntryInput, encode as encode_entry},
    secrets::LedgerSecrets,
    tables::COSE_HISTORY,
};

use super::*;

/// A mock write history, holding the writes and the maximum number of writes per page.
pub(crate) struct MockWriteHistory(pub(crate) Vec<(u64, Bytes)>, pub(crate) usize);

impl WriteHistory for MockWriteHistory {
    fn last(&self, to: u64) -> Result<Option<u64>, HistoryError> {
        Ok(self.0.iter().map(|(seqno, _)| *seqno).rfind(|seqno| *seqno <= to))
    }

    fn first(&self, from: u64, to: u64) -> Result<Option<u64>, HistoryError> {
        Ok(self.0.iter().map(|(seqno, _)| *seqno).find(|seqno| (from..=to).contains(seqno)))
    }

    fn page(&self, from: u64, to: u64, at_most: usize) -> Result<Page, HistoryError> {
        let found = self.0.iter().filter(|(seqno, _)| (from..=to).contains(seqno));
        let mut found: Vec<_> = found
            .map(|(seqno, value)| Write { view: 2, seqno: *seqno, value: value.clone(), ..Write::default() })
            .collect();
        let at_most = at_most.min(self.1);
        let next = found.get(at_most).map(|write| write.seqno);
        found.truncate(at_most);
        Ok(Page { writes: found, next })
    }
}

/// A mock ledger of committed transactions, which returns at most two per page.
#[derive(Default)]
pub(crate) struct MockLedger(pub(crate) Vec<Transaction>);

/// Time of the first transaction in [`MockLedger`]. Later transactions follow at one-minute intervals.
pub(crate) const START: i64 = 1_796_000_000;

impl MockLedger {
    /// Commits a transaction with [`crate::testing::commit`] and appends it to the mock ledger.
    pub(crate) fn commit(&mut self, tx: Tx) -> Tx {
        let writes = tx.writes().clone();
        let tx = crate::testing::commit(tx);
        let time = START + 60 * i64::try_from(self.0.len()).unwrap();
        self.0.push(Transaction { tx_id: tx.base().tx_id(), time: Some(time), writes });
        tx
    }
}

impl LedgerHistory for MockLedger {
    fn time(&self, seqno: u64) -> Option<i64> {
        self.0.iter().find(|found| found.tx_id.seqno == seqno)?.time
    }

    fn transactions(&self, seqnos: &[u64]) -> Result<Vec<Transaction>, HistoryError> {
        let find = |seqno: &u64| self.0.iter().find(|found| found.tx_id.seqno == *seqno).cloned();
        Ok(seqnos.iter().take(2).map(|seqno| find(seqno).unwrap_or_default()).collect())
    }

    fn private_writes(&self, seqno: u64) -> Result<kv::WriteSet, HistoryError> {
        Ok(self.transactions(&[seqno])?.remove(0).writes)
    }

    fn search(&self, search: &Search<'_>) -> Result<(Vec<Transaction>, Option<u64>), HistoryError> {
        let is_selected = |table: &str, key: &Bytes| match (search.keys)(table) {
            Keys::None => false,
            Keys::All => true,
            Keys::Only(keys) => keys.contains(&key.to_vec()),
        };
        let matches = |found: &&Transaction| {
            let mut writes = found.writes.maps().flat_map(|(table, keys)| keys.keys().map(move |key| (table, key)));
            found.tx_id.seqno <= search.to
                && search.since.is_none_or(|since| found.time.is_some_and(|time| time >= since))
                && writes.any(|(table, key)| is_selected(table, key))
        };
        let found: Vec<Transaction> = self.0.iter().rev().filter(matches).cloned().collect();
        let at_most = search.at_most.min(2);
        Ok((found.iter().take(at_most).cloned().collect(), found.get(at_most).map(|next| next.tx_id.seqno)))
    }
}

/// Unwraps the API error from a request that is expected to be refused.
pub(crate) fn refusal<T: std::fmt::Debug>(result: Result<T, HistoryError>) -> ApiError {
    match result.unwrap_err() {
        HistoryError::Refused(why) => why,
        not_yet @ HistoryError::NotIndexed { .. } => panic!("{not_yet:?}"),
    }
}

#[test]
fn write_author_is_read_from_ledger_entry() {
    let mut writes = WriteSet::default();
    writes.put(COSE_HISTORY, "member", "a signed request");
    let secrets = LedgerSecrets::from_keys([(1, AesKey::from_bytes([7; 32]).unwrap())]).unwrap();
    let input =
        EntryInput { tx_id: TxId::new(2, 5), flags: 0, writes: &writes, claims_digest: [0; 32], secrets: &secrets };
    let entry = encode_entry(input).unwrap().bytes.into();
    let author = protocol::Principal::member("member");
    let write = Write { entry, ..Write::default() };
    assert_eq!((write.author(), Write::default().author()), (Some(author), None));
}

#[test]
fn d22_link_components_are_percent_encoded() {
    assert_eq!(encode_url_component("a%20b/c?é"), "a%20b%2Fc%3F%C3%A9");
}

fn range(query: &str) -> Result<SeqnoRange, String> {
    SeqnoRange::parse(&Query::parse(query), Some(50), 60).map_err(|error| error.message)
}

#[test]
fn default_range_ends_at_last_write_or_last_commit() {
    assert_eq!(range(""), Ok(SeqnoRange { from: 1, to: 50, per_page: None }));
    let unknown = SeqnoRange::parse(&Query::parse("from_seqno=2"), None, 60).unwrap();
    assert_eq!((unknown.from, unknown.to), (2, 60));
    assert_eq!(range("from_seqno=&to_seqno").unwrap(), SeqnoRange { from: 1, to: 50, per_page: None });
}

#[test]
fn write_committed_during_the_request_is_left_for_the_next_request() {
    let input = Input { committed: TxId::new(2, 50), ..Input::default() };
    let writes = MockWriteHistory(vec![(40, "{}".into()), (51, "{}".into())], 10);
    let page = read_page(&input, &writes, "/events", "").unwrap();
    let seqnos: Vec<_> = page.value.iter().map(|write| write.seqno).collect();
    assert_eq!((seqnos, page.next_link), (vec![40], None));
}

#[test]
fn range_parameters_are_parsed_like_javascript_parse_int() {
    assert_eq!(range("from_seqno=12abc&to_seqno= 20").unwrap(), SeqnoRange { from: 12, to: 20, per_page: None });
}

#[test]
fn d04_invalid_range_error_identifies_parameter() {
    for (query, message) in [
        ("from_seqno=abc", "from_seqno is not an integer"),
        ("to_seqno=x", "to_seqno is not an integer"),
        ("max_seqno_per_page=x", "max_seqno_per_page is not an integer"),
        ("from_seqno=99999999999999999999", "from_seqno is not an integer"),
        ("from_seqno=-1", "from_seqno is not an integer"),
        ("from_seqno=0", "from_seqno must be at least 1"),
        ("max_seqno_per_page=0", "max_seqno_per_page must be at least 1"),
        ("from_seqno=9&to_seqno=5", "to_seqno must be >= from_seqno"),
        ("from_seqno=51", "to_seqno must be >= from_seqno"),
        ("to_seqno=61", "End of range must be committed: to_seqno is 61, but the last committed seqno is 60"),
    ] {
        assert_eq!(range(query), Err(message.to_owned()), "{query}");
    }
}

#[test]
fn d22_page_covers_at_most_requested_seqnos() {
    let range = range("max_seqno_per_page=10").unwrap();
    assert_eq!((range.page_end(1), range.page_end(45)), (10, 50));
    assert_eq!(range.next_query(11), "from_seqno=11&to_seqno=50&max_seqno_per_page=10");
}
