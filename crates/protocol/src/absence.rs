//! The start of a member's absence, which later restarts, recoveries and handovers do not move (D148).
//!
//! A member is absent from the first restart or recovery that it has not confirmed. If it has accepted a rollback, it
//! stays absent until it has confirmed its consents (D57).

use std::collections::BTreeMap;

use kv::{Tx, TxId};
use serde::{Deserialize, de::IgnoredAny};

use crate::tables::{ACCEPTED_ROLLBACKS, RECOVERIES, RESTARTS, RESUME_WITNESSES, UNCONFIRMED_RECOVERY};

/// The field of a [`RECOVERIES`] record that holds [`first_missed`] from before the recovery, unless that is empty.
pub const CARRIED_FIELD: &str = "absentSince";

#[derive(Deserialize)]
struct RestartConfirmation {
    counter: u64,
    since: Option<u64>,
    request: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct MissedRecovery {
    recovery: Option<u64>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase")]
struct RecoveryRecord {
    #[serde(default)]
    absent_since: BTreeMap<String, u64>,
}

/// Returns, by member ID, the seqno of the first restart or recovery that each absent member has missed.
pub fn first_missed(tx: &mut Tx) -> serde_json::Result<BTreeMap<String, u64>> {
    let mut missed = Vec::new();
    for (member, row) in tx.entries(RESUME_WITNESSES) {
        let row: RestartConfirmation = serde_json::from_slice(&row)?;
        if row.request.is_none() || tx.has(ACCEPTED_ROLLBACKS, &member) {
            missed.push((member, seqno(tx, RESTARTS, row.since.or(Some(row.counter)))));
        }
    }
    let unconfirmed = tx.entries(UNCONFIRMED_RECOVERY);
    for (member, row) in &unconfirmed {
        let row: MissedRecovery = serde_json::from_slice(row)?;
        missed.push((member.clone(), seqno(tx, RECOVERIES, row.recovery)));
    }
    let mut carried = unconfirmed;
    let mut rollbacks = tx.entries(ACCEPTED_ROLLBACKS);
    if !carried.is_empty() || !rollbacks.is_empty() {
        let (recovered, mut record) = latest_recovery(tx)?;
        // A member that accepted a rollback after the recovery has ended the absence that the recovery carried.
        rollbacks.retain(|(member, _)| tx.written(ACCEPTED_ROLLBACKS, member) < recovered);
        carried.extend(rollbacks);
        for (member, _) in carried {
            let since = record.absent_since.remove(&*String::from_utf8_lossy(&member));
            missed.extend(since.map(|seqno| (member, seqno)));
        }
    }
    let mut first = BTreeMap::<String, u64>::new();
    for (member, seqno) in missed {
        let known = first.entry(String::from_utf8_lossy(&member).into()).or_insert(seqno);
        *known = seqno.min(*known);
    }
    Ok(first)
}

/// An unknown event counts as the start of the ledger, which withholds the most.
fn seqno(tx: &mut Tx, table: &str, number: Option<u64>) -> u64 {
    let written = number.and_then(|number| tx.written(table, number.to_string().as_bytes()));
    written.map_or(0, |written| written.seqno)
}

fn latest_recovery(tx: &mut Tx) -> serde_json::Result<(Option<TxId>, RecoveryRecord)> {
    // The keys are decimal numbers, so a longer key is a later one.
    let records = tx.entries(RECOVERIES).into_iter();
    match records.max_by_key(|(number, _)| (number.len(), number.clone())) {
        Some((number, record)) => Ok((tx.written(RECOVERIES, &number), serde_json::from_slice(&record)?)),
        None => Ok(Default::default()),
    }
}

#[cfg(test)]
mod tests {
    use kv::{State, WriteSet};

    use super::*;

    #[test]
    fn d148_absence_starts_with_the_first_event_that_is_still_unconfirmed() {
        let mut state = State::default();
        for (seqno, table, number, record) in [
            (10, RESTARTS, "1", "{}"),
            (20, RECOVERIES, "9", "{}"),
            (25, ACCEPTED_ROLLBACKS, "held", "{}"),
            (30, RECOVERIES, "10", r#"{"absentSince":{"early":10,"held":10}}"#),
            (40, RESTARTS, "2", "{}"),
            (50, RESTARTS, "3", "{}"),
        ] {
            let mut writes = WriteSet::default();
            writes.put(table, number, record);
            state.apply(TxId::new(2, seqno), &writes);
        }
        let recovery = (UNCONFIRMED_RECOVERY, r#"{"recovery":10}"#);
        let restart = (RESUME_WITNESSES, r#"{"counter":3}"#);
        let confirmed = (RESUME_WITNESSES, r#"{"counter":3,"since":2,"request":"AA=="}"#);
        let rollback = (ACCEPTED_ROLLBACKS, "{}");
        for (member, rows, expected) in [
            ("early", &[][..], None),
            ("early", &[recovery], Some(10)),
            ("early", &[rollback], None),
            ("held", &[], Some(10)),
            ("early", &[restart], Some(50)),
            ("other", &[recovery, restart], Some(30)),
            ("other", &[confirmed], None),
            ("other", &[confirmed, rollback], Some(40)),
        ] {
            let mut writes = WriteSet::default();
            rows.iter().for_each(|(table, row)| writes.put(table, member, *row));
            let mut state = state.clone();
            state.apply(TxId::new(2, 60), &writes);
            let mut tx = Tx::new(state);
            assert_eq!(first_missed(&mut tx).unwrap().remove(member), expected, "{member} {rows:?}");
        }
    }
}
