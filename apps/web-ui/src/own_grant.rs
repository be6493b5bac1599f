//! Finds out whether the member's stored key names the member's own key service or storage. The web UI cannot keep
//! track of this locally, because the member can replace a grant from any machine.

use client::Service;
use protocol::owner_access::OwnGrant;

/// Describes the member's secret `name`. The description is empty if the secret names no service or does not exist.
pub(crate) async fn own_grant(service: &Service, contract: &str, name: &str) -> client::Result<OwnGrant> {
    // A grant can name an owner's services only under an accepted contract, on nodes that have this route.
    let grants =
        tasks::if_found(service.owner_identity(contract).await)?.map(|identity| identity.grants).unwrap_or_default();
    Ok(grants.into_iter().find(|grant| grant.name == name).unwrap_or_default())
}
