//! Runs a recovering node's startup on a ledger copy, and stops before the first write.

use std::{path::Path, sync::Arc};

use crypto::Digest;
use disk::RealDisk;
use kv::{State, Tx};
use protocol::custody::Origin;
use replication::{Background, log::DEFAULT_SEGMENT_BYTES};

use super::{NewKeys, predecessor, prepare, read_ledger};
use crate::{
    NodeError, Result, clock,
    cluster::links::Links,
    config::{self, Config, Recover},
    startup::{
        new_key::NewKey,
        node_record,
        plan::{Machine, Plan},
    },
};

/// The directories that a recovering node would find at startup.
#[derive(Debug, Clone, Copy)]
pub struct RecoveryFiles<'a> {
    pub ledger: &'a Path,
    /// The snapshot directory, which need not exist.
    pub snapshots: &'a Path,
    /// The node's `snapshots.read_only_directory`, if any.
    pub read_only_snapshots: Option<&'a Path>,
    /// A stopped node's state directory, whose Raft log may continue the ledger.
    pub state: Option<&'a Path>,
}

/// The point from which a recovering node would continue the ledger.
#[derive(Debug)]
pub struct RecoveryDryRun {
    /// The public tables after the last transaction that the node would recover.
    pub state: State,
    /// The Merkle root of all transactions up to and including that transaction.
    pub root: Digest,
    /// The reason why the node would refuse to recover the service, although its ledger is valid.
    pub refusal: Option<NodeError>,
}

/// Reads `files` and prepares the first transaction as a recovering node with a default configuration does. Changes no
/// file and contacts no node, so it does not check whether the service is still running.
///
/// # Errors
/// Fails with the node's own error if the node could not read the ledger.
pub fn dry_run_recovery(files: RecoveryFiles<'_>) -> Result<RecoveryDryRun> {
    let mut config = Config::parse(&config::example("127.0.0.1:8080", &["iPAddress:127.0.0.1"]).to_string())?;
    files.ledger.clone_into(&mut config.ledger.directory);
    files.snapshots.clone_into(&mut config.snapshots.directory);
    config.snapshots.read_only_directory = files.read_only_snapshots.map(Path::to_owned);
    // A new machine has no state directory yet, which any path that does not exist represents.
    config.state_directory = files.state.map_or_else(|| files.ledger.join("no-state"), Path::to_owned);
    let config = Arc::new(config);
    let plan = Plan {
        config: &config,
        // A recovery keeps the constitution that is in the ledger, so it never calls this check.
        check_constitution: &|_| Ok(()),
        guest: None,
        attested: None,
        founding_key: None,
        links: Links::default(),
        names: node_record::names(&config),
        now: clock::now(),
    };
    let machine = Machine {
        disk: Arc::new(RealDisk),
        segment_bytes: DEFAULT_SEGMENT_BYTES,
        background: Background::Inline,
        guest: None,
    };
    let command = Recover::default();
    let mut new_keys = NewKeys::new(NewKey::generate()?, plan.node_key()?)?;
    let ledger = read_ledger(&plan, machine, &new_keys)?;
    let committed = ledger.committed();
    // A bound key is recovered in a TEE, which this machine need not have, so assume the previous key's program.
    let previous = governance::binding::origin(&mut Tx::new(committed.state.clone()))?;
    if let Some(mut assumed) = previous.filter(|previous| previous.origin.binding.is_some()) {
        let unbound = new_keys.service.describe(new_keys.node.public(), Some(predecessor(&committed.state)?));
        assumed.origin = Origin { binding: assumed.origin.binding, ..unbound };
        new_keys.service.origin = Some(assumed);
    }
    let refusal = prepare(&plan, &command, &ledger, new_keys, String::new()).err();
    Ok(RecoveryDryRun { state: committed.state, root: committed.root, refusal })
}
