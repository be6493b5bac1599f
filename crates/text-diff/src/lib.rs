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

mod clauses;
mod combine;
mod comparison;
mod diff;
mod excerpts;
mod outline;
mod prose;
pub mod text_table;
mod words;

pub use clauses::{Clause, clauses};
pub use combine::{Conflict, Decision, MergeOutcome, combine, has_markers, merge};
pub use comparison::{ClausePair, TimeLimit, describe_renumbering, identities, pair_clauses};
pub use diff::{changes, changes_within, documents, editable, lines, texts};
pub use excerpts::{Excerpt, excerpts};
pub use outline::{Mark, Role, first_line, heading_mark, mark, roles, title};
pub use prose::sentence;
pub use strict_input::visible::{indent_continuation_lines, is_right_to_left, one_line, visible, visible_in_json};
pub use words::{DiffSegment, diff_segments, mark_words};
