//! Locks a result's key and description until every owner that locks its deposits has sent its value (D243).
//!
//! Otherwise, a recovery quorum could read a first reviewer's key, or guess a short answer from its digest, in the ledger
//! of a copy for which no owner has signed.

use std::collections::BTreeMap;

use crypto::{PublicKey, Zeroizing, hpke, sha256_hex, sha256_parts};
use handler::{ApiError, Result, Table};
use kv::Tx;
use protocol::{
    countersigning::{COUNTERSIGNERS, Position},
    locks::{LockKey, LockedResult, LockedValue, result_context},
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::announcement::{Description, PrivateRecord};
use crate::{
    attested::AttestedContext,
    countersigning::{
        chain::{Chain, awaiting_owners},
        unlocking::result_keys,
    },
    option_status::require_consent,
    run_consent::require_data_consent,
};

/// The private table of the results that can never be unlocked.
const ABANDONED: &str = "abandoned_results";

#[derive(Serialize, Deserialize)]
pub(super) struct ResultLock {
    contract: String,
    id: String,
    link: Position,
    /// By countersigner.
    values: BTreeMap<String, OwnerValue>,
    /// The result's [`PrivateRecord`].
    record: LockedValue,
    /// The [fingerprint](AttestedContext::fingerprint) of the description, which recognises a retry.
    pub(super) description: String,
    /// The fingerprint of the content's digest.
    pub(super) content: String,
}

#[derive(Serialize, Deserialize)]
struct OwnerValue {
    /// The value in hex, encrypted to the owner's key for results.
    sealed: String,
    digest: String,
    /// The value, once the owner has sent it.
    sent: Option<LockKey>,
}

impl ResultLock {
    pub(super) fn read(tx: &mut Tx, contract: &str, id: &str) -> Result<Option<Self>> {
        if tx.is_empty(COUNTERSIGNERS) {
            return Ok(None);
        }
        let chain = Chain::read_or_new(tx, contract)?;
        table(&chain).get(tx, &name(contract, id))
    }

    fn awaited(&self) -> impl Iterator<Item = &String> {
        self.values.iter().filter(|(_, value)| value.sent.is_none()).map(|(signer, _)| signer)
    }
}

/// Returns the private table of a lineage's locked results.
fn table(chain: &Chain) -> Table<ResultLock, String> {
    Table::plain(format!("locked_results-{}", chain.contract()))
}

fn name(contract: &str, id: &str) -> String {
    json!([contract, id]).to_string()
}

fn combine<'a>(values: impl Iterator<Item = &'a LockKey>) -> LockKey {
    let parts: Vec<&[u8]> = values.map(|value| value.as_bytes().as_slice()).collect();
    LockKey::new(Zeroizing::new(sha256_parts(&parts)))
}

/// Writes a new result's private record, locked if an owner locks its deposits. `link` is the link that records the result.
pub(super) fn store(
    tx: &mut Tx,
    context: &AttestedContext,
    (contract, id): (&str, &str),
    link: Option<Position>,
    private: &PrivateRecord,
) -> Result {
    discard(tx, contract, id)?;
    let chain = Chain::read(tx, contract)?;
    let keys = chain.as_ref().map(|chain| result_keys(tx, chain)).transpose()?.unwrap_or_default();
    let Some((chain, link)) = chain.zip(link).filter(|_| !keys.is_empty()) else {
        private.write(tx, contract, id);
        return Ok(());
    };
    let failed = |why| ApiError::internal(format!("failed to lock the result: {why}"));
    let mut values = BTreeMap::new();
    let mut plain = Vec::new();
    for (signer, pem) in keys {
        // A rerun has the same random bytes, but another link.
        let value = LockKey::new(context.random(&format!("lock of result {} for {signer}", link.digest)));
        let info = result_context(chain.contract(), &link);
        let sealed = PublicKey::from_pem(&pem).and_then(|key| hpke::seal(&key, &info, value.as_bytes()));
        let sealed = hex::encode(sealed.map_err(failed)?);
        values.insert(signer, OwnerValue { sealed, digest: sha256_hex(value.as_bytes()), sent: None });
        plain.push(value);
    }
    let name = name(contract, id);
    let lock = ResultLock {
        contract: contract.to_owned(),
        id: id.to_owned(),
        link,
        values,
        record: combine(plain.iter()).lock(&name, &Zeroizing::new(json!(private).to_string())).map_err(failed)?,
        description: context.fingerprint(&private.description),
        content: context.fingerprint(&Description::digest(&private.description)?),
    };
    table(&chain).put(tx, &name, &lock);
    PrivateRecord::default().write(tx, contract, id);
    Ok(())
}

