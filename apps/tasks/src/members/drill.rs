//! A member's recovery drill, which proves that it can decrypt its share.

use client::Service;
use ledger::shares::Share;

use super::share_key::{ShareKey, ShareKeySource};
use crate::{
    error::{Result, usage},
    status::caller,
};

/// The age in seconds at which another task repeats a drill.
const DRILL_INTERVAL: i64 = 330 * 86_400;

/// Runs the caller's drill, unless it has recently run one or has no share yet.
pub async fn run_if_due(service: &Service, key: ShareKeySource<'_>) -> Result {
    let service = &service.sharing_reads();
    // The drill itself fetches the share again if this request fails.
    let (recoveries, members, is_open, _) =
        tokio::join!(service.recoveries(), service.members(), service.is_open(), service.encrypted_recovery_share());
    let done = recoveries?.rehearsals;
    let me = members?.into_iter().find(|member| caller(service) == Some(&member.id));
    let is_due = |id: &str| done.get(id).is_none_or(|at| *at < client::now() - DRILL_INTERVAL);
    if me.is_some_and(|me| me.holds_share() && is_due(&me.id)) && is_open? {
        Box::pin(run(service, key)).await?;
    }
    Ok(())
}

pub async fn run(service: &Service, key: ShareKeySource<'_>) -> Result {
    let open = |encrypted: &[u8]| {
        // A member without a share has no such key, so it is read only once there is a share to decrypt.
        let share = ShareKey::find(key)?.open(encrypted)?;
        Share::from_bytes(&share).map_err(|why| usage!("the service returned an invalid recovery share: {why}"))
    };
    service.rehearse_recovery(open).await
}
