//! Finds out whether the member's stored key names the member's own key service or storage. The web UI cannot keep
//! track of this locally, because the member can replace a grant from any machine.

use client::{ClientError, Service};
use protocol::owner_access::OwnGrant;

/// Describes the member's secret `name`. The description is empty if the secret names no service or does not exist.
pub(crate) async fn own_grant(service: &Service, contract: &str, name: &str) -> client::Result<OwnGrant> {
    let grants = match service.owner_identity(contract).await {
        // A grant can name an owner's services only under an accepted contract, on nodes that have this route.
        Err(ClientError::Refused { status: 404, .. }) => Vec::new(),
        identity => identity?.grants,
    };
    Ok(grants.into_iter().find(|grant| grant.name == name).unwrap_or_default())
}
