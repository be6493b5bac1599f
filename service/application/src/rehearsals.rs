//! Reminders for members to run a recovery drill, which proves that they can decrypt their recovery share. `governance`
//! records the proofs.

use crypto::{Certificate, sha256_hex};
use handler::{Result, Table};
use kv::{Tx, UNIT_KEY};
use ledger::{shares::RecoveryShares, tables};
use protocol::{Rehearsal, tables::RECOVERY_REHEARSALS};

use crate::records::{self, SERVICE, ServiceRecord};

/// Time after a member's last recovery drill at which it is reminded, in seconds (about eleven months).
const REMIND_AFTER: i64 = 335 * 86_400;

/// Time after a service's creation at which members are first reminded to run a recovery drill, in seconds. The
/// creation time is taken from the service certificate.
const FIRST_REMINDER_AFTER: i64 = 30 * 86_400;

/// Returns when a member last proved that its current key decrypts its recovery share, in seconds since the Unix epoch.
fn last_drill_time(tx: &mut Tx, member: &str) -> Result<Option<i64>> {
    let Some(rehearsal) = Table::<Rehearsal>::new(RECOVERY_REHEARSALS).get(tx, member)? else {
        return Ok(None);
    };

    let key = tx.get(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, member);
    let is_valid = key.is_some_and(|key| rehearsal.proves(&sha256_hex(&key)));
    Ok(is_valid.then_some(rehearsal.at))
}

/// Returns whether a member holds a recovery share and is due for a recovery drill. `now` is in seconds since the Unix
/// epoch.
pub(crate) fn is_due(tx: &mut Tx, member: &str, now: i64) -> Result<bool> {
    let issued = tx.get(tables::RECOVERY_SHARES, &UNIT_KEY);
    let issued = issued.map(|issued| RecoveryShares::from_json(&issued)).transpose();
    let issued = issued.map_err(|why| records::invalid_record(tables::RECOVERY_SHARES, why))?;
    if !issued.is_some_and(|issued| issued.encrypted_shares.contains_key(member)) {
        return Ok(false);
    }
    if let Some(last) = last_drill_time(tx, member)? {
        return Ok(now > last.saturating_add(REMIND_AFTER));
    }
    let service = SERVICE.single(tx)?;
    let certificate = service.as_ref().and_then(|service| ServiceRecord::new(service).certificate);
    let began = certificate.and_then(|pem| Some(Certificate::from_pem(pem).ok()?.not_before()));
    Ok(began.is_some_and(|began| now > began.saturating_add(FIRST_REMINDER_AFTER)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::world;

    const HOLDER: &str = "active";

    /// Sets up a service in which one member holds a recovery share and completed a recovery drill at the Unix epoch.
    fn with_completed_drill() -> Tx {
        let mut tx = world();
        let shares = json!({ "encrypted_shares": { HOLDER: "" }, "wrapped_latest_ledger_secret": "" });
        tx.put(tables::RECOVERY_SHARES, UNIT_KEY.to_vec(), shares.to_string());
        tx.put(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, HOLDER, "a key");
        let record = json!({ "at": 0, "key": sha256_hex(b"a key"), "request": "" });
        tx.put(RECOVERY_REHEARSALS, HOLDER, record.to_string());
        tx
    }

    #[test]
    fn d78_unreadable_shares_do_not_count_as_none() {
        let mut tx = with_completed_drill();
        tx.put(tables::RECOVERY_SHARES, UNIT_KEY.to_vec(), "{");
        assert_eq!(is_due(&mut tx, HOLDER, 0).unwrap_err().status, 500);
    }

    #[test]
    fn drill_is_due_after_eleven_months_and_voided_by_new_key() {
        let mut tx = with_completed_drill();
        assert_eq!(is_due(&mut tx, HOLDER, REMIND_AFTER), Ok(false));
        assert_eq!(is_due(&mut tx, HOLDER, REMIND_AFTER + 1), Ok(true));
        assert_eq!(is_due(&mut tx, "other", REMIND_AFTER + 1), Ok(false), "without a share");
        assert_eq!(last_drill_time(&mut tx, HOLDER), Ok(Some(0)));
        tx.put(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, HOLDER, "another key");
        assert_eq!(last_drill_time(&mut tx, HOLDER), Ok(None));
    }
}
