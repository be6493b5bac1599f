//! Reports and replaces stale keys. A key is stale if a group that is no longer a recovery quorum could read it.
//!
//! Every private table that holds key material for future use is covered here. The pod session key is not stored. The
//! keys and salts of results, sealed texts and personal data each protect only the record that contains them.

use std::collections::BTreeMap;

use handler::{ApiError, Caller, Input, List, Output, Result};
use kv::{Tx, lossy};
use protocol::{
    SecretId,
    custody::{self, CustodyChain},
    stale_keys::{MAX_NAMES, StaleKey, StaleKeyKind},
};
use serde_json::Value;

use crate::{
    attested::{AttestedContext, HandlerError},
    authorisation::authorise,
    ca,
    drafts::{self, CONTRACT},
    events,
    key_age::KeyInUse,
    key_broker, oidc,
    records::{self, ACCEPTED_CONTRACTS, CONTRACTS},
    secrets, signing, terms,
};

/// `GET /app/stale-keys`: lists the stale keys that are still used or trusted.
///
/// # Errors
/// Any error from [`authorise`].
pub fn list_stale_keys(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<List<StaleKey>>> {
    authorise(tx, caller)?;
    Output::from_body(&List { value: list(tx, input.now)? })
}

/// Returns the stale keys that are still used or trusted at `now`, in milliseconds since the Unix epoch.
pub fn list(tx: &mut Tx, now: u64) -> Result<Vec<StaleKey>> {
    let chain = CustodyChain::load(tx).map_err(ApiError::internal)?;
    if chain.current_epoch().is_none() {
        return Ok(Vec::new());
    }
    let shared = [
        (StaleKeyKind::TokenKey, oidc::published_keys(tx, now / 1000)?),
        (StaleKeyKind::SigningKey, signing::keys_in_use(tx)?),
        (StaleKeyKind::PodCa, key_broker::trusted_keys(tx)?),
    ];
    let reports = shared.into_iter().map(|(kind, keys)| report(&chain, kind, None, keys));
    let mut stale: Vec<StaleKey> = reports.flatten().collect();
    for contract in drafts::ids(tx, ACCEPTED_CONTRACTS) {
        // The keys of a replaced contract matter only if its successor inherits them.
        if terms::latest(tx, &contract)? == contract {
            stale.extend(list_for_contract(tx, &chain, &contract, now)?);
        }
    }
    add_inheriting_drafts(tx, &mut stale)?;
    Ok(stale)
}

/// Performs the next replacement that is due, and writes nothing if there is none. Each call uses at most one generated
/// key, so the primary repeats it in new transactions until nothing is written.
///
/// # Errors
/// [`HandlerError::Needs`] until the node has generated a key; 500 if a record is invalid.
pub fn replace_next(tx: &mut Tx, context: &AttestedContext) -> Result<(), HandlerError> {
    if !custody::has_level(tx) || oidc::replace_stale_key(tx, context)? || signing::replace_stale_key(tx, context)? {
        return Ok(());
    }
    events::replace_stale_keys(tx, context)?;
    key_broker::remove_stored_session_key(tx);
    Ok(key_broker::adopt_voted_authority(tx)?)
}

fn list_for_contract(tx: &mut Tx, chain: &CustodyChain, contract: &str, now: u64) -> Result<Vec<StaleKey>> {
    let lineage = terms::lineage(tx, contract)?;
    let kinds = [
        (StaleKeyKind::EventKey, events::keys_in_use(tx, contract)?),
        (StaleKeyKind::ContractCa, ca::trusted_keys(tx, contract, now)?),
        (StaleKeyKind::CleanRoomSecret, clean_room_secrets(tx, &lineage)?),
    ];
    let reports = kinds.into_iter().filter_map(|(kind, keys)| {
        let mut stale = report(chain, kind, Some(contract), keys)?;
        stale.related.extend(lineage.iter().skip(1).cloned());
        Some(stale)
    });
    Ok(reports.collect())
}

/// Returns the secrets that clean rooms have stored under the first contract of `lineage`, or that it inherits.
fn clean_room_secrets(tx: &mut Tx, lineage: &[String]) -> Result<Vec<KeyInUse>> {
    let mut ages = BTreeMap::new();
    for contract in lineage.iter().rev() {
        let table = secrets::table(contract).name;
        for id in records::keys_with_prefix(tx, &table, &SecretId::prefix(secrets::CLEAN_ROOM)) {
            let written = secrets::history::first_stored(tx, contract, &id)?;
            ages.insert(id, written);
        }
    }
    let keys = ages.into_iter().map(|(id, written)| KeyInUse { name: Some(id), written });
    Ok(keys.collect())
}

/// Relates each inheritable key to the drafts that would replace its contract, because owners deposit before the vote.
fn add_inheriting_drafts(tx: &mut Tx, stale: &mut [StaleKey]) -> Result {
    let is_inheritable = |key: &StaleKey| matches!(key.kind, StaleKeyKind::ContractCa | StaleKeyKind::CleanRoomSecret);
    if !stale.iter().any(is_inheritable) {
        return Ok(());
    }
    for (id, draft) in tx.entries(CONTRACTS) {
        if tx.has(ACCEPTED_CONTRACTS, &id) {
            continue;
        }
        let draft = CONTRACT.drafts.parse(&draft)?;
        let replaced = draft.pointer("/terms/replaces").and_then(Value::as_str);
        let inherited = stale.iter_mut().filter(|key| is_inheritable(key));
        for key in inherited.filter(|key| key.contract.as_deref() == replaced) {
            key.related.push(lossy(&id));
        }
    }
    Ok(())
}

/// Combines those of `keys` that are stale into one report.
fn report(
    chain: &CustodyChain,
    kind: StaleKeyKind,
    contract: Option<&str>,
    mut keys: Vec<KeyInUse>,
) -> Option<StaleKey> {
    keys.retain(|key| key.written.is_some_and(|seqno| chain.is_stale(seqno)));
    let oldest = keys.iter().filter_map(|key| key.written).min()?;
    let mut stale = StaleKey::new(kind, contract, oldest);
    stale.names = keys.into_iter().filter_map(|key| key.name).take(MAX_NAMES).collect();
    Some(stale)
}

#[cfg(test)]
pub(crate) mod tests;
