//! Reads texts and JSON as others write them, without guessing: two readers of one input see the same, or an error.

pub mod amount;
pub mod json;
pub mod text;
pub mod visible;
