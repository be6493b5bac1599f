//! Starts a node by creating a service, restarting the service whose ledger is in the configured directory, or
//! recovering that service.
//!
//! Startup first reads and checks everything ([`plan`]), then prepares the first transaction ([`create`], [`restart`]
//! or [`recover`]), and only then writes to disk, keys before ledger. If startup is rejected, the disk is left
//! unchanged.

pub(crate) mod attestation;
pub(crate) mod check;
pub(crate) mod create;
pub(crate) mod directories;
pub(crate) mod existing;
pub(crate) mod files;
pub(crate) mod join;
pub(crate) mod new_key;
pub(crate) mod node_record;
pub(crate) mod plan;
mod recorded_service;
pub(crate) mod recover;
mod rejoin;
pub(crate) mod restart;

use std::sync::Arc;

use disk::Disk;
use governance::genesis::ResumeMode;
use kv::TxId;
use ledger::{secrets::LedgerSecrets, tables};
use replication::{
    GroupNode, OpenedLedger, Participation, RecoveredLedger, Replica, ReplicationError, Signer, SigningCertificate,
    Transport, log::LogError,
};
use tokio::task::JoinHandle;

use crate::{
    NodeError, Result,
    cluster::links::Links,
    config::{CommandKind, Config, Start},
    info::NodeInfo,
    keys::{
        keystore::{Identity, Keystore, KeystoreError, StoredLedgerSecrets},
        ledger_secrets::{LedgerSecretStore, ReceivedSecrets, StoredSecrets},
    },
};
use create::Genesis;
use directories::has_ledger;
use files::absolute;
use new_key::NewKey;
use plan::{ConstitutionCheck, Machine, Plan, PreparedStartup};
use recover::IntactServiceState;
use restart::GroupRestart;

/// A node that has started and committed its first transaction.
pub(crate) struct StartedNode {
    pub(crate) replica: Replica,
    pub(crate) identity: Arc<Identity>,
    pub(crate) node: NodeInfo,
    /// The node's subject alternative names.
    pub(crate) names: Vec<String>,
    /// The node certificate that is embedded in ledger signatures.
    pub(crate) signing_certificate: SigningCertificate,
    pub(crate) secrets: LedgerSecretStore,
    /// The lock on the state directory.
    pub(crate) lock: disk::Lock,
    /// For a successor, the previous service's last ledger secret, with which it must still read the private tables.
    pub(crate) inherited_secret: Option<crypto::AesKey>,
}

/// Starts the node according to the configured command. `now` is Unix time in seconds.
pub(crate) async fn start(
    machine: Machine,
    config: &Arc<Config>,
    check_constitution: ConstitutionCheck<'_>,
    build_digest: JoinHandle<String>,
    links: Links,
    now: i64,
) -> Result<StartedNode> {
    let plan = Plan::read(&machine, config, check_constitution, links, now)?;
    // A node that already belongs to a multi-node service rejoins it. With `command.type` set to `Join`, that check
    // happens later, because the node must first identify the configured service.
    let joins = matches!(config.command.kind, CommandKind::Join(_));
    if !joins && let Some(member) = rejoin::find(&plan, &machine, None) {
        return rejoin::start(plan, member, machine, build_digest).await;
    }
    match &config.command.kind {
        CommandKind::Recover(command) => recover::start(plan, command, machine, build_digest).await,
        CommandKind::Start(command) => create_or_restart(plan, command, machine, build_digest).await,
        CommandKind::Join(command) => join::start(plan, command, machine, build_digest).await,
    }
}

