//! Success and error responses of the agent's endpoints.

use axum::{
    body::Body,
    http::{HeaderValue, StatusCode, header},
    response::{IntoResponse, Response},
};
use bytes::Bytes;
use client::{Answer, ClientError, TxId, custody::Refusal};
use protocol::JsonFields as _;
use serde_json::{Value, json};
use tokio::task::JoinError;

use crate::error::{AgentError, Result};

const TRANSACTION_ID: &str = "x-ms-ccf-transaction-id";

/// The error code of a request that the deposit gate refused to send.
const BLOCKED: &str = "RiskNotAccepted";
const JSON: &str = "application/json";

const TEXT: &str = "text/plain; charset=utf-8";

/// A successful response from an endpoint. The status defaults to 200, which is the only status that clients of
/// cgs-client treat as success.
#[derive(Debug, Clone)]
pub(crate) struct Reply {
    status: StatusCode,
    content: Option<(&'static str, Bytes)>,
    tx_id: Option<TxId>,
}

pub(crate) type EndpointResult = Result<Reply, Failure>;

impl Reply {
    /// Creates a reply with an empty body and the transaction ID of the service's response.
    pub(crate) fn empty(answer: &Answer) -> Self {
        Self::written(answer.tx_id)
    }

    /// Creates a reply with an empty body and this transaction ID.
    pub(crate) fn written(tx_id: Option<TxId>) -> Self {
        Self { status: StatusCode::OK, content: None, tx_id }
    }

    /// Creates a reply that relays the JSON body and transaction ID of the service's response.
    pub(crate) fn json(answer: &Answer) -> Self {
        Self { content: Some((JSON, answer.body.clone())), ..Self::empty(answer) }
    }

    pub(crate) fn value(value: &Value) -> Self {
        Self { status: StatusCode::OK, content: Some((JSON, value.to_string().into())), tx_id: None }
    }

    /// Creates a reply with the body `{"value": [...]}`.
    pub(crate) fn list(items: impl Iterator<Item = Value>) -> Self {
        Self::value(&json!({ "value": items.collect::<Value>() }))
    }

    pub(crate) fn text(text: impl Into<Bytes>) -> Self {
        Self { status: StatusCode::OK, content: Some((TEXT, text.into())), tx_id: None }
    }

    /// Replaces the media type of the body.
    #[must_use]
    pub(crate) fn with_type(self, kind: &'static str) -> Self {
        Self { content: self.content.map(|(_, body)| (kind, body)), ..self }
    }

    /// Copies the transaction ID from the service's response.
    #[must_use]
    pub(crate) fn with_transaction_of(self, answer: &Answer) -> Self {
        Self { tx_id: answer.tx_id, ..self }
    }

    /// Overrides the status, for the few endpoints that do not respond with 200.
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

/// An error response from an endpoint, with a status of 400 or above and a body that both programs and people can read.
#[derive(Debug, Clone)]
pub struct Failure {
    status: StatusCode,
    kind: &'static str,
    body: Bytes,
    retry_after: Option<u64>,
    is_unconfigured: bool,
}

impl Failure {
    /// Creates an error with the JSON body `{"error":{"code","message"}}`.
    pub fn new(status: u16, code: &str, message: impl AsRef<str>) -> Self {
        let body = json!({ "error": { "code": code, "message": message.as_ref() } });
        Self {
            status: error_status(status),
            kind: JSON,
            body: body.to_string().into(),
            retry_after: None,
            is_unconfigured: false,
        }
    }

    /// Creates the error for a request that never reached the service, and is therefore always safe to retry.
    fn unsent(message: &str) -> Self {
        let error = json!({ "code": "ServiceUnreachable", "message": message, "isSent": false });
        Self { body: json!({ "error": error }).to_string().into(), ..Self::new(502, "", "") }
    }

    /// Creates the error for a request that the deposit gate refused to send. The body lists the gate's findings, and the
    /// risks that the member would have to accept.
    fn blocked(refusal: &Refusal) -> Self {
        let reasons: Vec<&str> = refusal.findings.iter().map(|finding| finding.text.as_str()).collect();
        let mut message = format!("Nothing was sent, because {}.", reasons.join(". Also, "));
        if refusal.findings.iter().all(|finding| finding.risk.is_some()) {
            message += " To accept these risks, open the agent's page /ui/risks.";
        }
        let error =
            json!({"code": BLOCKED, "message": message, "risks": refusal.risks(), "findings": refusal.findings});
        Self { body: json!({ "error": error }).to_string().into(), ..Self::new(403, "", "") }
    }

