//! Wall-clock time. The host can set the clock, so data protection must not depend on it.
//!
//! A machine with a wrong clock must not corrupt what the service writes for all nodes. A node whose clock disagrees
//! with the majority therefore adopts the majority's time ([`correction`]). Between comparisons, the node advances the
//! agreed time with its uptime, so it never uses a clock that has just jumped.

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

/// The Unix time at which this machine booted, according to the time that most nodes last agreed on.
static AGREED_BOOT_TIME: AtomicI64 = AtomicI64::new(NOT_AGREED);

/// The value of [`AGREED_BOOT_TIME`] while this node has only its own clock to rely on.
const NOT_AGREED: i64 = i64::MIN;

/// The correction that [`changed_correction`] last saw.
static LAST_CORRECTION: AtomicI64 = AtomicI64::new(0);

/// Returns the corrected Unix time in seconds.
pub(crate) fn now() -> i64 {
    let own = host_time();
    own.saturating_add(correction_at(own))
}

/// Returns the corrected Unix time in milliseconds.
pub(crate) fn now_millis() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let own = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
    let correction = correction_at(i64::try_from(since.as_secs()).unwrap_or(i64::MAX));
    own.saturating_add_signed(correction.saturating_mul(1000))
}

/// Returns the time since this machine booted, measured by a clock that cannot be set.
pub(crate) fn uptime() -> Uptime {
    Uptime { start: BOOT_ID_DIGEST.clone(), seconds: seconds_since_boot() }
}

fn seconds_since_boot() -> i64 {
    clock_gettime(ClockId::CLOCK_BOOTTIME).map_or(0, |time| time.tv_sec())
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
    correction_at(host_time())
}

/// Returns the offset in seconds that applies to the reading `own` of this machine's clock.
fn correction_at(own: i64) -> i64 {
    match AGREED_BOOT_TIME.load(Relaxed) {
        NOT_AGREED => 0,
        boot => offset_from_agreed(own, boot.saturating_add(seconds_since_boot())),
    }
}

/// Returns the offset from `own` to `agreed`, or 0 if it is within the tolerance.
fn offset_from_agreed(own: i64, agreed: i64) -> i64 {
    let offset = agreed.saturating_sub(own);
    if offset.saturating_abs() > TOLERANCE { offset } else { 0 }
}

/// Records the current time as most nodes see it. With `None`, this node relies on its own clock.
pub(crate) fn set_agreed_time(time: Option<i64>) {
    let boot = time.map_or(NOT_AGREED, |time| time.saturating_sub(seconds_since_boot()));
    AGREED_BOOT_TIME.store(boot, Relaxed);
}

/// Returns the current correction if it has been switched on or off since the last call, or has changed by more than
/// `TOLERANCE`.
pub(crate) fn changed_correction() -> Option<i64> {
    let seconds = current_correction();
    let before = LAST_CORRECTION.swap(seconds, Relaxed);
    (offset_from_agreed(before, seconds) != 0).then_some(seconds)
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
    fn clock_jump_beyond_tolerance_is_cancelled() {
        let corrected = |jump: i64| NOW + jump + offset_from_agreed(NOW + jump, NOW);
        assert_eq!([YEAR, -3600, 301, -301].map(corrected), [NOW; 4]);
        assert_eq!([300, -2].map(corrected), [NOW + 300, NOW - 2]);
    }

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
