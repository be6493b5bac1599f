//! The resume mode, and the switch of stored services from `auto` to `witnessed` (D215).
//!
//! Below format level 9, `auto` was the default without a TEE. A service that is created at level 9 has this mode only
//! if its configuration asks for it, and keeps it, because its level never rises to 9.

use kv::{Tx, UNIT_KEY};
use protocol::{LEVEL_9, tables::FORMAT};

use crate::{RESUME_MODE, Result, genesis::ResumeMode, stored::Table};

const MODE: Table<ResumeMode> = Table::plain(RESUME_MODE);
const LEVEL: Table<u64> = Table::plain(FORMAT);

/// Returns the mode that the ledger records.
pub fn recorded(tx: &mut Tx) -> Result<Option<ResumeMode>> {
    MODE.single(tx)
}

/// Returns whether the service will switch to `witnessed` once it reaches level 9.
pub fn awaits_switch(tx: &mut Tx) -> Result<bool> {
    Ok(recorded(tx)? == Some(ResumeMode::Auto) && LEVEL.single(tx)? < Some(LEVEL_9))
}

/// Returns whether the members must confirm a restart that this node records. A service that has yet to switch needs the
/// confirmation too, because its disk could be a backup from before the switch.
pub fn needs_confirmation(tx: &mut Tx) -> Result<bool> {
    Ok(recorded(tx)? == Some(ResumeMode::Witnessed) || awaits_switch(tx)?)
}

/// Switches from `auto` to `witnessed` if `tx` raises the format level to 9.
pub fn switch(tx: &mut Tx) -> Result<()> {
    let reaches_level = LEVEL.get_from(tx.base(), &UNIT_KEY)? < Some(LEVEL_9) && LEVEL.single(tx)? >= Some(LEVEL_9);
    if reaches_level && recorded(tx)? == Some(ResumeMode::Auto) {
        MODE.put_single(tx, &ResumeMode::Witnessed);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use kv::{State, TxId};

    use super::*;
    use ResumeMode::{Auto, Recovery, Witnessed};

    fn service(mode: ResumeMode, level: u64) -> Tx {
        let mut tx = Tx::new(State::default());
        MODE.put_single(&mut tx, &mode);
        LEVEL.put_single(&mut tx, &level);
        let mut state = State::default();
        state.apply(TxId::new(2, 1), tx.writes());
        Tx::new(state)
    }

    #[test]
    fn d215_only_a_stored_auto_service_switches_at_level_9() {
        for (mode, from, to, expected) in [
            (Auto, 8, 9, Witnessed),
            (Auto, 2, 10, Witnessed),
            (Auto, 7, 8, Auto),
            (Auto, 9, 10, Auto),
            (Recovery, 8, 9, Recovery),
        ] {
            let mut tx = service(mode, from);
            LEVEL.put_single(&mut tx, &to);
            switch(&mut tx).unwrap();
            assert_eq!(recorded(&mut tx).unwrap(), Some(expected), "{mode:?} from {from} to {to}");
        }
    }

    #[test]
    fn d215_restart_of_a_disk_from_before_the_switch_needs_confirmation() {
        let needs = |(mode, level)| needs_confirmation(&mut service(mode, level)).unwrap();
        assert_eq!([(Auto, 8), (Witnessed, 9), (Auto, 9)].map(needs), [true, true, false]);
    }
}
