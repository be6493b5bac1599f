//! Issues the members' recovery shares, and records their digests and proofs.

use std::collections::BTreeMap;

use base64::prelude::*;
use crypto::{AesKey, Zeroizing, hmac_sha256, sha256_parts};
use kv::{Tx, UNIT_KEY};
use ledger::{
    shares::{RecoveryShares, expected_proof},
    tables,
};
use protocol::{
    api::{MemberStatus, RecoveryRole, ServiceStatus},
    custody::{Holder, recovery_key_digest},
};
use serde_json::Value;

use crate::{
    GovernanceError, Result, ServiceContext, members,
    secret_chain::{HISTORICAL, last_rekey, latest},
    service,
    stored::Table,
};

/// Table of the digests of the current recovery shares, used to reject wrong shares. It holds a single JSON object that
/// maps member IDs to hex digests.
pub const SHARE_DIGESTS: &str = "public:cgs.recovery_share_digests";

/// Table of the digests against which recovery drill proofs are checked. It holds a single JSON object that maps member
/// IDs to hex digests, and a valid proof is the preimage of the member's digest.
pub const SHARE_PROOFS: &str = "public:cgs.recovery_share_proofs";

/// Domain separation label for recovery share digests.
const DIGEST_LABEL: &[u8] = b"cgs recovery share\0";

/// Issues new recovery shares to the active recovery members (`recovery_shares` in CCF).
pub(crate) fn issue(tx: &mut Tx, context: &ServiceContext<'_>) -> Result {
    let latest = latest(tx, context);
    issue_for(tx, latest, context.share_seed)
}

/// Reissues the recovery shares after another share holder becomes active, which may also raise the recovery threshold.
pub(crate) fn reissue_for_new_holder(tx: &mut Tx, context: &ServiceContext<'_>) -> Result {
    let holders = ShareHolders::load(tx)?.participants.len();
    service::raise_threshold(tx, holders)?;
    issue(tx, context)
}

/// Issues new recovery shares that protect the ledger secret `latest`, and records their digests. `share_seed` must not
/// be reused in another transaction.
pub(crate) fn issue_for(tx: &mut Tx, latest: &AesKey, share_seed: &[u8; 32]) -> Result {
    let holders = ShareHolders::load(tx)?;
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
    Table::plain(SHARE_DIGESTS).put_single(tx, &digests);
    Table::plain(SHARE_PROOFS).put_single(tx, &proofs);
    Ok(())
}

/// Returns the digest that identifies a recovery share. The digest does not reveal the share, because a share contains
/// 310 random bits.
pub(crate) fn digest(share: &[u8]) -> String {
    hex::encode(sha256_parts(&[DIGEST_LABEL, share]))
}

/// Returns the digests of the current recovery shares by member ID, or `None` if an older version of cgs issued the
/// shares.
pub(crate) fn digests(tx: &mut Tx) -> Result<Option<BTreeMap<String, String>>> {
    issued_with_shares(tx, SHARE_DIGESTS)
}

/// Returns the digests of the expected recovery drill proofs by member ID, or `None` if an older version of cgs issued
/// the current shares.
pub(crate) fn expected_proofs(tx: &mut Tx) -> Result<Option<BTreeMap<String, String>>> {
    issued_with_shares(tx, SHARE_PROOFS)
}

/// Returns the per-member digests stored in `table`, but only if they were written in the same transaction as the
/// current recovery shares. Otherwise they describe older shares.
fn issued_with_shares(tx: &mut Tx, table: &'static str) -> Result<Option<BTreeMap<String, String>>> {
    let issued = tx.written(tables::RECOVERY_SHARES, &UNIT_KEY);
    let is_current = issued.is_some() && tx.written(table, &UNIT_KEY) == issued;
    if is_current { Table::new(table).single(tx) } else { Ok(None) }
}

