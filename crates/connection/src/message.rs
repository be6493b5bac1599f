//! HTTP request bodies and service responses.

use bytes::Bytes;
use kv::TxId;
use protocol::custody::CustodyHead;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{ClientError, Result};

/// Error code returned by a node that lacks transactions that the client has already seen. The node has not executed
/// the request.
const NODE_BEHIND: &str = "NodeBehind";

/// Error code returned by a node that cannot reach a primary. The request has not been executed.
const PRIMARY_NOT_FOUND: &str = "PrimaryNotFound";

/// An HTTP request body. It may contain secrets, so `Debug` prints only the variant name.
#[derive(Clone, derive_more::Debug)]
pub enum Body {
    /// No body.
    #[debug("Empty")]
    Empty,
    /// A JSON document.
    #[debug("Json")]
    Json(Value),
    /// A COSE message, such as a signed governance API request.
    #[debug("Cose")]
    Cose(Vec<u8>),
}

/// An HTTP response from the service.
#[derive(Debug, Clone)]
pub struct Answer {
    /// The HTTP status code.
    pub status: u16,
    /// ID of the transaction that the request wrote or, for a read, whose state it observed.
    pub tx_id: Option<TxId>,
    /// Value of the `Retry-After` header, in seconds.
    pub retry_after: Option<u64>,
    /// The custody head of the copy that responded, or that of the empty chain if the response has no valid one. The
    /// service certificate does not identify a copy, because an old disk has the same certificate.
    pub custody: CustodyHead,
    /// The response body.
    pub body: Bytes,
}

impl Answer {
    /// Creates a response without headers.
    pub fn new(status: u16, body: impl Into<Bytes>) -> Self {
        Self { status, tx_id: None, retry_after: None, custody: CustodyHead::default(), body: body.into() }
    }

    /// Parses the body as JSON.
    ///
    /// # Errors
    /// [`ClientError::Malformed`], using `what` to describe the response.
    pub fn json<T: DeserializeOwned>(&self, what: &'static str) -> Result<T> {
        serde_json::from_slice(&self.body).map_err(|why| ClientError::malformed(what, why))
    }

    /// Parses a list response, which always holds its items in the `value` field.
    ///
    /// # Errors
    /// See [`Self::json`].
    pub fn list<T: DeserializeOwned>(&self, what: &'static str) -> Result<Vec<T>> {
        #[derive(Deserialize)]
        struct ListResponse<T> {
            value: Vec<T>,
        }
        Ok(self.json::<ListResponse<T>>(what)?.value)
    }

    /// Returns the body as a string.
    ///
    /// # Errors
    /// [`ClientError::Malformed`] if the body is not UTF-8.
    pub fn text(&self, what: &'static str) -> Result<String> {
        String::from_utf8(self.body.to_vec()).map_err(|why| ClientError::malformed(what, why))
    }

    /// Converts an error status into an error, and otherwise returns the response.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if the status is 400 or higher.
    pub fn success(self) -> Result<Self> {
        if self.status < 400 { Ok(self) } else { Err(self.refusal()) }
    }

    /// Returns whether the node rejected the request because its state is older than what the client has already seen.
    pub(crate) fn is_behind(&self) -> bool {
        self.status == 503 && self.refusal().code() == Some(NODE_BEHIND)
    }

    /// Returns whether the node rejected the request because it cannot reach a primary.
    pub(crate) fn lacks_primary(&self) -> bool {
        self.status == 503 && self.refusal().code() == Some(PRIMARY_NOT_FOUND)
    }

    pub fn refusal(&self) -> ClientError {
        let body: Option<Value> = serde_json::from_slice(&self.body).ok();
        let error = body.as_ref().and_then(|body| body.get("error"));
        let text = |name| error.and_then(|error| error.get(name)).and_then(Value::as_str).map(str::to_owned);
        let raw = || String::from_utf8_lossy(&self.body).chars().take(200).collect();
        let mut message = text("message").unwrap_or_else(raw);
        let details = error.and_then(|error| error.get("details")).and_then(Value::as_array);
        for detail in details.into_iter().flatten().filter_map(|detail| detail.get("message")?.as_str()).take(8) {
            message = format!("{message} {detail}.");
        }
        ClientError::Refused { status: self.status, code: text("code").unwrap_or_else(|| "-".into()), message }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_bodies_are_not_printed() {
        assert_eq!(format!("{:?}", Body::Json(serde_json::json!({"value": "hidden"}))), "Json");
    }

    #[test]
    fn list_is_parsed_from_value_field() {
        let answer = |body: &'static str| Answer::new(200, body);
        let listed: Vec<String> = answer(r#"{"value":["a"],"nextLink":null}"#).list("the names").unwrap();
        assert_eq!(listed, ["a"]);
        let other = answer("[]").list::<String>("the names").unwrap_err().to_string();
        assert!(other.contains("the names"), "{other}");
    }

    #[test]
    fn error_response_preserves_code_and_message() {
        let answer = |body: &'static str| Answer::new(404, body);
        let error = answer(r#"{"error":{"code":"FrontendNotOpen","message":"Frontend is not open."}}"#).success();
        let error = error.unwrap_err();
        assert_eq!(error.code(), Some("FrontendNotOpen"));
        assert_eq!(error.to_string(), "404 FrontendNotOpen: Frontend is not open.");
        let error = answer("<html>").success().unwrap_err();
        assert_eq!(error.to_string(), "404 -: <html>");
    }
}
