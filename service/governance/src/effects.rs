//! Executes the service actions that the constitution's `apply` requests.

use kv::{Tx, UNIT_KEY};
use ledger::tables;
use protocol::{SecretId, api::ServiceStatus};
use sandbox::Effect;

use crate::{
    GovernanceError, NodeEffect, Result, ServiceContext, jwt, recovery, recovery_shares,
    rekey::rekey,
    service::{self, ServiceInfo},
    stored::SERVICE,
};

/// Name prefix of the private tables that hold each contract's secrets. A secret's ID starts with its owner's ID.
const SECRETS_TABLE_PREFIX: &str = "secrets-";

/// Executes one effect of an accepted proposal.
///
/// # Errors
/// The error is recorded as the reason why the proposal failed, and all writes from the proposal's `apply` are
/// discarded.
pub fn apply(tx: &mut Tx, effect: Effect, context: &ServiceContext<'_>) -> Result<Vec<NodeEffect>> {
    match effect {
        Effect::TransitionServiceToOpen { previous, next } => open_service(tx, previous.as_deref(), &next, context),
        Effect::RefreshRecoveryShares => refresh_shares(tx, context).map(|()| Vec::new()),
        Effect::ChunkLedger => Ok(vec![NodeEffect::ChunkLedger]),
        Effect::Snapshot => Ok(vec![NodeEffect::Snapshot]),
        Effect::RekeyLedger => rekey(tx, context),
        Effect::SetJwtPublicSigningKeys { issuer, jwks } => jwt::set_keys(tx, &issuer, &jwks).map(|()| Vec::new()),
        Effect::RemoveJwtPublicSigningKeys { issuer } => jwt::remove_keys(tx, &issuer).map(|()| Vec::new()),
        Effect::DeleteSecrets { member } => {
            delete_secrets(tx, &member);
            Ok(Vec::new())
        }
        _ => Err(GovernanceError::NotAvailable("this action")),
    }
}

fn open_service(
    tx: &mut Tx,
    previous: Option<&str>,
    next: &str,
    context: &ServiceContext<'_>,
) -> Result<Vec<NodeEffect>> {
    let info = service::record(tx)?;
    match info.status {
        ServiceStatus::Open | ServiceStatus::WaitingForRecoveryShares => return Ok(Vec::new()),
        ServiceStatus::Recovering => {
            return recovery::accept_shares(tx, info, previous, next).map(|()| Vec::new());
        }
        ServiceStatus::Opening => {}
    }
    if previous.is_some() {
        return Err(GovernanceError::PreviousIdentity);
    }
    if !recovery::is_same_certificate(next, &info.cert) {
        return Err(GovernanceError::NextIdentity { next: next.into(), current: info.cert });
    }
    recovery_shares::issue(tx, context)?;
    write_opening(tx, info, context);
    Ok(vec![NodeEffect::ChunkLedger, NodeEffect::Snapshot])
}

fn write_opening(tx: &mut Tx, info: ServiceInfo, context: &ServiceContext<'_>) {
    // Start the chain of ledger secrets only if it does not exist. It already exists if the service restarted before it
    // opened (D31d).
    if !tx.has(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, &UNIT_KEY) {
        tx.put(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET, UNIT_KEY.to_vec(), r#"{"next_version":1}"#);
    }
    let endorsement = context.identity_endorsement.to_vec();
    tx.put(tables::PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT, UNIT_KEY.to_vec(), endorsement);
    let opened = ServiceInfo { status: ServiceStatus::Open, ..info };
    SERVICE.put_single(tx, &opened);
}

/// Reissues the recovery shares of an open service. Does nothing before the service opens, because no shares exist yet.
fn refresh_shares(tx: &mut Tx, context: &ServiceContext<'_>) -> Result {
    match service::status(tx)? {
        ServiceStatus::Open => recovery_shares::issue(tx, context),
        ServiceStatus::Opening => Ok(()),
        status => Err(GovernanceError::Status {
            status: format!("{status:?}"),
            why: "recovery shares cannot be refreshed during a recovery",
        }),
    }
}

/// Deletes all secrets that a member has stored, across all contracts.
fn delete_secrets(tx: &mut Tx, member_id: &str) {
    let of_contracts = tx.base().maps().map(|(table, _)| table).filter(|table| table.starts_with(SECRETS_TABLE_PREFIX));
    let of_contracts: Vec<String> = of_contracts.map(str::to_owned).collect();
    let own = SecretId::prefix(member_id);
    for table in of_contracts {
        for (id, _) in tx.entries(&table).into_iter().filter(|(id, _)| id.starts_with(own.as_bytes())) {
            tx.remove(&table, id);
        }
    }
}

#[cfg(test)]
mod tests;
