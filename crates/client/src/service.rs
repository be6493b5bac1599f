mod handles;
mod profile;
mod version;

use std::{
    collections::BTreeMap,
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use connection::{Connected, recovery::Recovered};
use kv::TxId;
use ledger::receipt::{self, Components, ReceiptError};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use crate::{
    Action, ClientError, Connection, Profiles, Result,
    custody::GateContext,
    known_service::KnownService,
    pin::{Pin, PinFile},
    recovery::Predecessor,
    rollback_file::RollbackFile,
};
use handles::Safeguards;

/// Determines how the pinned receipt is handled when a service is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PinPolicy {
    /// Reject a service whose ledger does not extend the pinned history.
    Enforce,
    /// Discard the pinned receipt, for a service that was deliberately restored from a backup. After a recovery or a
    /// witnessed restart, the member's data is then [withheld](Service::report_rollback) until the member confirms its
    /// consents.
    Forget,
}

/// A client for one service, with a typed method for each endpoint. It extends a [`Connection`] with a profile.
///
/// Any request can fail with a [`ClientError`]. A method documents only the errors that are specific to it.
///
/// A clone is another handle to the same connection and profile, with the same safeguards.
#[derive(Debug, Clone)]
pub struct Service {
    connection: Connection,
    stored: Option<Arc<StoredProfile>>,
    recovered: Vec<Recovered>,
    /// The original service that this service is a recovered copy of. Set only while the members are still carrying out
    /// the recovery.
    predecessor: Option<Predecessor>,
    /// The file in which the profile records an accepted rollback. `None` if there is no profile.
    rollback_file: Option<RollbackFile>,
    /// Whether the service is known to be open rather than recovering. This never has to be reset, because the next
    /// recovery changes the service certificate.
    is_open: Arc<AtomicBool>,
    /// The `remove_…` actions of the accepted proposals that have been examined, by proposal ID. They never change.
    examined_proposals: Arc<Mutex<BTreeMap<String, Vec<Action>>>>,
    /// The withdrawals that another profile of the caller has countersigned, newest first.
    countersigned_withdrawals: Arc<Mutex<Vec<crate::AccessWithdrawal>>>,
    gate: GateContext,
    safeguards: Safeguards,
}

/// The on-disk state of the profile from which a service was opened.
#[derive(Debug)]
struct StoredProfile {
    profiles: Profiles,
    name: String,
    pin: PinFile,
    known: KnownService,
}

impl Deref for Service {
    type Target = Connection;

    fn deref(&self) -> &Connection {
        &self.connection
    }
}

impl Connected for Service {
    fn connection(&self) -> &Connection {
        &self.connection
    }
}

impl Service {
    /// Creates a service client that has no stored pinned receipt.
    pub fn without_pin(connection: Connection) -> Self {
        Self {
            connection,
            stored: None,
            recovered: Vec::new(),
            predecessor: None,
            rollback_file: None,
            is_open: Arc::default(),
            examined_proposals: Arc::default(),
            countersigned_withdrawals: Arc::default(),
            gate: GateContext::default(),
            safeguards: Safeguards::default(),
        }
    }

    pub(crate) fn with_gate_context(self, gate: GateContext) -> Self {
        Self { gate, ..self }
    }

    pub(crate) fn gate_context(&self) -> &GateContext {
        &self.gate
    }

    pub(crate) fn examined_proposals(&self) -> &Mutex<BTreeMap<String, Vec<Action>>> {
        &self.examined_proposals
    }

