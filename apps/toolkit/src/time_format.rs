//! Formats times for tables and JSON output.

use time::{OffsetDateTime, format_description::well_known::Rfc3339};

/// Formats a Unix time as `YYYY-MM-DD HH:MM` in UTC.
pub fn format_minute(seconds: i64) -> String {
    let form = time::macros::format_description!("[year]-[month]-[day] [hour]:[minute]");
    OffsetDateTime::from_unix_timestamp(seconds)
        .ok()
        .and_then(|time| time.format(&form).ok())
        .unwrap_or_else(|| "-".into())
}

/// Formats a Unix time as RFC 3339, for machine-readable output.
pub fn timestamp(seconds: i64) -> String {
    let time = OffsetDateTime::from_unix_timestamp(seconds).ok();
    time.and_then(|time| time.format(&Rfc3339).ok()).unwrap_or_else(|| seconds.to_string())
}
