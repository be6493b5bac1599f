//! The index of a contract's results, which keeps the cost of a lookup independent of the number of earlier results.

use handler::{
    Table,
    paging::{Paging, Position, ordered_ids, ordered_key},
};
use kv::{Index, IndexKeys, Tx, Versioned};
use protocol::api::ResultState;

use super::{ResultRecord, table};
use crate::records::RESULTS;

pub(crate) static INDEX: Index = Index { maps: RESULTS, keys };

// The first byte of an index key identifies one of these lists. Each list is ordered by the results' last changes.

const ALL: &[u8] = b"a";
const PENDING: &[u8] = b"p";
const APPROVED: &[u8] = b"r";
const REJECTED: &[u8] = b"x";

fn keys(id: &[u8], stored: &Versioned) -> Vec<Vec<u8>> {
    let key = |list: &[u8]| ordered_key(list, stored.written.seqno, id);
    match Table::<ResultRecord>::new(RESULTS).parse(&stored.value).map(|record| record.state) {
        // Count an invalid record as pending, so that it cannot make room for further results.
        Ok(ResultState::Pending) | Err(_) => vec![key(ALL), key(PENDING)],
        Ok(ResultState::Approved) => vec![key(ALL), key(APPROVED)],
        Ok(ResultState::Rejected) => vec![key(ALL), key(REJECTED)],
    }
}

/// The index of one contract's results.
pub(crate) struct ResultIndex(IndexKeys);

impl ResultIndex {
    pub(crate) fn read(tx: &mut Tx, contract: &str) -> Self {
        Self(tx.index(&table(contract).name, &INDEX))
    }

    /// Iterates over the IDs of the results that await review.
    pub(crate) fn pending(&self) -> impl Iterator<Item = String> {
        ordered_ids(&self.0, PENDING, 0, u64::MAX)
    }

    /// Iterates over the IDs of the `limit` most recently approved results.
    pub(crate) fn newest_approved(&self, limit: usize) -> impl Iterator<Item = String> {
        ordered_ids(&self.0, APPROVED, 0, u64::MAX).rev().take(limit)
    }

    /// Iterates over the IDs of the `limit` most recently rejected results, newest first.
    pub(crate) fn newest_rejected(&self, limit: usize) -> impl Iterator<Item = String> {
        ordered_ids(&self.0, REJECTED, 0, u64::MAX).rev().take(limit)
    }

    /// Iterates over all results in the requested order, starting after the cursor.
    pub(crate) fn positions(&self, paging: &Paging) -> Box<dyn Iterator<Item = Position> + '_> {
        paging.positions(&self.0, ALL)
    }
}
