//! Publishes a table owner's commitments: the signed description and the key for the current version of the data.
//!
//! The encrypted file is uploaded first, so that a failed upload changes nothing in the service and no grant specifies
//! a missing file. The upload is part of the signed action, so a team portal authorises and logs it before the
//! organisation's storage credentials are used.

use std::sync::atomic::{AtomicBool, Ordering};

use agent::{Failure, Session};
use client::{ClientError, Precondition, SecretOptions, Service, with_precondition};
use crypto::Zeroizing;
use workflows::{
    owner_store::{OwnerTokenError, ProfileStore, require_owner_tokens},
    tables::{NewTable, Progress, allow},
};

use super::{
    delivery::{Delivery, Destination},
    store::Version,
};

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
            // Storing the key passes the gate again, but by then the file is uploaded and the description proposed.
            service.check_deposit(self.contract).await?;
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
            // The new rows need the gate even if they are encrypted for a key that has already been sent.
            service.check_deposit(self.contract).await?;
            // The current grant covers the file already. A team portal still authorises and logs the replacement.
            if self.version.shares_key {
                return Ok(());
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

    /// Uploads the file, if the profile has a store, and returns its grant.
    async fn upload(&self, service: &Service) -> client::Result<Zeroizing<String>> {
        // With a status of 500 or above, a team portal keeps the approval request open for another attempt.
        let failed = |message: String| ClientError::Refused {
            status: 502,
            code: UPLOAD_FAILED.into(),
            message,
        };
        if let Destination::Store(store @ ProfileStore::Remote(_)) = &self.delivery.destination {
            require_owner_tokens(service, self.contract)
                .await
                .map_err(|why| match why {
                    OwnerTokenError::Client(why) => why,
                    OwnerTokenError::NotReady(steps) => {
                        let steps: Vec<_> = steps
                            .iter()
                            .map(|step| text_diff::sentence(&step.to_string()))
                            .collect();
                        failed(format!(
                            "The file was not uploaded, because clean rooms cannot sign in to {store} yet. {}",
                            steps.join(" ")
                        ))
                    }
                })?;
        }
        let stored = self.delivery.upload(self.version).await.map_err(failed)?;
        self.version.grant(stored).map_err(|why| failed(why.to_string()))
    }

    /// Stores the grant as a secret for clean rooms, replacing the grant of the previous version.
    async fn store(&self, grant: &str, may_be_stored: &AtomicBool, service: &Service) -> client::Result<()> {
        let options = SecretOptions::default()
            .replace(true)
            .allow_trusted_host(self.allows_trusted_host);
        let storing = service.put_secret_with(self.contract, self.name, grant, options);
        let stored = with_precondition(Some(self.read_at), storing).await;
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
