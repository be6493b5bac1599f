//! The files of a recovery. Each step leaves files from which the next recovery can start.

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
    store::{RebuiltChunk, RebuiltChunks, ignore, rename},
};

/// Temporary name of a chunk file, which is not that of a chunk.
const UNFINISHED: &str = "unfinished_chunk";

/// Makes the ledger end with `last`: all its transactions are then in complete chunk files, and files with later ones
/// are ignored from now on.
pub(super) fn complete_ledger(disk: &dyn Disk, directory: &Path, last: u64, chunks: RebuiltChunks) -> Result {
    let names = disk.list(directory)?;
    let mut names: Vec<ChunkName> = names.iter().filter_map(|name| name.parse().ok()).collect();
    names.retain(|name: &ChunkName| !name.ignored);
    names.sort();
    let (kept, later): (Vec<_>, Vec<_>) = names.into_iter().partition(|name| name.start <= last);
    ignore(disk, directory, &later)?;
    // Files of an earlier recovery that was completed.
    let in_recovery: Vec<_> = kept.iter().filter(|name| name.recovery).collect();
    for name in &in_recovery {
        rename(
            disk,
            directory,
            **name,
            ChunkName {
                recovery: false,
                ..**name
            },
        )?;
    }
    if !in_recovery.is_empty() {
        disk.sync_dir(directory, "names of the chunks of a complete recovery")?;
    }
    for chunk in chunks.0 {
        write_complete(disk, directory, &chunk, last)?;
    }
    for open in kept.into_iter().map(|name| ChunkName::open(name.start)) {
        let path = directory.join(open.to_string());
        if disk.exists(&path)? {
            disk.remove(&path)?;
        }
    }
    Ok(disk.sync_dir(directory, "removal of open chunks")?)
}

/// Writes a complete chunk file beside the open one, which is the only copy if the raft log is lost.
fn write_complete(disk: &dyn Disk, directory: &Path, chunk: &RebuiltChunk, last: u64) -> Result {
    let table = CHUNK_HEADER_LEN + chunk.entries.len() as u64;
    let mut bytes = table.to_le_bytes().to_vec();
    bytes.extend_from_slice(&chunk.entries);
    checkpoint::entry_offsets(&chunk.entries)
        .iter()
        .for_each(|position| bytes.extend_from_slice(&position.to_le_bytes()));
    let unfinished = directory.join(UNFINISHED);
    if disk.exists(&unfinished)? {
        disk.remove(&unfinished)?;
    }
    let mut file = disk.create_new(&unfinished)?;
    file.append(&bytes)?;
    file.sync_all("content of a recovered chunk")?;
    let name = ChunkName::committed(chunk.start, chunk.end.unwrap_or(last));
    disk.rename(&unfinished, &directory.join(name.to_string()))?;
    Ok(disk.sync_dir(directory, "name of a recovered chunk")?)
}

/// Removes the checkpoint of the lost node, which may refer to files that are ignored from now on.
pub(super) fn remove_checkpoint(disk: &dyn Disk, state_directory: &Path) -> Result {
    let checkpoint = state_directory.join("covered");
    if disk.exists(&checkpoint)? {
        disk.remove(&checkpoint)?;
        disk.sync_dir(state_directory, "removal of an earlier checkpoint")?;
    }
    Ok(())
}

/// Removes the raft log of the lost node, whose transactions are all in complete chunk files, with its index files.
pub(super) fn remove_log(disk: &dyn Disk, state_directory: &Path) -> Result {
    SegmentLog::remove(disk, &state_directory.join("log"))?;
    let index = state_directory.join("index");
    for name in if disk.exists(&index)? {
        disk.list(&index)?
    } else {
        Vec::new()
    } {
        disk.remove(&index.join(name))?;
    }
    Ok(())
}

/// The raft log of the new service.
pub(super) struct NewLog {
    pub(super) log: SegmentLog,
    pub(super) checkpoint: CheckpointFile,
    pub(super) last_applied: LogId,
    pub(super) membership: StoredMembership<u64, BasicNode>,
}

/// Creates a raft log that continues after the chunk files, which end with `last` and have this Merkle `root`. This node is
/// its only member, and the next election starts the view after the next one.
pub(super) fn create_log(options: &Options, (last, root): (TxId, Digest), last_view: u64) -> Result<NewLog> {
    let id = CREATOR;
    let mut log = options.create_log()?;
    // A view is a term plus 1, so the term `last_view` is that of the next view, in which nothing is ordered.
    let log_id = LogId {
        leader_id: CommittedLeaderId::new(last_view, id),
        index: 0,
    };
    log.continue_after(Vote::new(last_view, id), log_id)?;
    let membership = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, BasicNode::default())]));
    let membership = StoredMembership::new(Some(log_id), membership);
    let checkpoint = options.open_checkpoint()?;
    let end = ChunkEnd {
        seqno: last.seqno,
        root: Some(root),
    };
    checkpoint.write(Checkpoint::new(end, Some(log_id), membership.clone()))?;
    Ok(NewLog {
        log,
        checkpoint,
        last_applied: log_id,
        membership,
    })
}
