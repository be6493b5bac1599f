//! The lines by which an uploaded file is matched with a version of a draft.

use std::collections::BTreeSet;

use strict_input::visible::collapse_whitespace;

/// Returns the non-empty lines, with their whitespace normalised.
pub(super) fn normalized_lines(text: &str) -> BTreeSet<String> {
    text.lines().map(collapse_whitespace).filter(|line| !line.is_empty()).collect()
}
