use std::path::Path;

use crypto::PublicKey;
use governance::genesis::ResumeMode;
use kv::State;
use replication::{OpenedLedger, ReplicationError, log::LogError};

use crate::{
    NodeError, Result,
    config::Recover,
    keys::keystore::{Identity, Keystore, KeystoreError, StoredLedgerSecrets},
    startup::{
        plan::{Machine, Plan},
        recorded_service::{self, service_certificate},
    },
};

/// Stored keys that successfully open their service's ledger, together with the opened ledger.
pub(crate) struct IntactServiceState {
    pub(crate) keystore: Keystore,
    pub(crate) identity: Identity,
    pub(crate) ledger: OpenedLedger,
}

/// The condition of the keys in the state directory of a service that is to be recovered.
pub(super) enum StoredKeys {
    /// There are no keys, or only remnants that a restart cannot use.
    Lost,
    /// The keys are intact, so the service can be restarted instead.
    Intact(Box<IntactServiceState>),
    /// The keys are readable, but do not open the ledger.
    Misfit {
        /// The public key of the service to which the stored keys belong.
        service: PublicKey,
        why: ReplicationError,
    },
}

impl StoredKeys {
    /// Reads the stored keys and tries to open the ledger with them. Changes nothing.
    ///
    /// # Errors
    /// Fails on a disk error or if the processor cannot be reached, because the keys may still be intact.
    pub(super) fn read(plan: &Plan<'_>, machine: &Machine) -> Result<Self> {
        let disk = &machine.disk;
        let state = &plan.config.state_directory;
        if !Keystore::exists(&**disk, state)? {
            return Ok(Self::Lost);
        }
        let read = plan
            .open_keystore(disk)
            .and_then(|keystore| Ok((keystore.identity()?, keystore.ledger_secrets()?, keystore)));
        let (identity, StoredLedgerSecrets { secrets, next }, keystore) = match read {
            Ok(found) => found,
            Err(KeystoreError::Disk(why)) => return Err(why.into()),
            Err(why @ KeystoreError::Processor(_)) => return Err(why.into()),
            // On a TEE node, a missing sealing key is expected: the key existed only in the memory of a process that
            // has exited.
            Err(KeystoreError::NoKey { .. }) if plan.guest.is_some() => return Ok(Self::Lost),
            Err(why) => return Ok(Self::lost(why)),
        };
        let service = identity.service_key.public().clone();
        let options = plan.options(machine.clone(), identity.mac_key, identity.service_certificate.clone());
        match replication::open(options, &secrets, next.as_slice()) {
            Err(ReplicationError::Disk(why) | ReplicationError::Log(LogError::Disk(why))) => Err(why.into()),
            Err(why @ ReplicationError::RecoveryUnfinished { .. }) => Ok(Self::lost(why)),
            Err(why) => Ok(Self::Misfit { service, why }),
            Ok(ledger) => match restart_obstacle(&ledger, &identity, state)? {
                None => Ok(Self::Intact(Box::new(IntactServiceState { keystore, identity, ledger }))),
                Some(why) => Ok(Self::lost(why)),
            },
        }
    }

    fn lost(why: impl ToString) -> Self {
        tracing::info!(why = why.to_string(), "the service cannot restart from its keys; starting a recovery");
        Self::Lost
    }

    /// Checks that a recovery would not discard valid keys by mistake. The stored keys may belong to the service in the
    /// ledger, and fail only because another part of the state directory is missing. `ledger` holds the ledger's public
    /// tables.
    ///
    /// # Errors
    /// Returns [`NodeError::KeysRemain`] in that case, unless the operator has explicitly specified the service to
    /// recover.
    pub(super) fn check_abandoned(self, ledger: &State, command: &Recover, state: &Path) -> Result {
        let Self::Misfit { service, why } = self else {
            return Ok(());
        };
        let is_named = command.previous_service_identity_file.is_some();
        if is_named || service_certificate(ledger)?.public_key()? != service {
            tracing::info!(%why, "the stored keys cannot open the ledger; starting a recovery");
            return Ok(());
        }
        Err(NodeError::KeysRemain { state: state.to_owned(), why: why.to_string() })
    }
}

/// Returns the reason why a service cannot be restarted even though its ledger could be opened, or `None` if it can be
/// restarted.
fn restart_obstacle(ledger: &OpenedLedger, identity: &Identity, directory: &Path) -> Result<Option<String>> {
    if let Err(why) = ledger.check_may_resume(&identity.node_key.public().id()) {
        return Ok(Some(why.to_string()));
    }
    let ledger = ledger.state();
    if let Err(why) = recorded_service::check_identity(ledger, identity, directory)
        .and_then(|_| recorded_service::check_not_handed_over(ledger))
    {
        return Ok(Some(why.to_string()));
    }
    if recorded_service::is_recovering(ledger)? {
        return Ok(Some("a previous recovery did not finish".into()));
    }
    let is_recovered = recorded_service::mode(ledger)? == ResumeMode::Recovery;
    Ok(is_recovered.then(|| "it was created with `resume: recovery`".into()))
}
