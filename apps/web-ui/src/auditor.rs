//! The interface through which the web UI runs ledger audits. The implementation lives outside this crate because it
//! replays the service's own logic.

use std::{fmt::Debug, path::Path};

use client::protection::TrustedPrograms;
use crypto::Certificate;

pub trait Auditor: Debug + Send + Sync {
    /// Audits a contract's history. This call blocks, and periodically calls `progress` with the number of ledger bytes
    /// checked so far.
    ///
    /// # Errors
    /// Returns the reason if no report could be produced. A forged ledger produces a report, not an error.
    fn audit(
        &self,
        ledger: &Path,
        service: &Certificate,
        contract: &str,
        programs: &TrustedPrograms,
        progress: &mut dyn FnMut(u64),
    ) -> Result<AuditReport, String>;
}

/// The overall result of a ledger audit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditVerdict {
    /// No inconsistencies were found.
    Agrees,
    /// No inconsistencies were found, but part of the ledger could not be checked.
    NotFullyChecked,
    /// The ledger is inconsistent and cannot be genuine.
    Contradicts,
}

#[derive(Debug, Clone)]
pub struct AuditReport {
    pub verdict: AuditVerdict,
    /// Number of inconsistencies found.
    pub contradictions: u64,
    /// ID of the last transaction covered by valid signatures.
    pub covered: Option<String>,
    /// Number of proposals whose outcome was replayed.
    pub proposals: u64,
    /// Number of signed votes on the replayed proposals.
    pub ballots: u64,
    /// Number of proposal decisions that the audit could not fully replay because a script hit a resource limit. For
    /// these, the audit partly trusts what the ledger recorded.
    pub limited: u64,
    /// The report as an HTML page.
    pub html: String,
    pub json: String,
}