/// Checks that the service can issue recovery shares, which requires enough active recovery members with usable keys to
/// meet the threshold. Restarting an open service and completing a recovery both issue shares, and would otherwise
/// fail.
///
/// # Errors
/// [`GovernanceError::Shares`]
pub(crate) fn check(tx: &mut Tx) -> Result {
    if service::status(tx)? == ServiceStatus::Opening {
        return Ok(());
    }
    let holders = ShareHolders::load(tx)?;
    let threshold = holders.threshold(service::recovery_threshold(tx)?);
    // Split a dummy secret and encrypt to each holder's key, to find out whether issuing real shares would succeed.
    ledger::shares::split(&[0; 32], threshold, holders.participants.len())?;
    holders.participants.iter().chain(&holders.owners).try_for_each(|(id, key)| encrypt(id, key, &[]).map(drop))
}

/// Returns the threshold and the holders for which [`issue`] would issue shares.
pub(crate) fn holders(tx: &mut Tx) -> Result<(u64, Vec<Holder>)> {
    let active = ShareHolders::load(tx)?;
    let threshold = active.threshold(service::recovery_threshold(tx)?) as u64;
    let mut holders = Vec::new();
    for (members, owner) in [(active.participants, false), (active.owners, true)] {
        for (member, key) in members {
            let key = recovery_key_digest(&key)
                .ok_or_else(|| GovernanceError::Shares(format!("encryption key of member m[{member}] is invalid")))?;
            holders.push(Holder { member, key, owner });
        }
    }
    holders.sort_by(|one, other| one.member.cmp(&other.member));
    Ok((threshold, holders))
}

/// Derives a separate seed for each ledger secret. A transaction can issue shares twice, before and after a rekey, and
/// must not use the same wrapping key for both secrets.
fn seed(latest: &AesKey, share_seed: &[u8; 32]) -> Zeroizing<[u8; 32]> {
    Zeroizing::new(hmac_sha256(share_seed, latest.as_bytes()))
}

/// The IDs and encryption keys of the active recovery members, ordered by ID.
#[derive(Default)]
struct ShareHolders {
    participants: Vec<(String, String)>,
    owners: Vec<(String, String)>,
}

impl ShareHolders {
    fn load(tx: &mut Tx) -> Result<Self> {
        let mut holders = Self::default();
        for (id, info) in members::all(tx)? {
            let role = members::recovery_role(tx, &id, &info);
            let Some(key) = tx.text(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, &id) else {
                continue;
            };
            match (info.status, role) {
                (MemberStatus::Active, RecoveryRole::Participant) => holders.participants.push((id, key)),
                (MemberStatus::Active, RecoveryRole::Owner) => holders.owners.push((id, key)),
                _ => {}
            }
        }
        if holders.participants.is_empty() && holders.owners.is_empty() {
            let why = "no active member has an encryption key, so nobody could recover the service";
            return Err(GovernanceError::Shares(why.into()));
        }
        Ok(holders)
    }

    /// Returns the number of shares needed for a recovery. If there are no participants, this is 1, because each owner
    /// holds the whole secret.
    fn threshold(&self, configured: u64) -> usize {
        if self.participants.is_empty() { 1 } else { usize::try_from(configured).unwrap_or(usize::MAX) }
    }
}

fn encrypt(id: &str, key: &str, share: &[u8]) -> Result<String> {
    crypto::wrap::rsa_oaep_encrypt(key, share)
        .map(|sealed| BASE64_STANDARD.encode(sealed))
        .map_err(|why| GovernanceError::Shares(format!("encryption key of member m[{id}]: {why}")))
}

/// Returns the seqno of the record that contains the previous ledger secret, from which a recovery follows the chain of
/// secrets. As in CCF, a record written by this transaction is not referenced, because it has no seqno yet.
fn previous_secret_stored_version(tx: &mut Tx) -> Result<Option<u64>> {
    if tx.writes().get(HISTORICAL, &UNIT_KEY).is_some() {
        return Ok(None);
    }
    let record: Option<Value> = Table::new(HISTORICAL).single(tx)?;
    let has_previous = record.is_some_and(|record| record.get("previous_ledger_secret").is_some_and(Value::is_object));
    Ok(if has_previous { last_rekey(tx) } else { None })
}
