//! Prepares a ledger audit and renders its report, for the command line and the web UI.

use std::time::Duration;

use sandbox::Pool;
use text_diff::{visible, visible_in_json};

use crate::{PageOptions, Report};
pub use sandbox::PoolOptions;

/// Starts a pool of script processes, one per CPU.
pub fn script_pool(options: PoolOptions) -> Result<Pool, String> {
    let size = std::thread::available_parallelism().map_or(options.size, usize::from);
    // Give the scripts a generous timeout. An audit is not latency-sensitive, and a decision that cannot be replayed
    // spoils the report.
    let patience = Duration::from_secs(60);
    Pool::new(PoolOptions { size, patience, ..options }).map_err(|why| why.to_string())
}

/// Renders a report as JSON that is safe to print on a terminal.
pub fn json(report: &Report) -> Result<String, String> {
    Ok(visible_in_json(&serde_json::to_string_pretty(report).map_err(|why| why.to_string())?).into_owned())
}

/// Renders a report as an HTML page.
pub fn html(report: &Report, options: &PageOptions) -> Result<String, String> {
    let now = format!("{} UTC", tasks::format_now());
    let made = format!("generated {} by cgs {}", options.zone.shown(&now).unwrap_or(now), env!("CARGO_PKG_VERSION"));
    let page = crate::page(report, &made, options).map_err(|why| why.to_string())?;
    Ok(visible(&page).into_owned())
}
