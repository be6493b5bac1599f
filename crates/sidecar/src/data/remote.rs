//! Reads an encrypted file over HTTP in ranges, and resumes after a lost connection.

use std::{
    fmt,
    io::{self, Cursor, Read, Seek, SeekFrom},
    sync::Arc,
    time::Duration,
};

use backon::{BackoffBuilder as _, ExponentialBuilder};
use http::{
    HeaderMap, StatusCode,
    header::{CONTENT_RANGE, ETAG, HeaderValue, IF_MATCH, RANGE},
};
use owner_services::{Cause, OwnerError, Step, StoreClient, file_url, whole_length};
use reqwest::{Client, Response};
use tokio::{runtime::Handle, sync::mpsc, task::JoinHandle};

use crate::{Result, SidecarError};

/// The delays between attempts to resume after a lost connection, if the first, immediate attempt receives no data.
const BACKOFF: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(Duration::from_millis(400)).with_max_times(3);

/// Number of bytes that a download collects before it wakes the decrypting thread. Waking the thread for each TLS record
/// would cost about as much as decrypting the record.
const BATCH_LEN: usize = 256 << 10;

/// The server that has a remote file.
pub(super) enum Source {
    /// The host's `--data-url`. It may contain an access token.
    Url { client: Client, url: String },
    /// The storage that the grant of the member `owner` names.
    Store { client: StoreClient, owner: String },
}

/// A remote file, with the metadata observed when it was found.
#[derive(Clone)]
pub(crate) struct RemoteFile {
    source: Arc<Source>,
    name: String,
    length: Option<u64>,
    has_ranges: bool,
    /// The file's strong ETag, if the server supplied one.
    tag: Option<HeaderValue>,
}

impl fmt::Debug for RemoteFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

/// A failure to fetch a file. While the file is being read, it is carried as the source of an [`io::Error`].
#[derive(Debug, Clone, thiserror::Error)]
pub(super) enum FetchError {
    /// The transfer failed, and a new request may continue it.
    #[error("{0}")]
    Interrupted(String),
    /// The server sent something other than the requested part of the file that was found.
    #[error("{0}")]
    Mismatch(&'static str),
    /// A request to an owner's storage failed, after any retries.
    #[error("cannot read the data of {owner}: {source}")]
    Owner { owner: String, source: OwnerError },
}

impl FetchError {
    pub(super) fn into_sidecar_error(self, file: &str) -> SidecarError {
        let file = file.to_owned();
        match self {
            Self::Interrupted(why) => SidecarError::Storage { file, why },
            Self::Mismatch(why) => SidecarError::input("DataInvalid", format!("{file} cannot be decrypted: {why}.")),
            Self::Owner { owner, source } => SidecarError::Owner { owner, source },
        }
    }

    fn status(status: StatusCode) -> Self {
        Self::Interrupted(format!("the server responded with status {status}"))
    }

    /// Reports only the root cause, because the full error message contains the URL.
    fn connection(why: &reqwest::Error) -> Self {
        Self::Interrupted(net::http::root_cause(why))
    }
}

impl RemoteFile {
    /// Requests the first byte of the file `name`, to learn its length and whether the server supports range requests.
    /// Returns `None` if a data URL has no such file. An owner's storage reports a missing file as an error instead.
    pub(super) async fn find(source: Source, name: &str) -> Result<Option<Self>> {
        let mut file =
            Self { source: Arc::new(source), name: name.to_owned(), length: None, has_ranges: false, tag: None };
        let response = file.get(0, Some(1)).await;
        let response = response.map_err(|why| why.into_sidecar_error(name))?;
        match response.status() {
            StatusCode::PARTIAL_CONTENT | StatusCode::RANGE_NOT_SATISFIABLE => {
                file.length = whole_length(response.headers());
                file.has_ranges = file.length.is_some();
            }
            StatusCode::OK => file.length = response.content_length(),
            StatusCode::NOT_FOUND | StatusCode::GONE => return Ok(None),
            other => return Err(file.attribute(FetchError::status(other)).into_sidecar_error(name)),
        }
        file.tag = strong_tag(&response).cloned();
        Ok(Some(file))
    }