/// Creates the configured service, or restarts it if its ledger exists. On a restart, the evidence binds the stored
/// node key, because the ledger identifies the node by that key.
async fn create_or_restart(
    mut plan: Plan<'_>,
    command: &Start,
    machine: Machine,
    build_digest: JoinHandle<String>,
) -> Result<StartedNode> {
    let disk = machine.disk.clone();
    let is_new = !Keystore::exists(&*disk, &plan.config.state_directory)?;
    if is_new {
        plan.attest(None).await?;
        if command.strict
            && let attester @ Some(_) = plan.attester()
        {
            let key = NewKey::generate()?.with_origin(attester, plan.node_key()?.public(), None).await?;
            plan.founding_key = Some(key);
        }
    }
    let StoredKeys { keystore, identity, genesis, lock } = open_keystore(&plan, command, &disk, is_new)?;
    let ledger = open_ledger(&plan, machine, &keystore, &identity)?;
    if ledger.last() != TxId::default() {
        let intact = IntactServiceState { keystore, identity, ledger };
        return restart::start(plan, intact, command.cose_signatures.clone(), lock, build_digest).await;
    }
    if genesis.is_none() && plan.guest.is_some() {
        // The host can copy these keys from a running service. A service with the host's own members would then share
        // that service's sealing key and MAC key, so the host could move sealed files and Raft logs between the two.
        return Err(NodeError::KeysWithoutLedger {
            state: plan.config.state_directory.clone(),
            ledger: plan.config.ledger.directory.clone(),
            certificate: plan.config.command.service_certificate_file.clone(),
        });
    }
    let secrets = restart::secrets(&ledger.secrets(), 1)?;
    let build_digest = build_digest.await.unwrap_or_default();
    let prepared = create::prepare(&plan, command, identity, genesis, build_digest)?;
    files::write_outputs(plan.config, &prepared.identity)?;
    write(&plan, prepared, ReadLedger::Opened(Box::new(ledger)), secrets, keystore, lock).await
}

/// The keys loaded from, or newly created in, the state directory.
struct StoredKeys {
    keystore: Keystore,
    identity: Identity,
    /// The new service's genesis, if the keys were generated during this startup.
    genesis: Option<Genesis>,
    lock: disk::Lock,
}

/// Locks the state directory and reads its keys. If there are none, checks that a new service can be created, then
/// generates and stores keys for it.
fn open_keystore(plan: &Plan<'_>, command: &Start, disk: &Arc<dyn Disk>, is_new: bool) -> Result<StoredKeys> {
    let config = plan.config;
    let state = &plan.config.state_directory;
    existing::refuse_leftovers(&**disk, config)?;
    let new = if is_new { Some(create::new_service(plan, command)?) } else { None };
    directories::create_private(&**disk, state)?;
    let lock = disk.lock(&state.join("lock"))?;
    // Check again for a previous service's files, because another process may have held the directory lock until now.
    existing::refuse_leftovers(&**disk, config)?;
    let exists = Keystore::exists(&**disk, state)?;
    if let Some((identity, genesis)) = new.filter(|_| !exists) {
        let keystore = plan.new_keystore(disk)?;
        directories::create_parents(&**disk, &config.ledger.directory)?;
        directories::create_parents(&**disk, &config.snapshots.directory)?;
        keystore.store_identity(&identity)?;
        return Ok(StoredKeys { keystore, identity, genesis: Some(genesis), lock });
    }
    let keystore = plan.open_keystore(disk).map_err(|why| match why {
        KeystoreError::NoKey { .. } if plan.guest.is_some() => NodeError::ProtectedResume { state: state.clone() },
        why => why.into(),
    })?;
    Ok(StoredKeys { identity: keystore.identity()?, keystore, genesis: None, lock })
}

/// Opens the ledger with the stored ledger secrets.
fn open_ledger(plan: &Plan<'_>, machine: Machine, keystore: &Keystore, identity: &Identity) -> Result<OpenedLedger> {
    let StoredLedgerSecrets { secrets, next } = keystore.ledger_secrets()?;
    if secrets.latest().is_none() && has_ledger(&*machine.disk, &plan.config.ledger.directory)? {
        return Err(NodeError::NoSecret);
    }
    let options = plan.options(machine, identity.mac_key, identity.service_certificate.clone());
    let ledger = replication::open(options, &secrets, next.as_slice())
        .map_err(|why| explain_ledger_error(why, keystore, plan.config))?;
    let node = identity.node_key.public().id();
    // Check whether this node may resume on its own only if the ledger lists the node. Otherwise the keys belong to
    // another service, which is reported later with a more specific error.
    if ledger.state().get(tables::NODES_INFO, node.as_bytes()).is_some() {
        ledger.check_may_resume(&node).map_err(|_| NodeError::OneOfSeveral)?;
    }
    if let Some(snapshot) = ledger.snapshot() {
        tracing::info!(%snapshot, ledger = %ledger.last(), "loaded the ledger starting from a snapshot");
    }
    if let Some(cut) = ledger.torn_frame() {
        tracing::warn!(file = %cut.file.display(), offset = cut.offset, bytes = cut.bytes,
            "truncated an incomplete write at the end of the Raft log; no acknowledged transactions were lost");
    }
    Ok(ledger)
}

