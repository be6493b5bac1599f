//! File operations for disaster recovery. After each step, the files are in a state from which recovery can be started
//! again.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use crypto::Digest;
use disk::Disk;
use kv::TxId;
use ledger::chunk::{CHUNK_HEADER_LEN, ChunkName};
use openraft::{BasicNode, CommittedLeaderId, Membership, StoredMembership};

use crate::{
    Options, Result,
    checkpoint::{self, Checkpoint, CheckpointFile, ChunkEnd},
    group::CREATOR,
    log::{LogId, SegmentLog, Vote},
    store::{RebuiltChunk, RebuiltChunks, mark_ignored, rename},
};

/// Temporary name for a chunk file that is being written. It deliberately does not parse as a chunk name.
const UNFINISHED_CHUNK_NAME: &str = "unfinished_chunk";

/// Ends the ledger at seqno `last`. Afterwards, all transactions up to `last` are in complete chunk files, and files
/// with later transactions are marked as ignored.
pub(super) fn complete_ledger(disk: &dyn Disk, directory: &Path, last: u64, chunks: RebuiltChunks) -> Result {
    let names = disk.list(directory)?;
    let mut names: Vec<ChunkName> = names.iter().filter_map(|name| name.parse().ok()).collect();
    names.retain(|name: &ChunkName| !name.ignored);
    names.sort();
    let (kept, later): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| name.start <= last);
    mark_ignored(disk, directory, &later)?;
    // The remaining files with the suffix `.recovery` are left over from a previous recovery that did finish, so remove
    // the suffix.
    let in_recovery: Vec<_> = kept.iter().filter(|name| name.recovery).collect();
    for name in &in_recovery {
        rename(disk, directory, **name, ChunkName { recovery: false, ..**name })?;
    }
    if !in_recovery.is_empty() {
        disk.sync_dir(directory, "names of the chunks of a complete recovery")?;
    }
    for chunk in chunks.0 {
        write_complete(disk, directory, &chunk, last)?;
    }
    for open in kept.into_iter().map(|name| ChunkName::open(name.start)) {
        let path = directory.join(open.to_string());
        disk::remove_if_present(disk, &path)?;
    }
    Ok(disk.sync_dir(directory, "removal of open chunks")?)
}

/// Writes a complete chunk file without overwriting the open chunk file, which is the only copy of its transactions if
/// the Raft log is lost.
fn write_complete(disk: &dyn Disk, directory: &Path, chunk: &RebuiltChunk, last: u64) -> Result {
    let table = CHUNK_HEADER_LEN + chunk.entries.len() as u64;
    let mut bytes = table.to_le_bytes().to_vec();
    bytes.extend_from_slice(&chunk.entries);
    checkpoint::entry_offsets(&chunk.entries)
        .iter()
        .for_each(|position| bytes.extend_from_slice(&position.to_le_bytes()));
    let unfinished = directory.join(UNFINISHED_CHUNK_NAME);
    disk::remove_if_present(disk, &unfinished)?;
    let mut file = disk.create_new(&unfinished)?;
    file.append(&bytes)?;
    file.sync_all("content of a recovered chunk")?;
    let name = ChunkName::committed(chunk.start, chunk.end.unwrap_or(last));
    disk.rename(&unfinished, &directory.join(name.to_string()))?;
    Ok(disk.sync_dir(directory, "name of a recovered chunk")?)
}

/// Deletes the lost node's checkpoint, which may refer to files that are about to be ignored.
pub(super) fn remove_checkpoint(disk: &dyn Disk, state_directory: &Path) -> Result {
    let checkpoint = state_directory.join("covered");
    if disk.exists(&checkpoint)? {
        disk.remove(&checkpoint)?;
        disk.sync_dir(state_directory, "removal of an earlier checkpoint")?;
    }
    Ok(())
}

/// Deletes the lost node's Raft log and index files. All transactions in the log must already be in complete chunk
/// files.
pub(super) fn remove_log(disk: &dyn Disk, state_directory: &Path) -> Result {
    SegmentLog::remove(disk, &state_directory.join("log"))?;
    let index = state_directory.join("index");
    for name in if disk.exists(&index)? { disk.list(&index)? } else { Vec::new() } {
        disk.remove(&index.join(name))?;
    }
    Ok(())
}

/// The recovered service's new Raft log and checkpoint.
pub(super) struct NewLog {
    pub(super) log: SegmentLog,
    pub(super) checkpoint: CheckpointFile,
    pub(super) last_applied: LogId,
    pub(super) membership: StoredMembership<u64, BasicNode>,
}

/// Creates a Raft log that continues after the chunk files, which end at `last` with Merkle root `root`. This node is
/// the only member, and the next election starts view `last_view + 2`.
pub(super) fn create_log(options: &Options, (last, root): (TxId, Digest), last_view: u64) -> Result<NewLog> {
    let id = CREATOR;
    let mut log = options.create_log()?;
    // View = term + 1, so term `last_view` corresponds to view `last_view + 1`, in which no transactions are ordered.
    let log_id = LogId { leader_id: CommittedLeaderId::new(last_view, id), index: 0 };
    log.continue_after(Vote::new(last_view, id), log_id)?;
    let membership = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, BasicNode::default())]));
    let membership = StoredMembership::new(Some(log_id), membership);
    let checkpoint = options.open_checkpoint()?;
    let end = ChunkEnd { seqno: last.seqno, root: Some(root) };
    checkpoint.write(Checkpoint::new(end, Some(log_id), membership.clone()))?;
    Ok(NewLog { log, checkpoint, last_applied: log_id, membership })
}