    /// Returns another file in the same folder, without a request. Each response must confirm the `length`.
    pub(super) fn sibling(&self, path: &str, length: u64) -> Self {
        let name = self.name.rsplit_once('/').map_or_else(|| path.to_owned(), |(folder, _)| format!("{folder}/{path}"));
        Self { source: self.source.clone(), name, length: Some(length), has_ranges: self.has_ranges, tag: None }
    }

    pub(super) fn name(&self) -> &str {
        &self.name
    }

    pub(super) fn length(&self) -> Option<u64> {
        self.length
    }

    pub(super) fn has_ranges(&self) -> bool {
        self.has_ranges
    }

    /// Returns a reader for the file. If `end` is given, bytes beyond it are not requested until they are read.
    pub(super) fn open(&self, end: Option<u64>) -> RemoteReader {
        RemoteReader {
            file: self.clone(),
            end,
            position: 0,
            download: None,
            batch: Cursor::default(),
            runtime: Handle::current(),
        }
    }

    /// Requests the bytes from offset `from` up to `end`, of the version that was found.
    async fn get(&self, from: u64, end: Option<u64>) -> Result<Response, FetchError> {
        // Azure serves anonymous requests with its oldest API version, which ignores a range that has no end.
        let end = end.or(self.length);
        let last = end.map_or_else(String::new, |end| end.saturating_sub(1).to_string());
        let mut headers = HeaderMap::new();
        let range = HeaderValue::try_from(format!("bytes={from}-{last}"));
        headers.extend(range.ok().map(|range| (RANGE, range)));
        headers.extend(self.tag.clone().map(|tag| (IF_MATCH, tag)));
        match &*self.source {
            Source::Url { client, url } => {
                let response = client.get(file_url(url, &self.name)).headers(headers).send().await;
                response.map_err(|why| FetchError::connection(&why))
            }
            Source::Store { client, owner } => {
                let response = client.get(&self.name, headers).await;
                response.map_err(|source| FetchError::Owner { owner: owner.clone(), source })
            }
        }
    }

    /// Rejects a response that does not start at offset `from`, or that contains a different version of the file.
    fn check(&self, from: u64, response: &Response) -> Result<(), FetchError> {
        let changed = FetchError::Mismatch("the file changed while it was being read. Open it again");
        let headers = response.headers();
        let is_requested = match response.status() {
            StatusCode::OK if from == 0 => true,
            StatusCode::PARTIAL_CONTENT => {
                let start = format!("bytes {from}-");
                let range = headers.get(CONTENT_RANGE).map(HeaderValue::as_bytes);
                range.is_some_and(|range| range.starts_with(start.as_bytes())) && whole_length(headers) == self.length
            }
            StatusCode::PRECONDITION_FAILED => return Err(changed),
            other => return Err(FetchError::status(other)),
        };
        // Some servers ignore `If-Match`.
        let tags = self.tag.as_ref().zip(strong_tag(response));
        if tags.is_some_and(|(found, current)| found != current) {
            return Err(changed);
        }
        is_requested.then_some(()).ok_or(FetchError::Mismatch("the server sent the wrong byte range"))
    }

