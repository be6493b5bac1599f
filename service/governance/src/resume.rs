//! Members' confirmation of a service restart (D31).
//!
//! The host may have restored an older disk, or may be running two copies of the service. After a restart, a service in
//! the `witnessed` resume mode therefore releases no keys and accepts no changes until its voting members have signed
//! that the ledger contains the last transaction that each saw. [`begin`] records which members must sign, [`witness`]
//! accepts a signature, and [`check`] blocks requests other than withdrawals until then.
//!
//! The service resumes once the signers could also recover it (D148), and never waits for a member that all others have
//! decided to remove (D43). The host could have rolled back an absent member's last requests, such as a withdrawal of
//! consent, so the application releases nothing that belongs to the member until it has signed or left. None of this
//! depends on a clock.

pub mod mode;

use base64::prelude::*;
use crypto::AesKey;
use handler::{ApiError, Output};
use kv::{Tx, WriteSet};
use ledger::{
    LedgerError,
    secrets::{LedgerSecrets, Secret},
};
pub use protocol::tables::{RESTARTS as RESUMES, RESUME_WITNESSES};
use protocol::{
    JsonFields,
    api::Signatures,
    codes, continuity,
    nodes::{NodeRecord, NodeStatus},
    tables::ACCEPTED_ROLLBACKS,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    GovernanceError, Result, custody,
    envelope::SignedRequest,
    members, nodes,
    proposals::{self, note_request},
    stored::{self, Table, json_response},
};

const WITNESSES: Table<Witness> = Table::plain(RESUME_WITNESSES);

/// Field of a [`RESUMES`] record that holds the new ledger secret, encrypted with the previous secret.
pub const CARRIED_SECRET_FIELD: &str = "carriedSecret";

/// A member's pending or completed restart confirmation, as stored in [`RESUME_WITNESSES`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    /// Identifies the service restart to confirm, by its key in [`RESUMES`].
    pub counter: u64,
    /// The member's signed confirmation as a base64-encoded COSE_Sign1 message, or `None` if the member has not signed
    /// yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    /// The first of the restarts that the member has missed in a row, unless that is `counter`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<u64>,
}

#[derive(Debug, PartialEq)]
pub struct WitnessOutcome {
    /// The HTTP response, which lists the members that have signed and the members that still must sign.
    pub output: Output,
    /// Whether this was the last restart confirmation that the service was waiting for.
    pub completed: bool,
}

/// The status of the members' confirmation of the last restart.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Confirmation {
    /// Identifies the service restart to confirm, by its key in [`RESUMES`].
    pub counter: u64,
    /// The JSON object that members sign to confirm the restart.
    pub statement: Value,
    /// The members that have not yet signed the restart confirmation, ordered by ID.
    pub awaited: Vec<String>,
    /// The members of `awaited` without which the service has resumed, apart from those in `leaving`.
    pub absent: Vec<String>,
    /// The members that have not signed the restart confirmation, but that the service does not wait for because all
    /// other members have decided to remove them.
    pub leaving: Vec<String>,
    /// The members that have signed the restart confirmation, ordered by ID.
    pub signed: Vec<String>,
}

/// Records that every voting member must confirm the restart identified by `counter`. Returns the number of those
/// members.
pub fn begin(tx: &mut Tx, counter: u64) -> Result<usize> {
    let mut missed = rows(tx)?;
    missed.retain(|(id, row)| continuity::has_level(tx) && (row.request.is_none() || tx.has(ACCEPTED_ROLLBACKS, id)));
    clear(tx);
    let members: Vec<_> = members::all(tx)?.into_iter().filter(|(_, info)| info.is_voting_member()).collect();
    for (id, _) in &members {
        let earlier = missed.iter().find(|(member, _)| member == id);
        let since = earlier.map(|(_, row)| row.since.unwrap_or(row.counter));
        WITNESSES.put(tx, id, &Witness { counter, request: None, since });
    }
    Ok(members.len())
}

