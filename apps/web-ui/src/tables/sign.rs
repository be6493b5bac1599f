//! What the owner of a table binds itself to: the signed description, and the key of the present version.

use std::sync::atomic::{AtomicBool, Ordering};

use client::Service;
use crypto::Zeroizing;
use workflows::tables::{NewTable, Progress, allow};

/// The key of a version, on its way to the service.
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

    /// Returns whether clean rooms may get the key, so that its file has to stay.
    pub(super) fn may_be_stored(&self) -> bool {
        self.may_be_stored.load(Ordering::Relaxed)
    }

    /// Stores it for clean rooms, in place of that of the version before.
    async fn store(&self, contract: &str, name: &str, service: &Service) -> client::Result<()> {
        let stored = service.put_secret(contract, name, &self.grant).await;
        let is_refused = stored.as_ref().is_err_and(|why| !why.is_outcome_unknown());
        self.may_be_stored.store(!is_refused, Ordering::Relaxed);
        stored.map(drop)
    }
}

/// A table of a contract, by its name.
#[derive(Debug, Clone)]
pub(super) struct TableName {
    pub(super) contract: String,
    pub(super) name: String,
}

/// Stores the key of a new table, and signs its description. After an error it can be repeated.
///
/// # Errors
/// Those of the service.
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

/// Gives clean rooms the key of another version, also after the table was taken back.
///
/// # Errors
/// Those of the service.
pub(super) async fn replace(of: &TableName, key: &VersionKey, service: &Service) -> client::Result<()> {
    key.store(&of.contract, &of.name, service).await?;
    // On a desk, consent needs another role and possibly two people, so it has a form of its own.
    if crate::user::present().is_some() {
        return Ok(());
    }
    allow(&of.contract, &of.name, service).await
}
