//! What the contract's groups mean for a runner's list of open runs.

use handler::Result;
use kv::Tx;

use crate::{
    attested::AdmittedRequest,
    groups::{Group, RunId, SeatLookup},
    results::assurance_of,
    terms::Moment,
    uptime::Instant,
};

/// The run whose group is waiting for runners that match the caller.
pub(super) struct FormingRun {
    pub(super) id: String,
    /// The attempt to join, if the runner has no seat yet.
    pub(super) invitation: Option<u64>,
}

impl FormingRun {
    pub(super) fn find(
        tx: &mut Tx,
        request: &AdmittedRequest,
        holder: Option<&str>,
        now: &Instant,
    ) -> Result<Option<Self>> {
        let Some((id, group)) = Group::forming(tx, request.contract(), &assurance_of(request), now)? else {
            return Ok(None);
        };
        let mut invitation = None;
        if let Some(holder) = holder
            && SeatLookup::Holder(holder).find(tx, (request.contract(), &id))?.is_none()
        {
            invitation = Some(group.attempt);
        }
        Ok(Some(Self { id, invitation }))
    }
}

/// Returns when a run last opened a group. Runs are offered in this order, so that a job that needs more runners than
/// exist cannot take every turn.
pub(super) fn last_turn(tx: &mut Tx, run: RunId<'_>) -> Result<Option<Moment>> {
    Ok(Group::latest(tx, run)?.map(|group| group.opened_at().date))
}
