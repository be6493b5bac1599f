//! Types that the dispatcher and the request handlers share: callers, requests, responses, errors.
//!
//! A handler is a plain function `fn(&mut Tx, &Caller, &Input) -> Result<Output>`. It depends on no other part of
//! HTTP, so it can be run, repeated and tested without a server. If the type of its body is known, a handler takes a
//! [`Request`] instead, and returns an [`Output`] of that of the response.

mod bodies;
mod json;

use std::{fmt, marker::PhantomData};

use bytes::Bytes;
use kv::TxId;
use limiter::Exceeded;
use protocol::{Principal, PrincipalKind, terms::InvalidTerms};
use serde::Serialize;
use serde_json::{Map, Value};
pub use strict_input::json::{ChangedNumber, NotKept, changed_number, from_kept_json, from_unique_json};

pub use bodies::{Described, List, Nullable, Request, Sent, Stored, Untyped};
pub use json::{to_js_text, typed_to_js_text};
pub use protocol::is_truthy;

/// Authentication policy that a caller satisfied, with the names of CCF.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CallerPolicy {
    /// A TLS client certificate of a member (`member_cert`), in any status.
    MemberCert,
    /// A TLS client certificate of a user (`user_cert`).
    UserCert,
    /// A bearer token (`jwt`).
    Jwt,
    /// A request signed by a member (`member_cose_sign1`).
    MemberCoseSign1,
    /// No authentication (`no_auth`, or an empty list of policies).
    NoAuth,
}

/// A bearer token with verified signature, validity period and issuer.
#[derive(Debug, Clone, PartialEq)]
pub struct Token {
    /// Issuer that the signing key is registered for. The claim `iss` can differ.
    pub key_issuer: String,
    /// Whether both the key and the claim `iss` belong to Microsoft Entra, which authenticates Microsoft accounts.
    pub of_entra: bool,
    /// The header.
    pub header: Map<String, Value>,
    /// The claims.
    pub payload: Map<String, Value>,
}

/// The sender of a request, as authenticated.
#[derive(Debug, Clone)]
pub struct Caller {
    /// The satisfied authentication policy.
    pub policy: CallerPolicy,
    /// Member or user id (SHA-256 of the certificate in hexadecimal digits), or the claim `oid` of the token, or `sub` if the
    /// issuer has no `oid`. Empty without authentication, or if the token has neither claim.
    pub id: String,
    /// The token, for [`CallerPolicy::Jwt`].
    pub token: Option<Token>,
    /// Why the credentials of the request are invalid, on a route that also accepts requests without credentials (D12).
    pub refused: Option<Box<ApiError>>,
}

impl Token {
    /// Returns whether the issuer identifies users by `oid` and `tid`, like Microsoft Entra. Others (Google, GitHub, Keycloak)
    /// use `sub`, which is unique only for one issuer (OpenID Connect Core 1.0, section 2).
    fn has_object_ids(&self) -> bool {
        self.of_entra || self.payload.contains_key("oid")
    }
}

impl Caller {
    /// Returns a caller without authentication.
    #[must_use]
    pub fn anonymous() -> Self {
        Self::identified(CallerPolicy::NoAuth, "")
    }

    /// Returns a caller with an id.
    #[must_use]
    pub fn identified(policy: CallerPolicy, id: impl Into<String>) -> Self {
        Self {
            policy,
            id: id.into(),
            token: None,
            refused: None,
        }
    }

    /// Returns the member or user who calls. Only an authorised caller is one.
    #[must_use]
    pub fn principal(&self) -> Principal {
        let kind = if self.policy == CallerPolicy::MemberCert {
            PrincipalKind::Member
        } else {
            PrincipalKind::User
        };
        Principal {
            id: self.id.clone(),
            kind,
        }
    }

    /// Returns a caller with a token, identified by `oid` or `sub`.
    #[must_use]
    pub fn with_token(token: Token) -> Self {
        let id = if token.has_object_ids() { "oid" } else { "sub" };
        let id = token
            .payload
            .get(id)
            .and_then(Value::as_str)
            .unwrap_or_default()
            .to_owned();
        Self {
            token: Some(token),
            ..Self::identified(CallerPolicy::Jwt, id)
        }
    }

    /// Returns the namespace of the id of a user with a token: the claim `tid` for an `oid`; for a `sub` the issuer that the
    /// signing key is registered for, not the claim `iss`.
    #[must_use]
    pub fn tenant(&self) -> Option<Value> {
        let token = self.token.as_ref()?;
        if token.has_object_ids() {
            return token.payload.get("tid").cloned();
        }
        Some(token.key_issuer.as_str().into())
    }

    /// Returns a claim of the token.
    #[must_use]
    pub fn claim(&self, name: &str) -> Option<&Value> {
        self.token.as_ref()?.payload.get(name)
    }
}

/// Query parameters of a request.
///
/// Decoded as in CCF: first the whole string (`%XX`, `+` is a space), then split at `&`, then at the first `=`.
#[derive(Debug, Clone, Default)]
pub struct Query {
    pairs: Vec<(String, Option<String>)>,
}

