//! Keeps recently verified chunks, so that small ranges of an exact version do not each fetch a whole chunk.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use crypto::dataset::ChunkCache;
use parking_lot::Mutex;

/// Limits for all files together. A larger chunk is kept alone, and is shared with the reader that holds it anyway.
const MAX_BYTES: u64 = 16 << 20;
const MAX_CHUNKS: usize = 64;

struct Chunk {
    file: u64,
    number: u64,
    bytes: Arc<Vec<u8>>,
}

/// The least recently used chunk comes first.
static CHUNKS: Mutex<VecDeque<Chunk>> = Mutex::new(VecDeque::new());

/// The cached chunks of one opened file. They are never used for another key release.
#[derive(Debug)]
pub(super) struct FileChunks(u64);

impl FileChunks {
    pub(super) fn new() -> Arc<Self> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Arc::new(Self(NEXT.fetch_add(1, Ordering::Relaxed)))
    }

    fn take(&self, number: u64, chunks: &mut VecDeque<Chunk>) -> Option<Chunk> {
        chunks.remove(chunks.iter().position(|chunk| chunk.file == self.0 && chunk.number == number)?)
    }
}

impl ChunkCache for FileChunks {
    fn get(&self, number: u64, size: u64, load: &mut dyn FnMut() -> io::Result<Vec<u8>>) -> io::Result<Arc<Vec<u8>>> {
        let mut chunks = CHUNKS.lock();
        let bytes = match self.take(number, &mut chunks) {
            Some(chunk) => chunk.bytes,
            None => {
                make_room(&mut chunks, size);
                drop(chunks);
                let bytes = Arc::new(load()?);
                chunks = CHUNKS.lock();
                make_room(&mut chunks, size);
                bytes
            }
        };
        chunks.push_back(Chunk { file: self.0, number, bytes: bytes.clone() });
        Ok(bytes)
    }
}

impl Drop for FileChunks {
    fn drop(&mut self) {
        CHUNKS.lock().retain(|chunk| chunk.file != self.0);
    }
}

fn make_room(chunks: &mut VecDeque<Chunk>, size: u64) {
    let mut total = size + chunks.iter().map(|chunk| chunk.bytes.len() as u64).sum::<u64>();
    while (total > MAX_BYTES || chunks.len() >= MAX_CHUNKS)
        && let Some(oldest) = chunks.pop_front()
    {
        total -= oldest.bytes.len() as u64;
    }
}
