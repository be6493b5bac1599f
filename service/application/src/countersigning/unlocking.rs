//! The node's part in locks (D243): who has locked, what waits for their keys, and the keys that they have sent.
//!
//! A lock key exists only in the primary's memory, under the digest of the one request for which its owner has sent it.

use std::collections::BTreeMap;

use crypto::PublicKey;
use handler::{ApiError, Result, Table};
use kv::Tx;
use protocol::{
    codes,
    custody::CustodyHead,
    locks::{LockKey, LockStatus, Unlock},
};

use super::chain::Chain;
use crate::{
    attested::{AttestedContext, hold},
    records::invalid,
    results, secrets, terms,
};

/// The private table that maps the ID of a lineage's first contract to its countersigners' PEM-encoded keys for results.
const RESULT_KEYS: Table<BTreeMap<String, String>> = Table::plain("result_lock_keys");

/// An owner's answer to a request for a locked secret.
#[derive(Debug, Clone)]
pub(crate) struct SentKey {
    /// `None` if the owner's profile no longer has the key.
    pub(crate) key: Option<LockKey>,
    /// The custody chain that the owner had checked.
    pub(crate) custody: CustodyHead,
}

/// Returns the key for results of each countersigner that has locked a deposit.
pub(crate) fn result_keys(tx: &mut Tx, chain: &Chain) -> Result<BTreeMap<String, String>> {
    RESULT_KEYS.get_or_default(tx, chain.contract())
}

/// Stores or removes a countersigner's key for results, and returns whether that is a change. The results that wait for an
/// earlier key are closed.
///
/// # Errors
/// 400 `InvalidInput`
pub(super) fn set_result_key(tx: &mut Tx, chain: &Chain, signer: &str, pem: Option<&str>) -> Result<bool> {
    let key = pem.map(PublicKey::from_pem).transpose();
    let pem = key.map_err(|_| invalid("The key for results must be a PEM-encoded ECDSA key."))?.map(|key| key.to_pem());
    let mut keys = result_keys(tx, chain)?;
    if keys.remove(signer) == pem {
        return Ok(false);
    }
    keys.extend(pem.map(|pem| (signer.to_owned(), pem)));
    RESULT_KEYS.put(tx, chain.contract(), &keys);
    results::lock::abandon(tx, chain, signer)?;
    Ok(true)
}

/// Refuses a secret without a lock from an owner that locks its deposits under the contract's lineage.
///
/// # Errors
/// 409 `CountersignerExists`
pub(crate) fn refuse_unlocked(tx: &mut Tx, contract: &str, owner: &str) -> Result {
    let Some(chain) = Chain::read(tx, contract)? else {
        return Ok(());
    };
    match chain.signer_id(tx, owner)? {
        Some(signer) if result_keys(tx, &chain)?.contains_key(&signer) => {
            let message = format!(
                "Nothing was stored, because you lock your deposits under contract '{contract}'. Use the profile that \
                 locks them, with cgs 0.5 or later."
            );
            Err(ApiError::new(409, codes::COUNTERSIGNER_EXISTS, message))
        }
        _ => Ok(()),
    }
}

/// Returns what waits for a countersigner's keys, or `None` if it has never locked a deposit.
pub(super) fn status(tx: &mut Tx, chain: &Chain, signer: &str, clock: u64) -> Result<Option<LockStatus>> {
    if !result_keys(tx, chain)?.contains_key(signer) {
        return Ok(None);
    }
    let has_links = chain.signed_by(signer) < chain.length();
    Ok(Some(LockStatus {
        current: has_links.then(|| current_locks(tx, chain, signer)).transpose()?,
        tickets: hold::locked_tickets(tx, chain, signer)?,
        results: results::lock::waiting_for(tx, chain, signer, clock)?,
    }))
}

fn current_locks(tx: &mut Tx, chain: &Chain, signer: &str) -> Result<Vec<String>> {
    let owner = chain.current_id(tx, signer)?;
    let latest = terms::latest(tx, chain.contract())?;
    let mut locks = Vec::new();
    for (id, lock) in secrets::locks(tx, &latest)? {
        if chain.current_id(tx, secrets::grants::owner_of(&id))? == owner {
            locks.push(lock);
        }
    }
    Ok(locks)
}

/// Keeps the keys for the countersigner's own tickets in memory, and stores its values for results.
pub(super) fn receive(tx: &mut Tx, context: &AttestedContext, chain: &Chain, signer: &str, sent: Unlock) -> Result {
    for (ticket, key) in sent.tickets {
        if hold::lock_holder(tx, chain, &ticket)?.as_deref() == Some(signer) {
            context.caches().lock_keys.insert(ticket, SentKey { key, custody: sent.custody }, 1);
        }
    }
    sent.results.iter().try_for_each(|(result, value)| results::lock::receive(tx, chain, result, signer, value))
}
