//! Derives a table's name from the name of its file.

use crate::description::MAX_NAME_BYTES;

/// Returns a name that queries and scripts can use, such as `claims_2026_final` for `Claims 2026 (final).xlsx`.
pub fn name_for_file(file: &str) -> String {
    let file = file.strip_suffix(".gz").unwrap_or(file);
    let stem = any_ascii::any_ascii(file.rsplit_once('.').map_or(file, |(stem, _)| stem)).to_lowercase();
    let words = stem.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let mut name = words.collect::<Vec<_>>().join("_");
    if !name.starts_with(|first: char| first.is_ascii_alphabetic()) {
        name.insert_str(0, "table_");
    }
    name.truncate(MAX_NAME_BYTES);
    name
}