/// Deletes a result's lock, and with it the key.
pub(super) fn discard(tx: &mut Tx, contract: &str, id: &str) -> Result {
    if ResultLock::read(tx, contract, id)?.is_some() {
        let chain = Chain::read_or_new(tx, contract)?;
        table(&chain).remove(tx, &name(contract, id));
    }
    Ok(())
}

/// Returns the 503 `AwaitingOwner` error if a result is locked.
pub(crate) fn obstacle(tx: &mut Tx, contract: &str, id: &str) -> Result<Option<ApiError>> {
    Ok(ResultLock::read(tx, contract, id)?.map(|lock| awaiting_owners(lock.awaited())))
}

/// Closes the results that wait for a countersigner whose keys are gone.
pub(crate) fn abandon(tx: &mut Tx, chain: &Chain, signer: &str) -> Result {
    for (result, lock) in table(chain).all::<Vec<_>>(tx)? {
        if lock.awaited().any(|awaited| awaited == signer) {
            table(chain).remove(tx, &result);
            tx.put(ABANDONED, result, "{}");
        }
    }
    Ok(())
}

/// Returns whether a result can never be unlocked.
pub(crate) fn is_abandoned(tx: &mut Tx, contract: &str, id: &str) -> bool {
    tx.has(ABANDONED, &name(contract, id))
}

/// Lists the results that lack a countersigner's value. A checkpoint that confirms a withdrawal also covers the results
/// before it, so only those that still have consent are listed.
pub(crate) fn waiting_for(tx: &mut Tx, chain: &Chain, signer: &str, clock: u64) -> Result<Vec<LockedResult>> {
    let mut waiting = Vec::new();
    for (result, mut lock) in table(chain).all::<Vec<_>>(tx)? {
        if let Some(OwnerValue { sealed, sent: None, .. }) = lock.values.remove(signer)
            && require_consent(tx, &lock.contract, clock).is_ok()
            && require_data_consent(tx, &lock.contract, &lock.id).is_ok()
        {
            waiting.push(LockedResult { result, link: lock.link, sealed });
        }
    }
    Ok(waiting)
}

/// Stores a countersigner's value, and unlocks the result with the last one. A value for an earlier announcement is ignored.
pub(crate) fn receive(tx: &mut Tx, chain: &Chain, result: &str, signer: &str, value: &LockKey) -> Result {
    let table = table(chain);
    let Some(mut lock) = table.get(tx, result)? else {
        return Ok(());
    };
    match lock.values.get_mut(signer) {
        Some(own) if own.sent.is_none() && own.digest == sha256_hex(value.as_bytes()) => own.sent = Some(value.clone()),
        _ => return Ok(()),
    }
    if lock.awaited().next().is_some() {
        table.put(tx, result, &lock);
        return Ok(());
    }
    let text = combine(lock.values.values().filter_map(|value| value.sent.as_ref())).unlock(result, &lock.record);
    let private = text.ok().and_then(|text| serde_json::from_str::<PrivateRecord>(&text).ok());
    private.ok_or_else(|| table.invalid("the values do not unlock it"))?.write(tx, &lock.contract, &lock.id);
    table.remove(tx, result);
    Ok(())
}
