//! Formats times for tables and JSON output.

use time::{OffsetDateTime, format_description::well_known::Rfc3339};
pub use workflows::format_minute;

/// Formats a Unix time as RFC 3339, for machine-readable output.
pub fn timestamp(seconds: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok();
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_else(|| seconds.to_string())
}
