//! The receiving side of file transfers. It requests file parts from the service's nodes, and downloads the ledger for
//! a joining node.

use std::{path::Path, sync::Arc, time::Duration};

use bytes::Bytes;
use disk::Disk;
use ledger::{
    LedgerError,
    chunk::{ChunkName, ChunkWriter},
    snapshot::SnapshotName,
};
use tokio::time::{sleep, timeout};

use super::EntryBuffer;
use crate::{
    Options, ReplicationError, Result, TransferError, Transport,
    message::{self, FileRequest, FileResponse, Message, NodeRequest, Overview, Response},
    options::ensure_directories,
    store::{ChunkPosition, ensure_directory, sequence},
};

/// Successive timeouts for fetching one part of a file. After each timeout, unresponsive nodes are asked again, because
/// the message may have been lost.
const PART_TIMEOUTS: [Duration; 4] =
    [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(4), Duration::from_secs(8)];

/// Delay before retrying all nodes.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Temporary name for a snapshot file that is being downloaded. A leftover file is deleted at the next startup.
const UNFINISHED_SNAPSHOT_NAME: &str = "unfinished_fetched";

/// Maximum number of attempts to fetch one part of a file. Attempts are one second apart.
const MAX_ATTEMPTS: u32 = 60;

/// Part of a complete chunk file, as received from another node.
pub(crate) struct ChunkPart {
    /// Last seqno of the chunk.
    pub(crate) last: u64,
    /// File offset at which the chunk's entries end.
    pub(crate) end: u64,
    pub(crate) entries: Bytes,
}

/// Fetches ledger files from a service's nodes, failing over to the next node on error.
pub(crate) struct FileSource {
    transport: Arc<dyn Transport>,
    /// Node IDs, in the order in which they are tried.
    nodes: Vec<String>,
    /// Number of times to try all nodes for each part of a file.
    attempts: u32,
}

impl FileSource {
    pub(crate) fn new(transport: Arc<dyn Transport>, nodes: Vec<String>) -> Self {
        Self { transport, nodes, attempts: 1 }
    }

    /// Sets how many times all nodes are tried for each part of a file.
    fn with_attempts(self, attempts: u32) -> Self {
        Self { attempts, ..self }
    }

    pub(crate) fn len(&self) -> usize {
        self.nodes.len()
    }

    /// Switches to the next node, because the current node sent an invalid file.
    pub(crate) fn skip_node(&mut self) {
        if !self.nodes.is_empty() {
            self.nodes.rotate_left(1);
        }
    }

    /// Asks which files can be fetched.
    pub(crate) async fn overview(&mut self) -> Result<Overview, TransferError> {
        let read = |response, _| match response {
            FileResponse::Overview(overview) => Some(overview),
            _ => None,
        };
        self.ask(FileRequest::Overview, "the list of files", read).await
    }

    /// Fetches entry data from a complete chunk, starting at `position`. Returns at least one byte.
    pub(crate) async fn chunk(&mut self, position: ChunkPosition) -> Result<ChunkPart, TransferError> {
        let read = |response, entries: Bytes| match response {
            FileResponse::Chunk { last, end } if !entries.is_empty() => Some(ChunkPart { last, end, entries }),
            _ => None,
        };
        let file = format!("the chunk file that begins with seqno {}", position.start);
        self.ask(FileRequest::Chunk(position), &file, read).await
    }

    /// Fetches part of a snapshot file, and returns it with the file's total size.
    pub(crate) async fn snapshot(&mut self, name: &str, offset: u64) -> Result<(Bytes, u64), TransferError> {
        let read = |response, piece: Bytes| match response {
            FileResponse::Snapshot { size } if !piece.is_empty() => Some((piece, size)),
            _ => None,
        };
        self.ask(FileRequest::Snapshot { name: name.to_owned(), offset }, name, read).await
    }

