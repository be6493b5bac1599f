//! Attests the node behind a URL before any request is sent to it.

use std::sync::Arc;

use attestation::Proven;
use crypto::PublicKey;

use super::{ConnectedFlag, Endpoint};
use crate::{
    NodePolicy, Result,
    node_attestation::{AttestedKeys, verify},
};

/// Holds back requests to a URL until the node behind it has passed attestation.
#[derive(Debug)]
pub struct AttestationGate {
    pub policy: NodePolicy,
    /// An endpoint for the same URL without a client certificate, used to fetch the evidence.
    anonymous: Box<Endpoint>,
    proven: Arc<AttestedKeys>,
}

impl AttestationGate {
    pub fn new(anonymous: Endpoint, policy: NodePolicy) -> Self {
        Self { policy, anonymous: Box::new(anonymous), proven: Arc::default() }
    }

    /// Returns the set of attested keys, which the TLS certificate verifier consults.
    pub(crate) fn attested_keys(&self) -> Arc<AttestedKeys> {
        self.proven.clone()
    }

    /// Returns the connected flag of the anonymous endpoint that fetches the evidence.
    pub(crate) fn contact(&self) -> ConnectedFlag {
        self.anonymous.contact().clone()
    }

    /// Attests the node, unless a node at this URL has already been attested.
    ///
    /// # Errors
    /// See [`Self::attest`].
    pub(crate) async fn ensure_attested(&self) -> Result<()> {
        if self.proven.is_empty() { self.attest().await } else { Ok(()) }
    }

    /// Fetches evidence from the node that currently serves the URL, and trusts the node's key if the evidence
    /// satisfies the policy.
    ///
    /// # Errors
    /// [`ClientError::NotProven`](crate::ClientError::NotProven), or a connection error.
    pub async fn attest(&self) -> Result<()> {
        let (proven, key) = fetch_verified_evidence(&self.anonymous).await?;
        self.policy.check(&proven)?.map_err(|why| self.anonymous.attestation_error(why))?;
        self.proven.replace(&key);
        Ok(())
    }
}

/// Fetches and verifies a node's evidence. Returns the evidence and the public key that it binds, which is the key that
/// terminates the TLS connection.
async fn fetch_verified_evidence(endpoint: &Endpoint) -> Result<(Proven, PublicKey)> {
    let (quote, key) = endpoint.fetch_quote().await?;
    let proven = verify(&quote, &key).map_err(|why| endpoint.attestation_error(why))?;
    Ok((proven, key))
}
