//! The answers of endpoints, and errors.

use axum::{
    body::Body,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use client::{Answer, ClientError, TxId};
use protocol::JsonFields as _;
use serde_json::{Value, json};
use tokio::task::JoinError;

use crate::error::{AgentError, Result};

const TRANSACTION_ID: &str = "x-ms-ccf-transaction-id";

const JSON: &str = "application/json";

const TEXT: &str = "text/plain; charset=utf-8";

/// The answer of an endpoint. Its status is 200, the only one that clients of cgs-client take for success.
#[derive(Debug, Clone)]
pub(crate) struct Reply {
    status: StatusCode,
    content: Option<(&'static str, Bytes)>,
    tx_id: Option<TxId>,
}

/// The outcome of an endpoint.
pub(crate) type Replied = Result<Reply, Failure>;

impl Reply {
    /// Returns an empty body, with the transaction of the answer.
    pub(crate) fn empty(answer: &Answer) -> Self {
        Self {
            status: StatusCode::OK,
            content: None,
            tx_id: answer.tx_id,
        }
    }

    /// Returns the JSON body and the transaction of the answer.
    pub(crate) fn json(answer: &Answer) -> Self {
        Self {
            content: Some((JSON, answer.body.clone())),
            ..Self::empty(answer)
        }
    }

    /// Returns a JSON document.
    pub(crate) fn value(value: &Value) -> Self {
        Self {
            status: StatusCode::OK,
            content: Some((JSON, value.to_string().into())),
            tx_id: None,
        }
    }

    /// Returns a text.
    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        Self {
            status: StatusCode::OK,
            content: Some((TEXT, text.into())),
            tx_id: None,
        }
    }

    /// Replaces the media type of the body.
    #[must_use]
    pub(crate) fn with_type(self, kind: &'static str) -> Self {
        Self {
            content: self.content.map(|(_, body)| (kind, body)),
            ..self
        }
    }

    /// Adds the transaction of an answer.
    #[must_use]
    pub(crate) fn with_transaction_of(self, answer: &Answer) -> Self {
        Self {
            tx_id: answer.tx_id,
            ..self
        }
    }

    /// Replaces the status, for the few endpoints that pass on another one.
    #[must_use]
    pub(crate) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }
}

impl IntoResponse for Reply {
    fn into_response(self) -> Response {
        let mut response = match self.content {
            Some((kind, body)) => (self.status, [(header::CONTENT_TYPE, kind)], body).into_response(),
            None => (self.status, Body::empty()).into_response(),
        };
        if let Some(value) = self.tx_id.and_then(|id| HeaderValue::from_str(&id.to_string()).ok()) {
            response.headers_mut().insert(TRANSACTION_ID, value);
        }
        response
    }
}

// Errors of endpoints.

/// The error of an endpoint: a status of 400 or more, and a body for programs and people.
#[derive(Debug, Clone)]
pub struct Failure {
    status: StatusCode,
    kind: &'static str,
    body: Bytes,
    retry_after: Option<u64>,
    is_unconfigured: bool,
}

impl Failure {
    /// Creates an error with `{"error":{"code","message"}}`.
    #[must_use]
    pub fn new(status: u16, code: &str, message: impl AsRef<str>) -> Self {
        let body = json!({ "error": { "code": code, "message": message.as_ref() } });
        Self {
            status: status_of(status),
            kind: JSON,
            body: body.to_string().into(),
            retry_after: None,
            is_unconfigured: false,
        }
    }

    /// Creates the error for a service that has not received the request, so that any can be repeated.
    fn unsent(message: &str) -> Self {
        let error = json!({ "code": "ServiceUnreachable", "message": message, "isSent": false });
        Self {
            body: json!({ "error": error }).to_string().into(),
            ..Self::new(502, "", "")
        }
    }

    /// Creates an error about the request: 400 with `{"error":{"code","message"}}`.
    pub(crate) fn invalid(code: &str, message: impl AsRef<str>) -> Self {
        Self::new(400, code, message)
    }

    /// Creates an error about the request whose body is a text, as `/configure` has it.
    pub(crate) fn text(message: impl Into<String>) -> Self {
        Self {
            kind: TEXT,
            body: message.into().into(),
            ..Self::new(400, "", "")
        }
    }

    /// Creates the error of cgs-client for requests that need an identity which the agent does not have.
    pub(crate) fn not_configured() -> Self {
        Self::unconfigured("Invoke /configure first to setup signing configuration.")
    }

