//! Disaster recovery of a service from its ledger, under a new service identity.
//!
//! [`begin()`] writes the recovered service's first transaction. Members then vote for `transition_service_to_open` and
//! submit their recovery shares ([`submit_share`]). The shares yield the ledger secret that the node needs to read the
//! private tables, and [`complete()`] opens the service. [`status()`] describes all recoveries.

mod acknowledgements;
mod endorsement;
mod new_key;
mod rehearsal;
mod rollback;
mod submit;

pub use crate::recovery_shares::{SHARE_DIGESTS, SHARE_PROOFS};
use crypto::{Certificate, SigningKey, hmac_sha256};
use handler::{ApiError, Output};
use kv::{Tx, TxId, UNIT_KEY};
use ledger::{
    secrets::{HistoricalSecret, LedgerSecrets, PreviousSecret, Secret},
    shares::RecoveryShares,
    tables,
};
use protocol::{
    JsonFields, absence,
    api::{RecoveryRole, ServiceStatus},
    codes, continuity,
    custody::{AttestedOrigin, origin_of},
    tables::HANDOVER,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    GovernanceError, Result, binding, custody,
    genesis::GenesisNode,
    key_approvals, member_keys, members, recovery_shares, resume,
    secret_chain::{HISTORICAL, last_rekey},
    service::{self, ServiceInfo},
    stored::{self, NODES, PREVIOUS_IDENTITY, SERVICE, Table, json_response},
};
pub(crate) use new_key::approve_key;
pub use new_key::skip_vote;
pub use protocol::tables::{RECOVERIES, RECOVERY_CONFIRMATIONS as CONFIRMATIONS, UNCONFIRMED_RECOVERY as UNCONFIRMED};
pub use rehearsal::{
    REHEARSALS, RecoveryDrillResponse, Rehearsal, enough_rehearsed_since, is_known_rehearsal, rehearse,
    shares_rehearsed_since, valid_rehearsal,
};
pub(crate) use rollback::record_statement;
pub use submit::{ShareSubmission, submit_share};
pub(crate) use submit::{is_same_certificate, store_opening_request as keep_request};

pub(crate) use acknowledgements::{confirm, note_ballot};

/// Table of the signed requests with which members opened a recovered service, retained as proof for clients. It maps
/// `<proposalId>.<memberId>.<proposal|ballot>` to a JSON record that contains the COSE_Sign1 message.
pub const REQUESTS: &str = "public:cgs.recovery_requests";

/// A member's recovery share, encrypted with the member's encryption key.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct EncryptedShare {
    /// The encrypted share in padded base64.
    #[schemars(extend("format" = "byte"))]
    encrypted_share: String,
    #[schemars(extend("pattern" = "^[0-9a-f]*$"))]
    member_id: String,
}

/// Handles `GET /gov/recovery/encrypted-shares/{memberId}`, which returns the member's current recovery share,
/// encrypted with the member's key.
///
/// # Errors
/// - 400 `InvalidResourceName`.
/// - 404 `ResourceNotFound` if the member has no share.
/// - 500 if the service has not been opened yet, as in CCF.
pub fn encrypted_share(tx: &mut Tx, member_id: &str) -> Result<Output<EncryptedShare>, ApiError> {
    stored::check("member", member_id)?;
    let Some(stored) = tx.get(tables::RECOVERY_SHARES, &UNIT_KEY) else {
        return Err(ApiError::internal("Failed to retrieve current recovery shares info"));
    };
    let record = RecoveryShares::from_json(&stored).map_err(ApiError::internal)?;
    let member_id = &member_keys::resolve_member_id(tx, member_id);
    let Some(share) = record.encrypted_shares.get(member_id) else {
        let message = format!("Recovery share not found for member m[{member_id}].");
        return Err(ApiError::not_found(codes::RESOURCE_NOT_FOUND, message));
    };
    Ok(json_response(&EncryptedShare { encrypted_share: share.clone(), member_id: member_id.clone() }))
}

/// Inputs for the first transaction of a recovered service.
#[derive(Debug, Clone)]
pub struct BeginInput {
    pub node: GenesisNode,
    /// The new service certificate, in PEM.
    pub service_certificate: String,
    /// Arbitrary data that the operator attaches to the service. `None` keeps the previous data.
    pub service_data: Option<Value>,
    /// The ID of the recovery's first transaction.
    pub tx_id: TxId,
    /// The origin of the new key. A successor has one, and so has the recovery of a bound key.
    pub origin: Option<AttestedOrigin>,
}

