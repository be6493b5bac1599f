//! The members' confirmation of a restart (D31).
//!
//! The host may have restored an earlier disk, or may run two copies of the service. A service with the resume mode
//! `witnessed` therefore releases and changes nothing after a restart until all counted members have signed that the ledger
//! contains the last transaction that they have seen. [`begin`] notes who must sign, [`witness`] takes a signature, and
//! [`check`] is the guard.
//!
//! A member whose key is lost never signs. The service stops waiting for it as soon as all others have decided to remove it (D43).
//! The host could have undone the last requests of this member alone, such as a withdrawn consent, so the application releases
//! nothing that belongs to it before it has signed or left. No clock has a part in this.

use base64::prelude::*;
use bytes::Bytes;
use crypto::AesKey;
use handler::{ApiError, Output};
use kv::{Tx, WriteSet};
use ledger::{
    LedgerError,
    secrets::{LedgerSecrets, Secret},
};
use protocol::JsonFields;
pub use protocol::tables::{RESTARTS as RESUMES, RESUME_WITNESSES};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::{
    GovernanceError, Result,
    envelope::Signed,
    members, nodes,
    proposals::{self, note_request},
    stored::{self, answer},
};

/// Member of a record in `nodes.info`: whether the node keeps its key for ledger secrets over a restart.
pub const KEEPS_KEY: &str = "keeps_encryption_key";
/// Member of a record in [`RESUMES`]: the new ledger secret, encrypted with the previous one.
pub const CARRIED: &str = "carriedSecret";

/// A record of [`RESUME_WITNESSES`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Witness {
    /// The key of the restart in [`RESUMES`].
    pub counter: u64,
    /// The signed request, a COSE_Sign1 message in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
}

/// The members who must confirm the last restart, and the members who already have.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Confirmations {
    /// The IDs of the members who have not confirmed yet.
    awaited: Vec<String>,
    signed: Vec<String>,
}

/// The result of a signature.
#[derive(Debug, PartialEq)]
pub struct Witnessed {
    /// The response: who has signed, and who must.
    pub output: Output,
    /// Whether this was the last signature that the service waited for.
    pub completed: bool,
}

/// The confirmation of the last restart.
#[derive(Debug, Clone, PartialEq)]
pub struct Confirmation {
    /// The key of the restart in [`RESUMES`].
    pub counter: u64,
    /// The JSON object that members sign.
    pub statement: Value,
    /// The members whose signatures are missing, ordered by id.
    pub awaited: Vec<String>,
    /// Those of them for whom the service does not wait, since all others are removing them.
    pub leaving: Vec<String>,
    /// The members who have signed, ordered by id.
    pub signed: Vec<String>,
}

/// Notes that all active members whose vote counts must confirm the restart with this counter. Returns their number.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub fn begin(tx: &mut Tx, counter: u64) -> Result<usize> {
    clear(tx);
    let members: Vec<_> = members::all(tx)?
        .into_iter()
        .filter(|(_, info)| info.decides())
        .collect();
    for (id, _) in &members {
        put(tx, id, &Witness { counter, request: None });
    }
    Ok(members.len())
}

/// `POST /gov/resume/members/{memberId}:witness`: a member confirms the restart. Repeated requests write nothing: every
/// reader of the ledger can send one.
///
/// # Errors
/// 400 `InvalidAuthenticationInfo` if the path names another member, `InvalidInput`, or `ResumeMismatch` if the statement is
/// about another restart; 403 `ServiceNotResuming` if this member need not sign.
pub fn witness(tx: &mut Tx, signed: &Signed, member_id: &str) -> Result<Witnessed, ApiError> {
    signed.check_signer(member_id)?;
    let row: Option<Witness> = stored::json(tx, RESUME_WITNESSES, member_id.as_bytes())?;
    let is_missing = missing(tx)?.iter().any(|missing| missing == member_id);
    let Some(row) = row.filter(|row| is_missing || row.request.is_some()) else {
        let message = format!("The service is not waiting for member m[{member_id}] to confirm a restart.");
        return Err(ApiError::forbidden("ServiceNotResuming", message));
    };
    check_statement(&statement(tx, row.counter)?, &signed.payload)?;
    if is_missing {
        put(
            tx,
            member_id,
            &Witness {
                request: Some(BASE64_STANDARD.encode(&signed.raw)),
                ..row
            },
        );
        note_request(tx, signed)?;
    }
    let completed = is_missing && awaited(tx)?.is_empty();
    let confirmations = Confirmations {
        awaited: missing(tx)?,
        signed: signers(tx)?,
    };
    Ok(Witnessed {
        output: answer(&confirmations).untyped(),
        completed,
    })
}

