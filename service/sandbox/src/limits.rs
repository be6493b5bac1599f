//! Limits of scripts.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Limits that members can raise by vote (`js_runtime_options`), within [`Self::BASE`] and [`Self::MOST`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuntimeLimits {
    heap_bytes: u32,
    stack_bytes: u32,
    time_ms: u32,
}

impl RuntimeLimits {
    /// Defaults and minimum: 100 MiB of heap and 1 MiB of stack, as in CCF, and 1 second for all scripts of one
    /// request.
    pub const BASE: Self = Self {
        heap_bytes: 100 << 20,
        stack_bytes: 1 << 20,
        time_ms: 1000,
    };
    /// Maximum: 256 MiB of heap, 4 MiB of stack, and 5 seconds for all scripts of one request.
    pub const MOST: Self = Self {
        heap_bytes: 256 << 20,
        stack_bytes: 4 << 20,
        time_ms: 5000,
    };

    /// Creates limits from voted values, clamped to [`Self::BASE`] and [`Self::MOST`].
    #[must_use]
    pub fn clamped(heap_bytes: u64, stack_bytes: u64, time_ms: u64) -> Self {
        let clamp = |value: u64, least: u32, most: u32| u32::try_from(value).unwrap_or(most).clamp(least, most);
        Self {
            heap_bytes: clamp(heap_bytes, Self::BASE.heap_bytes, Self::MOST.heap_bytes),
            stack_bytes: clamp(stack_bytes, Self::BASE.stack_bytes, Self::MOST.stack_bytes),
            time_ms: clamp(time_ms, Self::BASE.time_ms, Self::MOST.time_ms),
        }
    }

    /// Returns the heap size of an interpreter, in bytes.
    #[must_use]
    pub fn heap_bytes(self) -> usize {
        self.heap_bytes as usize
    }

    /// Returns the stack size of an interpreter, in bytes.
    #[must_use]
    pub fn stack_bytes(self) -> usize {
        self.stack_bytes as usize
    }

    /// Returns the CPU time of all scripts of one request.
    #[must_use]
    pub fn time(self) -> Duration {
        Duration::from_millis(self.time_ms.into())
    }
}

impl Default for RuntimeLimits {
    fn default() -> Self {
        Self::BASE
    }
}

/// Stack size of the interpreter's thread. Native builtins use stack that the engine does not count.
pub(crate) const THREAD_STACK: usize = 16 << 20;
/// Size of one frame on the pipe, in bytes.
pub(crate) const FRAME: usize = 24 << 20;
/// Bytes of a table in one frame; larger tables are sent in several frames.
pub(crate) const PAGE: usize = 1 << 20;
/// Requests for tables in one call.
pub(crate) const READS: usize = 20_000;
/// Table bytes read in one call.
pub(crate) const READ_BYTES: usize = 32 << 20;
/// Questions of a call that the next one about the same proposal gets answered in advance.
pub(crate) const AHEAD: usize = 8;
/// Size of such a question with its answer, in bytes.
pub(crate) const AHEAD_BYTES: usize = 256 << 10;
/// Bytes of keys and values written in one call.
pub(crate) const WRITE_BYTES: usize = 8 << 20;
/// Size of the returned value as JSON, in bytes.
pub(crate) const VALUE_BYTES: usize = 1 << 20;
/// Nesting of arrays and objects in values from a script. The frame around a value adds its own levels, and serde_json
/// parses at most 128 in total.
pub(crate) const NESTING: usize = 100;
/// Effects requested in one call.
pub(crate) const EFFECTS: usize = 64;
/// Certificates requested in one call.
pub(crate) const CERTIFICATES: usize = 64;
/// Size of a certificate request, in bytes. A signing request has about one thousand.
pub(crate) const CERTIFICATE_REQUEST_BYTES: usize = 16 << 10;
/// Size of an exception's text, in bytes.
pub(crate) const REASON_BYTES: usize = 4 << 10;
/// Size of a stack trace, in bytes.
pub(crate) const TRACE_BYTES: usize = 16 << 10;
/// Size of a module, in bytes, up to which its host is dropped before those of others. No ballot is longer.
pub(crate) const SHORT_MODULE: usize = 32 << 10;
/// Arguments and tables of a call, in bytes, after which its interpreter is not kept for the next one.
pub(crate) const KEPT_BYTES: usize = 256 << 10;
/// Heap size of a kept interpreter, in bytes, from which the next call collects garbage. Otherwise the engine waits
/// for 1.5 times the size after its last collection, which can have been in the middle of a large call.
pub(crate) const KEPT_HEAP_BYTES: usize = 4 << 20;
/// CPU time after which a process is replaced, which keeps it below [`CPU_SECONDS`].
pub(crate) const CPU_BEFORE_REPLACEMENT: Duration = Duration::from_secs(60);
/// CPU time of one process, in seconds. It ends a process that has outlived its service.
pub(crate) const CPU_SECONDS: u64 = 600;
/// Address space of one process, in bytes.
pub(crate) const ADDRESS_SPACE: u64 = 1 << 30;
/// Data segment of one process, in bytes: the largest heap plus the host's own memory.
pub(crate) const DATA: u64 = 576 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn voted_limits_are_clamped() {
        assert_eq!(RuntimeLimits::clamped(0, 0, 0), RuntimeLimits::BASE);
        assert_eq!(
            RuntimeLimits::clamped(u64::MAX, u64::MAX, u64::MAX),
            RuntimeLimits::MOST
        );
        let limits = RuntimeLimits::clamped(200 << 20, 2 << 20, 1500);
        assert_eq!((limits.heap_bytes(), limits.stack_bytes()), (200 << 20, 2 << 20));
        assert_eq!(limits.time(), Duration::from_millis(1500));
    }

    #[test]
    fn processes_are_replaced_before_they_reach_their_cpu_limit() {
        let last_call = RuntimeLimits::MOST.time();
        assert!((CPU_BEFORE_REPLACEMENT + last_call).as_secs() < CPU_SECONDS);
    }
}