/// Writes the first transaction of a recovered service. The base state of `tx` must be the public tables as of the
/// previous service's last signature.
///
/// As in CCF, the previous nodes and their certificates are removed, so none of them can rejoin. The new node's claims
/// are added to the join policy wherever the policy has no rule for them. If the key has an origin, that waits for the
/// members' approval. A successor needs neither a vote nor shares, so it continues with [`skip_vote`] and [`complete()`].
///
/// # Errors
/// Returns [`GovernanceError::Recovery`] if the service cannot be recovered from this state, or
/// [`GovernanceError::Stored`] for an invalid record.
pub fn begin(tx: &mut Tx, input: &BeginInput) -> Result {
    let earlier = service::record(tx)?;
    check(tx, &earlier, input)?;
    let root = last_signed_root(tx)?;
    new_key::check(tx, input, &root)?;
    let is_handover = input.origin.as_ref().is_some_and(|attested| attested.origin.is_handover());
    let recovery = earlier.recovery_count + 1;
    let mut record = json!({
        "createTransactionId": input.tx_id.to_string(),
        "firstTransactionId": earlier.current_service_create_txid,
        "lastTransactionId": tx.base().tx_id().to_string(),
        "previousServiceIdentity": earlier.cert,
        "serviceIdentity": input.service_certificate,
    });
    if let Some(record) = record.as_object_mut() {
        protocol::add_some(record, "handover", is_handover.then_some(true));
        protocol::add_some(record, absence::CARRIED_FIELD, absences(tx)?);
    }
    Table::sorted(RECOVERIES).put(tx, &recovery.to_string(), &record);
    PREVIOUS_IDENTITY.put_single(tx, &earlier.cert);
    Table::sorted(tables::PREVIOUS_SERVICE_LAST_SIGNED_ROOT).put_single(tx, &root);
    let info = ServiceInfo {
        cert: input.service_certificate.clone(),
        current_service_create_txid: Some(input.tx_id.to_string()),
        previous_service_identity_version: service::record_seqno(tx),
        recovery_count: recovery,
        service_data: input.service_data.clone().unwrap_or(earlier.service_data),
        status: ServiceStatus::Recovering,
    };
    SERVICE.put_single(tx, &info);
    replace_nodes(tx, &input.node);
    resume::clear(tx);
    tx.remove_existing(HANDOVER, &UNIT_KEY);
    custody::record_recovery(tx, &input.service_certificate)?;
    if let Some(origin) = &input.origin {
        return new_key::record(tx, input, origin);
    }
    for (table, key, value) in &input.node.join_policy {
        extend_join_policy(tx, table, key, value);
    }
    Ok(())
}

/// Returns the absences that the recovery's record must carry, because the recovery replaces the records that show them.
fn absences(tx: &mut Tx) -> Result<Option<Value>> {
    if !continuity::has_level(tx) {
        return Ok(None);
    }
    let absent = absence::first_missed(tx).map_err(|why| GovernanceError::stored(UNCONFIRMED, why))?;
    Ok((!absent.is_empty()).then(|| json!(absent)))
}

/// Checks that the recovered service has a new identity and that the members will be able to open it.
fn check(tx: &mut Tx, earlier: &ServiceInfo, input: &BeginInput) -> Result {
    check_shares(tx, earlier)?;
    let refuse = |why: String| Err(GovernanceError::Recovery(why));
    let key = |pem: &str| Certificate::from_pem(pem).and_then(|certificate| certificate.public_key());
    match (key(&input.service_certificate), key(&earlier.cert)) {
        (Ok(new), Ok(earlier)) if new != earlier => Ok(()),
        (Ok(_), Ok(_)) => {
            refuse("the recovered service needs a new key and cannot reuse the previous service key".into())
        }
        (Err(why), _) | (_, Err(why)) => refuse(format!("service certificate: {why}")),
    }
}

/// Checks that the previous service was open, so that members hold recovery shares for its secrets.
fn check_shares(tx: &mut Tx, earlier: &ServiceInfo) -> Result {
    let refuse = |why: String| Err(GovernanceError::Recovery(why));
    if earlier.status == ServiceStatus::Opening || !tx.has(tables::RECOVERY_SHARES, &UNIT_KEY) {
        return refuse("it was never opened, so no recovery shares were issued. Create a new service instead".into());
    }
    if earlier.status != ServiceStatus::Open {
        let created = earlier.current_service_create_txid.as_deref().unwrap_or_default();
        return refuse(format!(
            "the ledger ends with an unfinished recovery that began at transaction {created}. Recover from a copy of \
             the ledger that ends before that transaction"
        ));
    }
    Ok(())
}