/// Handles `POST /gov/resume/members/{memberId}:witness`, in which a member confirms a restart. Duplicate requests
/// write nothing, because anyone who can read the ledger can replay them.
///
/// # Errors
/// - 400 `InvalidAuthenticationInfo` if the path specifies another member.
/// - 400 `InvalidInput`.
/// - 400 `ResumeMismatch` if the statement is about another restart.
/// - 403 `ServiceNotResuming` if this member does not need to sign.
pub fn witness(tx: &mut Tx, signed: &SignedRequest, member_id: &str) -> Result<WitnessOutcome, ApiError> {
    signed.check_signer(member_id)?;
    let row = WITNESSES.get(tx, member_id)?;
    let is_missing = missing(tx)?.iter().any(|missing| missing == member_id);
    let Some(row) = row.filter(|row| is_missing || row.request.is_some()) else {
        let message = format!("The service is not waiting for member m[{member_id}] to confirm a restart.");
        return Err(ApiError::forbidden(codes::SERVICE_NOT_RESUMING, message));
    };
    check_statement(&statement(tx, row.counter)?, &signed.payload)?;
    let was_waiting = !awaited(tx)?.is_empty();
    if is_missing {
        WITNESSES.put(tx, member_id, &Witness { request: Some(BASE64_STANDARD.encode(&signed.raw)), ..row });
        note_request(tx, signed)?;
    }
    let completed = was_waiting && awaited(tx)?.is_empty();
    let confirmations = Signatures { awaited: missing(tx)?, signed: signers(tx)? };
    Ok(WitnessOutcome { output: json_response(&confirmations).untyped(), completed })
}

/// Returns whether a restart confirmation would have no effect, because it is about another restart, is a duplicate, or
/// comes from a member that does not need to sign.
pub fn is_known(tx: &mut Tx, signed: &SignedRequest) -> Result<bool, ApiError> {
    let row = WITNESSES.get(tx, &signed.member_id)?;
    let Some(row) = row.filter(|row| row.request.is_none()) else {
        return Ok(true);
    };
    Ok(check_statement(&statement(tx, row.counter)?, &signed.payload).is_err())
}

/// Returns the members whose restart confirmation the service is waiting for, ordered by ID. The list is empty once the
/// service has resumed.
pub fn awaited(tx: &mut Tx) -> Result<Vec<String>> {
    let expected = expected(tx)?;
    if expected.is_empty() || !continuity::has_level(tx) {
        return Ok(expected);
    }
    let mut present = Vec::new();
    for id in signers(tx)? {
        present.extend(is_voter(tx, &id)?.then_some(id));
    }
    let could_recover = present.len() > expected.len()
        && custody::latest_epoch(tx)?.is_some_and(|epoch| epoch.is_quorum(|holder| present.contains(&holder.member)));
    Ok(if could_recover { Vec::new() } else { expected })
}

/// Returns the voting members that have not confirmed the restart, apart from those that the others are removing.
pub fn expected(tx: &mut Tx) -> Result<Vec<String>> {
    let mut expected = missing(tx)?;
    if !expected.is_empty() {
        let leaving = proposals::members_pending_removal(tx)?;
        expected.retain(|member| !leaving.contains(member));
    }
    Ok(expected)
}

/// Returns the members whose votes for a proposal do not count, because it is older than a restart that they have not
/// confirmed. The proposal may have been withdrawn in a transaction that the restart has lost.
pub(crate) fn suspended_voters(tx: &mut Tx, proposal: &str) -> Result<Vec<String>> {
    let mut missing = missing(tx)?;
    missing.retain(|member| {
        let created = tx.written(ledger::tables::PROPOSALS, proposal);
        let restarted = WITNESSES.written(tx, member);
        created.is_some() && created < restarted && continuity::has_level(tx)
    });
    Ok(missing)
}

fn is_voter(tx: &mut Tx, member: &str) -> Result<bool> {
    Ok(members::info(tx, member)?.is_some_and(|info| info.is_voting_member()))
}

