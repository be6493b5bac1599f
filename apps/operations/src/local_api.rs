//! Requests to the local API of a clean room's sidecar.

pub use cgs_sidecar::PORT;
use http_body_util::{BodyExt, Full, Limited};
use hyper::{Method, Request, body::Bytes, client::conn::http1};
use hyper_util::rt::TokioIo;
use process::environment::variable;
use serde_json::Value;

const MAX_RESPONSE_BYTES: usize = 16 << 20;

/// Returns the address of the sidecar in the same clean room. Like the SDKs, it takes the port from `GOVERNANCE_PORT`.
pub fn address() -> String {
    let port = variable("GOVERNANCE_PORT").map_or(PORT.to_string(), |port| port.display().to_string());
    format!("localhost:{port}")
}

#[derive(Debug)]
pub struct SidecarResponse {
    pub status: u16,
    pub body: Value,
}

impl SidecarResponse {
    /// Returns the string at a JSON pointer in the body, or an empty string if there is none.
    pub fn text(&self, pointer: &str) -> &str {
        self.body.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
    }
}

/// Sends a request to the sidecar at `address` (`HOST:PORT`).
///
/// # Errors
/// Returns a message that describes why the request failed.
pub async fn send_request(
    address: &str,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<SidecarResponse, String> {
    let stream = net::dial::connect(address).await.map_err(|why| why.to_string())?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|why| why.to_string())?;
    tokio::spawn(connection);
    let body = body.map(Value::to_string).unwrap_or_default();
    let request = Request::builder().method(method).uri(path).header("host", "localhost");
    let request = request
        .body(Full::new(Bytes::from(body)))
        .map_err(|why| why.to_string())?;
    let response = sender.send_request(request).await.map_err(|why| why.to_string())?;
    let status = response.status().as_u16();
    let body = Limited::new(response.into_body(), MAX_RESPONSE_BYTES)
        .collect()
        .await
        .map_err(|why| why.to_string())?;
    Ok(SidecarResponse {
        status,
        body: serde_json::from_slice(&body.to_bytes()).unwrap_or_default(),
    })
}