    /// Sends `request` to each node in turn until `read` accepts a response.
    async fn ask<T>(
        &mut self,
        request: FileRequest,
        file: &str,
        read: impl Fn(FileResponse, Bytes) -> Option<T>,
    ) -> Result<T, TransferError> {
        let failed = |why: String| TransferError { file: file.to_owned(), why };
        // Send the placeholder Raft ID 0, because a node that is fetching files may not be a group member yet.
        let head = NodeRequest { from: 0, leads: None, message: Message::File(request) };
        let message = message::encode(&head, &[]).map_err(|why| failed(why.to_string()))?;
        let mut attempt = 1;
        loop {
            let why = match self.ask_all(&message, &read).await {
                Ok(found) => return Ok(found),
                Err(why) => why,
            };
            if attempt >= self.attempts {
                return Err(failed(why));
            }
            tracing::info!(file, attempt, error = %why, "no node responded while fetching the ledger; retrying");
            attempt += 1;
            sleep(RETRY_DELAY).await;
        }
    }

    /// Sends a file request to each node until `read` accepts a response, and then retries the nodes that timed out. A
    /// timeout may only mean that a response was lost, and all other nodes may be down.
    async fn ask_all<T>(
        &mut self,
        message: &Bytes,
        read: &impl Fn(FileResponse, Bytes) -> Option<T>,
    ) -> Result<T, String> {
        let mut nodes = self.nodes.clone();
        let mut last = "no other node is known".to_owned();
        for limit in PART_TIMEOUTS {
            let mut silent = Vec::new();
            for node in nodes {
                let sent = self.send(&node, message, limit).await;
                match sent.map(|response| response.map(|(head, piece)| read(head, piece))) {
                    Ok(Some(Some(found))) => {
                        self.prefer(&node);
                        return Ok(found);
                    }
                    Ok(Some(None)) => "the node does not have the file".clone_into(&mut last),
                    Ok(None) => {
                        "the node is not responding".clone_into(&mut last);
                        silent.push(node);
                    }
                    Err(why) => last = why,
                }
            }
            nodes = silent;
        }
        Err(last)
    }

    /// Makes `node` the first node to try from now on.
    fn prefer(&mut self, node: &str) {
        let place = self.nodes.iter().position(|known| known == node);
        self.nodes.rotate_left(place.unwrap_or_default());
    }

    /// Sends one request to `node`. Returns `None` if the node does not respond within `limit`.
    async fn send(
        &self,
        node: &str,
        message: &Bytes,
        limit: Duration,
    ) -> Result<Option<(FileResponse, Bytes)>, String> {
        let Ok(response) = timeout(limit, self.transport.send(node.to_owned(), message.clone())).await else {
            return Ok(None);
        };
        match message::decode(&response.map_err(|why| why.to_string())?).map_err(|why| why.to_string())? {
            (Response::File(response), piece) => Ok(Some((response, piece))),
            _ => Err("the node sent a malformed response".to_owned()),
        }
    }
}

// Downloading the whole ledger for a joining node.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchProgress {
    /// Last seqno in the chunk files fetched so far.
    pub fetched: u64,
    /// Last seqno in the service's complete chunk files.
    pub total: u64,
}

/// Downloads all complete chunk files and the latest snapshot from `nodes` into the directories in `options`. Files
/// from a previous attempt are reused. [`open_fetched`](crate::open_fetched) verifies the files afterwards.
///
/// Only one file part and one entry are held in memory at a time. `progress` is called after each file.
///
/// # Errors
/// Fails if no node has responded for a minute, or if the files cannot be written.
pub async fn fetch_ledger(
    options: &Options,
    transport: Arc<dyn Transport>,
    nodes: Vec<String>,
    progress: &(dyn Fn(FetchProgress) + Send + Sync),
) -> Result {
    ensure_directories(options)?;
    let disk = &*options.disk;
    let directory = &options.ledger_directory;
    let mut fetcher = Fetcher { disk, source: FileSource::new(transport, nodes).with_attempts(MAX_ATTEMPTS) };
    let names = disk.list(directory)?;
    let existing = sequence(directory, &names, false)?.into_iter().filter_map(|name| name.end).max();
    let mut next = existing.unwrap_or_default() + 1;
    loop {
        // More chunks may have been completed during the download.
        let Overview { last, snapshot } = fetcher.source.overview().await?;
        if next > last {
            if let (Some(name), Some(snapshots)) = (snapshot, &options.snapshots) {
                ensure_directory(disk, &snapshots.directory)?;
                fetcher.snapshot(&snapshots.directory, &name).await?;
            }
            return Ok(());
        }
        while next <= last {
            next = fetcher.chunk(directory, next).await? + 1;
            progress(FetchProgress { fetched: next - 1, total: last.max(next - 1) });
        }
    }
}

