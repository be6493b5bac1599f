//! Contracts and documents: their drafts, terms, annexes and versions.

pub mod amendment;
pub mod annexes;
pub mod consent;
pub mod draft_history;
pub mod drafting;
pub mod parties;
pub mod purpose;
pub mod readers;
pub(crate) mod recent_contracts;
pub mod terms;
pub(crate) mod text;
pub mod versions;
