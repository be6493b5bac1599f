//! Tells a member what waits for a countersignature, and whether this copy has its withdrawals.

use std::collections::{BTreeMap, BTreeSet};

use crypto::PublicKey;
use handler::{Caller, Result};
use kv::Tx;
use protocol::{
    SecretId,
    consent::ConsentItem,
    countersigning::{
        COUNTERSIGNERS, ChainStatus, CountersignerStatus, KeyStatus, LAST_LINK_LEVEL, LastLink, WithdrawnItem,
    },
};

use super::{LAST_WITHDRAWALS, chain::Chain, last_link::LINKS};
use crate::{
    authorisation::authorise,
    drafts::USER_DOCUMENT,
    format_level::has_level,
    option_status::{self, EXECUTION},
    records::{self, DocumentRecord, invalid},
    runtime_options, secrets,
    terms::{self, EffectiveTerms},
};

/// Maximum number of withdrawals that one query can check.
const MAX_WITHDRAWALS: usize = 4096;

/// Returns the state of every chain, for `POST /app/countersigners`.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidInput`; 500 if a record is invalid.
pub fn chains(tx: &mut Tx, caller: &Caller, withdrawals: &[WithdrawnItem], clock: u64) -> Result<Vec<ChainStatus>> {
    authorise(tx, caller)?;
    if withdrawals.len() > MAX_WITHDRAWALS {
        return Err(invalid(format!("withdrawals can have at most {MAX_WITHDRAWALS} items.")));
    }
    let mut granting = BTreeSet::new();
    for withdrawal in withdrawals {
        granting.extend(granting_contract(tx, caller, withdrawal)?);
    }
    let mut statuses = Vec::new();
    for contract in tx.text_keys(COUNTERSIGNERS) {
        let chain = Chain::read_or_new(tx, &contract)?;
        let mut status = describe(tx, &chain, &caller.id, clock)?;
        let lacks_withdrawal = status.contracts().any(|contract| granting.contains(contract));
        status.lacks_withdrawal = lacks_withdrawal;
        statuses.push(status);
    }
    Ok(statuses)
}

/// Returns the caller's latest last link in each lineage, or `None` below the format level that has them.
///
/// # Errors
/// 500 if a record is invalid.
pub fn last_links(tx: &mut Tx, caller: &Caller) -> Result<Option<BTreeMap<String, LastLink>>> {
    let mut own = BTreeMap::new();
    for (contract, links) in LINKS.all::<Vec<_>>(tx)? {
        own.extend(links.into_values().find(|link| link.member_id == caller.id).map(|link| (contract, link)));
    }
    Ok(has_level(tx, LAST_LINK_LEVEL).then_some(own))
}

/// Returns the caller's keys under a contract's lineage.
///
/// # Errors
/// 500 if a record is invalid.
pub fn keys(tx: &mut Tx, caller: &Caller, contract: &str) -> Result<Vec<KeyStatus>> {
    let Ok(owner) = secrets::owner(caller) else {
        return Ok(Vec::new());
    };
    let mut keys = secrets::history::key_statuses(tx, owner, contract)?;
    // Clean rooms still receive what a party has stored under an earlier ID.
    let chain = Chain::read_or_new(tx, contract)?;
    for version in [vec![chain.contract().to_owned()], terms::successors(tx, chain.contract())?].concat() {
        for former in EffectiveTerms::read(tx, &version)?.former_parties.keys() {
            if former != owner && chain.current_id(tx, former)? == owner {
                keys.extend(secrets::history::key_statuses(tx, former, contract)?);
            }
        }
    }
    Ok(keys)
}

/// Returns the members that have left a contract's lineage.
///
/// # Errors
/// 500 if a record is invalid.
pub fn departed(tx: &mut Tx, contract: &str) -> Result<Vec<String>> {
    let chain = Chain::read_or_new(tx, contract)?;
    super::last_link::departed(tx, &chain)
}

fn describe(tx: &mut Tx, chain: &Chain, caller: &str, clock: u64) -> Result<ChainStatus> {
    let successors = terms::successors(tx, chain.contract())?;
    let in_force = EffectiveTerms::read(tx, successors.last().map_or(chain.contract(), String::as_str))?;
    let mut countersigners = Vec::new();
    let mut links = Vec::new();
    let mut locks = None;
    for (member, countersigner) in chain.countersigners() {
        let key = PublicKey::from_pem(&countersigner.public_key);
        let count = chain.signed_by(member);
        let member_id = chain.current_id(tx, member)?;
        if member_id == caller {
            links = chain.links_from(tx, count)?;
            locks = super::unlocking::status(tx, chain, member, clock)?;
        }
        countersigners.push(CountersignerStatus {
            member_id,
            key_id: key.map_err(|why| records::invalid_record(COUNTERSIGNERS, why))?.id(),
            count,
            last_withdrawal: LAST_WITHDRAWALS.get(tx, &format!("{member}.{}", chain.contract()))?,
        });
    }
    Ok(ChainStatus {
        contract_id: chain.contract().to_owned(),
        valid_until: in_force.terms.valid_until.map(|end| end.0),
        successors,
        count: chain.length(),
        countersigners,
        links: crate::attested::hold::without_void_dates(tx, chain, links)?,
        lacks_withdrawal: false,
        locks,
    })
}

/// Returns the contract under which the caller still grants an item, or `None` if it does not.
fn granting_contract(tx: &mut Tx, caller: &Caller, withdrawal: &WithdrawnItem) -> Result<Option<String>> {
    let latest = terms::latest(tx, &withdrawal.contract_id)?;
    let is_granted = match &withdrawal.item {
        ConsentItem::Execution => !option_status::has_withdrawn(tx, &latest, &caller.id)?,
        ConsentItem::Secret { name } => {
            secrets::locate(tx, &latest, &SecretId::new(&caller.id, name).to_string())?.is_some()
        }
        ConsentItem::Document { document_id, option } if option == EXECUTION => {
            let accepted = USER_DOCUMENT.accepted.get_or_default(tx, document_id)?;
            let is_granted = runtime_options::approver_consents(tx, document_id, &accepted, &caller.principal());
            let contract = DocumentRecord::new(&accepted).contract_id;
            return Ok(contract.filter(|_| is_granted).map(str::to_owned));
        }
        ConsentItem::Document { .. } | ConsentItem::SealedText => false,
    };
    Ok(is_granted.then_some(latest))
}
