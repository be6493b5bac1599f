//! Rekey, as in CCF: the ledger is encrypted with a new secret from the next transaction on.
//!
//! The transaction of the rekey, still encrypted with the old secret, contains the old secret encrypted with the new
//! one. A holder of only the old secret, such as a removed member, therefore cannot read later transactions, while a
//! holder of the new secret can decrypt the whole ledger.

use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::{AesKey, Zeroizing, hmac_sha256, sha256_parts};
use kv::{Tx, UNIT_KEY};
use ledger::{
    secrets::{HistoricalSecret, PreviousSecret},
    shares::{RecoveryShares, expected_proof},
    tables,
};
use protocol::JsonFields;
use serde_json::{Map, Value, json};

use crate::{
    GovernanceError, NodeEffect, Result, ServiceContext,
    members::{self, RecoveryRole, Status},
    nodes,
    service::{self, ServiceStatus},
    stored,
};

/// Label from which the IV for the previous secret is derived.
const IV_LABEL: &[u8] = b"previous ledger secret";

/// Introduces the next ledger secret. A repeated rekey in the same transaction has no effect.
///
/// The record omits the version of the new secret, which means the seqno after the record's own. So the seqno of this
/// transaction need not be known yet.
pub(crate) fn rekey(tx: &mut Tx, context: &ServiceContext<'_>) -> Result<Vec<NodeEffect>> {
    let status = service::status(tx)?;
    if status != ServiceStatus::Open {
        return Err(GovernanceError::Status {
            status: format!("{status:?}"),
            why: "the ledger can be rekeyed only while the service is open",
        });
    }
    if is_rekeyed(tx) {
        return Ok(Vec::new());
    }
    introduce(tx, context)?;
    issue(tx, context)?;
    Ok(vec![NodeEffect::Rekey(context.next_secret.clone())])
}

/// Introduces the next ledger secret in the record of a restart, whatever the status of the service.
///
/// # Errors
/// A stored record is invalid, or the shares cannot be issued.
pub fn rekey_at_restart(tx: &mut Tx, context: &ServiceContext<'_>) -> Result {
    introduce(tx, context)?;
    if service::status(tx)? == ServiceStatus::Open {
        issue(tx, context)?;
    }
    Ok(())
}

fn introduce(tx: &mut Tx, context: &ServiceContext<'_>) -> Result {
    let previous = context.ledger_secret;
    let next = context.next_secret;
    let stored = last_rekey(tx);
    let sealed = PreviousSecret::seal((previous.version(), previous.key()), next, iv(context), stored)?;
    let record = HistoricalSecret {
        next_version: None,
        previous_ledger_secret: Some(sealed),
    };
    tx.put(HISTORICAL, UNIT_KEY.to_vec(), record.to_json()?);
    send_to_nodes(tx, next)
}

/// Derives the IV. Each attempt at a decision has its own seed, so a key is never used twice with the same IV.
fn iv(context: &ServiceContext<'_>) -> [u8; 12] {
    let digest = hmac_sha256(context.share_seed, IV_LABEL);
    digest.first_chunk().copied().unwrap_or_default()
}

/// Records the next secret for each trusted node, encrypted with the node's key. Nodes without such a key are skipped.
///
/// # Errors
/// A record of a node is invalid.
pub fn send_to_nodes(tx: &mut Tx, secret: &AesKey) -> Result {
    let mut sent = Map::new();
    for (id, info) in nodes::with_status(tx, "Trusted")? {
        let Some(key) = info.text("encryption_pub_key") else {
            continue;
        };
        let encrypted = crypto::wrap::rsa_oaep_encrypt(key, secret.as_bytes())
            .map_err(|why| GovernanceError::Shares(format!("encryption key of node n[{id}]: {why}")))?;
        sent.insert(
            id,
            json!([{ "encrypted_secret": BASE64_STANDARD.encode(encrypted), "version": null }]),
        );
    }
    if !sent.is_empty() {
        stored::put_single(tx, tables::ENCRYPTED_LEDGER_SECRETS, &sent);
    }
    Ok(())
}

// The chain of ledger secrets, as far as a transaction changes or uses it.

/// The table whose successive records form the chain: each contains the previous secret, encrypted with its successor.
pub(crate) const HISTORICAL: &str = tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET;

