//! The clean room client, which combines an attested key with a connection to the service that releases secrets to it.

use std::{sync::Arc, time::Duration};

use backon::{ExponentialBuilder, Retryable as _};
use connection::{Body, pin::Pin};
use http::Method;
use percent_encoding::percent_decode_str;

use crate::{Credentials, Link, Result, SidecarError, path, pending_retries::UnansweredRequests, run_cache::RunCache};

/// The delays between attempts to prepare the clean room.
const BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(Duration::from_millis(250))
    .with_max_delay(Duration::from_secs(5))
    .without_max_times();

/// A clean room's client for the service. It holds a key with its attestation evidence, and the service connection.
/// Clones share both.
#[derive(Clone)]
pub struct CleanRoom {
    pub(crate) link: Arc<Link>,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) unanswered: Arc<UnansweredRequests>,
    pub(crate) kept_questions: Arc<RunCache>,
    prefix: Option<Arc<str>>,
}

impl CleanRoom {
    /// Creates a clean room client that is not yet bound to a contract.
    pub fn new(link: Link, mut credentials: Credentials) -> Self {
        if let Some(anchor) = link.anchor() {
            credentials.declare(anchor);
        }
        Self {
            link: Arc::new(link.for_credentials(&credentials)),
            credentials: Arc::new(credentials),
            unanswered: Arc::default(),
            kept_questions: Arc::default(),
            prefix: None,
        }
    }

    /// Returns a clone of this client bound to the contract `id`.
    ///
    /// # Errors
    /// Returns [`SidecarError::Input`] if the contract ID is invalid.
    pub fn of_contract(&self, id: &str) -> Result<Self> {
        self.at(&format!("app/contracts/{}", path::segment("contract ID", id)?))
    }

    /// Returns a clone of this client bound to the contract at an API path, such as `app/contracts/trial`.
    ///
    /// # Errors
    /// Returns [`SidecarError::Input`] if the path is invalid.
    pub fn at(&self, prefix: &str) -> Result<Self> {
        Ok(Self { prefix: Some(path::prefix(prefix)?.into()), ..self.clone() })
    }

    /// Returns the connection to the service.
    pub fn link(&self) -> &Link {
        &self.link
    }

    /// Obtains the attestation evidence, connects to the service and checks the pinned receipt, so that the first
    /// request is not delayed by these steps.
    ///
    /// # Errors
    /// Returns any error that the first request would have returned.
    pub async fn prepare(&self) -> Result<()> {
        self.credentials.proof().await?;
        self.link.send((Method::GET, "/node/network"), Body::Empty, None).await?;
        Ok(())
    }

    /// Returns the evidence that this clean room presents, in the form that `client::Service::explain_policy` takes.
    ///
    /// # Errors
    /// Returns [`SidecarError::Evidence`] if the evidence cannot be obtained.
    pub async fn evidence(&self) -> Result<serde_json::Value> {
        Ok(self.credentials.proof().await?.into())
    }

    /// Retries [`Self::prepare`] until it succeeds or fails permanently. After a permanent failure, later requests
    /// report the error.
    pub async fn until_answering(&self) {
        let attempts = (|| self.prepare()).retry(BACKOFF).when(SidecarError::is_transient);
        if let Err(why) = attempts.notify(|why, pause| tracing::warn!(%why, "not ready; retrying in {pause:?}")).await {
            tracing::warn!(%why, "requests will fail");
        }
    }

    /// Checks the pinned receipt and advances it to the latest transaction.
    ///
    /// Pass the result to the contract's next clean room, so that it can detect a rollback of the service (D31).
    ///
    /// # Errors
    /// Returns [`connection::ClientError::Forked`] if the service's history does not contain the pinned receipt.
    pub async fn pin(&self) -> Result<Option<Pin>> {
        self.link.renew_pin().await
    }

    /// Returns the pinned receipt from the last check, without contacting the service.
    pub fn last_pin(&self) -> Option<Pin> {
        self.link.last_pin()
    }

    /// Returns the contract ID, decoded from the API path prefix.
    pub(crate) fn contract_id(&self) -> Result<String> {
        let path = self.path("")?;
        let id = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let invalid = |_| SidecarError::input("ApiPathPrefixInvalid", format!("{path} is not a contract path."));
        let id = percent_decode_str(id).decode_utf8().map_err(invalid)?;
        Ok(id.into_owned())
    }

    /// Returns the API path of the resource `rest` within this client's contract.
    pub(crate) fn path(&self, rest: &str) -> Result<String> {
        let prefix = self.prefix.as_deref().ok_or_else(|| {
            let message = "The request does not specify a contract. Set ccrgovApiPathPrefix (--api-path-prefix) to \
                 app/contracts/CONTRACT, or send the x-ms-ccr-governance-api-path-prefix header.";
            SidecarError::input("ApiPathPrefixMissing", message)
        })?;
        Ok(format!("/{prefix}/{rest}"))
    }
}
