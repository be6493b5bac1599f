//! Runs ledger audits for the web UI.

use std::path::Path;

pub use ::audit::Verdict as AuditVerdict;
use audit::{
    AuditInput, PageOptions, Report, TimeZone,
    rendering::{self, PoolOptions},
};
use client::protection::TrustedPrograms;
use crypto::Certificate;
use text_diff::visible;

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
        let pool = rendering::script_pool(self.script_hosts.clone())?;
        let input =
            AuditInput { contract: Some(contract), programs: Some(programs), ..AuditInput::new(ledger, service) };
        let findings = ::audit::audit(&input, &pool, progress).map_err(|why| why.to_string())?;
        let html = |full| {
            let options = PageOptions { full, ..PageOptions::default() };
            rendering::html(&findings, &options)
        };
        let json = rendering::json(&findings)?;
        Ok(AuditReport { html: html(false)?, full_html: html(true)?, json, findings })
    }
}

/// A finished audit, and the files that a member can download.
#[derive(Debug, Clone)]
pub struct AuditReport {
    pub findings: Report,
    pub html: String,
    /// The HTML report with the released constitution, the service signatures and the printed timeline.
    pub full_html: String,
    pub json: String,
}

impl AuditReport {
    /// States the position of the contract and of each replacement.
    pub(crate) fn positions(&self) -> Vec<String> {
        let positions = self.findings.positions.iter();
        positions.map(|position| visible(&position.describe(&TimeZone::default())).into_owned()).collect()
    }
}