impl Query {
    /// Parses the raw query string (without the `?`).
    #[must_use]
    pub fn parse(raw: &str) -> Self {
        let text = percent_decode(raw, |byte| if byte == b'+' { b' ' } else { byte });
        let pairs = text.split('&').filter(|part| !part.is_empty()).map(|part| {
            let mut parts = part.split('=');
            let name = parts.next().unwrap_or_default().to_owned();
            (name, parts.next().map(str::to_owned))
        });
        Self { pairs: pairs.collect() }
    }

    /// Returns the value of a parameter; `None` if it is absent or has no `=`. The last of equal names wins.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&str> {
        self.pairs
            .iter()
            .rev()
            .find(|(key, _)| key == name)
            .and_then(|(_, value)| value.as_deref())
    }
}

/// Decodes `%XX` as in CCF: invalid escapes are kept, and invalid UTF-8 is replaced. `plain` maps all other bytes.
pub fn percent_decode(raw: &str, plain: impl Fn(u8) -> u8) -> String {
    let bytes = raw.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        let escaped = || u8::from_str_radix(raw.get(at + 1..at + 3)?, 16).ok();
        let value = if byte == b'%' { escaped() } else { None };
        out.push(value.unwrap_or_else(|| plain(byte)));
        at += if value.is_some() { 3 } else { 1 };
    }
    String::from_utf8_lossy(&out).into_owned()
}

/// Input of a request handler.
#[derive(Debug, Clone, Default)]
pub struct Input {
    /// Path parameters in the order of the template, as received, without percent-decoding.
    pub params: Vec<(&'static str, String)>,
    /// The parsed query.
    pub query: Query,
    /// The body; for signed requests the whole COSE_Sign1 message.
    pub body: Bytes,
    /// The last committed transaction when the handler started.
    pub committed: TxId,
    /// The node's clock when the handler started, in milliseconds since 1970. The host sets it.
    pub now: u64,
}

impl Input {
    /// Returns the value of a path parameter; empty if the template has no such parameter.
    #[must_use]
    pub fn param(&self, name: &str) -> &str {
        self.params
            .iter()
            .find(|(key, _)| *key == name)
            .map_or("", |(_, value)| value)
    }

    /// Parses the body as JSON that can be stored without change: objects have no duplicate names, and numbers keep their
    /// value. A byte order mark, which some programs write, is ignored.
    ///
    /// # Errors
    /// 400 `InvalidInput` with the position of the syntax error (the reference responds with 500; D4), or with the number.
    pub fn json(&self) -> Result<Value> {
        let text = self.body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(&self.body);
        from_kept_json(text).map_err(|why| {
            let message = match why {
                NotKept::Json(_) if text.starts_with(b"\xff\xfe") || text.starts_with(b"\xfe\xff") => {
                    "The request body must be encoded as UTF-8, not UTF-16.".to_owned()
                }
                NotKept::Json(why) => format!("The request body is not valid JSON: {why}."),
                NotKept::Number(number) => format!("The request body cannot be stored exactly as written. {number}."),
            };
            ApiError::bad_request("InvalidInput", message)
        })
    }
}

/// Body of a response, by content type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    /// No body, no content type.
    Empty,
    /// `application/json`.
    Json(String),
    /// `text/plain`.
    Text(String),
    /// `text/javascript`.
    JavaScript(String),
    /// Bytes without a content type: a proposal exactly as it was signed.
    Raw(Bytes),
}

/// A successful response, whose JSON is a `T`. The transaction is committed only if the status is 2xx.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Output<T = Untyped> {
    /// The HTTP status.
    pub status: u16,
    /// The body.
    pub body: Body,
    /// Headers beyond the usual ones, in lower case.
    pub headers: Vec<(&'static str, String)>,
    /// Claims digest of the transaction's receipt; zero if the handler makes no claims.
    pub claims_digest: [u8; 32],
    described_as: PhantomData<fn() -> T>,
}

impl Output {
    /// Returns a response with this status and body.
    #[must_use]
    pub fn new(status: u16, body: Body) -> Self {
        Self {
            status,
            body,
            headers: Vec::new(),
            claims_digest: [0; 32],
            described_as: PhantomData,
        }
    }

    /// 200 with JSON, formatted like in JavaScript.
    #[must_use]
    pub fn json(value: &Value) -> Self {
        Self::new(200, Body::Json(to_js_text(value)))
    }

    /// 200 without a body.
    #[must_use]
    pub fn empty() -> Self {
        Self::new(200, Body::Empty)
    }

    /// 204.
    #[must_use]
    pub fn no_content() -> Self {
        Self::new(204, Body::Empty)
    }
}

impl<T> Output<T> {
    /// Returns the same response without the type of its body.
    #[must_use]
    pub fn untyped(self) -> Output {
        Output {
            status: self.status,
            body: self.body,
            headers: self.headers,
            claims_digest: self.claims_digest,
            described_as: PhantomData,
        }
    }

    /// 200 with JSON text of a `T`.
    #[must_use]
    pub fn with_json(text: String) -> Self {
        Self {
            status: 200,
            body: Body::Json(text),
            headers: Vec::new(),
            claims_digest: [0; 32],
            described_as: PhantomData,
        }
    }

