//! Generates a contract's audit report locally from a fresh copy of the ledger. This can take minutes, so it runs in
//! the background while a page shows its progress.

use std::{path::Path as Directory, sync::Arc};

use agent::Session;
use askama::{Template, filters::Safe};
use axum::{
    Extension,
    extract::{Path, Query, State},
};
use client::backup::{Backup, ledger_in};
use parking_lot::Mutex;

use crate::{
    auditor::{AuditReport, AuditVerdict, Auditor},
    context::PageContext,
    error_page::{Refusal, Result},
    form::{EmptyForm, Form},
    page::{self, PageLayout, Section, page, redirect_to},
    polling::{Announcement, LiveFragment, PollQuery},
    state::Site,
    text::segment,
};

/// ID of the live region that announces the audit's stages to screen readers.
const LIVE_REGION_ID: &str = "news-of-the-audit";

/// The most recently requested audit. Only one audit runs at a time.
#[derive(Debug, Clone, Default)]
pub(super) struct AuditSlot(Arc<Mutex<Option<Audit>>>);

#[derive(Debug, Clone)]
struct Audit {
    contract: String,
    stage: AuditStage,
}

#[derive(Debug, Clone)]
enum AuditStage {
    /// The ledger is being downloaded. Holds the number of bytes received.
    Copying(u64),
    /// The ledger is being checked. Holds the percentage completed.
    Checking(u64),
    Ready(Arc<FinishedAudit>),
    Failed(String),
}

impl AuditStage {
    /// Returns the page heading for this stage, as HTML.
    fn headline(&self) -> &'static str {
        match self {
            Self::Copying(_) => "Downloading the ledger…",
            Self::Checking(_) => "Verifying signatures and rechecking decisions…",
            Self::Ready(ready) => match ready.report.findings.verdict {
                AuditVerdict::Agrees => "All votes and decisions were verified, and no inconsistencies were found.",
                AuditVerdict::NotFullyChecked => {
                    r#"<span class="unsure">Parts of the ledger could not be verified.</span> No inconsistencies were found in the rest."#
                }
                AuditVerdict::Contradicts => r#"<span class="no">The ledger contains inconsistencies.</span>"#,
            },
            Self::Failed(_) => r#"<span class="no">The report could not be generated.</span>"#,
        }
    }
}

#[derive(Debug)]
struct FinishedAudit {
    at: i64,
    report: AuditReport,
}

impl AuditSlot {
    fn stage_for(&self, contract: &str) -> Option<AuditStage> {
        let last = self.0.lock();
        last.as_ref().filter(|audit| audit.contract == contract).map(|audit| audit.stage.clone())
    }

    /// Starts an audit. Returns false if an audit of this contract is already running.
    ///
    /// # Errors
    /// Fails if an audit of another contract is running.
    fn begin(&self, contract: &str) -> Result<bool> {
        let mut last = self.0.lock();
        if let Some(audit) =
            last.as_ref().filter(|audit| !matches!(audit.stage, AuditStage::Ready(_) | AuditStage::Failed(_)))
        {
            if audit.contract == contract {
                return Ok(false);
            }
            let why =
                format!("A report for {} is still being generated. Try again when it has finished.", audit.contract);
            return Err(Refusal::conflict("The report was not started.", why));
        }
        *last = Some(Audit { contract: contract.to_owned(), stage: AuditStage::Copying(0) });
        Ok(true)
    }

    fn set(&self, stage: AuditStage) {
        if let Some(audit) = self.0.lock().as_mut() {
            audit.stage = stage;
        }
    }
}

#[derive(Template)]
#[template(path = "rooms/audit.html")]
struct RoomsAuditPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    stage: Safe<String>,
}

#[derive(Template)]
#[template(path = "rooms/stage.html")]
struct StagePart<'a> {
    address: &'a str,
    form_token: &'a str,
    headline: Safe<&'static str>,
    stage: Option<AuditStage>,
}

impl StagePart<'_> {
    fn is_being_made(&self) -> bool {
        matches!(self.stage, Some(AuditStage::Copying(_) | AuditStage::Checking(_)))
    }
}

fn address(contract: &str) -> String {
    format!("/ui/contracts/{}/audit", segment(contract))
}

/// Shows the audit report, or its progress if it is still running.
pub(super) async fn show(
    visit: PageContext,
    Extension(audits): Extension<AuditSlot>,
    Path(contract): Path<String>,
) -> Result {
    let stage = part(&visit.site, &audits, &contract)?.html();
    Ok(page(&RoomsAuditPage { frame: visit.frame(Section::Contracts), contract: &contract, stage }))
}

/// Responds to a poll with the audit's stage if it has changed.
pub(super) async fn poll(
    State(site): State<Site>,
    Extension(audits): Extension<AuditSlot>,
    Path(contract): Path<String>,
    Query(known): Query<PollQuery>,
) -> Result {
    Ok(part(&site, &audits, &contract)?.respond(&known))
}

