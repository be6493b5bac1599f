//! Tracks which recovery share holders have completed a recovery drill.

use client::recovery::REHEARSAL_DAYS;
use governance::{
    members,
    recovery::{self, enough_rehearsed_since},
};
use kv::Tx;
use protocol::api::{MemberStatus, RecoveryRole};
use serde_json::{Value, json};
use tasks::{
    error::{Result, usage},
    format_date, short,
};
use text_diff::one_line;

const SECONDS_PER_DAY: i64 = 86_400;

pub struct ShareHolder {
    pub name: String,
    /// Whether this member's share alone is enough to recover the service.
    pub is_owner: bool,
    /// Time of the member's last recovery drill with its current key, in Unix seconds.
    pub rehearsed: Option<i64>,
}

pub struct RecoveryDrills {
    needed: u64,
    holders: Vec<ShareHolder>,
}

impl RecoveryDrills {
    /// `needed` is the recovery threshold: the number of shares required to recover the service.
    pub fn new(needed: u64, holders: Vec<ShareHolder>) -> Self {
        Self { needed, holders }
    }

    /// Returns whether the members with a recent recovery drill hold enough shares to recover the service.
    pub fn are_enough(&self, now: i64) -> bool {
        let drill = |holder: &ShareHolder| {
            let role = if holder.is_owner { RecoveryRole::Owner } else { RecoveryRole::Participant };
            Some((role, holder.rehearsed?))
        };
        let drills: Vec<_> = self.holders.iter().filter_map(drill).collect();
        enough_rehearsed_since(self.needed, &drills)
            .is_some_and(|since| now - since <= REHEARSAL_DAYS * SECONDS_PER_DAY)
    }

    /// Lists the share holders with the dates of their last recovery drills, for example
    /// `ada on 2027-03-12; none yet for cedar`.
    pub fn text(&self) -> String {
        let dated = self.holders.iter().filter_map(|holder| Some((holder, holder.rehearsed?)));
        let dated: Vec<String> =
            dated.map(|(holder, at)| format!("{} on {}", one_line(&holder.name), format_date(at))).collect();
        let never = self.holders.iter().filter(|holder| holder.rehearsed.is_none());
        let never: Vec<_> = never.map(|holder| one_line(&holder.name)).collect();
        match (dated.is_empty(), never.is_empty()) {
            (true, true) => "no member holds a recovery share".to_owned(),
            (true, false) => format!("none yet for {}", never.join(", ")),
            (false, true) => dated.join(", "),
            (false, false) => format!("{}; none yet for {}", dated.join(", "), never.join(", ")),
        }
    }

    pub fn value(&self) -> Value {
        let holder = |share_holder: &ShareHolder| json!({ "name": share_holder.name, "isOwner": share_holder.is_owner, "rehearsedAt": share_holder.rehearsed });
        self.holders.iter().map(holder).collect()
    }
}

/// Reads the recovery share holders and the dates of their last recovery drills from the ledger state.
pub fn read_recovery_drills(tx: &mut Tx, needed: u64) -> Result<RecoveryDrills> {
    let damaged = |why: governance::GovernanceError| usage!("invalid ledger: {why}");
    let mut holders = Vec::new();
    for (id, info) in members::all(tx).map_err(damaged)? {
        let role = members::recovery_role(tx, &id, &info);
        if info.status != MemberStatus::Active || role == RecoveryRole::NonParticipant {
            continue;
        }
        let last = recovery::valid_rehearsal(tx, &id).map_err(damaged)?;
        holders.push(ShareHolder {
            name: info.name().map_or_else(|| short(&id).to_owned(), str::to_owned),
            is_owner: role == RecoveryRole::Owner,
            rehearsed: last.map(|rehearsal| rehearsal.at),
        });
    }
    Ok(RecoveryDrills::new(needed, holders))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rehearsals(dates: [Option<i64>; 3]) -> RecoveryDrills {
        let names = ["ada", "birch", "cedar"].into_iter();
        let holders =
            names.zip(dates).map(|(name, rehearsed)| ShareHolder { name: name.into(), is_owner: false, rehearsed });
        RecoveryDrills::new(2, holders.collect())
    }

    #[test]
    fn threshold_of_holders_must_have_recent_drill() {
        let now = 500 * SECONDS_PER_DAY;
        assert!(rehearsals([Some(now), Some(now - 400 * SECONDS_PER_DAY), None]).are_enough(now));
        assert!(!rehearsals([Some(now), Some(now - 401 * SECONDS_PER_DAY), None]).are_enough(now));
        assert!(!rehearsals([None; 3]).are_enough(now));
    }

    #[test]
    fn drill_time_is_set_by_the_oldest_drill_that_is_needed() {
        let [participant, owner] = [RecoveryRole::Participant, RecoveryRole::Owner];
        let drills = [(participant, 10), (participant, 30), (RecoveryRole::NonParticipant, 40), (participant, 20)];
        let since = [1, 2, 3, 4].map(|threshold| enough_rehearsed_since(threshold, &drills));
        assert_eq!(since, [Some(30), Some(20), Some(10), None]);
        assert_eq!(enough_rehearsed_since(2, &[(participant, 30), (owner, 5)]), Some(5));
    }

    #[test]
    fn summary_lists_each_holder_once() {
        let one = rehearsals([Some(0), None, None]);
        assert_eq!(one.text(), "ada on 1970-01-01; none yet for birch, cedar");
        assert_eq!(rehearsals([None; 3]).text(), "none yet for ada, birch, cedar");
    }
}