struct Fetcher<'a> {
    disk: &'a dyn Disk,
    source: FileSource,
}

impl Fetcher<'_> {
    /// Fetches the chunk that starts at seqno `start`, and returns its last seqno. If one node's copy is malformed, the
    /// chunk is fetched from another node.
    async fn chunk(&mut self, directory: &Path, start: u64) -> Result<u64> {
        let mut copies = self.source.len();
        loop {
            match self.copy_chunk(directory, start).await {
                Err(why @ ReplicationError::Ledger { .. }) if copies > 1 => {
                    tracing::warn!(error = %why, "the chunk file will be fetched from another node");
                    copies -= 1;
                    self.source.skip_node();
                }
                result => return result,
            }
        }
    }

    async fn copy_chunk(&mut self, directory: &Path, start: u64) -> Result<u64> {
        let failed = |why: LedgerError| ReplicationError::ledger(ChunkName::open(start), start, why);
        let unfinished = directory.join(ChunkName::open(start).to_string());
        disk::remove_if_present(self.disk, &unfinished)?;
        let mut writer = ChunkWriter::create(self.disk, directory, start).map_err(failed)?;
        let mut position = ChunkPosition::start_of(start);
        let mut entries = EntryBuffer::default();
        loop {
            let piece = self.source.chunk(position).await?;
            position.offset += piece.entries.len() as u64;
            entries.push(&piece.entries).map_err(failed)?;
            let complete = entries.take_entries().map_err(failed)?;
            writer.append(&complete).map_err(failed)?;
            if position.offset >= piece.end {
                if !entries.is_empty() || writer.next_seqno() != piece.last.saturating_add(1) {
                    return Err(failed(LedgerError::Truncated { field: "chunk" }));
                }
                writer.complete(self.disk).map_err(failed)?;
                return Ok(piece.last);
            }
        }
    }

    /// Fetches a snapshot file unless it already exists locally.
    async fn snapshot(&mut self, directory: &Path, name: &str) -> Result {
        // Parse the name before using it as a file name, because it comes from another node.
        let name: SnapshotName = name.parse().map_err(|why| ReplicationError::ledger("snapshot", 0, why))?;
        let path = directory.join(name.to_string());
        let unfinished = directory.join(UNFINISHED_SNAPSHOT_NAME);
        if self.disk.exists(&path)? {
            return Ok(());
        }
        disk::remove_if_present(self.disk, &unfinished)?;
        let mut file = self.disk.create_new(&unfinished)?;
        let mut offset = 0;
        let name = name.to_string();
        loop {
            let (piece, size) = self.source.snapshot(&name, offset).await?;
            file.write_at(offset, &piece)?;
            offset += piece.len() as u64;
            if offset >= size {
                break;
            }
        }
        file.sync_all("content of a fetched snapshot")?;
        self.disk.rename(&unfinished, &path)?;
        Ok(self.disk.sync_dir(directory, "name of a fetched snapshot")?)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        future::pending,
        sync::atomic::{AtomicBool, Ordering::Relaxed},
    };

    use tokio::time::Instant;

    use super::*;
    use crate::ResponseFuture;

    /// A transport that drops the first message to the node `here`, and all messages to other nodes, as if they were
    /// down.
    #[derive(Default)]
    struct LossyTransport(AtomicBool);

    impl Transport for LossyTransport {
        fn send(&self, node: String, _: Bytes) -> ResponseFuture {
            if node != "here" || !self.0.swap(true, Relaxed) {
                return Box::pin(pending());
            }
            let response = Response::File(FileResponse::Overview(Overview { last: 7, snapshot: None }));
            Box::pin(async move { Ok(message::encode(&response, &[]).unwrap()) })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lost_message_is_retried_quickly_when_other_nodes_are_down() {
        let nodes = ["here", "gone", "gone too"].map(str::to_owned).to_vec();
        let mut source = FileSource::new(Arc::new(LossyTransport::default()), nodes);
        let began = Instant::now();
        assert_eq!(source.overview().await.unwrap().last, 7);
        assert!(began.elapsed() <= Duration::from_secs(3), "{:?}", began.elapsed());
        assert_eq!(source.nodes.first().map(String::as_str), Some("here"));
    }
}
