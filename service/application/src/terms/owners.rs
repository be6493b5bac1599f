//! Whose secrets are those of a contract, for requests that do not name an owner.
//!
//! Every member and user can store a secret under every contract. Only the parties decide on it, so only theirs are meant by a
//! bare name. Users are no parties.

use std::collections::BTreeMap;

use handler::Result;
use kv::{Tx, TxId};

use super::{CONTRACT_TERMS, Lineage, deciders};

/// The parties of a contract, under their present and earlier ids.
pub(crate) struct Owners {
    /// The parties, or all active members with a vote if the contract names none.
    parties: Vec<String>,
    /// Successions under the contract and those that it replaced, the earliest first.
    successions: Vec<Succession>,
}

/// Earlier ids of parties, each with the next one.
struct Succession {
    former: BTreeMap<String, String>,
    /// Last change of the terms, which is the succession or something later.
    written: Option<TxId>,
}

impl Owners {
    /// Reads the parties of a contract.
    ///
    /// # Errors
    /// 500 if a record is invalid.
    pub(crate) fn read(tx: &mut Tx, contract: &str) -> Result<Self> {
        let lineage = Lineage::read(tx, contract)?;
        let parties = deciders(tx, &lineage.in_force.terms)?;
        let mut successions = Vec::new();
        for (contract, in_force) in lineage.all().rev() {
            successions.push(Succession {
                former: in_force.former_parties.clone(),
                written: tx.written(CONTRACT_TERMS, contract.as_bytes()),
            });
        }
        Ok(Self { parties, successions })
    }

    /// Returns the present id of the party to which a secret belongs; `None` if its owner is no party. `stored` is the last write of the
    /// secret: an owner whose place another member has taken may still be a member, and what it stores since then is its own.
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
