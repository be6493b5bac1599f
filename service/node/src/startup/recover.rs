//! Recovers a service from its ledger under a new identity. The members then open the service with their recovery
//! shares.
//!
//! Before anything is changed, the public tables are read, which needs no secret, and verified against the previous
//! service's signatures. The first write replaces the sealing key, which makes the previous service's stored keys
//! unreadable. If the process is killed after that point, the next start finds keys that do not belong to the service
//! in the ledger, and recovers again.
//!
//! Recovering a service that is still running would create a second, competing service. Recovery is therefore refused
//! if any other node of the service responds, or if the configured recovery has already been completed.

pub(crate) mod dry_run;
mod stored_keys;

use std::{path::Path, sync::Arc};

use crypto::{
    AesKey, Certificate, PublicKey, SigningKey,
    issue::{self, Validity},
};
use disk::{Disk, RealDisk};
use governance::{
    APPLICATION, RESUME_MODE,
    genesis::GenesisNode,
    recovery::{self, BeginInput, RECOVERIES},
};
use kv::{State, Tx, TxId};
use ledger::{
    chunk::{CHUNK_HEADER_LEN, ChunkName},
    entry,
    secrets::LedgerSecrets,
    tables,
};
use protocol::JsonFields;
use replication::{Background, Options, PendingTransaction, RecoveredLedger, ReplicationError};
use serde_json::Value;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};
use tokio::task::JoinHandle;

use super::{
    ReadLedger, StartedNode, create,
    directories::{self, has_ledger},
    files::{self, absolute},
    join,
    new_key::{NewKey, Predecessor},
    node_record,
    plan::{Machine, Plan, PreparedStartup},
    recorded_service::{self, service_certificate},
    restart, write,
};
use crate::{
    JoinDetails, NodeError, Result,
    cluster::directory,
    config::{CommandKind, Config, Recover},
    keys::{
        certificates,
        keystore::{Identity, Keystore, KeystoreError},
    },
};
pub(crate) use stored_keys::IntactServiceState;
use stored_keys::StoredKeys;

/// Recovers the service in the ledger directory, or restarts it if its keys are intact.
pub(crate) async fn start(
    mut plan: Plan<'_>,
    command: &Recover,
    machine: Machine,
    build_digest: JoinHandle<String>,
) -> Result<StartedNode> {
    let config = plan.config;
    let disk = machine.disk.clone();
    let ledger = &config.ledger.directory;
    let state = &config.state_directory;
    if config.new_service {
        return Err(NodeError::NewOrRecovered);
    }
    if !has_ledger(&*disk, ledger)? {
        return Err(NodeError::NoLedger { ledger: ledger.clone() });
    }
    let held = if disk.exists(state)? { Some(disk.lock(&state.join("lock"))?) } else { None };
    let lock = || held.map_or_else(|| disk.lock(&state.join("lock")), Ok);
    let keys = match StoredKeys::read(&plan, &machine)? {
        StoredKeys::Intact(intact) => {
            tracing::info!("restarting the service from its stored keys; `command.type` Recover has no effect");
            let claims = node_record::claims(intact.ledger.state());
            return restart::start(plan, *intact, claims, lock()?, build_digest).await;
        }
        keys => keys,
    };
    plan.attest(None).await?;
    let earlier = previous_identity(command)?;
    let mut new_keys = NewKeys::new(NewKey::generate()?, plan.node_key()?)?;
    let ledger = read_ledger(&plan, machine, &new_keys)?;
    let before = ledger.committed();
    let has_files = Keystore::exists(&*disk, state)?;
    check_not_already_recovered(config, earlier.as_ref(), &before.state, has_files)?;
    check_no_node_is_running(config, &before.state).await?;
    keys.check_abandoned(&before.state, command, state)?;
    if governance::binding::is_bound(&mut Tx::new(before.state.clone()))? {
        let previous = Some(predecessor(&before.state)?);
        new_keys.service = new_keys.service.with_origin(plan.attester(), new_keys.node.public(), previous).await?;
    }

    let build_digest = build_digest.await.unwrap_or_default();
    let prepared = prepare(&plan, command, &ledger, new_keys, build_digest)?;
    let secrets = LedgerSecrets::from_keys([(ledger.last().seqno + 1, AesKey::generate()?)])?;
    report_found(&ledger, &before.state, &prepared.identity)?;
    files::write_outputs(config, &prepared.identity)?;
    directories::create_private(&*disk, state)?;
    let lock = lock()?;
    let keystore = plan.new_keystore(&disk)?;
    let started = write(&plan, prepared, ReadLedger::Recovered(Box::new(ledger)), secrets, keystore, lock).await?;
    report_next_steps();
    Ok(started)
}

