//! Checks a transaction's countersigning records against the state before it.

use std::{collections::BTreeSet, fmt::Display};

use handler::{Result, Table};
use kv::{State, Tx, WriteSet, lossy};
use protocol::countersigning::{
    CHAIN, CHAIN_LENGTHS, CHECKPOINTS, COUNTERSIGNERS, Countersigner, LAST_LINKS, LEVEL, Link,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::{
    chain::{Chain, LENGTHS, SIGNED, SIGNERS, links},
    last_link::{self, LINKS, SpareKey},
    nominated_key,
};
use crate::{
    attested::hold::result_obstacle,
    format_level::{has_level, require_level},
    records::{self, CHARGES, JsonFields as _, RELEASES, RESULT_STEPS},
};

const TABLES: [&str; 4] = [COUNTERSIGNERS, CHECKPOINTS, CHAIN_LENGTHS, LAST_LINKS];

/// Returns whether audits must keep a table for [`inconsistency`].
pub fn is_table(name: &str) -> bool {
    TABLES.contains(&name) || name.starts_with(CHAIN)
}

/// Describes the first of a transaction's public `writes` that breaks a rule of countersigning.
#[must_use]
pub fn inconsistency(before: &State, writes: &WriteSet, spare_key: SpareKey) -> Option<String> {
    if before.is_empty(COUNTERSIGNERS) && !writes.maps().any(|(table, _)| is_table(table)) {
        return None;
    }
    let check = || {
        let mut lineages = BTreeSet::new();
        for (table, records) in writes.maps().filter(|(table, _)| is_table(table)) {
            match table.strip_prefix(CHAIN) {
                Some(contract) => lineages.extend([contract.to_owned()]),
                None => lineages.extend(records.keys().map(|contract| lossy(contract))),
            }
        }
        for contract in &lineages {
            check_chain(&mut Tx::new(before.clone()), contract, writes, spare_key)?;
        }
        check_disclosures(&mut Tx::new(before.clone()), writes)
    };
    check().err().map(|why| why.message)
}

/// Returns whether `member` countersigns a contract, but the `writes` of its withdrawal lack the link that says so.
#[must_use]
pub fn hides_withdrawal(before: &State, writes: &WriteSet, contract: &str, member: &str) -> bool {
    let mut tx = Tx::new(before.clone());
    let Ok(Some(chain)) = Chain::read(&mut tx, contract) else {
        return false;
    };
    let next = (chain.length() + 1).to_string();
    let link = written(writes, &links(chain.contract()), &next);
    let withdrawn_by = link.ok().flatten().and_then(|link| link.withdrawn_by);
    matches!(chain.signer_id(&mut tx, member), Ok(Some(_))) && withdrawn_by.as_deref() != Some(member)
}

/// How much of a lineage's chain one member has countersigned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Coverage {
    /// The ID of the lineage's first contract.
    pub contract: String,
    pub member: String,
    /// The number of links that the member's latest checkpoint covers.
    pub signed: u64,
    /// The length of the chain.
    pub links: u64,
}

/// Returns every countersigner's coverage, in the order of the contracts' and members' IDs.
pub fn coverage(state: &State) -> Vec<Coverage> {
    let mut tx = Tx::new(state.clone());
    let mut found = Vec::new();
    for contract in tx.text_keys(COUNTERSIGNERS) {
        // The transaction that made a record unreadable has been reported.
        let Ok(chain) = Chain::read_or_new(&mut tx, &contract) else {
            continue;
        };
        found.extend(chain.countersigners().keys().map(|member| Coverage {
            contract: chain.contract().to_owned(),
            member: member.clone(),
            signed: chain.signed_by(member),
            links: chain.length(),
        }));
    }
    found.sort_by(|left, right| left.contract.cmp(&right.contract));
    found
}

