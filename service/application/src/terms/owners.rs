//! Determines which secrets belong to a contract, for requests that do not specify an owner.
//!
//! Any member or user can store a secret under any contract. Only the parties govern the contract, so a name without an
//! owner refers only to their secrets. Users are never parties.

use std::collections::BTreeMap;

use handler::Result;
use kv::{Tx, TxId};

use super::{Lineage, effective_parties};
use crate::records::TERMS;

/// A contract's parties, under both their current and their former IDs.
pub(crate) struct Owners {
    /// The parties, or all Active voting members if the contract lists none.
    parties: Vec<String>,
    /// The party ID changes under the contract and the contracts that it replaced, oldest first.
    successions: Vec<Succession>,
}

/// The party ID changes under one contract, mapping each former ID to its successor.
struct Succession {
    former: BTreeMap<String, String>,
    /// The transaction that last changed the contract's terms. A party's ID changed either in this transaction or
    /// before it.
    written: Option<TxId>,
}

impl Owners {
    /// Reads a contract's parties and their former IDs.
    pub(crate) fn read(tx: &mut Tx, contract: &str) -> Result<Self> {
        let lineage = Lineage::read(tx, contract)?;
        let parties = effective_parties(tx, &lineage.in_force.terms)?;
        let mut successions = Vec::new();
        for (contract, in_force) in lineage.all().rev() {
            successions
                .push(Succession { former: in_force.former_parties.clone(), written: TERMS.written(tx, contract) });
        }
        Ok(Self { parties, successions })
    }

    /// Returns the current ID of the party that a secret belongs to, or `None` if its owner is not a party. `stored` is
    /// the transaction that last wrote the secret. An owner that was succeeded as a party may still be a member, and
    /// any secrets that it stores afterwards remain its own.
    pub(crate) fn party(&self, owner: &str, stored: Option<TxId>) -> Option<&str> {
        let seqno = |id: Option<TxId>| id.map(|id| id.seqno);
        let mut id = owner;
        for succession in &self.successions {
            let next = succession.former.get(id);
            if let Some(next) = next.filter(|_| seqno(stored) <= seqno(succession.written)) {
                id = next;
            }
        }
        let is_party = |party: &&String| party.as_str() == id;
        self.parties.iter().find(is_party).map(String::as_str)
    }
}