/// Reads the previous service certificate, if one is configured.
pub(super) fn previous_identity(command: &Recover) -> Result<Option<Certificate>> {
    const SETTING: &str = "command.recover.previous_service_identity_file";
    let Some(file) = &command.previous_service_identity_file else {
        return Ok(None);
    };
    let read = Certificate::from_pem(&files::text(SETTING, file)?);
    read.map(Some).map_err(|why| files::file_error(SETTING, file, why))
}

fn validity(plan: &Plan<'_>, command: &Recover) -> Validity {
    Validity { from: certificates::valid_from(plan.now), days: command.initial_service_certificate_validity_days }
}

/// The keys of the recovered service and its first node.
pub(super) struct NewKeys {
    mac_key: [u8; 32],
    service: NewKey,
    node: SigningKey,
}

impl NewKeys {
    pub(super) fn new(service: NewKey, node: SigningKey) -> Result<Self> {
        Ok(Self { mac_key: crypto::random_bytes()?, service, node })
    }
}

/// Describes a ledger whose last signature has been verified.
fn predecessor(state: &State) -> Result<Predecessor> {
    let mut tx = Tx::new(state.clone());
    Ok(Predecessor {
        key: service_certificate(state)?.public_key()?.id(),
        root: Some(recovery::last_signed_root(&mut tx)?),
        binding: governance::binding::origin(&mut tx)?.and_then(|attested| attested.origin.binding),
    })
}

/// Reads and verifies the ledger, the Raft log and the snapshot names. Changes nothing.
pub(super) fn read_ledger(plan: &Plan<'_>, machine: Machine, keys: &NewKeys) -> Result<RecoveredLedger> {
    let disk = machine.disk.clone();
    // Read the ledger with a provisional service certificate, because the subject name for the real certificate is
    // known only once the ledger has been read.
    let provisional =
        issue::service_certificate(keys.service.key(), "CN=CCF Service", validity(plan, &Recover::default()))?;
    let ledger = match replication::recover(plan.options(machine, keys.mac_key, provisional), None) {
        // A valid CCF ledger can fail the checks that are specific to cgs, and must not be reported as damaged (D60).
        Err(_) if is_from_ccf(&*disk, &plan.config.ledger.directory) => return Err(NodeError::NoResumeMode),
        read => read?,
    };
    recorded_service::mode(&ledger.committed().state)?;
    Ok(ledger)
}

/// Returns whether the ledger's first transaction is readable and writes none of the tables that cgs adds to CCF's.
fn is_from_ccf(disk: &dyn Disk, directory: &Path) -> bool {
    let has_cgs_tables = || {
        let names = disk.list(directory).ok()?;
        let is_first = |name: &&String| name.parse::<ChunkName>().is_ok_and(|name| name.start == 1 && !name.ignored);
        let chunk = disk.read(&directory.join(names.iter().find(is_first)?)).ok()?;
        let (_, entries) = chunk.split_first_chunk::<{ CHUNK_HEADER_LEN as usize }>()?;
        let first = entry::decode(entry::split_first(entries).ok()?.0).ok()?;
        let has_table = |table| first.public.map(table).is_some();
        has_table(tables::SERVICE_INFO).then(|| has_table(RESUME_MODE) || has_table(APPLICATION))
    };
    has_cgs_tables() == Some(false)
}