/// Returns the voting members that have not confirmed the restart, ordered by ID. Members that were removed by a vote
/// since the restart are excluded.
pub(crate) fn missing(tx: &mut Tx) -> Result<Vec<String>> {
    let mut missing = Vec::new();
    for (id, _) in rows(tx)?.into_iter().filter(|(_, row)| row.request.is_none()) {
        if is_voter(tx, &id)? {
            missing.push(id);
        }
    }
    Ok(missing)
}

/// Fails until the members have confirmed the restart. Guards operations that could depend on lost transactions.
///
/// # Errors
/// Returns 503 `ServiceResuming` while confirmations are outstanding, or 500 if a record is corrupt.
pub fn check(tx: &mut Tx) -> Result<(), ApiError> {
    let awaited = awaited(tx)?.len();
    if awaited == 0 {
        return Ok(());
    }
    let signed = signers(tx)?.len();
    let message = format!(
        "The service was restarted and cannot serve this request until its members confirm that no transaction is \
         missing ({signed} of {} confirmed). GET /node/service/resume lists who must confirm.",
        signed + awaited
    );
    Err(ApiError::new(503, codes::SERVICE_RESUMING, message).with_header("retry-after", "5"))
}

/// Like [`check`], but also fails while `caller` has not confirmed the restart itself, because it would write to a
/// ledger that it has not checked. Returns whether the service has resumed without other members.
///
/// # Errors
/// See [`check`].
pub fn check_caller(tx: &mut Tx, caller: &str) -> Result<bool, ApiError> {
    let expected = expected(tx)?;
    if expected.is_empty() {
        return Ok(false);
    }
    check(tx)?;
    if expected.iter().any(|member| member == caller) {
        let message = "The service was restarted, and you have not confirmed that none of your transactions is \
             missing. Confirm the restart first.";
        return Err(ApiError::new(503, codes::SERVICE_RESUMING, message).with_header("retry-after", "5"));
    }
    Ok(true)
}

/// Returns the last restart's nonce, unless `caller` can be sure that no other copy of the service has resumed with its
/// data: either it has confirmed this one, which has resumed, or all members have.
pub fn unconfirmed_nonce(tx: &mut Tx, caller: &str) -> Result<Option<String>> {
    let is_caller = |member: &String| member == caller;
    let outstanding = if signers(tx)?.iter().any(is_caller) { awaited(tx)? } else { expected(tx)? };
    if outstanding.is_empty() && !missing(tx)?.iter().any(is_caller) {
        return Ok(None);
    }
    Ok(confirmation(tx)?.map(|restart| restart.statement.text("nonce").unwrap_or_default().to_owned()))
}

/// Encrypts the ledger secret introduced by a restart with the previous secret, for the record in [`RESUMES`]. Returns
/// `None` if every trusted node can decrypt the new secret with its own key.
///
/// Nodes running older versions of cgs do not keep their encryption keys across restarts, but do have the previous
/// secret on disk.
pub fn encrypt_carried_secret(tx: &mut Tx, previous: &Secret, next: &AesKey) -> Result<Option<String>> {
    let trusted = nodes::with_status(tx, NodeStatus::Trusted)?;
    let keeps_key = |(_, info): &(String, Value)| NodeRecord::new(info).keeps_encryption_key;
    // Anyone who knows the previous secret could read a carried one, and no older node has a bound key.
    if trusted.iter().all(keeps_key) || crate::binding::is_bound(tx)? {
        return Ok(None);
    }
    let seal = || previous.key().seal_blob(crypto::random_bytes()?, CARRIED_SECRET_FIELD.as_bytes(), next.as_bytes());
    let blob = seal().map_err(LedgerError::from)?;
    Ok(Some(BASE64_STANDARD.encode(blob)))
}

