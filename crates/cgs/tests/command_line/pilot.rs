//! Tests the short path through a collaboration, with a separate home directory for each organisation.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

mod joining;
mod organisation;
mod own_workload;
mod safe_defaults;
