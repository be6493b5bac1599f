//! The parts of a table's page that only its owner sees: where the file and the key are, and what a new file changes.

use askama::filters::Safe;
use client::{InboxKind, Service};
use tasks::data::{
    provide::{Destination, ProvidedData},
    tables::TableState,
};

use super::{
    TableRow,
    delivery::{self, FileStatus, is_delivered_by_owner, recorded},
    usage::OpenedFiles,
};
use crate::{
    context::PageContext,
    error_page::Result,
    host_permission::{self, HostPermission},
    own_grant::own_grant,
    owner::{AgentOwner, failed},
    queries::catalog,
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
    /// Whether a new file can keep the current key, unless the owner changes the permission for trusted hosts.
    pub(super) can_keep_key: bool,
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
    /// Reads the state of the table `name`.
    pub(super) async fn read(visit: &PageContext, contract: &str, name: &str) -> Result<Self> {
        let service = visit.service();
        let agent = &visit.site.agent;
        let (grant, host, opened, recorded) = tokio::join!(
            own_grant(service, contract, name),
            HostPermission::read(service, contract),
            OpenedFiles::read(service, contract),
            recorded(visit, contract, name)
        );
        let recorded = recorded?;
        let grant = grant?;
        let mut host = host?;
        host.keep_earlier(service, contract, name).await?;
        // The same page must still let the owner withdraw the table.
        let destination =
            delivery::for_table(visit, contract, name).await.unwrap_or_else(|_| delivery::for_profile(visit));
        let owner = AgentOwner::new(agent);
        let can_keep_key = matches!(destination, Destination::ByHand)
            && !needs_new_key(visit, name)
            && (recorded.has_reusable_key(contract, &owner.on(service)).await).map_err(failed)?;
        let data = recorded.granted.as_ref();
        Ok(Self {
            file: FileStatus::new(data, &grant, agent),
            is_read: match data {
                Some(data) => is_read(service, contract, data, &opened).await?,
                None => false,
            },
            shares_key: data.is_some_and(ProvidedData::shares_key),
            can_keep_key,
            risks: deposit_notice(visit, contract).await?,
            has_key_service: grant.has_key_service,
            host,
            leftovers: recorded.leftovers,
            destination,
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
pub(super) async fn is_undelivered(
    visit: &PageContext,
    contract: &str,
    name: &str,
    opened: &OpenedFiles,
) -> Result<bool> {
    let service = visit.service();
    let agent = &visit.site.agent;
    let recorded = recorded(visit, contract, name).await?.granted;
    // Most tables need no further request.
    let Some(data) = recorded.filter(|data| is_delivered_by_owner(data, agent)) else {
        return Ok(false);
    };
    let status = FileStatus::new(Some(&data), &own_grant(service, contract, name).await?, agent);
    Ok(matches!(status, Some(FileStatus::DeliveredByOwner { .. }))
        && !is_read(service, contract, &data, opened).await?)
}

/// Returns the names of the member's tables for which [`is_undelivered`] holds.
pub(crate) async fn undelivered_tables(visit: &PageContext, contract: &str) -> Result<Vec<String>> {
    let service = visit.service();
    let tables = catalog::tables(service, contract).await?;
    let rows = tables.iter().map(|table| TableRow::new(contract, table, visit));
    let own: Vec<TableRow> = rows.filter(|row| row.is_mine && row.state == TableState::Available).collect();
    let mut names = Vec::new();
    if own.is_empty() {
        return Ok(names);
    }
    let opened = OpenedFiles::read(service, contract).await;
    for row in own {
        if is_undelivered(visit, contract, &row.name, &opened).await? {
            names.push(row.name);
        }
    }
    Ok(names)
}

/// Returns whether a clean room has read the latest file that was encrypted on this machine.
async fn is_read(service: &Service, contract: &str, data: &ProvidedData, opened: &OpenedFiles) -> Result<bool> {
    let id = data.table.as_ref().and_then(|table| table.id.as_ref());
    if let Some(is_last) = id.and_then(|id| opened.is_last(&data.name, id)) {
        return Ok(is_last);
    }
    // Without a report, an answer proves that the file was read only if its key opens no other file.
    Ok(!data.shares_key() && catalog::was_read_since(service, contract, &data.name, data.time()).await?)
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
            allows_trusted_host: !["", host_permission::REFUSED].contains(&file.fields.host_choice.as_str()),
            moves_key: file.fields.moves_key,
        }
    }
}
