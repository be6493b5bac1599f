//! Routes that serve decrypted data, as a whole stream or in byte ranges.

use std::{io, sync::Arc};

use axum::{
    Extension, Router,
    body::{Body, Bytes},
    extract::Path,
    http::{HeaderMap, HeaderValue, StatusCode, header},
    response::{IntoResponse as _, Response},
    routing::get,
};
use limiter::{Limit, Limiter, Permit};
use serde::Deserialize;
use tokio::{sync::mpsc, task::spawn_blocking};

use super::{Params, Reply, RequestCleanRoom, refuse};
use crate::{
    CleanRoom, OpenData, SidecarError,
    data::{self, DataKeyRef, DataPlaces, OpenFileCache, RequestedVersion},
    path::check_plain_name,
};

/// Limit on concurrent data streams. Each stream uses a thread and up to three chunks of memory.
const STREAMS: Limit = Limit::slots("data", 64);

/// Maximum number of decrypted chunks buffered until the workload reads them.
const MAX_BUFFERED_CHUNKS: usize = 2;

/// Maximum length of the `open` parameter, the workload's handle for an open file.
const MAX_HANDLE_LEN: usize = 64;

/// The response header with the version against which the data is verified. Older sidecars ignore `?version=`, and send
/// no such header.
const VERSION_HEADER: header::HeaderName = header::HeaderName::from_static("x-cgs-data-version");

/// The response header with the number of files in the archive of a data set with parts.
const PARTS_HEADER: header::HeaderName = header::HeaderName::from_static("x-cgs-data-parts");

/// The response header with the time at which the owner encrypted the file.
const DATE_HEADER: header::HeaderName = header::HeaderName::from_static("x-cgs-data-date");
const DESCRIPTION_HEADER: header::HeaderName = header::HeaderName::from_static("x-cgs-data-description");

pub(super) fn router(places: DataPlaces) -> Router<CleanRoom> {
    let data =
        DataRoutesState { places: Arc::new(places), streams: Limiter::new(STREAMS), kept: OpenFileCache::default() };
    Router::new()
        .route("/data/{id}", get(get_data).delete(close_data))
        .route("/data/{owner}/{name}", get(get_data).delete(close_data))
        .layer(Extension(Arc::new(data)))
}

/// Shared state of the data routes: the storage locations and the files that workloads have opened.
struct DataRoutesState {
    places: Arc<DataPlaces>,
    streams: Limiter,
    kept: OpenFileCache,
}

#[derive(Deserialize)]
struct DataQuery {
    /// Path of the encrypted file. If absent, the file is located by the name of the secret that holds its key.
    file: Option<String>,
    /// A handle that the workload chooses for the open file. All requests with the same handle share one key release.
    open: Option<String>,
    /// The root digest of the exact file to open, or `granted`.
    version: Option<String>,
    /// The number of one file in a data set with parts, or `list`.
    part: Option<String>,
}

async fn get_data(
    room: RequestCleanRoom,
    Path(key): Path<DataKeyRef>,
    Params(query): Params<DataQuery>,
    Extension(state): Extension<Arc<DataRoutesState>>,
    headers: HeaderMap,
) -> Reply {
    let permit = match state.streams.admit() {
        Ok(permit) => permit,
        Err(why) => {
            let message = format!("The data was not opened: {why}. Try again.");
            return Ok(refuse(StatusCode::SERVICE_UNAVAILABLE, "TooManyRequests", &message));
        }
    };
    let asked = headers.get(header::RANGE).and_then(|range| RequestedRange::parse(range.to_str().ok()?));
    let part = query.part.as_deref().map(RequestedPart::parse).transpose()?;
    let mut whole = None;
    let opened = match query.open_id(&room, &key)? {
        Some(id) => {
            let kept = state.kept.get(&id, async || {
                let data = whole.insert(state.open(&room, &key, &query).await?);
                Ok(data.opened().cloned())
            });
            kept.await?
        }
        None => whole.insert(state.open(&room, &key, &query).await?).opened().cloned(),
    };
    if let Some(part) = part {
        return part.respond(opened, asked, permit).await;
    }
    match (opened, whole) {
        (Some(opened), None) => range_response(opened, asked, permit).await,
        (Some(opened), Some(_)) if asked.is_some() => range_response(opened, asked, permit).await,
        (_, Some(data)) => stream_response(data, None, permit).await,
        // A file that is not seekable must be reopened for every request.
        (None, None) => stream_response(state.open(&room, &key, &query).await?, None, permit).await,
    }
}

