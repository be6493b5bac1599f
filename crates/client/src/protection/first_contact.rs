//! Anonymous requests to a node whose service certificate is not known yet.

use std::sync::Arc;

use connection::{
    endpoint::{Endpoint, QUOTE_PATH},
    node_attestation::AttestedKeys,
};
use crypto::Certificate;

use super::{level::Protection, node::NodeProtection, programs::TrustedPrograms};
use crate::{AppVersion, Network, Quote, Result};

/// Obtains the service certificate from the node at `url`, provided that the node's program is attested.
///
/// An attested program reports its service truthfully. However, anyone can create a service with that program, so the
/// caller must still check the members and the constitution.
///
/// # Errors
/// [`ClientError::NotProven`](crate::ClientError::NotProven) if the node does not run one of the trusted programs, or a
/// connection error.
pub async fn attested_service_certificate(url: &str, trusted: &TrustedPrograms) -> Result<Certificate> {
    let anonymous = Endpoint::for_unknown_service(url, None)?;
    let (quote, key) = anonymous.fetch_quote().await?;
    let node = NodeProtection::evaluate(&key.id(), &quote, trusted);
    if node.level != Protection::ProgramAttested {
        return Err(anonymous.attestation_error(node.reason));
    }
    let keys = Arc::new(AttestedKeys::default());
    keys.replace(&key);
    let attested = Endpoint::for_unknown_service(url, Some(keys))?;
    let network: Network = attested.get_unattested_json("/node/network").await?;
    Ok(Certificate::from_pem(&network.service_certificate)?)
}

/// A node's own description of its software. Nothing in it is verified, so it can only help to explain a failed
/// attestation.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReportedSoftware {
    /// Hex-encoded launch measurement, or `None` on the `virtual` platform.
    pub measurement: Option<String>,
    /// The application's version and build.
    pub application: AppVersion,
}

/// Asks the node at `url` which software it runs, without authenticating either side.
pub async fn reported_software(url: &str) -> Result<ReportedSoftware> {
    let anonymous = Endpoint::for_unknown_service(url, None)?;
    let quote: Quote = anonymous.get_unattested_json(QUOTE_PATH).await?;
    Ok(ReportedSoftware {
        measurement: quote.measurement.clone().filter(|_| !quote.is_virtual()),
        application: anonymous.get_unattested_json("/app/version").await?,
    })
}
