//! Everything that stops a contract, as data for an audit. It comes from the checks that block key releases (D167).

use handler::Result;
use kv::Tx;

use super::{Lapse, Lineage, Moment};
use crate::{records::MEMBERS, suspended_by, unconfirmed_members};

/// The standing of a contract. An accepted contract is in force if it has no lapse, withdrawal or unconfirmed party.
#[derive(Debug, Default)]
pub struct Standing {
    pub valid_until: Option<Moment>,
    pub lapse: Option<Lapse>,
    /// The members whose withdrawal of consent counts.
    pub withdrawn: Vec<String>,
    /// The parties that still have to confirm a restart, a recovery or a rollback.
    pub unconfirmed: Vec<String>,
    /// The contract and the contracts that it replaced, most recent first. A withdrawal can come from any of them.
    pub lineage: Vec<String>,
}

impl Standing {
    /// Evaluates a contract at the time `now`.
    ///
    /// # Errors
    /// 500 if a record is invalid. Nothing is released in that case.
    pub fn read(tx: &mut Tx, contract: &str, now: Moment) -> Result<Self> {
        let lineage = Lineage::read(tx, contract)?;
        let terms = &lineage.in_force.terms;
        let awaited = lineage.unconfirmed_parties(tx)?;
        let mut unconfirmed = Vec::new();
        for (member, _) in MEMBERS.iter(tx).filter(|(member, _)| terms.has_party(member) != Some(false)) {
            if awaited.contains(&member) || unconfirmed_members::obstacle(tx, contract, |id| id == member)?.is_some() {
                unconfirmed.push(member);
            }
        }
        Ok(Self {
            valid_until: terms.valid_until,
            lapse: lineage.in_force.lapse(tx, now)?,
            withdrawn: suspended_by(tx, contract)?,
            unconfirmed,
            lineage: lineage.all().map(|(contract, _)| contract.to_owned()).collect(),
        })
    }
}
