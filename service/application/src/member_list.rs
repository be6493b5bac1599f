//! The member list for clean rooms, which identify a secret's owner by name. Under members-only governance, they cannot
//! read the governance API, because they have evidence instead of credentials.

use handler::{Caller, Input, Output, Result};
use kv::Tx;

use crate::attested::{AttestedContext, AttestedResult, authorise_or_verify};

/// `POST /app/contracts/{contractId}/members`: returns the response of `list` to a member, a user, or a clean room that
/// meets the contract's policy.
///
/// # Errors
/// Any error from [`crate::authorise`]; for a caller without credentials, evidence errors or 400 `AttestationMissing`.
pub fn list_members<T>(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &AttestedContext,
    list: fn(&mut Tx) -> Result<Output<T>>,
) -> AttestedResult<T> {
    authorise_or_verify(tx, caller, input, input.param("contractId"), context)?;
    Ok(list(tx)?.into())
}
