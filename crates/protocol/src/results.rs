//! The format level at which the handling of results changes.

/// The format level from which the content of results stays in the ledger only, and a job's answer is padded only by
/// its runner.
pub const LEDGER_LEVEL: u64 = 7;
