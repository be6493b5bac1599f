//! Helpers for messages.

pub(crate) fn pluralise(number: u64, one: &str, several: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { several })
}

/// Formats a list of column or sheet names for an error message, truncating it if it is long.
pub(crate) fn format_names(found: &[String]) -> String {
    const MAX_LISTED: usize = 20;
    let mut names: Vec<String> = found.iter().take(MAX_LISTED).map(|name| format!("{name:?}")).collect();
    if found.len() > MAX_LISTED {
        names.push(format!("{} more", found.len() - MAX_LISTED));
    }
    names.join(", ")
}