/// Returns the live fragment that shows the audit's stage. Screen readers announce its headline but not the
/// percentages.
fn part(site: &Site, audits: &AuditSlot, contract: &str) -> Result<LiveFragment> {
    let address = address(contract);
    let stage = audits.stage_for(contract);
    let headline = stage.as_ref().map_or("Verify the ledger yourself.", AuditStage::headline);
    let shown = StagePart { address: &address, form_token: site.form_token(), headline: Safe(headline), stage };
    let news = Announcement { key: headline.to_owned(), html: headline.to_owned() };
    Ok(LiveFragment::new(&format!("{address}/live"), &shown)?.with_announcements(LIVE_REGION_ID, vec![news]))
}

/// Starts generating an audit report in the background.
pub(super) async fn begin(
    State(site): State<Site>,
    Extension(audits): Extension<AuditSlot>,
    Path(contract): Path<String>,
    _: Form<EmptyForm>,
) -> Result {
    let Some(auditor) = site.tools.auditor.clone() else {
        return Err(Refusal::not_found(
            "Audit reports are not available.",
            "This web UI was started without support for audit reports.",
        ));
    };
    let session = site.session().await?;
    session.service().contract(&contract).await?;
    if audits.begin(&contract)? {
        let of = contract.clone();
        tokio::spawn(async move {
            let stage = match supervisor::catch_panic(generate_report(&audits, auditor, &session, &of)).await {
                Ok(Ok(ready)) => AuditStage::Ready(Arc::new(ready)),
                Ok(Err(why)) => AuditStage::Failed(why),
                Err(panicked) => AuditStage::Failed(panicked.to_string()),
            };
            audits.set(stage);
        });
    }
    Ok(redirect_to(&address(&contract)))
}

/// Serves the audit report as an HTML or JSON download.
pub(super) async fn download(
    Extension(audits): Extension<AuditSlot>,
    Path((contract, form)): Path<(String, String)>,
) -> Result {
    let missing = || Refusal::not_found("Report not found.", "Generate the report before you download it.");
    let Some(AuditStage::Ready(ready)) = audits.stage_for(&contract) else {
        return Err(missing());
    };
    let (kind, content) = match form.as_str() {
        "report.html" => ("text/html; charset=utf-8", ready.report.html.clone()),
        "full-report.html" => ("text/html; charset=utf-8", ready.report.full_html.clone()),
        "report.json" => ("application/json", ready.report.json.clone()),
        _ => return Err(missing()),
    };
    let name = crate::text::attachment(&format!("{contract}-{form}"));
    Ok(page::download(kind, name, content))
}

async fn generate_report(
    audits: &AuditSlot,
    auditor: Arc<Auditor>,
    session: &Session,
    contract: &str,
) -> Result<FinishedAudit, String> {
    let directory =
        tempfile::tempdir().map_err(|why| format!("A temporary folder for the ledger could not be created: {why}."))?;
    let failed = |why: client::backup::BackupError| format!("The ledger could not be downloaded: {why}.");
    let mut backup = Backup::open(directory.path()).await.map_err(failed)?;
    let mut before = 0;
    let mut file = (String::new(), 0);
    let mut progress = |progress: client::backup::Progress| {
        if progress.file != file.0 {
            before += file.1;
            file.0 = progress.file;
        }
        file.1 = progress.done;
        audits.set(AuditStage::Copying(before + file.1));
    };
    backup.update(session.service(), &mut progress).await.map_err(failed)?;
    drop(backup);
    let audits = audits.clone();
    let service = session.service().connection().service().clone();
    let programs = session.service().trusted_programs().map_err(|why| why.to_string())?;
    let contract = contract.to_owned();
    let auditing = tokio::task::spawn_blocking(move || {
        let ledger = ledger_in(directory.path());
        let total = directory_size(&ledger).max(1);
        let percent = |bytes: u64| (bytes.saturating_mul(100) / total).min(100);
        auditor.audit(&ledger, &service, &contract, &programs, &mut |bytes| {
            audits.set(AuditStage::Checking(percent(bytes)));
        })
    });
    let report = auditing.await.map_err(|why| why.to_string())??;
    Ok(FinishedAudit { at: client::now(), report })
}

/// Returns the total size of the files in a directory.
fn directory_size(directory: &Directory) -> u64 {
    let files = std::fs::read_dir(directory).into_iter().flatten().flatten();
    files.filter_map(|file| Some(file.metadata().ok()?.len())).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_audit_runs_at_once() {
        let audits = AuditSlot::default();
        assert!(audits.begin("a").unwrap());
        audits.set(AuditStage::Checking(7));
        assert!(!audits.begin("a").unwrap(), "it is being made");
        assert!(matches!(audits.stage_for("a"), Some(AuditStage::Checking(7))));
        assert!(audits.begin("b").is_err());
        audits.set(AuditStage::Failed("no".into()));
        assert!(audits.begin("b").unwrap());
        assert!(audits.stage_for("a").is_none() && matches!(audits.stage_for("b"), Some(AuditStage::Copying(0))));
    }
}
