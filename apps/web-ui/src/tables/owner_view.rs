//! The parts of a table's page that only its owner sees: where the file and the key are, and what a new file changes.

use askama::filters::Safe;
use client::{InboxKind, Service};
use protocol::owner_access::OwnGrant;

use super::{
    delivery::{Delivery, Destination, FileStatus},
    usage::OpenedFiles,
};
use crate::{
    context::PageContext,
    error_page::Result,
    host_permission::HostPermission,
    own_grant::own_grant,
    questions::catalog,
    risks::deposit_notice,
    uploads::{Attempt, PendingUpload},
};

/// The state of a table's file and key.
pub(super) struct OwnerView {
    pub(super) file: Option<FileStatus>,
    /// Whether a clean room has read the latest file.
    pub(super) is_read: bool,
    /// Whether the key of the latest file also opens the files before it.
    pub(super) shares_key: bool,
    /// Where a new file would go.
    pub(super) destination: Destination,
    /// Whether a new file would keep the current key, unless the owner changes the permission for trusted hosts.
    pub(super) keeps_key: bool,
    /// Whether the owner's key service holds the current key.
    pub(super) has_key_service: bool,
    /// The contract's trusted hosts, and whether they can receive the current key.
    pub(super) host: HostPermission,
    /// The risks that apply to a new key, as HTML.
    pub(super) risks: Safe<String>,
    /// Addresses of the uploaded files that remain although the table has been withdrawn.
    pub(super) leftovers: Vec<String>,
}

impl OwnerView {
    /// Reads the state of the table `name`, whose key has the ID `secret`.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub(super) async fn read(
        visit: &PageContext,
        contract: &str,
        name: &str,
        secret: &str,
        delivery: Delivery,
    ) -> Result<Self> {
        let service = visit.service();
        let (grant, host, opened, kept) = tokio::join!(
            own_grant(service, contract, name),
            HostPermission::read(service, contract),
            OpenedFiles::read(service, contract),
            delivery.reusable_key(service, contract, secret)
        );
        let grant = grant?;
        let mut host = host?;
        if host.is_offered() {
            let allowed = service.trusted_host_secrets(contract).await?;
            host.is_allowed = allowed.iter().any(|id| id == secret);
        }
        Ok(Self {
            file: delivery.status(&grant),
            is_read: is_read(service, contract, name, &delivery, &opened).await?,
            shares_key: delivery.shares_key(),
            keeps_key: kept?.is_some() && !needs_new_key(visit, name),
            risks: deposit_notice(visit, contract).await?,
            has_key_service: grant.has_key_service,
            host,
            leftovers: delivery.leftovers(),
            destination: delivery.destination,
        })
    }
}

/// Returns whether a table's current key must not encrypt another file, because the inbox asks the owner to store the key
/// again or could not check it.
pub(super) fn needs_new_key(visit: &PageContext, name: &str) -> bool {
    visit.inbox.items.iter().any(|item| match item.kind {
        // The contract is not compared, because the key may be inherited from a replaced contract.
        InboxKind::ExposedDeposit | InboxKind::WithheldDeposit => item.id == name,
        kind => kind == InboxKind::Custody,
    })
}

/// Returns whether the owner must deliver a table's file and no clean room is known to have read it.
///
/// # Errors
/// Fails if a request to the service fails.
pub(super) async fn is_undelivered(
    service: &Service,
    contract: &str,
    name: &str,
    delivery: &Delivery,
    opened: &OpenedFiles,
) -> Result<bool> {
    let is_by_hand = |grant: &OwnGrant| matches!(delivery.status(grant), Some(FileStatus::DeliveredByOwner { .. }));
    // Most tables need no request.
    Ok(is_by_hand(&OwnGrant::default())
        && is_by_hand(&own_grant(service, contract, name).await?)
        && !is_read(service, contract, name, delivery, opened).await?)
}

/// Returns whether a clean room has read the latest file that this web UI encrypted.
async fn is_read(
    service: &Service,
    contract: &str,
    name: &str,
    delivery: &Delivery,
    opened: &OpenedFiles,
) -> Result<bool> {
    if let Some(is_last) = delivery.current_id().and_then(|id| opened.is_last(name, &id)) {
        return Ok(is_last);
    }
    // Without a report, an answer proves that the file was read only if its key opens no other file.
    let time = delivery.current().and_then(|file| delivery.files.time_of(&file));
    Ok(match time.filter(|_| !delivery.shares_key()) {
        Some(time) => catalog::was_read_since(service, contract, name, time).await?,
        None => false,
    })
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
