//! Resource limits for scripts and script hosts.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Limits that members can raise by vote (`js_runtime_options`), between [`Self::BASE`] and [`Self::MAX`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuntimeLimits {
    heap_bytes: u32,
    stack_bytes: u32,
    time_ms: u32,
}

impl RuntimeLimits {
    /// The default and minimum limits: 100 MiB of heap and 1 MiB of stack, as in CCF, and 1 second for all scripts of
    /// one request.
    pub const BASE: Self = Self { heap_bytes: 100 << 20, stack_bytes: 1 << 20, time_ms: 1000 };
    /// The maximum limits: 256 MiB of heap, 4 MiB of stack, and 5 seconds for all scripts of one request.
    pub const MAX: Self = Self { heap_bytes: 256 << 20, stack_bytes: 4 << 20, time_ms: 5000 };

    /// Creates limits from the values that members voted for, clamped between [`Self::BASE`] and [`Self::MAX`].
    pub fn clamped(heap_bytes: u64, stack_bytes: u64, time_ms: u64) -> Self {
        let clamp = |value: u64, least: u32, most: u32| u32::try_from(value).unwrap_or(most).clamp(least, most);
        Self {
            heap_bytes: clamp(heap_bytes, Self::BASE.heap_bytes, Self::MAX.heap_bytes),
            stack_bytes: clamp(stack_bytes, Self::BASE.stack_bytes, Self::MAX.stack_bytes),
            time_ms: clamp(time_ms, Self::BASE.time_ms, Self::MAX.time_ms),
        }
    }

    /// Returns an interpreter's maximum heap size, in bytes.
    pub fn heap_bytes(self) -> usize {
        self.heap_bytes as usize
    }

    /// Returns an interpreter's maximum stack size, in bytes.
    pub fn stack_bytes(self) -> usize {
        self.stack_bytes as usize
    }

    /// Returns the CPU time limit shared by all scripts of one request.
    pub fn time(self) -> Duration {
        Duration::from_millis(self.time_ms.into())
    }
}

impl Default for RuntimeLimits {
    fn default() -> Self {
        Self::BASE
    }
}

/// Stack size of the interpreter thread, in bytes. Includes headroom for native built-ins, whose stack use the engine
/// does not track.
pub(crate) const THREAD_STACK: usize = 16 << 20;
/// Maximum size of a frame on the pipe, in bytes.
pub(crate) const MAX_FRAME_BYTES: usize = 24 << 20;
/// Number of table bytes per frame. Larger tables are split across several frames.
pub(crate) const PAGE_BYTES: usize = 1 << 20;
/// Maximum number of table requests per call.
pub(crate) const MAX_READS: usize = 20_000;
/// Maximum number of table bytes read per call.
pub(crate) const MAX_READ_BYTES: usize = 32 << 20;
/// Maximum number of a call's table requests that are prefetched for the next call on the same proposal.
pub(crate) const MAX_PREFETCHED: usize = 8;
/// Maximum combined size of a prefetched request and its response, in bytes.
pub(crate) const MAX_PREFETCH_BYTES: usize = 256 << 10;
/// Maximum total size of the keys and values written per call, in bytes.
pub(crate) const MAX_WRITE_BYTES: usize = 8 << 20;
/// Maximum size of a script's return value as JSON, in bytes.
pub(crate) const MAX_VALUE_BYTES: usize = 1 << 20;
/// Maximum nesting depth of arrays and objects in values from a script. The enclosing frame adds further levels, and
/// serde_json parses at most 128 in total.
pub(crate) const MAX_NESTING: usize = 100;
/// Maximum number of effects requested per call.
pub(crate) const MAX_EFFECTS: usize = 64;
/// Maximum number of certificates requested per call.
pub(crate) const MAX_CERTIFICATES: usize = 64;
/// Maximum size of a certificate request, in bytes. A typical signing request is about 1,000 bytes.
pub(crate) const MAX_CERTIFICATE_REQUEST_BYTES: usize = 16 << 10;
/// Maximum length of an exception message, in bytes.
pub(crate) const MAX_REASON_BYTES: usize = 4 << 10;
/// Maximum length of a stack trace, in bytes.
pub(crate) const MAX_TRACE_BYTES: usize = 16 << 10;
/// Idle script hosts whose module is at most this many bytes are evicted first. All ballots fall within this size.
pub(crate) const SHORT_MODULE_BYTES: usize = 32 << 10;
/// If a call's arguments and table reads exceed this many bytes, its interpreter is not reused.
pub(crate) const MAX_BYTES_FOR_REUSE: usize = 256 << 10;
/// Heap size, in bytes, at which a reused interpreter collects garbage during the next call. By default, the engine
/// waits until the heap is 1.5 times its size after the last collection, which may have happened in the middle of a
/// large call.
pub(crate) const REUSE_GC_THRESHOLD_BYTES: usize = 4 << 20;
/// CPU time after which a script host is replaced, so that it never reaches [`MAX_CPU_SECONDS`].
pub(crate) const CPU_BEFORE_REPLACEMENT: Duration = Duration::from_secs(60);
/// CPU time limit for a script host process, in seconds. It terminates a process that has outlived its service.
pub(crate) const MAX_CPU_SECONDS: u64 = 600;
/// Address space limit for a script host process, in bytes.
pub(crate) const MAX_ADDRESS_SPACE_BYTES: u64 = 1 << 30;
/// Data segment limit for a script host process, in bytes. Covers the largest allowed heap plus the host's own memory.
pub(crate) const MAX_DATA_SEGMENT_BYTES: u64 = 576 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voted_limits_are_clamped() {
        assert_eq!(RuntimeLimits::clamped(0, 0, 0), RuntimeLimits::BASE);
        assert_eq!(RuntimeLimits::clamped(u64::MAX, u64::MAX, u64::MAX), RuntimeLimits::MAX);
        let limits = RuntimeLimits::clamped(200 << 20, 2 << 20, 1500);
        assert_eq!((limits.heap_bytes(), limits.stack_bytes()), (200 << 20, 2 << 20));
        assert_eq!(limits.time(), Duration::from_millis(1500));
    }

    #[test]
    fn hosts_are_replaced_before_reaching_cpu_limit() {
        let last_call = RuntimeLimits::MAX.time();
        assert!((CPU_BEFORE_REPLACEMENT + last_call).as_secs() < MAX_CPU_SECONDS);
    }
}
