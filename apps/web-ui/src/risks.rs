//! The page that shows who could obtain the viewer's keys, on which the viewer accepts risks. The rules
//! are those of the client's deposit gate.

mod notice;
mod urls;
mod vote;

use askama::Template;
use axum::extract::Path;
use client::{
    InboxItem, InboxKind, Service,
    custody::{Acceptance, Concern, RiskFinding},
};
use itertools::Itertools;
use serde::Deserialize;

use crate::{
    FormPermission,
    context::PageContext,
    error_page::{Refusal, Result},
    form::{Form, check_seen, seen},
    page::{PageLayout, Section, redirect_to},
    routes::Routes,
    user::{ApprovalPage, FormAction, approval_page},
};
pub(crate) use notice::{deposit_notice, record_shown};
pub(crate) use urls::risks_url;
pub(crate) use vote::VoteRisks;

const ACCEPTANCE_CONSEQUENCE: &str = "Your keys can then be sent despite these risks, and a key cannot be recalled. \
     Any further risk needs a new signature.";

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/risks", async |visit| show(visit, None).await)
        .form("/ui/risks/acceptance", FormPermission::Confirmations, async |visit, form| {
            accept(visit, None, form).await
        })
        .page("/ui/contracts/{id}/risks", async |visit, Path(id): Path<String>| show(visit, Some(&id)).await)
        .form(
            "/ui/contracts/{id}/risks/acceptance",
            FormPermission::Confirmations,
            async |visit, Path(id): Path<String>, form| accept(visit, Some(&id), form).await,
        )
}

/// Returns a short name for the kind of a finding.
fn label(finding: &RiskFinding) -> &'static str {
    match finding.concern {
        Concern::FailedVerification | Concern::NotVerified | Concern::Unchecked => "Failed check",
        Concern::WrongRecoveryKey | Concern::UnconfirmedRecoveryKey => "Your recovery key",
        Concern::OldService => "Old version",
        Concern::VirtualPlatform => "No TEE",
        Concern::UnattestedProgram | Concern::UnidentifiedCleanRoom => "Unverified program",
        Concern::TransferableKey | Concern::UnprovenKey | Concern::InvalidOrigin => "Service key",
        Concern::ForgeableEvidence | Concern::UnrestrictedVerifier => "Processors",
        Concern::UnlockedKey | Concern::FirstLock => "Lock",
        Concern::StaleKey => "Stale key",
        Concern::CustomConstitution | Concern::AutomaticApproval => "Rules",
        Concern::UnwitnessedRestarts => "Restarts",
        Concern::ExistingContract | Concern::NoSay => "Contract",
        _ => "Risk",
    }
}

/// Returns the acceptance of exactly these findings.
pub(crate) fn acceptance_of<'a>(findings: impl IntoIterator<Item = &'a RiskFinding>) -> Acceptance {
    let findings = findings.into_iter();
    Acceptance::from_causes(findings.flat_map(|finding| finding.causes.iter().cloned()))
}

#[derive(Template)]
#[template(path = "risks/page.html")]
struct RisksPage<'a> {
    frame: PageLayout,
    address: String,
    contract: Option<&'a str>,
    /// The findings that stop deposits.
    blocking: Vec<RiskFinding>,
    /// The findings that the owner has accepted, or that stop nothing.
    others: Vec<RiskFinding>,
    /// The inbox items that explain how to remove a risk.
    tasks: Vec<&'a InboxItem>,
    /// Digest of `blocking`.
    seen: String,
}

impl RisksPage<'_> {
    fn can_accept(&self) -> bool {
        is_acceptable(&self.blocking)
    }

    fn has_exposed_deposit(&self) -> bool {
        self.tasks.iter().any(|item| item.kind == InboxKind::ExposedDeposit)
    }
}

impl ApprovalPage for RisksPage<'_> {
    fn plain_headline(&self) -> String {
        let headline = if !self.blocking.is_empty() {
            "Your keys are not sent while these risks are open."
        } else if !self.tasks.is_empty() {
            "Some keys need your attention."
        } else if self.others.is_empty() {
            "The checks found no risk to the keys that you store."
        } else {
            "You can store keys, with the risks below."
        };
        headline.to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        let names = self.blocking.iter().filter_map(|finding| Some(finding.risk?.name())).sorted().dedup().join(", ");
        let wants = format!("accept these risks for the organisation's keys: {names}");
        let accept = FormAction::new(format!("{}/acceptance", self.address), &wants)
            .with_digest(&self.seen)
            .with_consequence(ACCEPTANCE_CONSEQUENCE);
        self.can_accept().then_some(accept).into_iter().collect()
    }
}

fn is_acceptable(blocking: &[RiskFinding]) -> bool {
    !blocking.is_empty() && blocking.iter().all(|finding| finding.risk.is_some())
}

/// Returns the gate's blocking findings, and its other findings.
async fn read(service: &Service, contract: Option<&str>) -> client::Result<(Vec<RiskFinding>, Vec<RiskFinding>)> {
    let findings = service.deposit_risks(contract).await?;
    Ok(findings.into_iter().partition(RiskFinding::is_blocking))
}

async fn show(visit: PageContext, contract: Option<&str>) -> Result {
    let (blocking, others) = read(visit.service(), contract).await?;
    let is_task = |item: &&InboxItem| {
        let is_relevant = contract.is_none() || item.contract.is_none() || item.contract.as_deref() == contract;
        is_relevant && item.advice.is_some()
    };
    let page = RisksPage {
        frame: visit.frame(Section::Service),
        address: risks_url(contract),
        contract,
        seen: seen(&blocking),
        blocking,
        others,
        tasks: visit.inbox.items.iter().filter(is_task).collect(),
    };
    Ok(approval_page(&page))
}

#[derive(Debug, Deserialize)]
struct AcceptanceForm {
    seen: String,
    #[serde(default)]
    agreed: String,
}

/// Signs the acceptance of the risks that the page showed.
async fn accept(visit: PageContext, contract: Option<&str>, Form(form): Form<AcceptanceForm>) -> Result {
    let back = redirect_to(&risks_url(contract));
    let (blocking, _) = read(visit.service(), contract).await?;
    if blocking.is_empty() {
        // The form was submitted twice.
        return Ok(back);
    }
    check_seen("The list of risks", &form.seen, &blocking)?;
    if !is_acceptable(&blocking) {
        let why =
            "One of these findings cannot be accepted. Resolve it, and check the service again from the start page.";
        return Err(Refusal::changed(why));
    }
    if form.agreed.is_empty() {
        let why = "Go back and select the checkbox to confirm that you accept the risks.";
        return Err(Refusal::invalid("Nothing was signed.", why));
    }
    let acceptance = acceptance_of(&blocking);
    visit.session.signed(|service| async move { service.accept_risks(&acceptance).await }).await?;
    Ok(back)
}

#[derive(Template)]
#[template(path = "risks/findings.html")]
struct FindingList<'a> {
    findings: &'a [RiskFinding],
}

/// Renders findings as a list, each with the name of its risk.
pub(crate) fn finding_list(findings: &[RiskFinding]) -> askama::Result<askama::filters::Safe<String>> {
    FindingList { findings }.render().map(askama::filters::Safe)
}
