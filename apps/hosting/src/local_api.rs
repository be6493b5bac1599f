//! Requests to the local API of a clean room's sidecar.

use std::io::{self, Cursor, Read};

pub use cgs_sidecar::PORT;
use client::ClientError;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{
    Method, Request, Response,
    body::{Bytes, Incoming},
    client::conn::http1,
};
use hyper_util::rt::TokioIo;
use process::environment::variable;
use serde_json::Value;
use tasks::error::{TaskError, usage};
use tokio::runtime::Handle;

const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// Returns the address of the sidecar in the same clean room. Like the SDKs, it takes the port from `GOVERNANCE_PORT`.
pub fn address() -> String {
    let port = variable("GOVERNANCE_PORT").map_or(PORT.to_string(), |port| port.display().to_string());
    // `localhost` can also mean `[::1]`, where another account could listen on the same port.
    format!("127.0.0.1:{port}")
}

#[derive(Debug)]
pub struct SidecarResponse {
    pub status: u16,
    pub body: Value,
}

impl SidecarResponse {
    /// Returns the error that an unsuccessful response describes.
    pub fn to_error(&self) -> TaskError {
        let status = self.status;
        let code = self.text("/error/code").to_owned();
        let message = self.text("/error/message").to_owned();
        if (400..500).contains(&status) {
            return ClientError::Refused { status, code, message }.into();
        }
        usage!("{status} {code}: {message}")
    }

    /// Returns the string at a JSON pointer in the body, or an empty string if there is none.
    pub fn text(&self, pointer: &str) -> &str {
        self.body.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }
}

/// Sends a request to the sidecar at `address` (`HOST:PORT`).
pub async fn send_request(
    address: &str,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<SidecarResponse, String> {
    read_response(request(address, method, path, body).await?).await
}

/// Requests `path`, and returns a reader for a response of any size. The reader blocks its thread.
pub async fn download(address: &str, path: &str) -> Result<impl Read + Send + use<>, TaskError> {
    let failed = |why| usage!("the request to the sidecar at {address} failed: {why}. Is a sidecar running there?");
    let response = request(address, Method::GET, path, None).await.map_err(failed)?;
    if !response.status().is_success() {
        return Err(read_response(response).await.map_err(failed)?.to_error());
    }
    Ok(Download { body: response.into_body(), frame: Cursor::default(), runtime: Handle::current() })
}

struct Download {
    body: Incoming,
    frame: Cursor<Bytes>,
    runtime: Handle,
}

impl Read for Download {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.frame.read(to)?;
            if count > 0 || to.is_empty() {
                return Ok(count);
            }
            let Some(frame) = self.runtime.block_on(self.body.frame()) else {
                return Ok(0);
            };
            let frame =
                frame.map_err(|_| io::Error::other("the transfer ended early. The sidecar's log has the reason"))?;
            self.frame = Cursor::new(frame.into_data().unwrap_or_default());
        }
    }
}

async fn request(
    address: &str,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<Response<Incoming>, String> {
    // Accept an `http://` URL as well, because users copy the sidecar's location from their workload's configuration.
    let address = address.strip_prefix("http://").unwrap_or(address).trim_end_matches('/');
    let stream = net::dial::connect(address).await.map_err(|why| why.to_string())?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(|why| why.to_string())?;
    tokio::spawn(connection);
    let body = body.map(Value::to_string).unwrap_or_default();
    let request = Request::builder().method(method).uri(path).header("host", "localhost");
    let request = request.body(Full::new(Bytes::from(body))).map_err(|why| why.to_string())?;
    sender.send_request(request).await.map_err(|why| why.to_string())
}

async fn read_response(response: Response<Incoming>) -> Result<SidecarResponse, String> {
    let status = response.status().as_u16();
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES).collect().await.map_err(|why| why.to_string())?;
    Ok(SidecarResponse { status, body: serde_json::from_slice(&body.to_bytes()).unwrap_or_default() })
}