/// Returns whether a confirmation has no effect: it is about another restart, repeated, or of a member who need not sign.
///
/// # Errors
/// 500 if a record is damaged.
pub fn is_known(tx: &mut Tx, signed: &Signed) -> Result<bool, ApiError> {
    let row: Option<Witness> = stored::json(tx, RESUME_WITNESSES, signed.member_id.as_bytes())?;
    let Some(row) = row.filter(|row| row.request.is_none()) else {
        return Ok(true);
    };
    Ok(check_statement(&statement(tx, row.counter)?, &signed.payload).is_err())
}

/// Returns the members for whom the service waits, ordered by id: those whose signatures are missing, and whom the others are not
/// removing.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub fn awaited(tx: &mut Tx) -> Result<Vec<String>> {
    let mut awaited = missing(tx)?;
    if !awaited.is_empty() {
        let leaving = proposals::leaving(tx)?;
        awaited.retain(|member| !leaving.contains(member));
    }
    Ok(awaited)
}

/// Returns the members whose signatures are missing, ordered by id: those who are active and counted. Others may have been removed
/// by vote since the restart.
fn missing(tx: &mut Tx) -> Result<Vec<String>> {
    let mut missing = Vec::new();
    for (id, _) in rows(tx)?.into_iter().filter(|(_, row)| row.request.is_none()) {
        if members::info(tx, &id)?.is_some_and(|info| info.decides()) {
            missing.push(id);
        }
    }
    Ok(missing)
}

/// Refuses whatever may rest on lost transactions, until the members have confirmed the restart.
///
/// # Errors
/// 503 `ServiceResuming`; 500 if a record is damaged.
pub fn check(tx: &mut Tx) -> Result<(), ApiError> {
    let awaited = awaited(tx)?.len();
    if awaited == 0 {
        return Ok(());
    }
    let signed = signers(tx)?.len();
    let message = format!(
        "The service was restarted and cannot serve this request until its members confirm that no transaction is \
         missing ({signed} of {} confirmed). Members confirm by running `cgs member confirm-restart`, and GET \
         /node/service/resume lists who must confirm.",
        signed + awaited
    );
    Err(ApiError::new(503, "ServiceResuming", message).with_header("retry-after", "5"))
}

/// Encrypts the ledger secret that a restart introduces with the previous one, for the record in [`RESUMES`]. `None` if all
/// trusted nodes can decrypt it with their own keys.
///
/// Nodes of earlier releases did not keep these keys. The previous secret is on their disks.
///
/// # Errors
/// A record of a node is invalid.
pub fn carry_secret(tx: &mut Tx, previous: &Secret, next: &AesKey) -> Result<Option<String>> {
    let trusted = nodes::with_status(tx, "Trusted")?;
    let keeps_key = |(_, info): &(String, Value)| info.get(KEEPS_KEY) == Some(&Value::Bool(true));
    if trusted.iter().all(keeps_key) {
        return Ok(None);
    }
    let seal = || {
        previous
            .key()
            .seal_blob(crypto::random_bytes()?, CARRIED.as_bytes(), next.as_bytes())
    };
    let blob = seal().map_err(LedgerError::from)?;
    Ok(Some(BASE64_STANDARD.encode(blob)))
}