/// Converts an error in opening the ledger into one that identifies the file to restore or the command to examine the
/// ledger with.
fn explain_ledger_error(why: ReplicationError, keystore: &Keystore, config: &Config) -> NodeError {
    if let Some(mismatch) = keystore.mismatch(&why) {
        return mismatch.into();
    }
    match why {
        ReplicationError::RecoveryUnfinished { .. } => NodeError::UnfinishedRecovery,
        source @ (ReplicationError::Ledger { .. } | ReplicationError::Diverged { .. }) => {
            NodeError::Damaged { ledger: absolute(&config.ledger.directory), source: Box::new(source) }
        }
        ReplicationError::Log(LogError::Disk(why)) => why.into(),
        why @ (ReplicationError::Log(_) | ReplicationError::Checkpoint { .. } | ReplicationError::Missing { .. }) => {
            NodeError::LostLog(Box::new(why))
        }
        why => why.into(),
    }
}

/// A ledger that has been read and verified, but not yet modified.
enum ReadLedger {
    /// The ledger was opened with all of its secrets.
    Opened(Box<OpenedLedger>),
    /// Only the public tables were read, for a disaster recovery.
    Recovered(Box<RecoveredLedger>),
}

impl ReadLedger {
    async fn start(self, node: GroupNode, secrets: LedgerSecrets, signer: Signer) -> Result<Replica, ReplicationError> {
        match self {
            Self::Opened(ledger) => ledger.start_in_group(node, secrets, signer).await,
            Self::Recovered(ledger) => ledger.start_in_group(node, secrets, signer).await,
        }
    }
}

/// Stores the keys and then the ledger secrets, and commits the first transaction. Callers must write the configured
/// output files beforehand, because writing those files may fail.
async fn write(
    plan: &Plan<'_>,
    prepared: PreparedStartup,
    ledger: ReadLedger,
    secrets: LedgerSecrets,
    mut keystore: Keystore,
    lock: disk::Lock,
) -> Result<StartedNode> {
    let PreparedStartup { identity, is_stored, node, claims, transaction } = prepared;
    let signer = plan::signer(&identity, claims)?;
    plan.reseal_keystore(&mut keystore)?;
    if !is_stored {
        keystore.store_identity(&identity)?;
    }
    let stored = StoredSecrets::store(keystore, &node.encryption_key, &secrets)?;
    let transport = plan.links.open(&identity)?;
    let ready = ReadyNode { identity, node, signer, stored, ledger, secrets, lock };
    let started = ready.enter_group(plan, transport, Participation::Leads).await?;
    let replica = &started.replica;
    replica.submit(transaction(replica.view())?).await?;
    Ok(started)
}

/// A node whose keys are stored and whose ledger has been read. Every kind of startup reaches this state.
struct ReadyNode {
    identity: Identity,
    node: NodeInfo,
    signer: Signer,
    stored: Arc<StoredSecrets>,
    ledger: ReadLedger,
    /// The ledger secrets to use from now on.
    secrets: LedgerSecrets,
    lock: disk::Lock,
}

impl ReadyNode {
    /// Starts the replica as a member of its Raft group.
    async fn enter_group(
        self,
        plan: &Plan<'_>,
        transport: Arc<dyn Transport>,
        participation: Participation,
    ) -> Result<StartedNode> {
        let Self { node, stored, .. } = self;
        let identity = Arc::new(self.identity);
        let signing_certificate = self.signer.node_certificate.clone();
        let mut group = GroupNode::new(node.node_id.as_str(), transport, participation);
        group.secret_opener = Some(ReceivedSecrets::new(&node.node_id, &node.encryption_key, &stored));
        group.required_signer = identity.binding().map(|_| identity.service_certificate.clone());
        // With the `recovery` resume mode, returning nodes must not restart the service from their disks. The members
        // recover it instead.
        if participation != Participation::Returns || node.resume != ResumeMode::Recovery {
            group.restart_recorder = Some(GroupRestart::new(&identity, &node, &stored));
        }
        // Without a TEE, the host has the ledger secrets anyway.
        if plan.guest.is_some() {
            group.term_opener = Some(GroupRestart::new(&identity, &node, &stored));
        }
        plan.cache_certificate_chain();
        let replica = self.ledger.start(group, self.secrets, self.signer).await?;
        plan.links.attach(&replica);
        Ok(StartedNode {
            secrets: LedgerSecretStore::new(replica.clone(), stored),
            replica,
            identity,
            node,
            names: plan.names.clone(),
            signing_certificate,
            lock: self.lock,
            inherited_secret: None,
        })
    }
}

#[cfg(test)]
pub(crate) mod tests;
