//! Runs the startup checks on a configuration without changing anything.

use std::{path::Path, sync::Arc};

use disk::{Disk, RealDisk};
use evidence::GuestDevice;
use replication::{MemberRole, Options};
use sandbox::{Budget, Engine, check_constitution};

use super::{
    attestation::{Guest, check_processor_is_reachable, open_keystore},
    create,
    directories::{self, has_ledger},
    existing, files,
    join::Applicant,
    node_record,
    plan::{ConstitutionCheck, Plan},
    recover,
};
use crate::{
    NodeError, Result,
    cluster::links::Links,
    config::{CommandKind, Config},
    keys::keystore::Keystore,
};

/// The action that starting a node with the checked configuration would take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartEffect {
    /// The node would create a new service.
    Create,
    /// The node would resume the service in the configured directories. The check does not read their contents.
    Resume,
    /// The node would recover the service in the ledger directory. The check does not read the ledger.
    Recover,
    /// The node would join a service. The check does not contact any node.
    Join,
    /// The node would rejoin the other nodes of its service. The check does not contact them.
    Return,
}

/// Returns whether the configured directories belong to a node that has its keys and is part of a service with other
/// voting nodes. Such a node rejoins its cluster regardless of `command.type`.
pub fn returns_to_others(config: &Config) -> bool {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    let role = || {
        if config.new_service || !Keystore::exists(&*disk, &config.state_directory).ok()? {
            return None;
        }
        let guest = Guest::find(&config.attestation).ok()?;
        let identity = open_keystore(guest.as_ref(), &disk, &config.state_directory).ok()?.identity().ok()?;
        let options = Options { mac_key: identity.mac_key, ..recover::options(config) };
        replication::member_role(&options, &identity.node_key.public().id()).ok()
    };
    role() == Some(MemberRole::OneOfSeveral)
}

/// Returns whether the keys in `state_directory` are sealed by an SEV-SNP processor, although this machine has no
/// SEV-SNP guest device.
pub fn lacks_sealing_device(state_directory: &Path) -> bool {
    let disk: Arc<dyn Disk> = Arc::new(RealDisk);
    !GuestDevice.exists() && Keystore::needs_processor(&disk, state_directory).unwrap_or(false)
}

/// Checks the configured files and directories. For a new service, the genesis is prepared and then discarded, as in a
/// rejected start. No SEV-SNP evidence is requested.
pub(crate) fn check(
    disk: &Arc<dyn Disk>,
    config: &Arc<Config>,
    check_constitution: ConstitutionCheck<'_>,
    now: i64,
) -> Result<StartEffect> {
    let shared = disk;
    let disk = &**disk;
    if let Ok(here) = std::env::current_dir() {
        existing::check_working_directory(disk, config, &here)?;
    }
    directories::check(disk, config)?;
    let is_sealed = Keystore::needs_processor(shared, &config.state_directory)?;
    // A guest image has no shell, so its directory can only be checked from outside.
    let is_outside_guest = config.is_untrusted && !GuestDevice.exists();
    // Any other configuration can also be checked on a machine other than the one that will run it.
    if (config.attestation.require_tee || is_sealed) && !is_outside_guest {
        check_processor_is_reachable(Guest::find(&config.attestation)?.as_ref(), shared, config)?;
    }
    if returns_to_others(config) {
        return Ok(StartEffect::Return);
    }
    match &config.command.kind {
        CommandKind::Join(_) if config.new_service => Err(NodeError::NewOrJoined),
        CommandKind::Join(_) if is_outside_guest && is_sealed => Ok(StartEffect::Return),
        CommandKind::Join(command) => {
            let guest = match is_outside_guest {
                true => None,
                false => Guest::find(&config.attestation)?,
            };
            Applicant::read(shared, config, command, guest, now).map(|_| StartEffect::Join)
        }
        CommandKind::Recover(_) if config.new_service => Err(NodeError::NewOrRecovered),
        CommandKind::Recover(command) => {
            let ledger = &config.ledger.directory;
            if !has_ledger(disk, ledger)? {
                return Err(NodeError::NoLedger { ledger: ledger.clone() });
            }
            recover::previous_identity(command).map(|_| StartEffect::Recover)
        }
        CommandKind::Start(command) => {
            existing::refuse_leftovers(disk, config)?;
            if Keystore::exists(disk, &config.state_directory)? {
                let data = config.node_data_json_file.as_deref();
                data.map(|file| files::json("node_data_json_file", file)).transpose()?;
                return Ok(StartEffect::Resume);
            }
            let names = node_record::names(config);
            let plan = Plan {
                config,
                check_constitution,
                guest: None,
                attested: None,
                founding_key: None,
                links: Links::default(),
                names,
                now,
            };
            create::new_service(&plan, command).map(|_| StartEffect::Create)
        }
    }
}

// Validation of a new service's constitution.

/// Checks that a constitution loads and exports the functions that governance calls (D3).
pub(crate) fn check_new_constitution(engine: &dyn Engine, constitution: &str, mut budget: Budget) -> Result {
    let checked = check_constitution(engine, "founding", constitution, &mut budget);
    checked.map_err(|why| NodeError::Constitution { why: why.to_string() })
}
