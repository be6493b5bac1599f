//! Streams encrypted files from HTTP storage.

use std::{
    fmt,
    io::{self, Read, Seek, SeekFrom},
    sync::Arc,
    time::Duration,
};

use axum::body::Bytes;
use http::{
    HeaderMap, StatusCode,
    header::{ACCEPT_ENCODING, CONTENT_LENGTH, CONTENT_RANGE, ETAG, HeaderValue, IF_MATCH, RANGE},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{Client, Response, Url, redirect::Policy};
use tokio::runtime::Handle;

use crate::{Result, SidecarError};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time to wait for more bytes of a response.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_REDIRECTS: usize = 5;
/// Maximum number of consecutive attempts to resume after a lost connection without receiving any data.
const MAX_RETRIES: u32 = 4;
const INITIAL_BACKOFF: Duration = Duration::from_millis(200);
/// The placeholder for the file name in a data URL.
const FILE_PLACEHOLDER: &str = "{file}";
/// The extensions to try before `.age`, since HTTP storage cannot be listed. They cover the output of
/// `cgs data encrypt` and common table formats.
const EXTENSIONS: [&str; 6] = ["", ".tar", ".csv", ".parquet", ".json", ".csv.gz"];
/// The characters to percent-encode in a file path: all except unreserved characters and `/`.
const IN_PATH: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~')
    .remove(b'/');

/// A base URL under which encrypted files are stored.
#[derive(Debug)]
pub(super) struct RemoteFolder {
    client: Client,
    url: String,
}

impl RemoteFolder {
    pub(super) fn new(url: &str) -> Result<Self> {
        let parsed = parse(url)?;
        let client = client(parsed.scheme() == "https").map_err(|why| invalid(url, &why))?;
        Ok(Self {
            client,
            url: url.to_owned(),
        })
    }

    /// Looks for the file for `name`, trying each common extension. Blocks the current thread.
    pub(super) fn find(&self, name: &str) -> Result<Option<RemoteFile>> {
        if name.is_empty() {
            return Ok(None);
        }
        let mut refused = None;
        for end in EXTENSIONS {
            match self.file(&format!("{name}{end}.age")) {
                Ok(None) => {}
                Ok(Some(file)) => return Ok(Some(file)),
                // Keep trying other extensions, since some storage services deny access to missing files instead of
                // returning 404.
                Err(why) => refused = refused.or(Some(why)),
            }
        }
        refused.map_or(Ok(None), Err)
    }

    /// Returns the file at `path`, if it exists. Blocks the current thread.
    pub(super) fn file(&self, path: &str) -> Result<Option<RemoteFile>> {
        let file = RemoteFile {
            target: Arc::new(Target {
                client: self.client.clone(),
                url: file_url(&self.url, path),
                name: path.to_owned(),
            }),
            length: None,
            has_ranges: false,
            tag: None,
        };
        Handle::current().block_on(file.probe())
    }
}

/// Parses and validates a data URL.
pub(super) fn parse(url: &str) -> Result<Url> {
    let parsed = Url::parse(&url.replace(FILE_PLACEHOLDER, "file")).map_err(|why| invalid(url, &why.to_string()))?;
    if matches!(parsed.scheme(), "https" | "http") {
        return Ok(parsed);
    }
    Err(invalid(url, "the URL must start with https:// or http://"))
}

fn invalid(url: &str, why: &str) -> SidecarError {
    // Truncate the URL, because its query string may contain a token.
    let start = url.split(['?', '@']).next().unwrap_or_default();
    let message = format!("Invalid data URL {start:?}: {why}. Use a URL such as https://storage.example/claims.");
    SidecarError::input("DataUrlInvalid", message)
}

/// Builds the URL of the file at `path`.
fn file_url(url: &str, path: &str) -> String {
    let path = utf8_percent_encode(path, IN_PATH).to_string();
    if url.contains(FILE_PLACEHOLDER) {
        return url.replace(FILE_PLACEHOLDER, &path);
    }
    let (folder, query) = url
        .split_once('?')
        .map_or((url, None), |(folder, query)| (folder, Some(query)));
    let folder = folder.trim_end_matches('/');
    match query {
        Some(query) => format!("{folder}/{path}?{query}"),
        None => format!("{folder}/{path}"),
    }
}

fn client(is_secure: bool) -> Result<Client, String> {
    let tls = net::proxy::tls_for_public_servers().map_err(|why| why.to_string())?;
    let headers = HeaderMap::from_iter([(ACCEPT_ENCODING, HeaderValue::from_static("identity"))]);
    net::proxy::client_builder()
        .tls_backend_preconfigured(tls)
        .default_headers(headers)
        // Redirects are safe to follow, because the files are cryptographically authenticated.
        .redirect(Policy::limited(MAX_REDIRECTS))
        .https_only(is_secure)
        .proxy(net::proxy::for_any_server())
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(READ_TIMEOUT)
        .build()
        .map_err(|why| why.to_string())
}

/// A remote file, with the metadata observed when it was found.
#[derive(Debug, Clone)]
pub(crate) struct RemoteFile {
    target: Arc<Target>,
    length: Option<u64>,
    has_ranges: bool,
    /// The file's strong ETag, if the server supplied one.
    tag: Option<HeaderValue>,
}

struct Target {
    client: Client,
    url: String,
    name: String,
}

impl fmt::Debug for Target {
    /// Writes only the file's name, because its URL may contain an access token.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl RemoteFile {
    pub(super) fn name(&self) -> &str {
        &self.target.name
    }

    pub(super) fn length(&self) -> Option<u64> {
        self.length
    }

    pub(super) fn has_ranges(&self) -> bool {
        self.has_ranges
    }

    /// Returns a reader for the file. If `end` is given, bytes beyond it are not requested.
    pub(super) fn open(&self, end: Option<u64>) -> RemoteReader {
        RemoteReader {
            file: self.clone(),
            end,
            position: 0,
            body: None,
            rest: Bytes::new(),
            runtime: Handle::current(),
        }
    }

    /// Requests the first byte, to learn whether the file exists, its length and whether the server supports range
    /// requests.
    async fn probe(mut self) -> Result<Option<Self>> {
        let response = self.get(0, Some(1)).await.map_err(|why| self.unreachable(&why))?;
        let status = response.status();
        let headers = response.headers();
        match status {
            StatusCode::PARTIAL_CONTENT | StatusCode::RANGE_NOT_SATISFIABLE => {
                self.length = headers.get(CONTENT_RANGE).and_then(whole_length);
                self.has_ranges = self.length.is_some();
            }
            StatusCode::OK => {
                self.length = headers
                    .get(CONTENT_LENGTH)
                    .and_then(|length| length.to_str().ok()?.parse().ok())
            }
            StatusCode::NOT_FOUND | StatusCode::GONE => return Ok(None),
            _ => return Err(self.unreachable(&format!("the server responded with status {status}"))),
        }
        self.tag = headers
            .get(ETAG)
            .filter(|tag| tag.as_bytes().starts_with(b"\""))
            .cloned();
        Ok(Some(self))
    }

    fn unreachable(&self, why: &str) -> SidecarError {
        SidecarError::Storage {
            file: self.name().to_owned(),
            why: why.to_owned(),
        }
    }

    /// Sends a range request starting at offset `from`.
    async fn get(&self, from: u64, end: Option<u64>) -> Result<Response, String> {
        let last = end.map_or_else(String::new, |end| end.saturating_sub(1).to_string());
        let mut request = self
            .target
            .client
            .get(&self.target.url)
            .header(RANGE, format!("bytes={from}-{last}"));
        if let Some(tag) = &self.tag {
            request = request.header(IF_MATCH, tag);
        }
        // Report only the root cause, because the full error message contains the URL.
        request.send().await.map_err(|why| net::proxy::root_cause(&why))
    }
}

/// A transient failure to fetch a file, carried as the source of an [`io::Error`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct StorageUnreachable(String);

fn unreachable(why: impl Into<String>) -> io::Error {
    io::Error::other(StorageUnreachable(why.into()))
}

/// Parses a file's total length from a `Content-Range` header.
fn whole_length(range: &HeaderValue) -> Option<u64> {
    range.to_str().ok()?.rsplit_once('/')?.1.parse().ok()
}

/// A blocking reader for a remote file, which resumes after a lost connection. It must be used on a thread that is
/// allowed to block.
#[derive(Debug)]
pub(super) struct RemoteReader {
    file: RemoteFile,
    end: Option<u64>,
    position: u64,
    body: Option<Response>,
    rest: Bytes,
    runtime: Handle,
}

impl RemoteReader {
    /// Returns the next chunk of bytes, which is empty at the end of the current response.
    async fn next(&mut self) -> io::Result<Bytes> {
        let body = match &mut self.body {
            Some(body) => body,
            None => {
                let end = self.end.filter(|end| *end > self.position);
                let response = self.file.get(self.position, end).await.map_err(unreachable)?;
                self.check(&response)?;
                self.body.insert(response)
            }
        };
        let piece = body.chunk().await;
        Ok(piece
            .map_err(|why| unreachable(net::proxy::root_cause(&why)))?
            .unwrap_or_default())
    }

    /// Rejects a response that contains the wrong byte range or a different version of the file.
    fn check(&self, response: &Response) -> io::Result<()> {
        let invalid = |why: String| Err(io::Error::new(io::ErrorKind::InvalidData, why));
        let range = response.headers().get(CONTENT_RANGE);
        match response.status() {
            StatusCode::OK if self.position == 0 => Ok(()),
            StatusCode::PARTIAL_CONTENT => {
                let start = format!("bytes {}-", self.position);
                let is_requested = range.is_some_and(|range| range.as_bytes().starts_with(start.as_bytes()));
                if is_requested && range.and_then(whole_length) == self.file.length {
                    return Ok(());
                }
                invalid("the server sent the wrong byte range".to_owned())
            }
            StatusCode::PRECONDITION_FAILED => {
                invalid("the file changed while it was being read. Open it again".to_owned())
            }
            other => Err(unreachable(format!("the server responded with status {other}"))),
        }
    }
}

impl Read for RemoteReader {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let mut retries = 0;
        while self.rest.is_empty() {
            if to.is_empty() || self.file.length == Some(self.position) {
                return Ok(0);
            }
            let runtime = self.runtime.clone();
            let why = match runtime.block_on(self.next()) {
                Ok(piece) if !piece.is_empty() => {
                    self.rest = piece;
                    break;
                }
                Ok(_) if self.file.length.is_none() => return Ok(0),
                // The response ended, either at the end of the requested range or because the connection was lost.
                Ok(_) => unreachable("the server ended the transfer early"),
                Err(why) => why,
            };
            self.body = None;
            let is_final = why.kind() == io::ErrorKind::InvalidData || (!self.file.has_ranges && self.position > 0);
            if is_final || retries == MAX_RETRIES {
                return Err(why);
            }
            if retries > 0 {
                std::thread::sleep(INITIAL_BACKOFF * (1 << retries));
            }
            retries += 1;
        }
        let count = self.rest.len().min(to.len());
        let piece = self.rest.split_to(count);
        to.iter_mut().zip(piece).for_each(|(to, from)| *to = from);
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
            self.body = None;
            self.rest = Bytes::new();
        }
        Ok(position)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader, Write},
        net::TcpListener,
        thread::{self, JoinHandle},
    };

    use super::*;

    /// Serves one request with the given status line and headers. Returns the server's URL and a handle that yields the
    /// request head it received.
    fn serve_once(response: String) -> (String, JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let server = thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
            write!(stream, "HTTP/1.1 {response}\r\ncontent-length: 0\r\n\r\n").unwrap();
            head.join("\n").to_lowercase()
        });
        (url, server)
    }

    #[tokio::test]
    async fn redirect_does_not_leak_storage_token() {
        let (mirror_url, mirror) = serve_once("200 OK".into());
        let (store_url, store) = serve_once(format!("302 Found\r\nlocation: {mirror_url}/claims.age"));
        let request = client(false)
            .unwrap()
            .get(format!("{store_url}/claims.age?sig=hunter2"));
        assert_eq!(request.send().await.unwrap().status(), StatusCode::OK);
        assert!(store.join().unwrap().contains("hunter2"));
        let head = mirror.join().unwrap();
        assert!(!head.contains("referer") && !head.contains("hunter2"), "{head}");
    }

    #[test]
    fn file_path_is_inserted_into_data_url() {
        for (url, expected) in [
            ("https://s.example/claims", "https://s.example/claims/a%20b/c.age"),
            ("https://s.example/claims/", "https://s.example/claims/a%20b/c.age"),
            (
                "https://s.example/claims?sig=x%2F",
                "https://s.example/claims/a%20b/c.age?sig=x%2F",
            ),
            (
                "https://s.example/get?key={file}&t=1",
                "https://s.example/get?key=a%20b/c.age&t=1",
            ),
        ] {
            assert_eq!(file_url(url, "a b/c.age"), expected);
        }
    }

    #[test]
    fn invalid_data_url_error_omits_token() {
        for url in [
            "s.example/claims",
            "ftp://s.example/?sig=hunter2",
            "file:///etc/passwd",
            "https://",
        ] {
            let why = RemoteFolder::new(url).unwrap_err().to_string();
            assert!(why.contains("Invalid data URL") && !why.contains("hunter2"), "{why}");
        }
    }
}
