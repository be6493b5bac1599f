//! A lineage's countersigners, its chain of disclosures and their checkpoints, as the state stores them.

use std::collections::BTreeMap;

use handler::{ApiError, Result, Table};
use kv::Tx;
use protocol::{
    codes,
    countersigning::{CHAIN, CHAIN_LENGTHS, CHECKPOINTS, COUNTERSIGNERS, Checkpoint, Countersigner, Link, Position},
};

use crate::terms::{self, EffectiveTerms};

pub(super) const SIGNERS: Table<BTreeMap<String, Countersigner>> = Table::plain(COUNTERSIGNERS);
pub(super) const SIGNED: Table<BTreeMap<String, Checkpoint>> = Table::plain(CHECKPOINTS);
pub(super) const LENGTHS: Table<u64> = Table::plain(CHAIN_LENGTHS);

/// Maximum number of links after the oldest checkpoint. Nominations and withdrawals are appended regardless.
const MAX_UNSIGNED_LINKS: u64 = 1024;

#[derive(Debug)]
pub(crate) struct Chain {
    /// The ID of the lineage's first contract.
    contract: String,
    countersigners: BTreeMap<String, Countersigner>,
    checkpoints: BTreeMap<String, Checkpoint>,
    length: u64,
}

impl Chain {
    /// Returns the chain of a contract's lineage, or `None` if nobody countersigns.
    ///
    /// # Errors
    /// 500 if a record is invalid, as for all methods.
    pub(crate) fn read(tx: &mut Tx, contract: &str) -> Result<Option<Self>> {
        if tx.is_empty(COUNTERSIGNERS) {
            return Ok(None);
        }
        Ok(Some(Self::read_or_new(tx, contract)?).filter(|chain| !chain.countersigners.is_empty()))
    }

    pub(crate) fn read_or_new(tx: &mut Tx, contract: &str) -> Result<Self> {
        let contract = terms::lineage(tx, contract)?.pop().unwrap_or_else(|| contract.to_owned());
        Ok(Self {
            countersigners: SIGNERS.get_or_default(tx, &contract)?,
            checkpoints: SIGNED.get_or_default(tx, &contract)?,
            length: LENGTHS.get_or_default(tx, &contract)?,
            contract,
        })
    }

    pub(crate) fn contract(&self) -> &str {
        &self.contract
    }

    pub(crate) fn countersigners(&self) -> &BTreeMap<String, Countersigner> {
        &self.countersigners
    }

    pub(crate) fn has_key(&self, pem: &str) -> bool {
        let key = crypto::PublicKey::from_pem(pem).ok();
        let mut keys = self.countersigners.values();
        keys.any(|signer| crypto::PublicKey::from_pem(&signer.public_key).ok() == key)
    }

    pub(crate) fn length(&self) -> u64 {
        self.length
    }

    pub(crate) fn signed_by(&self, member: &str) -> u64 {
        self.checkpoints.get(member).map_or(0, |signed| signed.position.count)
    }

    /// Returns the number of links that every countersigner has signed.
    pub(crate) fn signed_by_all(&self) -> u64 {
        let counts = self.countersigners.keys().map(|member| self.signed_by(member));
        counts.min().unwrap_or_default()
    }

    /// Returns the stored links from the one with this count on.
    pub(crate) fn links_from(&self, tx: &mut Tx, count: u64) -> Result<Vec<Link>> {
        let mut links = Vec::new();
        for count in (count..=self.length).rev() {
            match self.link(tx, count)? {
                Some(link) => links.push(link),
                None => break,
            }
        }
        links.reverse();
        Ok(links)
    }

    pub(crate) fn add_countersigner(&mut self, tx: &mut Tx, member: &str, countersigner: Countersigner) {
        self.countersigners.insert(member.to_owned(), countersigner);
        self.write_countersigners(tx);
    }

    pub(super) fn remove_countersigner(&mut self, tx: &mut Tx, member: &str) {
        self.countersigners.remove(member);
        self.write_countersigners(tx);
    }

    pub(super) fn write_countersigners(&self, tx: &mut Tx) {
        SIGNERS.put(tx, &self.contract, &self.countersigners);
    }

    /// Returns the ID under which a member countersigns, which is an earlier one if the parties have given it a new ID.
    pub(crate) fn signer_id(&self, tx: &mut Tx, member: &str) -> Result<Option<String>> {
        for id in self.countersigners.keys() {
            if self.current_id(tx, id)? == member {
                return Ok(Some(id.clone()));
            }
        }
        Ok(None)
    }

