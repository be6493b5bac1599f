//! A clean room: its key with evidence, and the connection to the service that gives it secrets.

use std::{sync::Arc, time::Duration};

use client::{Body, pin::Pin};
use http::Method;
use percent_encoding::percent_decode_str;

use crate::{
    Credentials, Link, Result, SidecarError, link::Retry, path, pending_retries::UnansweredRequests,
    question_cache::KeptQuestions,
};

/// Delay between the first two attempts to prepare. It doubles up to the maximum.
const MIN_BACKOFF: Duration = Duration::from_millis(250);

const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// A clean room: a key with its attestation evidence, and the connection to the service. Clones share both.
#[derive(Clone)]
pub struct CleanRoom {
    pub(crate) link: Arc<Link>,
    pub(crate) credentials: Arc<Credentials>,
    pub(crate) unanswered: Arc<UnansweredRequests>,
    pub(crate) kept_questions: Arc<KeptQuestions>,
    prefix: Option<Arc<str>>,
}

impl CleanRoom {
    /// Creates a clean room without a contract.
    #[must_use]
    pub fn new(link: Link, credentials: Credentials) -> Self {
        Self {
            link: Arc::new(link),
            credentials: Arc::new(credentials),
            unanswered: Arc::default(),
            kept_questions: Arc::default(),
            prefix: None,
        }
    }

    /// Returns the same clean room for a contract.
    ///
    /// # Errors
    /// [`SidecarError::Input`] for an invalid contract id.
    pub fn of_contract(&self, id: &str) -> Result<Self> {
        self.at(&format!("app/contracts/{}", path::segment("contract ID", id)?))
    }

    /// Returns the same clean room for the contract at a path, for example `app/contracts/trial`.
    ///
    /// # Errors
    /// [`SidecarError::Input`] for an invalid path.
    pub fn at(&self, prefix: &str) -> Result<Self> {
        Ok(Self {
            prefix: Some(path::prefix(prefix)?.into()),
            ..self.clone()
        })
    }

    /// Returns the connection to the service.
    #[must_use]
    pub fn link(&self) -> &Link {
        &self.link
    }

    /// Obtains the evidence, connects, and checks the pin, so that the first request does not wait for them.
    ///
    /// # Errors
    /// Any error that the first request would have.
    pub async fn prepare(&self) -> Result<()> {
        self.credentials.proof().await?;
        self.link
            .send((Method::GET, "/node/network"), Body::Empty, None, Retry::Idempotent)
            .await?;
        Ok(())
    }

    /// Retries [`Self::prepare`] until it succeeds. Also returns after an error that a retry does not solve; requests
    /// then report this error.
    pub async fn until_answering(&self) {
        let mut pause = MIN_BACKOFF;
        while let Err(why) = self.prepare().await {
            if !why.is_transient() {
                tracing::warn!(%why, "requests will fail");
                return;
            }
            tracing::warn!(%why, "not ready; retrying in {pause:?}");
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(MAX_BACKOFF);
        }
    }

    /// Checks the pin and moves it to the latest transaction. Give the result to the next clean room of the contract,
    /// which then detects an older state of the service (D31).
    ///
    /// # Errors
    /// [`client::ClientError::Forked`] if the service does not continue the pin.
    pub async fn pin(&self) -> Result<Option<Pin>> {
        self.link.renew_pin().await
    }

    /// Returns the pin of the last check without a request.
    #[must_use]
    pub fn last_pin(&self) -> Option<Pin> {
        self.link.last_pin()
    }

    /// Returns the id of the contract.
    pub(crate) fn contract_id(&self) -> Result<String> {
        let path = self.path("")?;
        let id = path.trim_end_matches('/').rsplit('/').next().unwrap_or_default();
        let invalid = |_| SidecarError::input("ApiPathPrefixInvalid", format!("{path} is not a contract path."));
        let id = percent_decode_str(id).decode_utf8().map_err(invalid)?;
        Ok(id.into_owned())
    }

    /// Returns the path of a resource of the contract.
    pub(crate) fn path(&self, rest: &str) -> Result<String> {
        let prefix = self.prefix.as_deref().ok_or_else(|| {
            let message = "The request does not specify a contract. Set ccrgovApiPathPrefix (--api-path-prefix) to \
                 app/contracts/CONTRACT, or send the x-ms-ccr-governance-api-path-prefix header.";
            SidecarError::input("ApiPathPrefixMissing", message)
        })?;
        Ok(format!("/{prefix}/{rest}"))
    }
}