    /// If the gate refused the request, replaces the general advice with `remedy`.
    #[must_use]
    pub(crate) fn with_remedy(self, remedy: &str) -> Self {
        let (Some(reasons), Ok(mut body)) = (self.blocking_findings(), serde_json::from_slice::<Value>(&self.body))
        else {
            return self;
        };
        if let Some(message) = body.pointer_mut("/error/message") {
            *message = format!("Nothing was sent, because {}. {remedy}", reasons.join(". Also, ")).into();
        }
        Self { body: body.to_string().into(), ..self }
    }

    /// Creates a 400 error with the JSON body `{"error":{"code","message"}}`.
    pub(crate) fn invalid(code: &str, message: impl AsRef<str>) -> Self {
        Self::new(400, code, message)
    }

    /// Creates a 400 error with a plain-text body, as used by `/configure`.
    pub(crate) fn text(message: impl Into<String>) -> Self {
        Self { kind: TEXT, body: message.into().into(), ..Self::new(400, "", "") }
    }

    /// Creates the error that cgs-client returns when a request needs an identity and none is configured.
    pub(crate) fn not_configured() -> Self {
        Self::unconfigured("Invoke /configure first to setup signing configuration.")
    }

    /// Creates an error in cgs-client's format for an agent that has no identity or no service.
    pub(crate) fn unconfigured(message: &str) -> Self {
        Self { is_unconfigured: true, ..Self::new(500, "Exception", message) }
    }

    /// Relays the status and body of an error response from the service.
    pub(crate) fn from_service_response(answer: &Answer) -> Self {
        let is_json = serde_json::from_slice::<serde::de::IgnoredAny>(&answer.body).is_ok();
        Self {
            status: error_status(answer.status),
            kind: if is_json { JSON } else { TEXT },
            body: answer.body.clone(),
            retry_after: answer.retry_after,
            is_unconfigured: false,
        }
    }

    /// Sets the `Retry-After` delay, in seconds.
    #[must_use]
    pub(crate) fn retry_after(self, seconds: u64) -> Self {
        Self { retry_after: Some(seconds), ..self }
    }

    pub fn status(&self) -> u16 {
        self.status.as_u16()
    }

    /// Returns `true` if the error means that the agent has no identity or service yet. `/configure` or the start page
    /// sets them up.
    pub fn is_unconfigured(&self) -> bool {
        self.is_unconfigured
    }

    /// Returns the error code, if the body has one.
    pub fn code(&self) -> Option<String> {
        self.error("code")
    }

    /// Returns a human-readable message. The body retains the service's original message, including any script stack
    /// trace.
    pub fn message(&self) -> String {
        let message = self.error("message").unwrap_or_else(|| String::from_utf8_lossy(&self.body).into_owned());
        client::plain_reason(&message)
    }

    /// Returns the text of each finding, if the deposit gate refused to send the request.
    #[must_use]
    pub fn blocking_findings(&self) -> Option<Vec<String>> {
        let body: Value = serde_json::from_slice(&self.body).ok()?;
        let error = body.get("error").filter(|error| error.text("code") == Some(BLOCKED))?;
        let findings = error.get("findings")?.as_array()?.iter();
        findings.map(|finding| finding.text("text").map(str::to_owned)).collect()
    }

    fn error(&self, member: &str) -> Option<String> {
        let body: Value = serde_json::from_slice(&self.body).ok()?;
        body.get("error")?.text(member).map(str::to_owned)
    }
}

/// Converts a number to an error status. Anything other than 4xx or 5xx becomes 502, so that the caller cannot mistake
/// it for success.
fn error_status(status: u16) -> StatusCode {
    let status = StatusCode::from_u16(status).ok();
    status.filter(|status| status.is_client_error() || status.is_server_error()).unwrap_or(StatusCode::BAD_GATEWAY)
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
    /// Preserves the status, code and message of an error from the service. Failures between the agent and the service
    /// become 502 or 503, or 504 if the service may have executed the request.
    fn from(why: ClientError) -> Self {
        let (status, code) = match &why {
            why if why.is_outcome_unknown() => (504, "OutcomeUnknown"),
            ClientError::Refused { status, code, message } => return Self::new(*status, code, message),
            // With a status of 500 or above, a team portal keeps the approval request open for another attempt.
            ClientError::Local { code, .. } => (500, *code),
            ClientError::Blocked { refusal } => return Self::blocked(refusal),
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
            | ClientError::ResultKeyLost { .. }
            | ClientError::Crypto(_) => (500, "AgentSettings"),
            _ => (502, "ServiceAnswerInvalid"),
        };
        Self::new(status, code, why.to_string())
    }
}
