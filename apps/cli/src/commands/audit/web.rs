//! Connects the audit to the web UI, which requests reports, and to the team portal, whose audit log identifies signers.

use std::path::Path;

use ::audit::{AuditInput, PortalAuditLog, PortalSigner, Report, TimeZone, Verdict};
use client::protection::TrustedPrograms;
use crypto::Certificate;
use web_desk::signatures_in;
use web_ui::{AuditReport, AuditVerdict, Auditor};

use super::{html, json, script_pool};
use crate::error::{CliError, Result};

/// Runs audits for the web UI in this process. Scripts run in separate processes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct WebUiAuditor;

impl Auditor for WebUiAuditor {
    fn audit(
        &self,
        ledger: &Path,
        service: &Certificate,
        contract: &str,
        programs: &TrustedPrograms,
        progress: &mut dyn FnMut(u64),
    ) -> Result<AuditReport, String> {
        let pool = script_pool()?;
        let input = AuditInput {
            contract: Some(contract),
            programs: Some(programs),
            ..AuditInput::new(ledger, service)
        };
        let report = ::audit::audit(&input, &pool, progress).map_err(|why| why.to_string())?;
        let html = html(&report, &TimeZone::default());
        let json = json(&report);
        let html = html.map_err(|why| why.to_string())?;
        let json = json.map_err(|why| why.to_string())?;
        Ok(to_web_report(&report, html, json))
    }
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

/// Verifies a team portal's audit log, and returns which user caused each transaction.
pub(super) fn read_portal_audit_log(file: &Path) -> Result<PortalAuditLog> {
    let (verified, signatures) = signatures_in(file).map_err(|why| CliError::Argument(why.to_string()))?;
    let signers = signatures.into_iter().flat_map(|signature| {
        let signer = PortalSigner {
            name: signature.name,
            id: signature.id,
            asked_by: signature.asked_by,
            proven: signature.proven,
        };
        let transactions = signature.transactions.into_iter();
        transactions.map(move |transaction| (transaction, signer.clone()))
    });
    Ok(PortalAuditLog {
        members: verified.members,
        from: verified.from,
        until: verified.until,
        signers: signers.collect(),
    })
}
