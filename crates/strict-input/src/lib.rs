//! Strict parsing of text files and JSON from external sources. The parsers never guess, so two readers of the same
//! input either see the same content or get an error.

pub mod amount;
pub mod json;
pub mod text;
pub mod visible;
