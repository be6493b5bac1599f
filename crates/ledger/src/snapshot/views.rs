//! The view history, which maps each seqno in a snapshot to its view (Raft term).

use kv::TxId;

use crate::{LedgerError, Result};

const FIELD: &str = "view history";

/// Maximum view number. An IV has four bytes for the view, and their top bit marks a snapshot.
const MAX_VIEW: u64 = (1 << 31) - 1;

/// Maps seqnos to views by storing the first transaction of each non-empty view, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ViewHistory {
    firsts: Vec<TxId>,
}

impl ViewHistory {
    /// Builds the view history from the first transaction of each view, ignoring views that start after `last`.
    ///
    /// `firsts` may include empty views, each listed with the first seqno of the next non-empty view.
    pub(super) fn up_to(last: TxId, firsts: &[TxId]) -> Result<Self> {
        let mut views = Self::default();
        for first in firsts.iter().take_while(|first| first.seqno <= last.seqno) {
            views.push(*first)?;
        }
        views.check_last(last.seqno)?;
        if views.firsts.last().map(|first| first.view) != Some(last.view) {
            let shown = views.firsts.last().map_or_else(|| "nothing".into(), ToString::to_string);
            return Err(LedgerError::differs("last view in the view history", last.view, shown));
        }
        Ok(views)
    }

    /// Appends a view, given its first transaction.
    pub(super) fn push(&mut self, first: TxId) -> Result {
        let before = self.firsts.last().copied().unwrap_or(TxId::new(0, 1));
        if first.view <= before.view || first.view > MAX_VIEW || first.seqno < before.seqno {
            return Err(LedgerError::differs(FIELD, format!("ascending after {before}"), first));
        }
        if self.firsts.is_empty() && first.seqno != 1 {
            return Err(LedgerError::differs(FIELD, "a history that starts at seqno 1", first));
        }
        if before.seqno == first.seqno {
            self.firsts.pop();
        }
        self.firsts.push(first);
        Ok(())
    }

    /// Checks that no view starts after `seqno`, the last transaction.
    pub(super) fn check_last(&self, seqno: u64) -> Result {
        match self.firsts.last() {
            Some(last) if last.seqno <= seqno => Ok(()),
            Some(last) => Err(LedgerError::differs(FIELD, format!("up to seqno {seqno}"), last)),
            None => Err(LedgerError::differs(FIELD, "at least one view", "nothing")),
        }
    }

    /// Returns the full transaction ID for `seqno`.
    pub(super) fn tx_id_at(&self, seqno: u64) -> Result<TxId> {
        let behind = self.firsts.partition_point(|first| first.seqno <= seqno);
        let first = behind.checked_sub(1).and_then(|at| self.firsts.get(at));
        let first = first.ok_or_else(|| LedgerError::differs(FIELD, "a view for every seqno", seqno))?;
        Ok(TxId::new(first.view, seqno))
    }

    /// Returns the history in CCF's encoding: the first seqno of view 1, view 2 and so on. An empty view repeats the
    /// first seqno of the next non-empty view.
    pub(super) fn starts(&self) -> impl Iterator<Item = u64> {
        let before = [0].into_iter().chain(self.firsts.iter().map(|first| first.view));
        self.firsts.iter().zip(before).flat_map(|(first, before)| (before..first.view).map(|_| first.seqno))
    }

    pub(super) fn into_firsts(self) -> Vec<TxId> {
        self.firsts
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(texts: &[&str]) -> Vec<TxId> {
        texts.iter().map(|text| text.parse().unwrap()).collect()
    }

    fn views(firsts: &[&str], last: &str) -> Result<ViewHistory, LedgerError> {
        ViewHistory::up_to(last.parse().unwrap(), &ids(firsts))
    }

    #[test]
    fn empty_views_do_not_affect_history() {
        let short = views(&["2.1", "5.29"], "5.61").unwrap();
        assert_eq!(short, views(&["1.1", "2.1", "3.29", "4.29", "5.29", "6.62"], "5.61").unwrap());
        assert_eq!(short.starts().collect::<Vec<_>>(), [1, 1, 29, 29, 29]);
        let of = |seqno| short.tx_id_at(seqno).unwrap().view;
        assert_eq!([1, 28, 29, 61].map(of), [2, 2, 5, 5]);
        assert!(short.tx_id_at(0).is_err());
        assert_eq!(short.into_firsts(), ids(&["2.1", "5.29"]));
    }

    #[test]
    fn inconsistent_histories_are_rejected() {
        for (firsts, last) in [
            (&[][..], "2.5"),
            (&["2.2"], "2.5"),
            (&["2.1"], "3.5"),
            (&["3.1", "2.4"], "3.5"),
            (&["2.1", "2.4"], "2.5"),
            (&["2.3", "3.1"], "3.5"),
            (&["2147483648.1"], "2147483648.5"),
        ] {
            assert!(views(firsts, last).is_err(), "{firsts:?}");
        }
    }
}