/// Returns the secret in use after this transaction, which recovery shares must unwrap.
///
/// Reads the chain, so that the transaction conflicts with a concurrent rekey.
pub(crate) fn latest<'a>(tx: &mut Tx, context: &ServiceContext<'a>) -> &'a AesKey {
    last_rekey(tx);
    if is_rekeyed(tx) {
        context.next_secret
    } else {
        context.ledger_secret.key()
    }
}

/// Returns the seqno of the chain's last record before this transaction.
pub(crate) fn last_rekey(tx: &mut Tx) -> Option<u64> {
    tx.written(HISTORICAL, &UNIT_KEY).map(|written| written.seqno)
}

/// Whether this transaction contains a rekey.
pub(crate) fn is_rekeyed(tx: &Tx) -> bool {
    matches!(HistoricalSecret::in_writes(tx.writes()), Ok(Some(record)) if record.is_rekey())
}

/// Table of the digests of the current recovery shares, with which a wrong share is refused: one JSON object, member id
/// to hex.
pub const SHARE_DIGESTS: &str = "public:cgs.recovery_share_digests";

/// Table of what proves that a member has opened its recovery share: one JSON object, member id to hex. A proof is its preimage.
pub const SHARE_PROOFS: &str = "public:cgs.recovery_share_proofs";

/// Label of the digests of shares.
const DIGEST_LABEL: &[u8] = b"cgs recovery share\0";

/// Issues new recovery shares to the active recovery members (CCF, `recovery_shares`).
pub(crate) fn issue(tx: &mut Tx, context: &ServiceContext<'_>) -> Result {
    let latest = latest(tx, context);
    issue_for(tx, latest, context.share_seed)
}

/// Issues new recovery shares after one more holder has become active. There may be a higher threshold then.
pub(crate) fn issue_to_more(tx: &mut Tx, context: &ServiceContext<'_>) -> Result {
    let holders = Holders::of(tx)?.participants.len();
    service::raise_threshold(tx, holders)?;
    issue(tx, context)
}

/// Issues new recovery shares that unwrap the ledger secret `latest`, and records their digests. The random bytes of
/// `share_seed` must not be used for another transaction.
pub(crate) fn issue_for(tx: &mut Tx, latest: &AesKey, share_seed: &[u8; 32]) -> Result {
    let holders = Holders::of(tx)?;
    let threshold = holders.threshold(service::recovery_threshold(tx)?);
    let (secret, shares) = ledger::shares::split(&seed(latest, share_seed), threshold, holders.participants.len())?;
    let mut encrypted = BTreeMap::new();
    let mut digests = BTreeMap::new();
    let mut proofs = BTreeMap::new();
    let participants = holders.participants.into_iter().zip(shares);
    let owners = holders.owners.into_iter().map(|owner| (owner, secret.owner_share()));
    for ((id, key), share) in participants.chain(owners) {
        proofs.insert(id.clone(), hex::encode(expected_proof(&share.proof())));
        let share = share.to_bytes();
        digests.insert(id.clone(), digest(&share));
        encrypted.insert(id.clone(), encrypt(&id, &key, &share)?);
    }
    let record = RecoveryShares {
        encrypted_shares: encrypted,
        previous_secret_stored_version: previous_secret_stored_version(tx)?,
        wrapped_latest_ledger_secret: BASE64_STANDARD.encode(secret.wrap(latest)?),
    };
    tx.put(tables::RECOVERY_SHARES, UNIT_KEY.to_vec(), record.to_json()?);
    tx.put(SHARE_DIGESTS, UNIT_KEY.to_vec(), json!(digests).to_string());
    tx.put(SHARE_PROOFS, UNIT_KEY.to_vec(), json!(proofs).to_string());
    Ok(())
}

/// Returns the digest that identifies a share. It reveals nothing about it, since a share has 310 random bits.
pub(crate) fn digest(share: &[u8]) -> String {
    hex::encode(sha256_parts(&[DIGEST_LABEL, share]))
}

/// Returns the digests of the current recovery shares by member, unless an earlier version issued these shares.
pub(crate) fn digests(tx: &mut Tx) -> Result<Option<BTreeMap<String, String>>> {
    issued_with_shares(tx, SHARE_DIGESTS)
}

