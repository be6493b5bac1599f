//! Streams a file on this machine to the browser.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use axum::body::{Body, Bytes};
use futures_util::stream;
use tokio::sync::mpsc;

use crate::{error_page::Result, page::download, text::attachment, uploads::disk_refusal};

/// Size of each chunk of a file download, in bytes. `QUEUE` is the number of chunks buffered for the browser.
const CHUNK_BYTES: usize = 256 << 10;
const QUEUE: usize = 4;

pub(crate) fn download_file(path: &Path, name: &str) -> Result {
    let mut file = File::open(path).map_err(|why| disk_refusal(&why))?;
    let (sender, receiver) = mpsc::channel::<io::Result<Bytes>>(QUEUE);
    tokio::task::spawn_blocking(move || {
        loop {
            let mut part = Vec::with_capacity(CHUNK_BYTES);
            let read = file.by_ref().take(CHUNK_BYTES as u64).read_to_end(&mut part);
            // Stop at the end of the file, or when the browser has disconnected.
            if matches!(read, Ok(0)) || sender.blocking_send(read.map(|_| part.into())).is_err() {
                return;
            }
        }
    });
    let parts = stream::unfold(receiver, async |mut parts| Some((parts.recv().await?, parts)));
    Ok(download("application/octet-stream", attachment(name), Body::from_stream(parts)))
}