/// Prepares the recovered service's identity and first transaction. Changes nothing.
pub(super) fn prepare(
    plan: &Plan<'_>,
    command: &Recover,
    ledger: &RecoveredLedger,
    NewKeys { mac_key, service, node }: NewKeys,
    build_digest: String,
) -> Result<PreparedStartup> {
    let config = plan.config;
    let state = &ledger.committed().state;
    let certificate =
        issue::successor_certificate(service.key(), &service_certificate(state)?, validity(plan, command))?;
    let baseline = service.baseline.clone();
    let identity = create::certify_node(config, (service, certificate), node, &plan.names, plan.now)?;
    let identity = Identity { mac_key, ..identity };
    let first = TxId::new(ledger.last_view() + 2, state.tx_id().seqno + 1);
    let node = plan.describe(&identity, recorded_service::mode(state)?, build_digest, state.tx_id());
    let info = node_record::node(config, &identity, &node, &plan.names)?;
    node_record::check_data(config, &info)?;
    let input = BeginInput {
        node: GenesisNode {
            id: node.node_id.clone(),
            info,
            endorsed_certificate: identity.node_certificate.to_pem(),
            join_policy: plan.join_policy(&identity),
            baseline,
        },
        service_certificate: identity.service_certificate.to_pem(),
        service_data: create::service_data(config)?,
        tx_id: first,
        origin: identity.origin.clone(),
    };
    // Do a dry run, so that a service that cannot be recovered is rejected before anything is written.
    recovery::begin(&mut Tx::new(state.clone()), &input)?;
    let claims = node_record::claims(state);
    let state = state.clone();
    let transaction = move |view| {
        let mut tx = Tx::new(state);
        recovery::begin(&mut tx, &BeginInput { tx_id: TxId::new(view, first.seqno), ..input })?;
        Ok(PendingTransaction::new(tx, [0; 32]))
    };
    Ok(PreparedStartup { identity, is_stored: false, node, claims, transaction: Box::new(transaction) })
}

/// Logs the last transaction that was recovered, and anything that was discarded. `state` holds the public tables.
fn report_found(ledger: &RecoveredLedger, state: &State, identity: &Identity) -> Result {
    let signed = node_record::last_signature(state).and_then(|signature| signature.issued_at());
    let signed = signed.and_then(|at| OffsetDateTime::from_unix_timestamp(at).ok()?.format(&Rfc3339).ok());
    tracing::info!(
        last = %state.tx_id(),
        signed = signed.unwrap_or_default(),
        earlier_service = service_certificate(state)?.id(),
        new_service = identity.service_certificate.id(),
        "recovered the service up to its last signed transaction, with a new service certificate"
    );
    if let Some(discarded) = ledger.discarded() {
        tracing::warn!(
            bytes = discarded.bytes,
            files = discarded.files.join(", "),
            last = discarded.last.map(|last| last.to_string()).unwrap_or_default(),
            "discarded the unsigned end of the ledger after that transaction"
        );
    }
    Ok(())
}

/// Logs the steps that the members must take next.
fn report_next_steps() {
    tracing::info!(
        "the application remains closed until the members reopen the service. They must vote for \
         transition_service_to_open with both certificates, and then submit their recovery shares (see \"Back up and \
         recover\" in the manual)"
    );
}

// Checks that a recovery is allowed. If the service is still running, a recovery is unnecessary and would create a
// second, competing service.

/// Replaces a startup error about lost keys or a lost Raft log with better advice if the service has other nodes. In
/// that case, neither a backup nor a recovery is needed.
pub(crate) async fn suggest_rejoin_on_loss(why: NodeError, config: &Config) -> NodeError {
    if !is_state_loss(&why) {
        return why;
    }
    let Some(state) = public_state(config) else {
        return why;
    };
    match RunningServiceNode::find(config, &state).await {
        Ok(Some(RunningServiceNode { address, join })) => NodeError::Replaceable { address, join, why: Box::new(why) },
        _ if has_several_nodes(&state) => NodeError::NoOther { why: Box::new(why) },
        _ => why,
    }
}