    /// Creates the error of cgs-client for an agent that lacks an identity or a service.
    pub(crate) fn unconfigured(message: &str) -> Self {
        Self {
            is_unconfigured: true,
            ..Self::new(500, "Exception", message)
        }
    }

    /// Passes on an error of the service: its status and body.
    pub(crate) fn of(answer: &Answer) -> Self {
        let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(&answer.body).is_ok();
        Self {
            status: status_of(answer.status),
            kind: if is_json { JSON } else { TEXT },
            body: answer.body.clone(),
            retry_after: answer.retry_after,
            is_unconfigured: false,
        }
    }

    /// Adds the time after which a retry can succeed, in seconds.
    #[must_use]
    pub(crate) fn retry_after(self, seconds: u64) -> Self {
        Self {
            retry_after: Some(seconds),
            ..self
        }
    }

    /// Returns the status.
    #[must_use]
    pub fn status(&self) -> u16 {
        self.status.as_u16()
    }

    /// Returns whether the agent lacks an identity or a service, which `/configure` or the first page sets up.
    #[must_use]
    pub fn is_unconfigured(&self) -> bool {
        self.is_unconfigured
    }

    /// Returns the error code, if the body has one.
    #[must_use]
    pub fn code(&self) -> Option<String> {
        self.error("code")
    }

    /// Returns the message for people. The body keeps that of the service, with the trace of a script.
    #[must_use]
    pub fn message(&self) -> String {
        let message = self
            .error("message")
            .unwrap_or_else(|| String::from_utf8_lossy(&self.body).into_owned());
        client::plain_reason(&message)
    }

    fn error(&self, member: &str) -> Option<String> {
        let body: Value = serde_json::from_slice(&self.body).ok()?;
        body.get("error")?.text(member).map(str::to_owned)
    }
}

/// Returns the status of an error. One that is none would tell the caller of a success.
fn status_of(status: u16) -> StatusCode {
    let status = StatusCode::from_u16(status).ok();
    status
        .filter(|status| status.is_client_error() || status.is_server_error())
        .unwrap_or(StatusCode::BAD_GATEWAY)
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let mut response = (self.status, [(header::CONTENT_TYPE, self.kind)], self.body).into_response();
        if let Some(seconds) = self.retry_after {
            response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
        }
        response
    }
}

impl From<JoinError> for Failure {
    fn from(why: JoinError) -> Self {
        Self::new(500, "AgentStopped", why.to_string())
    }
}

impl From<AgentError> for Failure {
    fn from(why: AgentError) -> Self {
        match why {
            AgentError::Client(why) => why.into(),
            why => Self::new(500, "AgentSettings", why.to_string()),
        }
    }
}

impl From<ClientError> for Failure {
    /// Keeps status, code and message of an error of the service. Errors between agent and service become 502, 503, or 504 if the
    /// service may have carried out the request.
    fn from(why: ClientError) -> Self {
        let (status, code) = match &why {
            why if why.is_outcome_unknown() => (504, "OutcomeUnknown"),
            ClientError::Refused { status, code, message } => return Self::new(*status, code, message),
            ClientError::Unreachable { .. } => return Self::unsent(&why.to_string()),
            ClientError::NotYet { .. } | ClientError::Recovering { .. } => (503, "ServiceNotReady"),
            ClientError::ServiceChanged { .. }
            | ClientError::ServiceLives { .. }
            | ClientError::TlsCertificate { .. }
            | ClientError::NotProven { .. } => (502, "ServiceNotProven"),
            ClientError::Forked { .. } => (502, "ServiceRolledBack"),
            ClientError::PrivateKey { .. } | ClientError::MemberKey { .. } => (400, "PrivateKeyInRequest"),
            ClientError::Id { .. } | ClientError::Name { .. } | ClientError::Url { .. } => (400, "InvalidInput"),
            ClientError::NoIdentity => (400, "NoMemberKey"),
            ClientError::NothingSeen { .. } => (409, "NothingSeen"),
            ClientError::File { .. }
            | ClientError::Content { .. }
            | ClientError::Passphrase { .. }
            | ClientError::Crypto(_) => (500, "AgentSettings"),
            _ => (502, "ServiceAnswerInvalid"),
        };
        Self::new(status, code, why.to_string())
    }
}