    /// Names the owner in an error if the file is in an owner's storage.
    fn attribute(&self, error: FetchError) -> FetchError {
        let (cause, fix) = match error {
            FetchError::Interrupted(_) => (Cause::Unavailable, "Check the storage and the network, and read again."),
            FetchError::Mismatch(_) => (Cause::Refused, "A file must not be replaced while a clean room reads it."),
            FetchError::Owner { .. } => return error,
        };
        let Source::Store { client, owner } = &*self.source else {
            return error;
        };
        let detail = format!("{} in {}: {error}", self.name, client.store());
        FetchError::Owner { owner: owner.clone(), source: OwnerError::new(Step::Read, cause, detail, fix) }
    }
}

fn strong_tag(response: &Response) -> Option<&HeaderValue> {
    let tag = response.headers().get(ETAG);
    tag.filter(|tag| tag.as_bytes().starts_with(b"\""))
}

/// A response that a task receives while the reader's thread decrypts the previous batch. The task runs at most two
/// batches ahead, and stops when this value is dropped.
#[derive(Debug)]
struct Download {
    batches: mpsc::Receiver<Result<Vec<u8>, FetchError>>,
    task: JoinHandle<()>,
}

impl Download {
    fn start(runtime: &Handle, mut response: Response) -> Self {
        let (sender, batches) = mpsc::channel(1);
        let task = runtime.spawn(async move {
            loop {
                let mut batch = Vec::new();
                let outcome = receive_batch(&mut response, &mut batch).await;
                // The bytes that arrived before an error are kept, so that the next request starts after them.
                let is_received = batch.is_empty() || sender.send(Ok(batch)).await.is_ok();
                match outcome {
                    Ok(has_more) if has_more && is_received => {}
                    Ok(_) => return,
                    Err(why) => return drop(sender.send(Err(FetchError::connection(&why))).await),
                }
            }
        });
        Self { batches, task }
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Fills `batch`, and returns whether the response may contain more.
async fn receive_batch(response: &mut Response, batch: &mut Vec<u8>) -> reqwest::Result<bool> {
    while batch.len() < BATCH_LEN {
        let Some(chunk) = response.chunk().await? else {
            return Ok(false);
        };
        if batch.is_empty() {
            // The last chunk overshoots, and growing the batch would copy it.
            batch.reserve_exact(BATCH_LEN + BATCH_LEN / 4);
        }
        batch.extend_from_slice(&chunk);
    }
    Ok(true)
}

/// A blocking reader for a remote file, which resumes after a lost connection. It must be used on a thread that is
/// allowed to block.
#[derive(derive_more::Debug)]
#[debug("RemoteReader({file:?} at {position})")]
pub(super) struct RemoteReader {
    file: RemoteFile,
    end: Option<u64>,
    position: u64,
    download: Option<Download>,
    batch: Cursor<Vec<u8>>,
    runtime: Handle,
}

impl RemoteReader {
    /// Returns the bytes at the current position, or `None` at the end of the current response.
    fn receive(&mut self) -> Result<Option<Vec<u8>>, FetchError> {
        let download = match &mut self.download {
            Some(download) => download,
            None => {
                let end = self.end.filter(|end| *end > self.position);
                let response = self.runtime.block_on(self.file.get(self.position, end))?;
                self.file.check(self.position, &response)?;
                self.download.insert(Download::start(&self.runtime, response))
            }
        };
        download.batches.blocking_recv().transpose()
    }

    /// Returns the bytes at the current position, which are empty only at the end of the file.
    fn next_batch(&mut self) -> Result<Vec<u8>, FetchError> {
        if self.file.length.is_some_and(|length| self.position >= length) {
            return Ok(Vec::new());
        }
        let mut pauses = [Duration::ZERO].into_iter().chain(BACKOFF.build());
        loop {
            let why = match self.receive() {
                Ok(Some(batch)) => return Ok(batch),
                Ok(None) if self.file.length.is_none() => return Ok(Vec::new()),
                // The response ended, either at the end of the requested range or because the connection was lost.
                Ok(None) => FetchError::Interrupted("the server ended the transfer early".to_owned()),
                Err(why) => why,
            };
            self.download = None;
            let can_resume = self.file.has_ranges || self.position == 0;
            match pauses.next().filter(|_| can_resume && matches!(why, FetchError::Interrupted(_))) {
                Some(pause) => std::thread::sleep(pause),
                None => return Err(self.file.attribute(why)),
            }
        }
    }
}

impl Read for RemoteReader {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let mut count = self.batch.read(to)?;
        if count == 0 && !to.is_empty() {
            self.batch = Cursor::new(self.next_batch().map_err(io::Error::other)?);
            count = self.batch.read(to)?;
        }
        self.position += count as u64;
        Ok(count)
    }
}

impl Seek for RemoteReader {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(offset) => self.file.length.and_then(|length| length.checked_add_signed(offset)),
            SeekFrom::Current(offset) => self.position.checked_add_signed(offset),
        };
        let position = position.ok_or(io::ErrorKind::InvalidInput)?;
        if position != self.position {
            self.position = position;
            self.download = None;
            self.batch = Cursor::default();
        }
        Ok(position)
    }
}