async fn close_data(
    room: RequestCleanRoom,
    Path(key): Path<DataKeyRef>,
    Params(query): Params<DataQuery>,
    Extension(state): Extension<Arc<DataRoutesState>>,
) -> Reply {
    if let Some(id) = query.open_id(&room, &key)? {
        state.kept.close(&id);
    }
    Ok(StatusCode::OK.into_response())
}

impl DataQuery {
    /// Returns a cache key for the open file that is unique across handles, contracts, versions and files. Returns
    /// `None` if the request has no `open` parameter.
    fn open_id(&self, room: &CleanRoom, key: &DataKeyRef) -> Result<Option<String>, SidecarError> {
        let Some(open) = &self.open else { return Ok(None) };
        check_plain_name("open", open, MAX_HANDLE_LEN)?;
        let data = match &key.owner {
            Some(owner) => format!("data/{owner}/{}", key.name),
            None => format!("data/{}", key.name),
        };
        let file = self.file.as_deref().unwrap_or_default();
        Ok(Some(format!("{open} {:?} {} {file}", self.version()?, room.path(&data)?)))
    }

    fn version(&self) -> Result<Option<RequestedVersion>, SidecarError> {
        self.version.as_deref().map(RequestedVersion::parse).transpose()
    }
}

impl DataRoutesState {
    async fn open(&self, room: &CleanRoom, key: &DataKeyRef, query: &DataQuery) -> Result<OpenData, SidecarError> {
        let version = query.version()?;
        room.open_requested(key, query.file.as_deref(), version.as_ref(), &self.places).await
    }
}

/// The value of the `part` parameter.
enum RequestedPart {
    List,
    Number(usize),
}

impl RequestedPart {
    fn parse(text: &str) -> Result<Self, SidecarError> {
        if text == "list" {
            return Ok(Self::List);
        }
        text.parse()
            .map(Self::Number)
            .map_err(|_| SidecarError::input("InvalidInput", "The part parameter must be `list` or a number."))
    }

    async fn respond(self, opened: Option<data::OpenedFile>, asked: Option<RequestedRange>, permit: Permit) -> Reply {
        let single = || SidecarError::input(data::NOT_FOUND, "The data set is a single file, and has no parts.");
        let opened = opened.ok_or_else(single)?;
        let parts = opened.parts().ok_or_else(single)?;
        let Self::Number(number) = self else {
            return Ok(([(header::CONTENT_TYPE, "application/json")], parts.list().to_string()).into_response());
        };
        let part = data::blocking(move || opened.open_part(number)).await?;
        range_response(part, asked, permit).await
    }
}

/// A single requested byte range (RFC 9110, section 14.1.2).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestedRange {
    /// The first byte offset, and optionally the last (inclusive).
    From(u64, Option<u64>),
    /// A suffix of the data, with this length in bytes.
    Last(u64),
}

impl RequestedRange {
    /// Parses a `Range` header that contains a single range. Any other form is ignored, as the RFC allows, and the
    /// whole data is returned.
    fn parse(text: &str) -> Option<Self> {
        let (first, last) = text.strip_prefix("bytes=")?.split_once('-')?;
        let number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?;
        match (first, last) {
            ("", last) => number(last).map(Self::Last),
            (first, "") => number(first).map(|first| Self::From(first, None)),
            (first, last) => {
                let first = number(first)?;
                let last = number(last).filter(|last| *last >= first)?;
                Some(Self::From(first, Some(last)))
            }
        }
    }

    /// Resolves the range against the data's `length`, as half-open `(start, end)` offsets. Returns `None` if the range
    /// is unsatisfiable.
    fn within(self, length: u64) -> Option<(u64, u64)> {
        let (start, end) = match self {
            Self::From(first, last) => (first, last.map_or(length, |last| last.saturating_add(1).min(length))),
            Self::Last(count) => (length.saturating_sub(count), length),
        };
        (start < end).then_some((start, end))
    }
}

/// Responds with the requested range of an open file, or with the whole file.
async fn range_response(opened: data::OpenedFile, asked: Option<RequestedRange>, permit: Permit) -> Reply {
    let length = opened.length();
    let part = match asked.map(|asked| asked.within(length)) {
        None => None,
        Some(Some(part)) => Some(part),
        Some(None) => {
            let message = format!("The requested range is outside the data, which is {length} bytes long.");
            let mut response = refuse(StatusCode::RANGE_NOT_SATISFIABLE, "RangeInvalid", &message);
            insert_header(&mut response, header::CONTENT_RANGE, &format!("bytes */{length}"));
            return Ok(response);
        }
    };
    let (start, end) = part.unwrap_or((0, length));
    let data = data::blocking(move || opened.read_from(start, Some(end))).await?;
    stream_response(data, part, permit).await
}