/// Repeats the changes to one lineage's tables, and compares the writes.
fn check_chain(tx: &mut Tx, contract: &str, writes: &WriteSet, spare_key: SpareKey) -> Result {
    let mut chain = Chain::read_or_new(tx, contract)?;
    let known = LINKS.get_or_default(tx, contract)?;
    for (member, link) in written(writes, &LINKS, contract)?.unwrap_or_default() {
        if known.get(&member) != Some(&link) {
            last_link::record(tx, &mut chain, link, spare_key)?;
        }
    }
    for (member, countersigner) in written(writes, &SIGNERS, contract)?.unwrap_or_default() {
        // A transaction with a last link has no custody entry, so it must not add a countersigner.
        if !chain.countersigners().contains_key(&member) && writes.map(LAST_LINKS).is_none() {
            require_level(tx, LEVEL, "countersigning")?;
            let public_key = nominated_key(tx, &member, contract, &countersigner.request.as_str().into())?;
            let request = countersigner.request;
            chain.add_countersigner(tx, &member, Countersigner { public_key, request });
        }
    }
    // A countersigner's first key for results writes the record unchanged.
    if writes.get(COUNTERSIGNERS, contract.as_bytes()).is_some() && has_level(tx, protocol::LEVEL_9) {
        chain.write_countersigners(tx);
    }
    let links = links(contract);
    let mut length = chain.length();
    // The links' events are random, so only their order can be checked.
    while let Some(link) = written(writes, &links, &(length + 1).to_string())? {
        length += 1;
        if link.position.count != length || chain.countersigners().is_empty() {
            return Err(records::invalid(format!("Link {length} does not continue a chain.")));
        }
        links.put(tx, &length.to_string(), &link);
        LENGTHS.put(tx, contract, &length);
    }
    let mut checkpoints = written(writes, &SIGNED, contract)?.unwrap_or_default().into_iter();
    if let Some((_, new)) = checkpoints.find(|(member, signed)| signed.position.count != chain.signed_by(member)) {
        chain.record(tx, new)?;
    }
    let key = contract.as_bytes();
    let differs = TABLES.into_iter().any(|table| tx.writes().get(table, key) != writes.get(table, key));
    if differs || tx.writes().map(&links.name) != writes.map(&links.name) {
        let why = format!("The countersigning records of contract '{contract}' do not follow from the earlier ones.");
        return Err(records::invalid(why));
    }
    Ok(())
}

/// Checks that each release, charge and result has a link, and that no result was read before its link was signed.
fn check_disclosures(tx: &mut Tx, writes: &WriteSet) -> Result {
    for table in [RELEASES, CHARGES, RESULT_STEPS] {
        for (contract, record) in writes.map(table).into_iter().flatten() {
            let contract = lossy(contract);
            let Some((chain, record)) = Chain::read(tx, &contract)?.zip(record.as_ref()) else {
                continue;
            };
            let record = Table::<Value>::new(table).parse(record)?;
            let result = record.text("resultId").unwrap_or_default();
            let needs_link = match (table, record.text("step"), record.text("kind")) {
                (RESULT_STEPS, Some("reviewed" | "approved" | "opened"), _) => {
                    match result_obstacle(tx, &contract, result)? {
                        Some(_) => {
                            return Err(records::invalid(format!("Result {result} had not been countersigned.")));
                        }
                        None => false,
                    }
                }
                (RESULT_STEPS, step, _) => step == Some("announced"),
                (_, _, kind) => !matches!(kind, Some("consent" | "document-consent" | "boot")),
            };
            let next = (chain.length() + 1).to_string();
            let link = written(writes, &links(chain.contract()), &next)?;
            let is_for_result = |link: &Link| link.result.as_ref().is_some_and(|named| *named == [&contract, result]);
            if needs_link && !link.is_some_and(|link| table != RESULT_STEPS || is_for_result(&link)) {
                let why = format!("A disclosure under contract '{contract}' was hidden from its countersigners.");
                return Err(records::invalid(why));
            }
        }
    }
    Ok(())
}

fn written<T: DeserializeOwned>(
    writes: &WriteSet,
    table: &Table<T, impl AsRef<str> + Clone + Display>,
    key: &str,
) -> Result<Option<T>> {
    writes.get(table.name.as_ref(), key.as_bytes()).flatten().map(|record| table.parse(record)).transpose()
}