    /// Returns a countersigner's present member ID. A replacement does not inherit the record of its parties' earlier IDs.
    pub(crate) fn current_id(&self, tx: &mut Tx, signer: &str) -> Result<String> {
        let mut id = signer.to_owned();
        for contract in [vec![self.contract.clone()], terms::successors(tx, &self.contract)?].concat() {
            id = EffectiveTerms::read(tx, &contract)?.current_id(&id).to_owned();
        }
        Ok(id)
    }

    /// Appends the link for a disclosure, and returns its position.
    ///
    /// # Errors
    /// 503 `AwaitingOwner` if too many links are unsigned.
    pub(crate) fn append_disclosure(&mut self, tx: &mut Tx, event: &[u8], link: Link) -> Result<Position> {
        if self.length.saturating_sub(self.signed_by_all()) >= MAX_UNSIGNED_LINKS {
            return Err(self.awaiting(self.length));
        }
        self.append(tx, event, link)
    }

    pub(crate) fn append(&mut self, tx: &mut Tx, event: &[u8], link: Link) -> Result<Position> {
        let position = self.link(tx, self.length)?.unwrap_or_default().position.extended(event);
        self.length = position.count;
        let link = Link { position, ..link };
        links(&self.contract).put(tx, &self.length.to_string(), &link);
        LENGTHS.put(tx, &self.contract, &self.length);
        Ok(link.position)
    }

    /// Stores a checkpoint, and removes the links that no countersigner needs any more.
    ///
    /// # Errors
    /// 409 `CheckpointInvalid`
    pub(crate) fn record(&mut self, tx: &mut Tx, checkpoint: Checkpoint) -> Result {
        let refused = |why| ApiError::new(409, codes::CHECKPOINT_INVALID, format!("The checkpoint {why}."));
        let mut signers = self.countersigners.iter();
        let signer = signers.find(|(member, signer)| {
            self.signed_by(member) < checkpoint.position.count && checkpoint.is_signed_by(signer, &self.contract)
        });
        let Some((member, _)) = signer else {
            let mut signers = self.countersigners.values();
            return match signers.any(|signer| checkpoint.is_signed_by(signer, &self.contract)) {
                true => Ok(()),
                false => Err(refused("is not signed by one of the contract's countersigners")),
            };
        };
        let link = self.link(tx, checkpoint.position.count)?;
        if link.is_none_or(|link| link.position != checkpoint.position) {
            return Err(refused("belongs to another copy of the service"));
        }
        self.checkpoints.insert(member.clone(), checkpoint);
        SIGNED.put(tx, &self.contract, &self.checkpoints);
        let links = links(&self.contract);
        for count in (0..self.signed_by_all()).rev().map(|count| count.to_string()) {
            if !links.has(tx, &count) {
                break;
            }
            links.remove(tx, &count);
        }
        Ok(())
    }

    /// Returns the 503 `AwaitingOwner` error, with the countersigners that have not signed the link with this count.
    pub(crate) fn awaiting(&self, count: u64) -> ApiError {
        awaiting_owners(self.countersigners.keys().filter(|member| self.signed_by(member) < count))
    }

    pub(crate) fn link(&self, tx: &mut Tx, count: u64) -> Result<Option<Link>> {
        links(&self.contract).get(tx, &count.to_string())
    }
}

/// Returns the 503 `AwaitingOwner` error for a request that waits for these countersigners.
pub(crate) fn awaiting_owners<'a>(late: impl Iterator<Item = &'a String>) -> ApiError {
    let late: Vec<String> = late.map(|member| format!("m[{member}]")).collect();
    let message = format!(
        "The request waits for the countersignature of {}, whose machine must be online. Repeat the request, which is \
         not counted again.",
        late.join(" and ")
    );
    ApiError::new(503, codes::AWAITING_OWNER, message).with_header("retry-after", "1")
}

/// Returns the table that maps each count in a contract's chain to its link.
pub(super) fn links(contract: &str) -> Table<Link, String> {
    Table::plain(format!("{CHAIN}{contract}"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::terms::CONTRACT_TERMS;

    #[test]
    fn d154_countersigner_keeps_its_new_id_under_a_replacement() {
        let mut tx = Tx::new(kv::State::default());
        let first = json!({ "terms": {}, "replacedBy": "d", "formerParties": { "old": "new" } });
        tx.put(CONTRACT_TERMS, "c", first.to_string());
        tx.put(CONTRACT_TERMS, "d", json!({ "terms": { "replaces": "c" } }).to_string());
        let signers = json!({ "old": { "publicKey": "", "request": "" } });
        tx.put(COUNTERSIGNERS, "c", signers.to_string());
        let chain = Chain::read(&mut tx, "d").unwrap().unwrap();
        assert_eq!(chain.signer_id(&mut tx, "new").unwrap().as_deref(), Some("old"));
        assert_eq!(chain.signer_id(&mut tx, "old").unwrap(), None);
    }
}
