//! The format level from which a service continues without its absent members (D148), admits anchored clean rooms
//! (D149) and is upgraded with one approval from each member (D150).

use kv::Tx;

pub const LEVEL: u64 = 7;

/// Returns whether the service has reached [`LEVEL`].
pub fn has_level(tx: &mut Tx) -> bool {
    crate::tables::format_level(tx) >= Some(LEVEL)
}
