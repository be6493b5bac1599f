//! Lists an owner's secrets and grants across all contracts, so that the owner can find out who can decrypt them.

use handler::{Caller, Input, List, Output, Result};
use kv::{Tx, TxId};
use protocol::{
    Reason, SecretId,
    consent::{Deposit, DepositState},
};

use crate::{
    authorisation::authorise,
    secrets::{
        self, history,
        tie::{self, TiedRelease},
    },
    terms,
};

/// `GET /app/deposits`: lists the secrets that the caller has stored, including replaced and deleted values.
///
/// # Errors
/// Any error from [`authorise`].
pub fn list_deposits(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<List<Deposit>>> {
    authorise(tx, caller)?;
    let value = match secrets::owner(caller) {
        Ok(owner) => stored_by(tx, owner, input.now)?,
        // This caller cannot store secrets, and its ID could be mistaken for another owner's.
        Err(_) => Vec::new(),
    };
    Output::from_body(&List { value })
}

/// Returns the caller's deposits that committing `tx` would newly withhold.
///
/// # Errors
/// 500 if a record is invalid.
pub fn withheld_after(tx: &Tx, caller: &Caller, clock: u64) -> Result<Vec<Deposit>> {
    let Ok(owner) = secrets::owner(caller) else { return Ok(Vec::new()) };
    // A tie follows only committed votes.
    let mut state = tx.base().clone();
    let last = state.tx_id();
    state.apply(TxId::new(last.view, last.seqno + 1), tx.writes());
    let mut deposits = stored_by(&mut Tx::new(state), owner, clock)?;
    let mut before = Tx::new(tx.base().clone());
    deposits.retain(|one| {
        let id = SecretId::new(owner, &one.name).to_string();
        one.withheld.is_some() && withheld(&mut before, &one.contract, &id, clock).is_none()
    });
    Ok(deposits)
}

/// Returns an owner's deposits, sorted by contract, name and state. `clock` is the node's clock, in milliseconds since
/// the Unix epoch.
pub(crate) fn stored_by(tx: &mut Tx, owner: &str, clock: u64) -> Result<Vec<Deposit>> {
    let mut deposits = Vec::new();
    for ((contract, id), mut values) in history::stored_by(tx, owner)? {
        let deposit = |seqno: u64, state: DepositState, locked: bool| Deposit {
            contract: contract.clone(),
            name: SecretId::parse(&id).map_or("", |id| id.name).to_owned(),
            seqno,
            state,
            tied: false,
            locked,
            withheld: None,
        };
        let current = history::current_fingerprints(tx, &contract, &id)?;
        let stored = current.iter().filter_map(|fingerprint| values.remove(fingerprint)).min();
        if let Some(seqno) = stored {
            let tied = tie::tied_in(tx, &contract, &id).is_some();
            deposits.push(Deposit {
                tied,
                withheld: tied.then(|| withheld(tx, &contract, &id, clock)).flatten(),
                ..deposit(seqno, DepositState::Stored, history::are_locked(tx, (&contract, &id), &current)?)
            });
        }
        let state = stored.map_or(DepositState::Deleted, |_| DepositState::Replaced);
        let locked = history::are_locked(tx, (&contract, &id), values.keys())?;
        deposits.extend(values.into_values().min().map(|seqno| deposit(seqno, state, locked)));
    }
    Ok(deposits)
}

/// Returns why a tied secret is withheld from the clean rooms of the latest contract that inherits it. A contract that
/// cannot be read releases nothing, so its error is the reason, and does not hide the other deposits.
fn withheld(tx: &mut Tx, holder: &str, id: &str, clock: u64) -> Option<Reason> {
    let why = obstacle(tx, holder, id, clock).unwrap_or_else(Some)?;
    Some(Reason { code: why.code.to_owned(), message: why.message })
}

fn obstacle(tx: &mut Tx, holder: &str, id: &str, clock: u64) -> Result<Option<handler::ApiError>> {
    let contract = &terms::latest(tx, holder)?;
    if secrets::locate(tx, contract, id)?.is_none_or(|(found, _)| found != holder) {
        return Ok(None);
    }
    let release = TiedRelease { id, holder, contract, is_delegated: false, clock };
    tie::obstacle(tx, release)
}

#[cfg(test)]
mod tests;