/// Returns what proves that members have opened their current recovery shares, unless an earlier version issued these shares.
pub(crate) fn expected_proofs(tx: &mut Tx) -> Result<Option<BTreeMap<String, String>>> {
    issued_with_shares(tx, SHARE_PROOFS)
}

/// Returns a record if it was written together with the current recovery shares.
fn issued_with_shares(tx: &mut Tx, table: &'static str) -> Result<Option<BTreeMap<String, String>>> {
    let issued = tx.written(tables::RECOVERY_SHARES, &UNIT_KEY);
    let is_current = issued.is_some() && tx.written(table, &UNIT_KEY) == issued;
    if is_current {
        stored::single(tx, table)
    } else {
        Ok(None)
    }
}

/// Checks that a service can issue recovery shares: it has enough active recovery members for the threshold, with usable
/// keys. Each start of an open service issues shares, and so does the end of a recovery; both fail otherwise.
///
/// # Errors
/// [`GovernanceError::Shares`]
pub(crate) fn check(tx: &mut Tx) -> Result {
    if service::status(tx)? == ServiceStatus::Opening {
        return Ok(());
    }
    let holders = Holders::of(tx)?;
    let threshold = holders.threshold(service::recovery_threshold(tx)?);
    // A trial run with a dummy secret.
    ledger::shares::split(&[0; 32], threshold, holders.participants.len())?;
    holders
        .participants
        .iter()
        .chain(&holders.owners)
        .try_for_each(|(id, key)| encrypt(id, key, &[]).map(drop))
}

/// Derives a seed for each ledger secret. A transaction may issue shares twice, before and after a rekey, and must not
/// use the same wrapping key for both secrets.
fn seed(latest: &AesKey, share_seed: &[u8; 32]) -> Zeroizing<[u8; 32]> {
    Zeroizing::new(hmac_sha256(share_seed, latest.as_bytes()))
}

/// Ids and encryption keys of the recovery members, ordered by id.
#[derive(Default)]
struct Holders {
    participants: Vec<(String, String)>,
    owners: Vec<(String, String)>,
}

impl Holders {
    fn of(tx: &mut Tx) -> Result<Self> {
        let mut holders = Self::default();
        for (id, info) in members::all(tx)? {
            let role = members::recovery_role(tx, &id, &info);
            let Some(key) = stored::text(tx, tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, id.as_bytes()) else {
                continue;
            };
            match (info.status, role) {
                (Status::Active, RecoveryRole::Participant) => holders.participants.push((id, key)),
                (Status::Active, RecoveryRole::Owner) => holders.owners.push((id, key)),
                _ => {}
            }
        }
        if holders.participants.is_empty() && holders.owners.is_empty() {
            let why = "no active member has an encryption key, so nobody could recover the service";
            return Err(GovernanceError::Shares(why.into()));
        }
        Ok(holders)
    }

    /// Returns the number of shares needed. Without participants it is 1, since each owner holds the whole secret.
    fn threshold(&self, configured: u64) -> usize {
        if self.participants.is_empty() {
            1
        } else {
            usize::try_from(configured).unwrap_or(usize::MAX)
        }
    }
}

fn encrypt(id: &str, key: &str, share: &[u8]) -> Result<String> {
    crypto::wrap::rsa_oaep_encrypt(key, share)
        .map(|sealed| BASE64_STANDARD.encode(sealed))
        .map_err(|why| GovernanceError::Shares(format!("encryption key of member m[{id}]: {why}")))
}

/// Returns the seqno of the record that contains the previous ledger secret, from which a recovery continues along the
/// chain. A record of this transaction has no seqno yet and is not referenced, as in CCF.
fn previous_secret_stored_version(tx: &mut Tx) -> Result<Option<u64>> {
    if tx.writes().get(HISTORICAL, &UNIT_KEY).is_some() {
        return Ok(None);
    }
    let record: Option<Value> = stored::single(tx, HISTORICAL)?;
    let has_previous = record.is_some_and(|record| record.get("previous_ledger_secret").is_some_and(Value::is_object));
    Ok(if has_previous { last_rekey(tx) } else { None })
}

#[cfg(test)]
mod tests;