/// Returns the Merkle root from the previous service's last signature, which must be the final transaction in its
/// ledger.
///
/// # Errors
/// [`GovernanceError::Recovery`] or [`GovernanceError::Stored`]
pub fn last_signed_root(tx: &mut Tx) -> Result<String> {
    let last = tx.base().tx_id();
    let signature: Option<Value> = Table::new(tables::SIGNATURES).single(tx)?;
    let is_last = tx.written(tables::SIGNATURES, &UNIT_KEY).is_some_and(|written| written.seqno == last.seqno);
    let root = signature.filter(|_| is_last).and_then(|signature| signature.text("root").map(str::to_owned));
    root.ok_or_else(|| GovernanceError::Recovery(format!("the last transaction in the ledger, {last}, is not signed")))
}

fn replace_nodes(tx: &mut Tx, node: &GenesisNode) {
    tx.clear(tables::NODES_INFO);
    tx.clear(tables::NODES_ENDORSED_CERTIFICATES);
    Table::sorted(NODES.name).put(tx, &node.id, &node.info);
    tx.put(tables::NODES_ENDORSED_CERTIFICATES, node.id.clone(), node.endorsed_certificate.clone());
}

/// Adds a recovering node's claim to the join policy. An existing entry is kept, so that the policy that the members voted
/// for is not weakened.
fn extend_join_policy(tx: &mut Tx, table: &str, key: &[u8], value: &[u8]) {
    if !tx.has(table, key) {
        tx.put(table, key.to_vec(), value.to_vec());
    }
}

/// Label used to derive the IV for encrypting the previous ledger secret.
const IV_LABEL: &[u8] = b"earlier ledger secret of a recovery";

/// Inputs for the transaction that opens a recovered service.
pub struct CompleteInput<'a> {
    /// All ledger secrets. The latest secret belongs to this recovery and has been in use since the recovery's first
    /// transaction.
    pub secrets: &'a LedgerSecrets,
    /// The new service key, which endorses the previous service identity.
    pub service_key: &'a SigningKey,
    /// Random seed for the recovery shares issued in this transaction. It must never be reused in another transaction.
    pub share_seed: &'a [u8; 32],
    /// Time of the identity endorsement, in Unix seconds.
    pub now: i64,
}

/// Opens a recovered service once its private tables have been read. The caller must close the ledger chunk and write a
/// snapshot with this transaction.
///
/// # Errors
/// - [`GovernanceError::Status`] unless the service is waiting for recovery shares.
/// - [`GovernanceError::Recovery`] if the secrets do not belong to this recovery.
/// - [`GovernanceError::Shares`] or [`GovernanceError::Stored`].
pub fn complete(tx: &mut Tx, input: &CompleteInput<'_>) -> Result {
    let info = service::record(tx)?;
    if info.status != ServiceStatus::WaitingForRecoveryShares {
        return Err(GovernanceError::Status {
            status: format!("{:?}", info.status),
            why: "a recovery can only be completed while the service is waiting for recovery shares",
        });
    }
    let created = creation_tx_id(&info)?;
    let (earlier, latest) = last_two(input.secrets, created)?;
    for member in submit::members(tx) {
        acknowledgements::record_participation(tx, &member);
    }
    submit::clear(tx);
    let iv = hmac_sha256(input.share_seed, IV_LABEL).first_chunk().copied().unwrap_or_default();
    let sealed = PreviousSecret::seal((earlier.version(), earlier.key()), latest.key(), iv, last_rekey(tx))?;
    let chain = HistoricalSecret { next_version: Some(latest.version()), previous_ledger_secret: Some(sealed) };
    tx.put(HISTORICAL, UNIT_KEY.to_vec(), chain.to_json()?);
    recovery_shares::issue_for(tx, latest.key(), input.share_seed)?;
    custody::note_completed_recovery(tx)?;
    let endorsement = endorsement::endorse_previous_identity(tx, created, input)?;
    tx.put(tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT, UNIT_KEY.to_vec(), endorsement);
    let opened = ServiceInfo {
        status: ServiceStatus::Open,
        previous_service_identity_version: service::record_seqno(tx),
        ..info
    };
    SERVICE.put_single(tx, &opened);
    Ok(())
}

/// Returns the transaction that created the service or began its latest recovery.
pub fn creation_tx_id(info: &ServiceInfo) -> Result<TxId> {
    let created = info.current_service_create_txid.as_deref().and_then(|id| id.parse().ok());
    created.ok_or_else(|| SERVICE.invalid("current_service_create_txid is not VIEW.SEQNO"))
}

