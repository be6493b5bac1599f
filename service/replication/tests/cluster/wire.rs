//! A passive network observer that records every batch sealed by a leader.

use std::collections::BTreeMap;

use bytes::Bytes;
use crypto::Digest;
use kv::TxId;
use ledger::entry;
use replication::{inspect::batches_in, types::Batch};

/// Size of the batch header: version, view and first seqno.
const HEADER: usize = 17;

/// Records each entry's digest by transaction ID. The ID determines the IV, so two digests for one ID mean that an IV
/// was reused.
#[derive(Default)]
pub(crate) struct WireObserver {
    entries: BTreeMap<TxId, Digest>,
    /// Observed batches, keyed by first transaction. `None` once a batch has been taken.
    batches: BTreeMap<TxId, Option<Batch>>,
    wrong: Option<String>,
}

impl WireObserver {
    /// Records the ledger entries in a message.
    pub(crate) fn record_message(&mut self, message: &Bytes) {
        for batch in batches_in(message) {
            if let Err(why) = self.batch(&batch) {
                self.wrong.get_or_insert(why);
            }
        }
    }

    fn batch(&mut self, batch: &Batch) -> Result<(), String> {
        let number = |at: usize| u64::from_le_bytes(batch.0[at..at + 8].try_into().unwrap());
        self.batches.entry(TxId::new(number(1), number(9))).or_insert_with(|| Some(batch.clone()));
        let mut rest = &batch.0[HEADER..];
        while !rest.is_empty() {
            let (bytes, remaining) = entry::split_first(rest).map_err(|why| why.to_string())?;
            let tx_id = entry::decode(bytes).map_err(|why| why.to_string())?.tx_id;
            let digest = crypto::sha256(bytes);
            if *self.entries.entry(tx_id).or_insert(digest) != digest {
                return Err(format!("two entries were sealed as {tx_id}, so an IV was used twice"));
            }
            rest = remaining;
        }
        Ok(())
    }

    /// Removes and returns a batch that starts with seqno `next` and was sealed before `view`.
    pub(crate) fn take_late(&mut self, next: u64, view: u64) -> Option<Batch> {
        let fits = |(first, _): &(&TxId, &mut Option<Batch>)| first.seqno == next && first.view < view;
        self.batches.iter_mut().rev().filter(fits).find_map(|(_, batch)| batch.take())
    }

    /// Checks that no IV was reused.
    pub(crate) fn check(&self) -> Result<(), String> {
        self.wrong.clone().map_or(Ok(()), Err)
    }
}