/// Streams data to the client while a blocking thread decrypts it.
///
/// The first chunk is verified before the status line is sent. A later error cuts the response short, which the client
/// can detect from the content length or the transfer encoding.
async fn stream_response(mut data: OpenData, part: Option<(u64, u64)>, permit: Permit) -> Reply {
    let length = data.length();
    let tag = data.opened().map(data::OpenedFile::tag);
    let version = data.version();
    let date =
        data.label.as_ref().and_then(|label| i64::try_from(label.number / 1000).ok()).map(protocol::terms::Moment);
    let description = data.label.as_ref().and_then(|label| label.awaits.clone());
    let parts = data.opened().and_then(|opened| Some(opened.parts()?.count()));
    let name = data.name().to_owned();
    let mut left = part.map_or(u64::MAX, |(start, end)| end - start);
    let (sender, mut receiver) = mpsc::channel::<io::Result<Bytes>>(MAX_BUFFERED_CHUNKS);
    spawn_blocking(move || {
        let _permit = permit;
        loop {
            let piece = data.read_chunk(left);
            if let Err(why) = &piece {
                tracing::warn!(%why, "failed to read the encrypted data to the end");
            }
            let count = piece.as_ref().map_or(0, Vec::len) as u64;
            left = left.saturating_sub(count);
            // Stop decrypting at the end of the data or if the workload has disconnected, which it may do because it
            // does not need the rest of the file.
            if sender.blocking_send(piece.map(Into::into)).is_err() || count == 0 {
                return;
            }
        }
    });
    let first = receiver.recv().await.unwrap_or_else(|| Ok(Bytes::new()));
    let first = first.map_err(|why| data::read_error(&name, &why))?;
    let pieces = futures_util::stream::unfold((Some(first), receiver), async |(first, mut receiver)| {
        let piece = match first {
            Some(first) => Ok(first),
            None => receiver.recv().await?,
        };
        let is_last = piece.as_ref().is_ok_and(Bytes::is_empty);
        (!is_last).then_some((piece, (None, receiver)))
    });
    let mut response =
        ([(header::CONTENT_TYPE, "application/octet-stream")], Body::from_stream(pieces)).into_response();
    if let Some(version) = version {
        insert_header(&mut response, VERSION_HEADER, &version);
    }
    if let Some(date) = date {
        insert_header(&mut response, DATE_HEADER, &date.to_string());
    }
    if let Some(description) = description {
        insert_header(&mut response, DESCRIPTION_HEADER, &description);
    }
    if let Some(parts) = parts {
        insert_header(&mut response, PARTS_HEADER, &parts.to_string());
    }
    if let Some(tag) = tag {
        insert_header(&mut response, header::ACCEPT_RANGES, "bytes");
        insert_header(&mut response, header::ETAG, &format!("\"{tag}\""));
    }
    if let Some(((start, end), length)) = part.zip(length) {
        *response.status_mut() = StatusCode::PARTIAL_CONTENT;
        insert_header(&mut response, header::CONTENT_RANGE, &format!("bytes {start}-{}/{length}", end - 1));
    }
    if let Some(count) = part.map(|(start, end)| end - start).or(length) {
        insert_header(&mut response, header::CONTENT_LENGTH, &count.to_string());
    }
    Ok(response)
}

fn insert_header(response: &mut Response, name: header::HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        response.headers_mut().insert(name, value);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_range_is_resolved_and_other_forms_are_ignored() {
        let within = |text: &str| RequestedRange::parse(text).map(|range| range.within(100));
        assert_eq!(within("bytes=0-9"), Some(Some((0, 10))));
        assert_eq!(within("bytes=90-"), Some(Some((90, 100))));
        assert_eq!(within("bytes=90-500"), Some(Some((90, 100))));
        assert_eq!(within("bytes=-7"), Some(Some((93, 100))));
        assert_eq!(within("bytes=-500"), Some(Some((0, 100))));
        for beyond in ["bytes=100-", "bytes=100-200", "bytes=-0"] {
            assert_eq!(within(beyond), Some(None), "{beyond}");
        }
        for ignored in ["bytes=9-0", "bytes=0-9,20-29", "rows=0-9", "bytes=", "bytes=a-b", "bytes=+1-2"] {
            assert_eq!(within(ignored), None, "{ignored}");
        }
    }
}