/// Reads the ledger's public tables, which needs no keys. Returns `None` if the ledger cannot be read.
pub(super) fn public_state(config: &Config) -> Option<State> {
    let ledger = replication::recover(options(config), None).ok()?;
    Some(ledger.committed().state.clone())
}

/// Checks that the configuration does not request a recovery that has already been completed, as it would on every
/// reboot after a recovery.
///
/// `earlier` is the configured certificate of the service to recover, and `state` holds the ledger's public tables.
/// `has_keys` indicates whether this machine has key files from a previous start.
///
/// # Errors
/// Returns [`NodeError::Recovered`] if the recovery has already been completed. Also fails if the ledger belongs to a
/// service other than `earlier`.
fn check_not_already_recovered(
    config: &Config,
    earlier: Option<&Certificate>,
    state: &State,
    has_keys: bool,
) -> Result {
    let present = service_certificate(state)?;
    let recovered = recovered_keys(state)?;
    let folder = config.file.as_deref().map_or(Path::new("."), disk::parent);
    let repeated = || NodeError::Recovered { service: present.id(), folder: folder.to_owned() };
    match earlier {
        Some(earlier) if earlier.spki_der() == present.spki_der() => Ok(()),
        Some(earlier) if recovered.contains(&earlier.public_key()?) => Err(repeated()),
        Some(earlier) => {
            let expected = earlier.id();
            let found = present.id();
            Err(ReplicationError::OtherService { expected, found }.into())
        }
        // A single-node service may keep `command.type` set to `Recover`, because recovering it again on each start
        // without usable keys harms no other node. For a service with several nodes, a repeated recovery is refused.
        None if has_keys && !recovered.is_empty() && has_several_nodes(state) => Err(repeated()),
        None => Ok(()),
    }
}

/// Returns the service's public keys from before each of its recoveries.
fn recovered_keys(state: &State) -> Result<Vec<PublicKey>> {
    let key = |record: &[u8]| {
        let record: Value = serde_json::from_slice(record).ok()?;
        let certificate = Certificate::from_pem(record.text("previousServiceIdentity")?).ok()?;
        certificate.public_key().ok()
    };
    let invalid = || governance::GovernanceError::Stored {
        table: RECOVERIES,
        why: "previousServiceIdentity is not a certificate".into(),
    };
    state.iter(RECOVERIES).map(|(_, record)| key(&record.value).ok_or_else(|| invalid().into())).collect()
}

pub(super) fn has_several_nodes(state: &State) -> bool {
    directory::trusted(state).nth(1).is_some()
}

/// Checks that no other node listed in the ledger is still responding with a certificate from the service.
///
/// # Errors
/// Returns [`NodeError::ServiceLives`] if such a node responds.
async fn check_no_node_is_running(config: &Config, state: &State) -> Result {
    match RunningServiceNode::find(config, state).await? {
        None => Ok(()),
        Some(RunningServiceNode { address, join }) => Err(NodeError::ServiceLives { address, join }),
    }
}

struct RunningServiceNode {
    address: String,
    join: JoinDetails,
}

impl RunningServiceNode {
    /// Contacts the other nodes listed in the ledger's public tables, and returns one that responds.
    async fn find(config: &Config, state: &State) -> Result<Option<Self>> {
        let Some(address) = join::find_running_node(config, &service_certificate(state)?, state).await? else {
            return Ok(None);
        };
        let written = &config.command.service_certificate_file;
        let certificate = match &config.command.kind {
            CommandKind::Recover(Recover { previous_service_identity_file: Some(named), .. }) => named,
            _ => written,
        };
        let join = JoinDetails {
            own_address: config.network.rpc_interfaces.first().map(|own| own.address.published.clone()),
            service_certificate: absolute(certificate),
        };
        Ok(Some(Self { address, join }))
    }
}