/// Returns the ledger secret from just before the recovery and the secret introduced by the recovery.
fn last_two(secrets: &LedgerSecrets, created: TxId) -> Result<(&Secret, &Secret)> {
    let before = created.seqno.checked_sub(1).and_then(|seqno| secrets.for_seqno(seqno));
    let latest = secrets.latest().filter(|latest| latest.version() == created.seqno);
    before.zip(latest).ok_or_else(|| {
        let why = format!("the ledger secrets from before and after transaction {created} are both required");
        GovernanceError::Recovery(why)
    })
}

/// Executes `transition_service_to_open` for a recovered service, which then starts to accept recovery shares. The
/// previous and next identities must both match this recovery.
pub(crate) fn accept_shares(tx: &mut Tx, info: ServiceInfo, previous: Option<&str>, next: &str) -> Result {
    let earlier = PREVIOUS_IDENTITY.single(tx)?;
    let (Some(earlier), Some(previous)) = (earlier, previous) else {
        return Err(GovernanceError::BothIdentities);
    };
    if !is_same_certificate(&earlier, previous) {
        return Err(GovernanceError::EarlierIdentity { earlier, proposed: previous.into() });
    }
    if !is_same_certificate(next, &info.cert) {
        return Err(GovernanceError::NextIdentity { next: next.into(), current: info.cert });
    }
    submit::clear(tx);
    rollback::keep_unconfirmed(tx, info.recovery_count);
    let waiting = ServiceInfo {
        status: ServiceStatus::WaitingForRecoveryShares,
        previous_service_identity_version: service::record_seqno(tx),
        ..info
    };
    SERVICE.put_single(tx, &waiting);
    tx.put(tables::LAST_RECOVERY_TYPE, UNIT_KEY.to_vec(), r#""RECOVERY_SHARES""#);
    Ok(())
}

/// Checks that a configuration change during a recovery leaves the recovery threshold unchanged, because the existing
/// shares were issued for that threshold.
pub(crate) fn check_threshold(tx: &mut Tx) -> Result {
    let threshold = service::recovery_threshold(tx)?;
    let mut before = Tx::new(tx.base().clone());
    let status = service::status(&mut before)?;
    if !status.is_recovering() || service::recovery_threshold(&mut before)? == threshold {
        return Ok(());
    }
    Err(GovernanceError::Status {
        status: format!("{status:?}"),
        why: "the recovery threshold cannot be changed before the recovery is complete",
    })
}

/// Returns the body of `GET /node/service/recoveries`, `{"recoveries": […], "rehearsals"?: {…}}`. It lists the
/// recoveries, oldest first, and the time of each member's last recovery drill.
pub fn status(tx: &mut Tx) -> Result<Value> {
    let mut recoveries = Vec::new();
    let table = Table::<Map<String, Value>>::new(RECOVERIES);
    for (number, record) in table.iter(tx) {
        recoveries.push((number.parse::<u64>().map_err(|why| table.invalid(why))?, record?));
    }
    recoveries.sort_by_key(|(number, _)| *number);
    for (number, record) in &mut recoveries {
        record.insert("recovery".into(), (*number).into());
        record.insert("requests".into(), submit::requests_for_recovery(tx, *number)?.into());
        let key = binding::key_id(record.text("serviceIdentity").unwrap_or_default())?;
        if let Some(origin) = origin_of(tx, &key)? {
            record.insert("key".into(), json!(origin));
            record.insert("approvals".into(), json!(key_approvals::signed(tx, *number)));
        }
    }
    if service::status(tx)? == ServiceStatus::WaitingForRecoveryShares
        && let Some((_, current)) = recoveries.last_mut()
    {
        current.insert("shares".into(), shares(tx)?);
    }
    let recoveries: Vec<Value> = recoveries.into_iter().map(|(_, record)| record.into()).collect();
    let mut status = json!({ "recoveries": recoveries });
    let rehearsals = rehearsal::last_drill_times(tx)?;
    if let Some(status) = status.as_object_mut().filter(|_| !rehearsals.is_empty()) {
        status.insert("rehearsals".into(), json!(rehearsals));
    }
    Ok(status)
}

/// Describes the shares in the current recovery: how many are needed, which members hold a share, which members' shares
/// are sufficient on their own, and which members have submitted their shares.
fn shares(tx: &mut Tx) -> Result<Value> {
    let holders: Vec<String> = submit::issued_shares(tx)?.encrypted_shares.into_keys().collect();
    let mut owners = Vec::new();
    for id in &holders {
        let role = members::info(tx, id)?.and_then(|info| info.recovery_role);
        owners.extend((role == Some(RecoveryRole::Owner)).then(|| id.clone()));
    }
    let needed = service::recovery_threshold(tx)?;
    let submitted = submit::members(tx);
    Ok(json!({ "holders": holders, "needed": needed, "owners": owners, "submitted": submitted }))
}

#[cfg(test)]
mod tests;
