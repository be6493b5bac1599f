//! Runs openraft's log storage test suite on real files that are reopened before every call.

use std::fmt::Debug;
use std::ops::RangeBounds;
use std::path::PathBuf;

use disk::RealDisk;
use openraft::storage::{LogFlushed, LogState, RaftLogStorage};
use openraft::testing::{StoreBuilder, Suite};
use openraft::{OptionalSend, RaftLogReader, StorageError};
use tempfile::TempDir;

use super::machine::Machine;
use super::*;
use crate::types::TypeConfig;

/// A log that is opened for each call and dropped afterwards.
#[derive(Clone)]
struct ReopeningLog {
    dir: PathBuf,
}

impl ReopeningLog {
    fn log(&self) -> SegmentLog {
        // Small segments, so that the suite often crosses segment boundaries.
        SegmentLog::open(Arc::new(RealDisk), self.dir.clone(), options(700)).unwrap().0
    }
}

impl RaftLogReader<TypeConfig> for ReopeningLog {
    async fn try_get_log_entries<RB: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: RB,
    ) -> Result<Vec<LogEntry>, StorageError<u64>> {
        self.log().get_log_reader().await.try_get_log_entries(range).await
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> Result<Vec<LogEntry>, StorageError<u64>> {
        self.log().limited_get_log_entries(start, end).await
    }
}

impl RaftLogStorage<TypeConfig> for ReopeningLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<TypeConfig>, StorageError<u64>> {
        self.log().get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> Result<(), StorageError<u64>> {
        self.log().save_vote(vote).await
    }

    async fn read_vote(&mut self) -> Result<Option<Vote>, StorageError<u64>> {
        self.log().read_vote().await
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<TypeConfig>) -> Result<(), StorageError<u64>>
    where
        I: IntoIterator<Item = LogEntry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        self.log().append(entries, callback).await
    }

    async fn truncate(&mut self, log_id: LogId) -> Result<(), StorageError<u64>> {
        self.log().truncate(log_id).await
    }

    async fn purge(&mut self, log_id: LogId) -> Result<(), StorageError<u64>> {
        self.log().purge(log_id).await
    }
}

struct ReopeningLogBuilder;

impl StoreBuilder<TypeConfig, ReopeningLog, Machine, TempDir> for ReopeningLogBuilder {
    async fn build(&self) -> Result<(TempDir, ReopeningLog, Machine), StorageError<u64>> {
        let root = tempfile::tempdir().unwrap();
        let log = ReopeningLog { dir: root.path().join("log") };
        Ok((root, log, Machine::default()))
    }
}

struct SegmentLogBuilder;

impl StoreBuilder<TypeConfig, SegmentLog, Machine, TempDir> for SegmentLogBuilder {
    async fn build(&self) -> Result<(TempDir, SegmentLog, Machine), StorageError<u64>> {
        let root = tempfile::tempdir().unwrap();
        let log = ReopeningLog { dir: root.path().join("log") }.log();
        Ok((root, log, Machine::default()))
    }
}

#[test]
#[ignore = "slow"]
fn passes_openraft_suite_when_reopened_before_every_call() {
    Suite::test_all(ReopeningLogBuilder).unwrap();
}

#[test]
#[ignore = "slow"]
fn passes_openraft_suite() {
    Suite::test_all(SegmentLogBuilder).unwrap();
}
