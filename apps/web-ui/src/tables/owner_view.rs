//! The parts of a table's page that only its owner sees: where the file and the key are, and what a new file changes.

use client::Service;
use protocol::owner_access::OwnGrant;

use super::{
    delivery::{Delivery, Destination, FileStatus},
    uploads::{Attempt, PendingUpload},
};
use crate::{error_page::Result, host_permission::HostPermission, own_grant::own_grant, questions::catalog};

/// The state of a table's file and key.
pub(super) struct OwnerView {
    pub(super) file: Option<FileStatus>,
    /// Where a new file would go.
    pub(super) destination: Destination,
    /// Whether the owner's key service holds the current key.
    pub(super) has_key_service: bool,
    /// The contract's trusted hosts, and whether they can receive the current key.
    pub(super) host: HostPermission,
    /// Addresses of the uploaded files that remain although the table has been withdrawn.
    pub(super) leftovers: Vec<String>,
}

impl OwnerView {
    /// Reads the state of the table `name`, whose key has the ID `secret`.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub(super) async fn read(
        service: &Service,
        contract: &str,
        name: &str,
        secret: &str,
        delivery: Delivery,
    ) -> Result<Self> {
        let (grant, host) = tokio::join!(
            own_grant(service, contract, name),
            HostPermission::read(service, contract)
        );
        let (grant, mut host) = (grant?, host?);
        if host.is_offered() {
            let allowed = service.trusted_host_secrets(contract).await?;
            host.is_allowed = allowed.iter().any(|id| id == secret);
        }
        Ok(Self {
            file: file_status(service, contract, name, &delivery, &grant).await?,
            has_key_service: grant.has_key_service,
            host,
            leftovers: delivery.leftovers(),
            destination: delivery.destination,
        })
    }
}

/// Returns whether the owner must deliver a table's file and no clean room is known to have read it.
///
/// # Errors
/// Fails if a request to the service fails.
pub(super) async fn is_undelivered(service: &Service, contract: &str, name: &str, delivery: &Delivery) -> Result<bool> {
    let is_pending = |status| matches!(status, Some(FileStatus::Undelivered { .. }));
    // Most tables need no request.
    if !is_pending(delivery.status(&OwnGrant::default())) {
        return Ok(false);
    }
    let grant = own_grant(service, contract, name).await?;
    Ok(is_pending(
        file_status(service, contract, name, delivery, &grant).await?,
    ))
}

async fn file_status(
    service: &Service,
    contract: &str,
    name: &str,
    delivery: &Delivery,
    grant: &OwnGrant,
) -> Result<Option<FileStatus>> {
    let status = delivery.status(grant);
    if let Some(FileStatus::Undelivered { time }) = status
        && catalog::was_read_since(service, contract, name, time).await?
    {
        return Ok(Some(FileStatus::Delivered { time }));
    }
    Ok(status)
}

/// A file that the viewer has chosen to replace a table's data, and whose key has not been stored.
pub(super) struct WaitingFile {
    pub(super) id: String,
    pub(super) name: String,
    pub(super) attempt: Attempt,
    pub(super) allows_trusted_host: bool,
    pub(super) moves_key: bool,
}

impl WaitingFile {
    pub(super) fn new(file: &PendingUpload) -> Self {
        Self {
            id: file.id.clone(),
            name: file.name.clone(),
            attempt: file.attempt(),
            allows_trusted_host: !file.host_choice.is_empty(),
            moves_key: file.moves_key,
        }
    }
}
