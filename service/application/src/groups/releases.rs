//! How a group's key releases count towards the contract's limits. Handlers and audits apply the same rule.
//!
//! A full group's releases of one declared input count once for each attempt. A release to an attested key that has
//! already received the grant for this run does not count, so another attempt by the same runners costs nothing.
//!
//! **Invariant:** one counted release gives a grant to at most as many new attested keys as the approved job has runners.

use handler::Result;
use kv::Tx;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Group, SeatLookup, read, write};
use crate::{
    terms::{self, CountedRelease, LimitedKind, Lineage},
    uptime::{Instant, Uptime},
};

/// The group to whose member an input's key was released.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupRelease {
    /// The run's ID.
    run: String,
    /// The attempt that the group executes.
    attempt: u64,
    /// The SHA-256 hash of the runner's attested key.
    pub(crate) key: String,
    /// A digest that changes when the owner replaces the grant, and that does not depend on the grant's content.
    pub(crate) grant: String,
}

/// What a release means for one group. A key with seats in several groups uses the first variant that applies to any of
/// them, so that every run pays for its inputs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Coverage {
    Uncounted,
    CountedForAttempt,
    ReceivedBefore,
}

/// Like [`terms::charge`], for a release to a member of a group. Returns `None` and writes nothing unless a limit applies
/// and the item is an input of a full, live group in which `key` has a seat.
///
/// # Errors
/// 403 `LimitReached`; 500 if a record is invalid.
pub(crate) fn charge(
    tx: &mut Tx,
    lineage: &Lineage,
    (kind, item): (&str, &str),
    (key, grant): (&str, &str),
    (clock, uptime): (u64, Option<Uptime>),
) -> Result<Option<(CountedRelease, GroupRelease)>> {
    if kind != LimitedKind::Secret.name() || !terms::is_limited(lineage, (kind, item)) {
        return Ok(None);
    }
    let contract = lineage.contract.as_str();
    let date = terms::time_under(tx, &lineage.in_force.terms, clock)?;
    let now = Instant { date, uptime };
    let counted = format!("counted/{grant}/{item}");
    let received = format!("received/{key}/{grant}/{item}");
    let mut candidates = Vec::new();
    for (id, group) in Group::all(tx, contract)? {
        let run = (contract, id.as_str());
        if group.is_full()
            && group.inputs.iter().any(|input| input == item)
            && SeatLookup::Key(key).find(tx, run)?.is_some()
            && group.is_live(tx, run, &now)?
        {
            let coverage = if read::<u64>(tx, run, &received)?.is_some() {
                Coverage::ReceivedBefore
            } else if read(tx, run, &counted)? == Some(group.attempt) {
                Coverage::CountedForAttempt
            } else {
                Coverage::Uncounted
            };
            candidates.push((coverage, id, group.attempt));
        }
    }
    let Some((coverage, run, attempt)) = candidates.into_iter().min() else {
        return Ok(None);
    };
    if coverage == Coverage::Uncounted {
        terms::charge(tx, lineage, (kind, item), None, (clock, now.uptime))?;
        write(tx, (contract, &run), &counted, &attempt);
    }
    if coverage != Coverage::ReceivedBefore {
        write(tx, (contract, &run), &received, &attempt);
    }
    let charge = CountedRelease { judged_at: Some(date), is_limited: true, is_repeat: coverage != Coverage::Uncounted };
    let release = GroupRelease { run, attempt, key: key.to_owned(), grant: grant.to_owned() };
    Ok(Some((charge, release)))
}