/// Returns the options for reading the ledger and Raft log without their keys.
pub(crate) fn options(config: &Config) -> Options {
    Options {
        disk: Arc::new(RealDisk),
        ledger_directory: config.ledger.directory.clone(),
        state_directory: config.state_directory.clone(),
        mac_key: [0; 32],
        chunk_size: config.ledger.chunk_size.bytes,
        segment_bytes: replication::log::DEFAULT_SEGMENT_BYTES,
        background: Background::Inline,
        snapshots: None,
    }
}

/// Returns whether an error means that this node's keys or other state directory files are lost or do not match the
/// ledger.
fn is_state_loss(why: &NodeError) -> bool {
    use KeystoreError::{NoKey, OtherDay, OtherGuest, Sealed};
    matches!(
        why,
        NodeError::NoState { .. }
            | NodeError::NoIdentity { .. }
            | NodeError::NoSecret
            | NodeError::OtherKeys { .. }
            | NodeError::ProtectedResume { .. }
            | NodeError::LostLog(_)
            | NodeError::OneOfSeveral
            | NodeError::JoinOver { .. }
            | NodeError::Keystore(NoKey { .. } | OtherDay { .. } | OtherGuest { .. } | Sealed { .. })
    )
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, SigningKey,
        issue::{self, Validity},
    };
    use kv::{TxId, UNIT_KEY, WriteSet};
    use serde_json::json;

    use super::*;

    fn certificate() -> Certificate {
        let key = SigningKey::generate(Curve::P384).unwrap();
        issue::service_certificate(&key, "CN=CCF Service", Validity { from: 1_750_000_000, days: 1 }).unwrap()
    }

    /// Returns the public tables of a service that has been recovered once.
    fn recovered(before: &Certificate, after: &Certificate, nodes: usize) -> State {
        let mut writes = WriteSet::default();
        let info = json!({ "cert": after.to_pem(), "recovery_count": 1, "status": "Open" });
        writes.put(tables::SERVICE_INFO, UNIT_KEY.to_vec(), info.to_string());
        writes.put(RECOVERIES, "1", json!({ "previousServiceIdentity": before.to_pem() }).to_string());
        for node in 0..nodes {
            writes.put(tables::NODES_INFO, node.to_string(), r#"{"status":"Trusted"}"#);
        }
        let mut state = State::default();
        state.apply(TxId::new(4, 40), &writes);
        state
    }

    fn checked(earlier: Option<&Certificate>, state: &State, has_keys: bool) -> Result<(), String> {
        let config = crate::config::example("127.0.0.1:8080", &["iPAddress:127.0.0.1"]);
        let config =
            Config { file: Some("my service/node.json".into()), ..Config::parse(&config.to_string()).unwrap() };
        check_not_already_recovered(&config, earlier, state, has_keys).map_err(|why| why.to_string())
    }

    #[test]
    fn completed_recovery_is_repeated_only_on_request() {
        let before = certificate();
        let after = certificate();
        let state = recovered(&before, &after, 1);
        let why = checked(Some(&before), &state, true).unwrap_err();
        assert!(why.contains("prepare another recovery") && why.contains(&after.id()), "{why}");
        assert_eq!(checked(Some(&after), &state, true), Ok(()));
        let other = checked(Some(&certificate()), &state, true).unwrap_err();
        assert!(other.contains("belongs to the service with key"), "{other}");
    }

    #[test]
    fn recovery_without_previous_identity_is_not_repeated_in_cluster() {
        let before = certificate();
        let after = certificate();
        assert_eq!(checked(None, &recovered(&before, &after, 1), true), Ok(()));
        let several = recovered(&before, &after, 3);
        assert!(checked(None, &several, true).unwrap_err().contains("is not repeated on restart"));
        assert_eq!(checked(None, &several, false), Ok(()), "a new machine");
    }

    #[test]
    fn d78_unreadable_recovery_record_is_not_skipped() {
        let mut writes = kv::WriteSet::default();
        writes.put(RECOVERIES, "1", "{}");
        let mut state = State::default();
        state.apply(TxId::new(2, 1), &writes);
        assert!(recovered_keys(&state).is_err());
    }
}
