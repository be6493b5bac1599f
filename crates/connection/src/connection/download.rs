//! Requests for downloading ledger chunks and snapshots.

use std::{sync::Arc, time::Duration};

use http::{Method, header};
use reqwest::Response;
use tokio::time::timeout;

use super::{Connection, ResponseStream, RetryPolicy, STREAM_TIMEOUT};
use crate::{
    Body, ClientError, RefusalCause, Result,
    endpoint::{Endpoint, header as text_of},
};

/// Maximum time to wait for the next part of a download.
const READ_TIMEOUT: Duration = Duration::from_secs(60);

/// The size and digest of a file on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileInfo {
    pub length: u64,
    /// The digest as `sha-256=:…:` (RFC 9530), if the node computed it.
    pub digest: Option<String>,
}

impl Connection {
    /// Returns the name of the file to which the service redirects `path`, or `None` if there is no such file.
    pub async fn file_name(&self, path: &str) -> Result<Option<String>> {
        let (response, endpoint) = self.request_file(Method::GET, path, &[]).await?;
        if response.status().is_redirection() {
            let location = text_of(response.headers(), "location").and_then(|location| location.rsplit_once('/'));
            let name = location.map(|(_, name)| name.to_owned()).filter(|name| !name.is_empty());
            return name
                .map(Some)
                .ok_or_else(|| ClientError::malformed("the file redirect", "the redirect has no target"));
        }
        let refusal = self.read_answer(&endpoint, response, path).await?.refusal();
        // Only `FileMissing` means that the file does not exist. Any other 404 response comes from a node that does not
        // serve files, and is an error.
        if refusal.cause() == Some(RefusalCause::FileMissing) { Ok(None) } else { Err(refusal) }
    }

    /// Returns a file's size and, if `with_digest` is set, its digest.
    pub async fn file_info(&self, path: &str, with_digest: bool) -> Result<FileInfo> {
        let digest = with_digest.then(|| ("want-repr-digest", "sha-256=1".to_owned()));
        let (response, _) = self.request_file(Method::HEAD, path, digest.as_slice()).await?;
        if !response.status().is_success() {
            // HEAD responses have no body, so repeat the request as a GET to obtain the error message.
            let (response, endpoint) = self.request_file(Method::GET, path, &[]).await?;
            return Err(self.read_answer(&endpoint, response, path).await?.refusal());
        }
        let length = text_of(response.headers(), header::CONTENT_LENGTH.as_str()).and_then(|text| text.parse().ok());
        let length =
            length.ok_or_else(|| ClientError::malformed("the file size", "the response does not include it"))?;
        Ok(FileInfo { length, digest: text_of(response.headers(), "repr-digest").map(str::to_owned) })
    }

    /// Starts downloading a file from byte offset `from`.
    pub async fn download_from(&self, path: &str, from: u64) -> Result<ResponseStream> {
        let range = [("range", format!("bytes={from}-"))];
        let (response, endpoint) = self.request_file(Method::GET, path, &range).await?;
        let url = endpoint.url().to_owned();
        match response.status().as_u16() {
            206 => Ok(ResponseStream { response, url }),
            200 if from == 0 => Ok(ResponseStream { response, url }),
            200..400 => Err(ClientError::malformed("part of a file", "the service sent the wrong byte range")),
            _ => Err(self.read_answer(&endpoint, response, path).await?.refusal()),
        }
    }

    async fn request_file(
        &self,
        method: Method,
        path: &str,
        headers: &[(&'static str, String)],
    ) -> Result<(Response, Arc<Endpoint>)> {
        let mut request = self.request(method, path, Body::Empty);
        (request.timeout, request.headers) = (Some(STREAM_TIMEOUT), headers);
        self.dispatch_request(&mut request, RetryPolicy::Always).await
    }
}

impl ResponseStream {
    /// Like [`Self::next`], but fails if no data arrives within `READ_TIMEOUT`.
    pub async fn next_with_timeout(&mut self) -> Result<Option<bytes::Bytes>> {
        let why = || format!("no data received for {} seconds", READ_TIMEOUT.as_secs());
        let late = |_| ClientError::Unreachable { url: self.url.clone(), why: why() };
        let late = timeout(READ_TIMEOUT, self.response.chunk()).await.map_err(late)?;
        late.map_err(|error| crate::tls::to_client_error(&self.url, &error))
    }
}
