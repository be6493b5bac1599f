//! Publishes a table owner's commitments: the signed description and the key for the current version of the data.

use std::sync::atomic::{AtomicBool, Ordering};

use client::Service;
use crypto::Zeroizing;
use workflows::tables::{NewTable, Progress, allow};

/// The key for one version of a table, to be stored in the service.
#[derive(Debug)]
pub(super) struct VersionKey {
    grant: Zeroizing<String>,
    may_be_stored: AtomicBool,
}

impl VersionKey {
    pub(super) fn new(grant: Zeroizing<String>) -> Self {
        Self {
            grant,
            may_be_stored: AtomicBool::new(false),
        }
    }

    /// Returns `true` if the service may have stored the key. Clean rooms could then receive it, so the encrypted file
    /// must be retained.
    pub(super) fn may_be_stored(&self) -> bool {
        self.may_be_stored.load(Ordering::Relaxed)
    }

    /// Stores the key as a secret for clean rooms, replacing the key of the previous version.
    async fn store(&self, contract: &str, name: &str, service: &Service) -> client::Result<()> {
        let stored = service.put_secret(contract, name, &self.grant).await;
        let is_refused = stored.as_ref().is_err_and(|why| !why.is_outcome_unknown());
        self.may_be_stored.store(!is_refused, Ordering::Relaxed);
        stored.map(drop)
    }
}

/// Identifies a table by contract and name.
#[derive(Debug, Clone)]
pub(super) struct TableName {
    pub(super) contract: String,
    pub(super) name: String,
}

/// Stores the key of a new table and signs its description. The call can be retried after an error.
///
/// # Errors
/// Fails if a request to the service fails.
pub(super) async fn sign(
    new: &NewTable,
    progress: Progress,
    of: &TableName,
    key: &VersionKey,
    service: &Service,
) -> client::Result<()> {
    let proposal = new.propose(progress, service).await?;
    key.store(&of.contract, &of.name, service).await?;
    match proposal {
        Some(proposal) => new.accept(&proposal, service).await,
        None => Ok(()),
    }
}

/// Makes the key of a new version available to clean rooms, even if the table was withdrawn.
///
/// # Errors
/// Fails if a request to the service fails.
pub(super) async fn replace(of: &TableName, key: &VersionKey, service: &Service) -> client::Result<()> {
    key.store(&of.contract, &of.name, service).await?;
    // Do not restore consent here for a team portal user. Giving consent requires a different role and possibly a
    // second approver, so the portal has a separate form for it.
    if crate::user::current_user().is_some() {
        return Ok(());
    }
    allow(&of.contract, &of.name, service).await
}
