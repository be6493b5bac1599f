//! Renders JSON and plain text documents line by line, computes diffs between them, and merges concurrent changes.
//!
//! ```
//! use serde_json::json;
//!
//! let difference = text_diff::changes(Some(&json!({"rows": 1})), Some(&json!({"rows": 2})));
//! assert!(difference.contains("-  \"rows\": 1\n+  \"rows\": 2\n"));
//! ```
//!
//! A contract is either JSON or plain text, and JSON can contain multi-line strings. [`lines()`] preserves the line
//! breaks in those strings, so that [`changes`] shows a one-line edit as a one-line diff.

#[cfg(feature = "clauses")]
mod blocks;
#[cfg(feature = "clauses")]
mod citation;
#[cfg(feature = "clauses")]
mod clauses;
#[cfg(feature = "clauses")]
mod combine;
#[cfg(feature = "clauses")]
mod comparison;
mod diff;
#[cfg(feature = "clauses")]
mod excerpts;
#[cfg(feature = "clauses")]
mod markdown;
#[cfg(feature = "clauses")]
mod outline;
mod prose;
#[cfg(feature = "clauses")]
mod relevance;
#[cfg(feature = "clauses")]
mod words;

pub use diff::{changes, changes_within, documents, editable, lines, texts};
pub use prose::sentence;
pub use strict_input::visible::{
    count_blanks, indent_continuation_lines, is_right_to_left, one_line, visible, visible_in_json,
};
#[cfg(feature = "clauses")]
pub use {
    blocks::{Block, BlockKind, Style, StyledText},
    clauses::{Clause, clauses, is_rewording},
    combine::{Conflict, Decision, MergeOutcome, combine, has_markers, merge},
    comparison::{ClausePair, TimeLimit, describe_renumbering, identities, pair_clauses},
    excerpts::{Context, Excerpt, excerpts, relevant_clauses},
    outline::{Role, title},
    words::{DiffSegment, diff_segments, mark_words},
};
