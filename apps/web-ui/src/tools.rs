//! The optional tools that a program can give to the web UI.

use std::sync::Arc;

use crate::{Auditor, Founder, QueryDryRun, Simulation};

/// Optional tools that the web UI runs for the user. If a tool is absent, its page or section is omitted.
#[derive(Debug, Clone, Default)]
pub struct Tools {
    /// Produces ledger audit reports.
    pub auditor: Option<Arc<Auditor>>,
    /// Starts a new service for its founding member.
    pub founder: Option<Arc<Founder>>,
    /// Runs analyses on synthetic data.
    pub trial: Option<Arc<QueryDryRun>>,
    /// The local simulation that the web UI is part of.
    pub simulation: Option<Arc<Simulation>>,
}
