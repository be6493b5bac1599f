//! Fuzz target for the two kinds of statement that anyone can present for verification: statements about a job's
//! output, which are JSON, and signed statements about software, which are COSE messages.

mod job;
mod signer;
mod software;

use crate::Reach;

/// Signs the input, verifies the resulting statement, and then verifies modified copies. An input that starts with `{`
/// describes a job's output, and any other input describes software. An input is past the first checks if it can be
/// decoded as JSON or CBOR.
///
/// # Panics
/// Panics if a verified statement reports something that was not signed, or if a modification changes what it reports.
pub fn run(data: &[u8]) -> Reach {
    if data.starts_with(b"{") { job::run(data) } else { software::run(data) }
}
