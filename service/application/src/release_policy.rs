//! A contract's release policy: its terms, attestation policies, delegates and software rules as one value, to whose
//! digest an owner can tie a secret.

use handler::{ApiError, Caller, Input, Output, Result};
use kv::Tx;
use protocol::consent::{DelegatedClaims, ReleasePolicy, ScheduledClaims};

use crate::{
    attested::{
        delegation::{self, DelegatorStatus},
        matching,
    },
    authorisation::authorise,
};

/// `GET /app/contracts/{contractId}/releasepolicy`: returns a contract's release policy. The contract does not have to
/// exist, because secrets can be stored before it does (D26).
///
/// # Errors
/// Any error from [`authorise`].
pub fn get_release_policy(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<ReleasePolicy>> {
    authorise(tx, caller)?;
    Output::from_body(&read(tx, input.param("contractId"), input.now)?)
}

/// Returns the release policy in force. `clock` is the node's clock, in milliseconds since the Unix epoch.
pub(crate) fn read(tx: &mut Tx, contract: &str, clock: u64) -> Result<ReleasePolicy> {
    let mut delegations = delegation::list(tx, contract, clock)?;
    delegations.retain(|stored| stored.policy.standing != DelegatorStatus::Lapsed);
    let delegates = delegations.into_iter().map(|stored| DelegatedClaims {
        delegate_type: stored.kind,
        delegate_id: stored.id,
        claims: stored.policy.claims,
    });
    Ok(ReleasePolicy { delegates: delegates.collect(), ..without_delegates(tx, contract, clock)? })
}

/// Like [`read`], but omits the delegates.
pub(crate) fn without_delegates(tx: &mut Tx, contract: &str, clock: u64) -> Result<ReleasePolicy> {
    Ok(ReleasePolicy {
        claims: matching::policy_in_force(tx, contract, clock)?,
        scheduled: matching::next(tx, contract, clock)?
            .map(|next| ScheduledClaims { from: next.from, claims: next.claims }),
        ..ReleasePolicy::load_voted(tx, contract).map_err(ApiError::internal)?
    })
}
