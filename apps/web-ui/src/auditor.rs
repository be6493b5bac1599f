//! Runs ledger audits for the web UI.

use std::path::Path;

use ::audit::{AuditInput, Report, TimeZone, Verdict};
use client::protection::TrustedPrograms;
use crypto::Certificate;
use toolkit::audit_report::{self, PoolOptions};

/// Runs audits in this process. The ledger's scripts run in separate processes.
#[derive(Debug)]
pub struct Auditor {
    script_hosts: PoolOptions,
}

impl Auditor {
    /// Creates an auditor that starts its script processes as `script_hosts` specifies.
    pub fn new(script_hosts: PoolOptions) -> Self {
        Self { script_hosts }
    }

    /// Audits a contract's history. This call blocks, and periodically calls `progress` with the number of ledger bytes
    /// checked so far.
    ///
    /// # Errors
    /// Returns the reason if no report could be produced. A forged ledger produces a report, not an error.
    pub(crate) fn audit(
        &self,
        ledger: &Path,
        service: &Certificate,
        contract: &str,
        programs: &TrustedPrograms,
        progress: &mut dyn FnMut(u64),
    ) -> Result<AuditReport, String> {
        let pool = audit_report::script_pool(self.script_hosts.clone())?;
        let input =
            AuditInput { contract: Some(contract), programs: Some(programs), ..AuditInput::new(ledger, service) };
        let report = ::audit::audit(&input, &pool, progress).map_err(|why| why.to_string())?;
        let html = audit_report::html(&report, &TimeZone::default()).map_err(|why| why.to_string())?;
        let json = audit_report::json(&report).map_err(|why| why.to_string())?;
        Ok(to_web_report(&report, html, json))
    }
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

fn to_web_report(report: &Report, html: String, json: String) -> AuditReport {
    AuditReport {
        verdict: match report.verdict {
            Verdict::Agrees => AuditVerdict::Agrees,
            Verdict::NotFullyChecked => AuditVerdict::NotFullyChecked,
            Verdict::Contradicts => AuditVerdict::Contradicts,
        },
        contradictions: report.more_contradictions + report.contradictions.len() as u64,
        covered: report.ledger.covered.clone(),
        proposals: report.recomputed.proposals,
        ballots: report.recomputed.ballots,
        limited: report.recomputed.limited,
        html,
        json,
    }
}
