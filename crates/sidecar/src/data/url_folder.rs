//! Finds encrypted files under a URL that the host has given with `--data-url`.

use std::time::Duration;

use http::{
    HeaderMap,
    header::{HeaderName, HeaderValue},
};
use owner_services::FILE_PLACEHOLDER;
use reqwest::{Client, Url, redirect::Policy};
use tokio::runtime::Handle;

use super::remote::{RemoteFile, Source};
use crate::{Result, SidecarError};

/// Marks the sidecar's requests for a data URL, so that its local API can refuse them. Otherwise, the host could point
/// the URL or a redirect at the sidecar's own port, and have tokens issued and keys released in the workload's name.
pub(crate) const STORAGE_REQUEST_HEADER: HeaderName = HeaderName::from_static("x-cgs-storage-request");

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time to wait for more bytes of a response.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_REDIRECTS: usize = 5;
/// The extensions to try before `.age` for a grant that states no file name, since HTTP storage cannot be listed. They
/// cover archives of folders and common table formats.
const EXTENSIONS: [&str; 6] = ["", ".tar", ".csv", ".parquet", ".json", ".csv.gz"];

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
        Ok(Self { client, url: url.to_owned() })
    }

    /// Looks for the file for `name`, trying each common extension. Blocks the current thread.
    pub(super) fn find(&self, name: &str) -> Result<Option<RemoteFile>> {
        if name.is_empty() {
            return Ok(None);
        }
        first_found(EXTENSIONS.iter().map(|end| self.file(&format!("{name}{end}.age"))))
    }

    /// Returns the file at `path`, if it exists. Blocks the current thread.
    pub(super) fn file(&self, path: &str) -> Result<Option<RemoteFile>> {
        let source = Source::Url { client: self.client.clone(), url: self.url.clone() };
        Handle::current().block_on(RemoteFile::find(source, path))
    }
}

/// Returns the first file that `lookups` find, or else their first error. An error does not end the search, because S3
/// denies access to a missing file unless the caller can list the bucket.
pub(super) fn first_found(lookups: impl Iterator<Item = Result<Option<RemoteFile>>>) -> Result<Option<RemoteFile>> {
    let mut refused = None;
    for lookup in lookups {
        match lookup {
            Ok(None) => {}
            Ok(Some(file)) => return Ok(Some(file)),
            Err(why) => refused = refused.or(Some(why)),
        }
    }
    refused.map_or(Ok(None), Err)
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

fn client(is_secure: bool) -> Result<Client, String> {
    net::http::builder(net::tls::trusting_system(&[]).map_err(|why| why.to_string())?)
        .default_headers(HeaderMap::from_iter([(STORAGE_REQUEST_HEADER, HeaderValue::from_static("1"))]))
        // Redirects are safe to follow, because the files are cryptographically authenticated.
        .redirect(Policy::limited(MAX_REDIRECTS))
        .https_only(is_secure)
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(READ_TIMEOUT)
        .build()
        .map_err(|why| why.to_string())
}

#[cfg(test)]
mod tests {
    use std::{
        io::{BufRead, BufReader, Write},
        net::TcpListener,
        thread::{self, JoinHandle},
    };

    use http::StatusCode;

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
    async fn redirect_keeps_marker_and_does_not_leak_storage_token() {
        let (mirror_url, mirror) = serve_once("200 OK".into());
        let (store_url, store) = serve_once(format!("302 Found\r\nlocation: {mirror_url}/claims.age"));
        let request = client(false).unwrap().get(format!("{store_url}/claims.age?sig=hunter2"));
        assert_eq!(request.send().await.unwrap().status(), StatusCode::OK);
        assert!(store.join().unwrap().contains("hunter2"));
        let head = mirror.join().unwrap();
        assert!(!head.contains("referer") && !head.contains("hunter2"), "{head}");
        assert!(head.contains(STORAGE_REQUEST_HEADER.as_str()), "{head}");
    }

    #[test]
    fn invalid_data_url_error_omits_token() {
        for url in ["s.example/claims", "ftp://s.example/?sig=hunter2", "file:///etc/passwd", "https://"] {
            let why = RemoteFolder::new(url).unwrap_err().to_string();
            assert!(why.contains("Invalid data URL") && !why.contains("hunter2"), "{why}");
        }
    }
}
