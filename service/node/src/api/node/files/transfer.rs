//! Streams files in chunks, so that memory use does not depend on file size.

use std::{fs::File, ops::Range, os::unix::fs::FileExt as _, sync::Arc, time::Duration};

use bytes::Bytes;
use crypto::{Digest, Hasher};
use handler::{ApiError, Output, Result};
use limiter::{Limit, LimitExceeded, Limiter, Permit};
use tokio::sync::mpsc;

use crate::server::http::{HttpResponse, respond, respond_streamed};

/// Number of bytes read and sent at a time.
const TRANSFER_CHUNK_SIZE: u64 = 256 << 10;
/// Maximum time to wait for a client to accept the next chunk of a download.
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

/// Limit on concurrent downloads, each of which holds a few chunks in memory.
pub(crate) const DOWNLOAD_LIMIT: Limit = Limit::slots("ledger file downloads", 32).per_caller(4).retry_after(10);

pub(crate) struct DownloadLimiter(Limiter);

impl Default for DownloadLimiter {
    fn default() -> Self {
        Self(Limiter::new(DOWNLOAD_LIMIT))
    }
}

impl DownloadLimiter {
    /// Acquires a permit for one ledger file download. `caller` is a member ID, or empty for an anonymous caller.
    /// Anonymous callers are subject only to the overall limit on downloads, not to the per-caller limit.
    pub(super) fn admit(&self, caller: &str) -> Result<Permit, LimitExceeded> {
        if caller.is_empty() { self.0.admit() } else { self.0.admit_caller(caller) }
    }
}

pub(super) struct DownloadSource {
    file: File,
    /// Number of bytes to serve.
    pub(super) length: u64,
    /// Name and value of the response header that carries the file name.
    pub(super) name: (&'static str, String),
}

impl DownloadSource {
    /// Creates a source that serves the first `length` bytes of `file`.
    pub(super) fn new(file: File, length: u64, header: &'static str, name: &str) -> Self {
        Self { file, length, name: (header, name.to_owned()) }
    }

    /// Creates a source that serves all of `file`.
    ///
    /// # Errors
    /// Returns 500 if the file is empty or its size cannot be read.
    pub(super) fn whole(file: File, header: &'static str, name: &impl ToString) -> Result<Self> {
        let length = file.metadata().map(|metadata| metadata.len());
        let name = name.to_string();
        match length {
            Ok(length) if length > 0 => Ok(Self::new(file, length, header, &name)),
            damaged => {
                tracing::error!(file = name, size = ?damaged, "failed to serve a file");
                Err(ApiError::internal(format!("This node's copy of {name} is damaged.")))
            }
        }
    }

    /// Computes the SHA-256 digest of a byte range of the file.
    pub(super) fn digest(&self, part: Range<u64>) -> Result<Digest> {
        let mut hasher = Hasher::default();
        for piece in split_range(part) {
            let piece = read(&self.file, piece);
            let piece = piece.map_err(|why| self.unreadable(&why))?;
            hasher.update(&piece);
        }
        Ok(hasher.finish())
    }

    fn unreadable(&self, why: &std::io::Error) -> ApiError {
        let (_, name) = &self.name;
        tracing::error!(file = name, error = %why, "failed to read a file to the end");
        ApiError::internal(format!("This node cannot read its copy of {name}."))
    }
}

/// Splits a byte range into consecutive ranges of at most `TRANSFER_CHUNK_SIZE` bytes.
fn split_range(range: Range<u64>) -> impl Iterator<Item = Range<u64>> {
    let end = range.end;
    std::iter::successors(Some(range.start), |at| Some(at + TRANSFER_CHUNK_SIZE))
        .take_while(move |at| *at < end)
        .map(move |at| at..end.min(at + TRANSFER_CHUNK_SIZE))
}

fn read(file: &File, range: Range<u64>) -> std::io::Result<Bytes> {
    let mut piece = vec![0; usize::try_from(range.end - range.start).unwrap_or_default()];
    file.read_exact_at(&mut piece, range.start)?;
    Ok(piece.into())
}

/// A prepared response that carries a byte range of a file.
pub(super) struct Transfer {
    /// The response status and headers.
    pub(super) output: Output,
    pub(super) source: DownloadSource,
    pub(super) part: Range<u64>,
    /// Whether to send the file content in addition to the headers.
    pub(super) has_body: bool,
}

impl Transfer {
    /// Builds the HTTP response. The download permit is held until the body has been sent.
    pub(super) fn respond(self, permit: Option<Permit>) -> HttpResponse {
        let length = self.part.end - self.part.start;
        if self.output.status == 304 {
            let mut response = respond(self.output, None);
            response.headers_mut().remove(http::header::CONTENT_LENGTH);
            return response;
        }
        if !self.has_body {
            return respond_streamed(self.output, length, None);
        }
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let _held = permit;
            send(self.source, self.part, sender).await;
        });
        respond_streamed(self.output, length, Some(receiver))
    }
}

/// Sends a byte range of the file in chunks. On failure the body ends short of its declared length, which lets the
/// client detect the error.
async fn send(source: DownloadSource, part: Range<u64>, sender: mpsc::Sender<Bytes>) {
    let source = Arc::new(source);
    for piece in split_range(part) {
        let reading = source.clone();
        let read = tokio::task::spawn_blocking(move || read(&reading.file, piece)).await;
        let sent = match read {
            Ok(Ok(bytes)) => sender.send_timeout(bytes, SEND_TIMEOUT).await.is_ok(),
            Ok(Err(why)) => {
                source.unreadable(&why);
                false
            }
            Err(_) => false,
        };
        if !sent {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_range_covers_whole_range() {
        assert_eq!(split_range(3..3).count(), 0);
        assert_eq!(split_range(3..4).next(), Some(3..4));
        let end = 2 * TRANSFER_CHUNK_SIZE + 10;
        assert_eq!(
            split_range(5..end).collect::<Vec<_>>(),
            [
                5..5 + TRANSFER_CHUNK_SIZE,
                5 + TRANSFER_CHUNK_SIZE..5 + 2 * TRANSFER_CHUNK_SIZE,
                5 + 2 * TRANSFER_CHUNK_SIZE..end
            ]
        );
    }

    #[test]
    fn downloads_are_bounded() {
        let downloads = DownloadLimiter::default();
        let of_one: Vec<_> = (0..4).map(|_| downloads.admit("a").unwrap()).collect();
        let refused = ApiError::from(downloads.admit("a").unwrap_err());
        assert_eq!((refused.status, refused.code), (503, "TooManyPendingTransactions"));
        let others: Vec<_> = (4..DOWNLOAD_LIMIT.slots).map(|_| downloads.admit("").unwrap()).collect();
        assert!(downloads.admit("b").is_err());
        drop((of_one, others));
        downloads.admit("b").unwrap();
    }
}