/// Decrypts the new ledger secret carried in a restart record in `writes`. Returns `None` if `writes` carries no
/// secret.
///
/// # Errors
/// Fails if the record is corrupt or the previous secret is unknown.
pub fn decrypt_carried_secret(writes: &WriteSet, known: &LedgerSecrets) -> Result<Option<AesKey>, LedgerError> {
    let malformed = |why: &str| LedgerError::Malformed { field: RESUMES, reason: why.to_owned() };
    let record = writes.map(RESUMES).and_then(|records| records.iter().find_map(|(_, record)| record.clone()));
    let Some(record) = record else { return Ok(None) };
    let record: Value = serde_json::from_slice(&record).map_err(|_| malformed("the record is not valid JSON"))?;
    let Some(carried) = record.text(CARRIED_SECRET_FIELD) else {
        return Ok(None);
    };
    let blob = BASE64_STANDARD.decode(carried).map_err(|_| malformed("the secret is not valid base64"))?;
    let open = |secret: &Secret| secret.key().open_blob(CARRIED_SECRET_FIELD.as_bytes(), &blob).ok();
    let plain = known.iter().collect::<Vec<_>>().into_iter().rev().find_map(open);
    let plain = plain.ok_or_else(|| malformed("the next ledger secret cannot be decrypted with any known secret"))?;
    let bytes = plain.as_slice().try_into().map_err(|_| malformed("a ledger secret must be 32 bytes long"))?;
    Ok(Some(AesKey::from_bytes(bytes)?))
}

/// Returns the confirmation status of the last restart, or `None` if no member had to confirm it.
pub fn confirmation(tx: &mut Tx) -> Result<Option<Confirmation>> {
    let Some(counter) = rows(tx)?.first().map(|(_, row)| row.counter) else {
        return Ok(None);
    };
    let statement = statement(tx, counter)?;
    let missing = missing(tx)?;
    let expected = expected(tx)?;
    let leaving = missing.iter().filter(|member| !expected.contains(member)).cloned().collect();
    Ok(Some(Confirmation {
        counter,
        statement,
        awaited: missing,
        absent: if awaited(tx)?.is_empty() { expected } else { Vec::new() },
        leaving,
        signed: signers(tx)?,
    }))
}

/// Builds the statement that members sign to confirm a restart. The restart record contains a random nonce and the
/// Merkle root of all preceding transactions, so the statement is unique to this restart.
pub fn statement(tx: &mut Tx, counter: u64) -> Result<Value> {
    let key = counter.to_string();
    let record: Option<Value> = Table::new(RESUMES).get(tx, &key)?;
    let (Some(record), Some(written)) = (record, tx.written(RESUMES, &key)) else {
        return Err(GovernanceError::stored(RESUMES, format!("there is no restart {counter}")));
    };
    let field = |name: &str| record.get(name).cloned().unwrap_or_default();
    Ok(json!({
        "counter": counter,
        "nonce": field("nonce"),
        "previousRoot": field("previousRoot"),
        "previousTransactionId": field("previousTransactionId"),
        "transactionId": written.to_string(),
    }))
}

/// Clears all members' restart confirmations, both pending and signed. A disaster recovery does not need them, because
/// the members confirm a recovery with their votes and recovery shares.
pub(crate) fn clear(tx: &mut Tx) {
    tx.clear(RESUME_WITNESSES);
}

/// Removes the restart confirmation record of a member that is becoming active, because the member has just
/// acknowledged the service state.
pub(crate) fn forget(tx: &mut Tx, member_id: &str) {
    tx.remove_existing(RESUME_WITNESSES, member_id);
}

fn check_statement(expected: &Value, payload: &[u8]) -> Result<(), ApiError> {
    if stored::signed_json(payload)? == *expected {
        return Ok(());
    }
    let message = format!(
        "The signed statement does not match the last restart. Fetch the current statement with GET \
         /node/service/resume.\nExpected\n {expected}"
    );
    Err(ApiError::bad_request(codes::RESUME_MISMATCH, message))
}

fn signers(tx: &mut Tx) -> Result<Vec<String>> {
    Ok(rows(tx)?.into_iter().filter(|(_, row)| row.request.is_some()).map(|(id, _)| id).collect())
}

fn rows(tx: &mut Tx) -> Result<Vec<(String, Witness)>> {
    WITNESSES.all(tx)
}

#[cfg(test)]
mod tests;
