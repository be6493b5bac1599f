//! Checks a profile's pending withdrawals before the member confirms a restart.

use client::{AccessWithdrawal, Result, Service};
use protocol::codes::{AWAITING_OWNER, SERVICE_RESUMING};

/// Sends the pending withdrawals, and returns those that the service refuses, for example because of a misspelt name.
///
/// # Errors
/// Fails if a withdrawal does not arrive, so that the host cannot hide a refusal.
pub async fn refused(service: &Service) -> Result<Vec<AccessWithdrawal>> {
    let mut refused = Vec::new();
    let sent = service.resend_withdrawals(|withdrawal, refusal| {
        refused.extend(refusal.filter(|why| why.code() != Some(AWAITING_OWNER)).map(|_| withdrawal.clone()))
    });
    match sent.await {
        Err(why) if why.code() != Some(SERVICE_RESUMING) => Err(why),
        _ => Ok(refused),
    }
}
