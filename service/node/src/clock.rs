//! Wall-clock time. The host can set the clock, so data protection must not depend on it.
//!
//! A machine with a wrong clock must not corrupt what the service writes for all nodes. A node whose clock disagrees
//! with the majority therefore adopts the majority's time ([`correction`]).

use std::{
    sync::{
        LazyLock,
        atomic::{AtomicI64, Ordering::Relaxed},
    },
    time::{SystemTime, UNIX_EPOCH},
};

use application::uptime::Uptime;
use nix::time::{ClockId, clock_gettime};

/// Maximum difference in seconds between two machines' clocks before one of them is considered wrong.
const TOLERANCE: i64 = 5 * 60;

/// Offset in seconds that is added to this machine's clock. It is positive if the majority of nodes are ahead.
static CORRECTION: AtomicI64 = AtomicI64::new(0);

/// Returns the corrected Unix time in seconds.
pub(crate) fn now() -> i64 {
    host_time().saturating_add(CORRECTION.load(Relaxed))
}

/// Returns the corrected Unix time in milliseconds.
pub(crate) fn now_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let own = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    own.saturating_add_signed(CORRECTION.load(Relaxed).saturating_mul(1000))
}

/// Returns the time since this machine booted, measured by a clock that cannot be set.
pub(crate) fn uptime() -> Uptime {
    let since_start = clock_gettime(ClockId::CLOCK_BOOTTIME).map_or(0, |time| time.tv_sec());
    Uptime {
        start: BOOT_ID_DIGEST.clone(),
        seconds: since_start,
    }
}

/// Identifies this machine's current boot. The boot ID is hashed, because the raw ID would reveal which programs share
/// a machine.
static BOOT_ID_DIGEST: LazyLock<String> = LazyLock::new(|| {
    let id = std::fs::read("/proc/sys/kernel/random/boot_id").ok();
    let id = id.unwrap_or_else(|| crypto::random_bytes::<16>().unwrap_or_default().to_vec());
    hex::encode(crypto::sha256(&id).first_chunk::<8>().copied().unwrap_or_default())
});

/// Returns the Unix time in seconds according to this machine's clock, without correction.
pub(crate) fn host_time() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}

/// Returns the offset in seconds that is currently applied to this machine's clock.
pub(crate) fn current_correction() -> i64 {
    CORRECTION.load(Relaxed)
}

/// Sets the offset in seconds that is applied to this machine's clock. Returns whether the correction was switched on
/// or off, or changed by more than `TOLERANCE`.
pub(crate) fn set_correction(seconds: i64) -> bool {
    let before = CORRECTION.swap(seconds, Relaxed);
    (before - seconds).abs() > TOLERANCE || (before == 0) != (seconds == 0)
}

/// Computes the offset in seconds that brings the clock reading `own` into line with the majority.
///
/// `others` holds the readings of the nodes that responded, and `nodes` is the cluster size including this node.
/// Returns 0 if `own` already agrees with a majority, or `None` if no majority agrees on a time.
pub(crate) fn correction(own: i64, others: &[i64], nodes: usize) -> Option<i64> {
    let mut clocks: Vec<i64> = others.iter().copied().chain([own]).collect();
    clocks.sort_unstable();
    let agrees = |window: &&[i64]| {
        let ends = window.last().zip(window.first());
        ends.is_some_and(|(last, first)| last - first <= TOLERANCE)
    };
    let majorities: Vec<&[i64]> = clocks.windows(nodes / 2 + 1).filter(agrees).collect();
    if majorities.iter().any(|clocks| clocks.contains(&own)) {
        return Some(0);
    }
    let clocks = majorities.first()?;
    clocks.get(clocks.len() / 2).map(|middle| middle - own)
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000;
    const YEAR: i64 = 365 * 86_400;

    #[test]
    fn clock_is_corrected_to_majority_time() {
        for (own, others, nodes, expected) in [
            (NOW, vec![], 1, Some(0)),
            (NOW + YEAR, vec![NOW, NOW + 2], 3, Some(2 - YEAR)),
            (NOW - YEAR, vec![NOW, NOW + 2], 3, Some(YEAR + 2)),
            (NOW, vec![NOW + YEAR, NOW + 2], 3, Some(0)),
            (NOW, vec![NOW + YEAR], 3, None),
            (NOW, vec![NOW + YEAR], 2, None),
            (NOW, vec![NOW - YEAR, NOW + YEAR], 3, None),
            (NOW + 299, vec![NOW, NOW], 3, Some(0)),
            (NOW + YEAR, vec![NOW, NOW, NOW, NOW + YEAR], 5, Some(-YEAR)),
            (NOW + YEAR, vec![NOW, NOW], 5, None),
        ] {
            assert_eq!(correction(own, &others, nodes), expected, "{own} {others:?} of {nodes}");
        }
    }
}