    pub(crate) fn countersigned_withdrawals(&self) -> parking_lot::MutexGuard<'_, Vec<crate::AccessWithdrawal>> {
        self.countersigned_withdrawals.lock()
    }

    /// Reads a value stored in the profile. Returns `None` if there is no such value or no profile.
    pub(crate) fn recall<T: DeserializeOwned>(&self, file: &str) -> Result<Option<T>> {
        self.stored.as_ref().map_or(Ok(None), |stored| stored.profiles.recall(&stored.name, file))
    }

    /// Records the recoveries that led to this service.
    pub(crate) fn with_recoveries(self, recovered: Vec<Recovered>) -> Self {
        Self { recovered, ..self }
    }

    /// Sets the original service that this recovered service replaces.
    pub(crate) fn with_predecessor(self, predecessor: Option<Predecessor>) -> Self {
        Self { predecessor, ..self }
    }

    pub(crate) fn with_rollback_file(self, file: RollbackFile) -> Self {
        Self { rollback_file: Some(file), ..self }
    }

    pub(crate) fn rollback_file(&self) -> Option<&RollbackFile> {
        self.rollback_file.as_ref()
    }

    /// Checks that this service is not a recovered copy of a service that is still running. Called before a member
    /// signs a proposal or ballot.
    ///
    /// # Errors
    /// [`ClientError::ServiceLives`]
    pub(crate) async fn check_predecessor(&self) -> Result<()> {
        if let Some(predecessor) = &self.predecessor {
            return predecessor.check_ended().await;
        }
        let Some(stored) = self.stored.as_ref().filter(|_| !self.is_open.load(Relaxed)) else {
            return Ok(());
        };
        if let Some(predecessor) = self.find_predecessor(&stored.profiles).await? {
            return predecessor.check_ended().await;
        }
        self.is_open.store(true, Relaxed);
        Ok(())
    }

    /// Returns the service that this one claims to replace, or `None` unless its members are recovering it.
    pub(crate) async fn find_predecessor(&self, profiles: &Profiles) -> Result<Option<Predecessor>> {
        if !self.network().await?.is_recovering() {
            return Ok(None);
        }
        Predecessor::for_recovering_service(self.connection(), profiles).await
    }

    /// Inherits the transactions that an earlier connection has seen, so that [`Connection::check_seen`] covers them.
    #[must_use]
    pub fn continuing(self, earlier: &Self) -> Self {
        Self { connection: self.connection.continuing(&earlier.connection), ..self }
    }

    /// Returns the underlying connection.
    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Returns the recoveries that [`Self::open`] followed, oldest first. The profile now has the new certificate, so
    /// the next `open` does not report them again.
    pub fn recovered(&self) -> &[Recovered] {
        &self.recovered
    }

    /// Checks the profile's pinned receipt, if there is one. Call this before sending anything that only the genuine
    /// service should receive, because a copy restored from an older disk can respond with plausible transaction IDs.
    ///
    /// # Errors
    /// See [`Connection::check_pin`].
    pub async fn check_stored_pin(&self) -> Result<()> {
        let kept = self.stored.as_ref().map(|stored| stored.pin.read()).transpose()?.flatten();
        match kept {
            Some(pin) => self.check_pin(&pin).await,
            None => Ok(()),
        }
    }

    /// Returns the profile's pinned receipts, oldest first.
    pub(crate) fn pins(&self) -> Result<Vec<Pin>> {
        self.stored.as_ref().map_or(Ok(Vec::new()), |stored| stored.pin.all())
    }

    /// Discards the receipts whose transactions a confirmed restart has, apart from the latest.
    pub(crate) fn forget_checked_pins(&self, checked: &[Pin]) -> Result<()> {
        self.stored.as_ref().map_or(Ok(()), |stored| stored.pin.forget_checked(checked))
    }

    /// Returns the profile store and profile name, or `None` if the service was not opened from a profile.
    pub(crate) fn profile(&self) -> Option<(&Profiles, &str)> {
        self.stored.as_ref().map(|stored| (&stored.profiles, stored.name.as_str()))
    }

    /// Returns a committed transaction's receipt as a COSE message (CCF profile of COSE receipts), verified against the
    /// service certificate.
    ///
    /// # Errors
    /// [`ClientError::Refused`], [`ClientError::Receipt`] or [`ClientError::OtherReceipt`].
    pub async fn cose_receipt(&self, tx_id: TxId) -> Result<Vec<u8>> {
        let path = format!("/node/receipt/cose?transaction_id={tx_id}");
        let answer = self.get_when_available(&path, &format!("the receipt for {tx_id}")).await?;
        let verified = receipt::verify_cose_receipt(&answer.body, self.connection.service())
            .map_err(|why| ClientError::Receipt { tx_id, source: ReceiptError::Cose(why) })?;
        if verified.tx_id != tx_id {
            return Err(ClientError::OtherReceipt { tx_id, got: verified.tx_id });
        }
        Ok(answer.body.to_vec())
    }

    /// Returns the ledger entry for a verified receipt. The caller must be a member.
    ///
    /// # Errors
    /// [`ClientError::Refused`], including for a transaction with private writes, or [`ClientError::Receipt`] if the
    /// entry does not match the receipt.
    pub async fn entry(&self, of: &Components) -> Result<Vec<u8>> {
        let malformed = |why| ClientError::malformed("the receipt", why);
        let tx_id = of.tx_id().map_err(malformed)?;
        let path = format!("/app/receipt/entry?transaction_id={tx_id}");
        let answer = self.get_when_available(&path, &format!("the ledger entry for {tx_id}")).await?;
        let other = |why: ledger::LedgerError| ReceiptError::Content(why.to_string());
        of.read_entry(&answer.body).map_err(|why| ClientError::Receipt { tx_id, source: other(why) })?;
        Ok(answer.body.to_vec())
    }
}
