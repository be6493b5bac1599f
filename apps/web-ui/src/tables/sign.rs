//! Publishes a table owner's commitments: the signed description and the key for the current version of the data.
//!
//! The encrypted file is uploaded first, so that a failed upload changes nothing in the service and no grant specifies
//! a missing file. The upload is part of the signed action, so a team portal authorises and logs it before the
//! organisation's storage credentials are used.

use std::sync::atomic::{AtomicBool, Ordering};

use agent::{Failure, Session};
use client::{Precondition, Service, with_precondition};
use operations::data::services::{ChosenServices, KeyChoices, LocationChoices, Placement, ServiceChoices};
use toolkit::error::CliError;
use workflows::tables::{NewTable, Progress, allow};

use super::{
    delivery::{Delivery, Destination},
    store::Version,
};
use crate::owner::{AgentOwner, to_client_error};

/// The error code of a file that did not reach the owner's store.
pub(super) const UPLOAD_FAILED: &str = "TableUploadFailed";

/// An encrypted version of a table, with the owner's choices for its grant.
#[derive(Debug)]
pub(super) struct NewVersion<'a> {
    pub(super) contract: &'a str,
    pub(super) name: &'a str,
    pub(super) version: &'a Version,
    pub(super) delivery: &'a Delivery,
    pub(super) allows_trusted_host: bool,
    /// The ledger position at which the owner saw the table's grant and consent. A later change to either makes the
    /// service refuse this version, however long the upload takes.
    pub(super) read_at: Precondition,
}

impl NewVersion<'_> {
    /// Uploads the file of a new table, stores its key and signs its description. The call can be retried with another
    /// version after an error.
    ///
    /// # Errors
    /// Returns [`UPLOAD_FAILED`], or the error of a request to the service.
    pub(super) async fn publish(&self, new: &NewTable, progress: Progress, session: &Session) -> Result<(), Failure> {
        let may_be_stored = &AtomicBool::new(false);
        let signing = session.signed(|service| async move {
            let grant = self.upload(&service).await?;
            let proposal = new.propose(progress, &service).await?;
            self.store(&grant, may_be_stored, &service).await?;
            match proposal {
                Some(proposal) => new.accept(&proposal, &service).await,
                None => Ok(()),
            }
        });
        let outcome = signing.await;
        self.clean_up(outcome.is_ok(), may_be_stored).await;
        outcome
    }

    /// Uploads the file and makes its key available to clean rooms, even if the table was withdrawn.
    ///
    /// # Errors
    /// See [`Self::publish`].
    pub(super) async fn replace(&self, session: &Session) -> Result<(), Failure> {
        let may_be_stored = &AtomicBool::new(false);
        let signing = session.signed(|service| async move {
            // The current grant covers the file already, but the new rows still need the gate. A team portal authorises and logs
            // the replacement.
            if self.version.shares_key {
                return service.check_deposit(self.contract).await.map(drop);
            }
            let grant = self.upload(&service).await?;
            self.store(&grant, may_be_stored, &service).await?;
            // Do not restore consent here for a team portal user. Giving consent requires a different role and possibly
            // a second approver, so the portal has a separate form for it.
            if crate::user::current_user().is_some() {
                return Ok(());
            }
            with_precondition(Some(self.read_at), allow(self.contract, self.name, &service)).await
        });
        let outcome = signing.await;
        self.clean_up(outcome.is_ok(), may_be_stored).await;
        outcome
    }

    /// Decides the grant, and uploads the file if the profile has a store.
    async fn upload(&self, service: &Service) -> client::Result<ChosenServices> {
        let stored = match &self.delivery.destination {
            Destination::Store(store) => store.stored_file(&self.version.name),
            _ => None,
        };
        // The form has asked before it moves a key out of the owner's key service.
        let choices = ServiceChoices {
            key: KeyChoices {
                trusted_host: Some(self.allows_trusted_host),
                in_service: true,
                kek: None,
            },
            location: LocationChoices {
                placement: Placement::Upload(stored),
                job_outputs: None,
            },
        };
        let owner = AgentOwner::new(&self.delivery.agent);
        let failed = |why| to_client_error(why, UPLOAD_FAILED);
        let chosen = Box::pin(choices.choose(&self.version.data(self.contract, self.name), &owner.on(service)))
            .await
            .map_err(failed)?;
        self.delivery
            .upload(self.version)
            .await
            .map_err(|why| failed(CliError::Usage(why)))?;
        Ok(chosen)
    }

    /// Stores the grant as a secret for clean rooms, replacing the grant of the previous version.
    async fn store(&self, grant: &ChosenServices, may_be_stored: &AtomicBool, service: &Service) -> client::Result<()> {
        let owner = AgentOwner::new(&self.delivery.agent);
        let owner = owner.on(service);
        let storing = Box::pin(grant.store(self.version.data(self.contract, self.name), &owner));
        let stored = with_precondition(Some(self.read_at), storing)
            .await
            .map_err(|why| to_client_error(why, UPLOAD_FAILED));
        let is_refused = stored.as_ref().is_err_and(|why| !why.is_outcome_unknown());
        may_be_stored.store(!is_refused, Ordering::Relaxed);
        self.delivery
            .remember_key(self.version, service, self.contract, &stored?)
            .await;
        Ok(())
    }

    /// Deletes the files that no clean room can need any longer.
    async fn clean_up(&self, has_succeeded: bool, may_be_stored: &AtomicBool) {
        if has_succeeded {
            self.delivery.make_current(self.version).await;
        } else if may_be_stored.load(Ordering::Relaxed) {
            self.delivery.assume_current(self.version);
        } else {
            self.delivery.discard(self.version).await;
        }
    }
}