    /// Adds a header.
    #[must_use]
    pub fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }
}

/// One cause of an error, as in OData: for example why each authentication policy failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ErrorDetail {
    /// The authentication policy that failed, if the cause is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub auth_policy: Option<String>,
    /// The OData code of the cause.
    pub code: String,
    /// Description of the cause.
    pub message: String,
}

/// Result of a request.
pub type Result<T = (), E = ApiError> = std::result::Result<T, E>;

/// An error response: an HTTP status, an OData code and a text that tells the client how to proceed.
///
/// People read the texts and tools compare them. They never contain secrets.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{status} {code}: {message}")]
#[non_exhaustive]
pub struct ApiError {
    /// The HTTP status.
    pub status: u16,
    /// The OData code, for example `ContractNotFound`.
    pub code: &'static str,
    /// The text.
    pub message: String,
    /// The causes, if there are several.
    pub details: Vec<ErrorDetail>,
    /// Headers beyond the usual ones, in lower case.
    pub headers: Vec<(&'static str, String)>,
}

impl ApiError {
    /// Returns an error with this status, code and text.
    #[must_use]
    pub fn new(status: u16, code: &'static str, message: impl Into<String>) -> Self {
        Self {
            status,
            code,
            message: message.into(),
            details: Vec::new(),
            headers: Vec::new(),
        }
    }

    /// 400: the input is invalid.
    #[must_use]
    pub fn bad_request(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(400, code, message)
    }

    /// 403: the caller is authenticated but not authorized.
    #[must_use]
    pub fn forbidden(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(403, code, message)
    }

    /// 404: the resource does not exist.
    #[must_use]
    pub fn not_found(code: &'static str, message: impl Into<String>) -> Self {
        Self::new(404, code, message)
    }

    /// 500: the service failed.
    #[must_use]
    pub fn internal(why: impl fmt::Display) -> Self {
        Self::new(500, "InternalError", why.to_string())
    }

    /// Adds a header.
    #[must_use]
    pub fn with_header(mut self, name: &'static str, value: impl Into<String>) -> Self {
        self.headers.push((name, value.into()));
        self
    }

    /// Adds a cause.
    #[must_use]
    pub fn with_detail(mut self, detail: ErrorDetail) -> Self {
        self.details.push(detail);
        self
    }

    /// Returns the body of the response, `{"error":{"code":…,"message":…}}`, with `details` before `message` if there are any,
    /// as in the reference.
    #[must_use]
    pub fn body(&self) -> String {
        let mut error = serde_json::Map::new();
        error.insert("code".into(), self.code.into());
        if !self.details.is_empty() {
            error.insert("details".into(), serde_json::json!(self.details));
        }
        error.insert("message".into(), self.message.as_str().into());
        serde_json::json!({ "error": error }).to_string()
    }
}

impl From<InvalidTerms> for ApiError {
    fn from(InvalidTerms(message): InvalidTerms) -> Self {
        Self::bad_request("InvalidTerms", message)
    }
}

/// The refusal of work over a limit: nothing was changed, and the caller may retry.
impl From<Exceeded> for ApiError {
    fn from(exceeded: Exceeded) -> Self {
        let text = format!("The request was not processed because {exceeded}. Try again later.");
        Self::new(503, "TooManyPendingTransactions", text)
            .with_header("retry-after", exceeded.limit.retry_after.to_string())
    }
}

#[cfg(test)]
mod tests {
    use crate::*;

    #[test]
    fn invalid_terms_are_a_bad_request() {
        let error = ApiError::from(InvalidTerms("terms must be an object.".into()));
        assert_eq!((error.status, error.code), (400, "InvalidTerms"));
        assert_eq!(error.message, "terms must be an object.");
    }

    #[test]
    fn query_is_decoded_as_a_whole_before_it_is_split() {
        let query = Query::parse("&id=a=b&x=1%262&flag&s=a+b%zz");
        assert_eq!(query.get("id"), Some("a"));
        assert_eq!(query.get("x"), Some("1"));
        assert_eq!(query.get("2"), None);
        assert_eq!(query.get("flag"), None);
        assert_eq!(query.get("s"), Some("a b%zz"));
    }

    #[test]
    fn a_body_is_json_that_can_be_kept() {
        let read = |body: &[u8]| {
            Input {
                body: Bytes::copy_from_slice(body),
                ..Input::default()
            }
            .json()
        };
        assert_eq!(
            read(b"\xef\xbb\xbf{\"a\": 1.50}").unwrap(),
            serde_json::json!({"a": 1.5})
        );
        for (body, says) in [
            (
                &br#"{"data":{"account":9007199254740993}}"#[..],
                "data.account: the number 9007199254740993 would be rounded",
            ),
            (br#"{"data":[1e400]}"#, "data[0]: the number 1e400 is too large"),
            (b"\xff\xfe{\0}\0", "not UTF-16"),
            (b"{", "is not valid JSON: EOF"),
        ] {
            let error = read(body).unwrap_err();
            assert_eq!((error.status, error.code), (400, "InvalidInput"));
            assert!(error.message.contains(says), "{error}");
        }
    }
}