/// Decrypts the ledger secret in the record of a restart among these writes; `None` if there is none.
///
/// # Errors
/// It is damaged, or the previous secret is unknown.
pub fn carried_secret(writes: &WriteSet, known: &LedgerSecrets) -> Result<Option<AesKey>, LedgerError> {
    let malformed = |why: &str| LedgerError::Malformed {
        field: RESUMES,
        reason: why.to_owned(),
    };
    let record = writes
        .map(RESUMES)
        .and_then(|records| records.iter().find_map(|(_, record)| record.clone()));
    let record = record
        .and_then(|record| serde_json::from_slice::<Value>(&record).ok())
        .unwrap_or_default();
    let Some(carried) = record.text(CARRIED) else {
        return Ok(None);
    };
    let blob = BASE64_STANDARD
        .decode(carried)
        .map_err(|_| malformed("the secret is not valid base64"))?;
    let open = |secret: &Secret| secret.key().open_blob(CARRIED.as_bytes(), &blob).ok();
    let plain = known.iter().collect::<Vec<_>>().into_iter().rev().find_map(open);
    let plain = plain.ok_or_else(|| malformed("the next ledger secret cannot be decrypted with any known secret"))?;
    let bytes = plain
        .as_slice()
        .try_into()
        .map_err(|_| malformed("a ledger secret must be 32 bytes long"))?;
    Ok(Some(AesKey::from_bytes(bytes)?))
}

/// Returns the confirmation of the last restart; `None` if no member had to confirm it.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub fn confirmation(tx: &mut Tx) -> Result<Option<Confirmation>> {
    let Some(counter) = rows(tx)?.first().map(|(_, row)| row.counter) else {
        return Ok(None);
    };
    let statement = statement(tx, counter)?;
    let missing = missing(tx)?;
    let awaited = awaited(tx)?;
    let leaving = missing
        .iter()
        .filter(|member| !awaited.contains(member))
        .cloned()
        .collect();
    Ok(Some(Confirmation {
        counter,
        statement,
        awaited: missing,
        leaving,
        signed: signers(tx)?,
    }))
}

/// Builds the statement about a restart from its record. The record has a random nonce and the Merkle root of all earlier
/// transactions, so no other restart has the same statement.
///
/// # Errors
/// [`GovernanceError::Stored`]
pub fn statement(tx: &mut Tx, counter: u64) -> Result<Value> {
    let key = counter.to_string();
    let record: Option<Value> = stored::json(tx, RESUMES, key.as_bytes())?;
    let (Some(record), Some(written)) = (record, tx.written(RESUMES, key.as_bytes())) else {
        return Err(GovernanceError::stored(
            RESUMES,
            format!("there is no restart {counter}"),
        ));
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

/// Forgets the restart: a recovery is confirmed by the votes and shares of the members.
pub(crate) fn clear(tx: &mut Tx) {
    for (id, _) in tx.entries(RESUME_WITNESSES) {
        tx.remove(RESUME_WITNESSES, id);
    }
}

/// Forgets a member who becomes active: it has just acknowledged the state of the service.
pub(crate) fn forget(tx: &mut Tx, member_id: &str) {
    if tx.has(RESUME_WITNESSES, member_id.as_bytes()) {
        tx.remove(RESUME_WITNESSES, member_id.as_bytes().to_vec());
    }
}

fn check_statement(expected: &Value, payload: &[u8]) -> Result<(), ApiError> {
    if stored::signed_json(payload)? == *expected {
        return Ok(());
    }
    let message = format!(
        "The signed statement does not match the last restart. Fetch the current statement with GET \
         /node/service/resume.\nExpected\n {expected}"
    );
    Err(ApiError::bad_request("ResumeMismatch", message))
}

fn signers(tx: &mut Tx) -> Result<Vec<String>> {
    Ok(rows(tx)?
        .into_iter()
        .filter(|(_, row)| row.request.is_some())
        .map(|(id, _)| id)
        .collect())
}

fn rows(tx: &mut Tx) -> Result<Vec<(String, Witness)>> {
    let parse = |(id, row): (Bytes, Bytes)| Ok((stored::lossy(&id), stored::parse::<Witness>(RESUME_WITNESSES, &row)?));
    tx.entries(RESUME_WITNESSES).into_iter().map(parse).collect()
}

fn put(tx: &mut Tx, member_id: &str, row: &Witness) {
    tx.put(RESUME_WITNESSES, member_id.to_owned(), json!(row).to_string());
}

#[cfg(test)]
mod tests;
