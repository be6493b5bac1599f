//! The interface to a program that audits ledgers. The pages do not contain one, since it repeats what a service does.

use std::{fmt::Debug, path::Path};

use crypto::Certificate;

/// Audits the copy of a ledger for the pages.
pub trait Auditor: Debug + Send + Sync {
    /// Reports the history of a contract. Blocks, and tells `progress` in between how many bytes of the ledger are checked.
    ///
    /// # Errors
    /// The reason why there is no report. A forged ledger has one.
    fn audit(
        &self,
        ledger: &Path,
        service: &Certificate,
        contract: &str,
        progress: &mut dyn FnMut(u64),
    ) -> Result<AuditReport, String>;
}

/// Result of an audit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuditVerdict {
    /// Nothing contradicts.
    Agrees,
    /// Nothing contradicts, but not all of it could be checked.
    NotFullyChecked,
    /// The ledger cannot be true.
    Contradicts,
}

/// The report of an audit.
#[derive(Debug, Clone)]
pub struct AuditReport {
    /// Result.
    pub verdict: AuditVerdict,
    /// Number of contradictions.
    pub contradictions: u64,
    /// Last transaction that good signatures cover.
    pub covered: Option<String>,
    /// Decisions that were made again.
    pub proposals: u64,
    /// Signed votes of these decisions.
    pub ballots: u64,
    /// Decisions that rest in part on the word of the ledger, since a limit ended a script.
    pub limited: u64,
    /// The report as a page.
    pub html: String,
    /// The report as JSON.
    pub json: String,
}
