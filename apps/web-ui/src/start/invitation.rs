//! Handles an invitation: assesses the service, then activates the membership.

use std::sync::Arc;

use agent::{Agent, Failure, MemberKey};
use askama::{Template, filters::Safe};
use axum::{Extension, extract::State};
use client::{
    Invitation, Service,
    assessment::{Assessment, Expectations, Verdict, assess},
    custody::{Acknowledge, CustodyReport, Risk, RiskFinding},
    protection::{Protection, TrustedPrograms},
};
use http::StatusCode;
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;

use super::{frame, is_active, key, session};
use crate::{
    assessment::{self, PropertyCheck, UnilateralPowers, VerdictSummary},
    document_view::{self, TimeLimit},
    error_page::{Refusal, Result},
    form::{EmptyForm, Form, MultipartForm, check_seen, seen},
    members::spare_key::{self, PassphraseForm},
    page::{PageLayout, page, redirect_to},
    risks::acceptance_of,
    state::Site,
};

/// Page that shows the assessment of the service before the member joins.
#[derive(Template)]
#[template(path = "start/judged.html")]
struct AssessmentPage<'a> {
    frame: PageLayout,
    signer: Option<&'a MemberKey>,
    key: &'a MemberKey,
    file: &'a str,
    at: i64,
    judgement: VerdictSummary,
    /// The checks that failed, or whose findings the member must accept.
    concerns: Vec<PropertyCheck>,
    other_checks: Vec<PropertyCheck>,
    alone: Vec<UnilateralPowers>,
    /// Number of voting members.
    deciders: usize,
    /// Diff between the service's constitution and the default constitution.
    rules: Option<Safe<String>>,
    /// Statement that the member must confirm in order to join, or `None` if the service must not be joined.
    condition: Option<&'static str>,
    /// The risks that `condition` does not cover, and that would stop deposits.
    risks: Vec<RiskFinding>,
    is_member: bool,
    /// Whether the member must download a spare key before it can join.
    needs_spare_key: bool,
    transaction: &'a str,
    /// The service certificate's fingerprint.
    fingerprint: &'a str,
    /// Each member's name and the code of its keys.
    codes: Vec<(String, String)>,
    seen: String,
}

/// Page shown when an invitation could not be assessed.
#[derive(Template)]
#[template(path = "start/problem.html")]
struct ProblemPage<'a> {
    frame: PageLayout,
    signer: Option<&'a MemberKey>,
    file: &'a str,
    refusal: &'a Refusal,
}

pub(super) async fn assess_invitation(
    State(site): State<Site>,
    Extension(cases): Extension<AssessmentSlot>,
    form: MultipartForm,
) -> Result {
    key(&site)?;
    let case = match form.file("invitation") {
        Some(file) => InvitationAssessment::from_invitation(&site.agent, &file.name, &file.content).await,
        None => InvitationAssessment::without_file(),
    };
    case.record(&site).await?;
    cases.set(case);
    Ok(redirect_to("/ui/start/invitation"))
}

pub(super) async fn judge_service(
    State(site): State<Site>,
    Extension(cases): Extension<AssessmentSlot>,
    _: Form<EmptyForm>,
) -> Result {
    key(&site)?;
    let session = session(&site).await?;
    let case = InvitationAssessment::from_service(session.service()).await;
    case.record(&site).await?;
    cases.set(case);
    Ok(redirect_to("/ui/start/invitation"))
}

pub(super) async fn show_assessment(State(site): State<Site>, Extension(cases): Extension<AssessmentSlot>) -> Result {
    let key = key(&site)?;
    let Some(case) = cases.get() else {
        return Ok(redirect_to("/ui/start"));
    };
    let frame = frame(&site, Some(&key));
    let signer = Some(&key);
    let file = case.file.as_str();
    let verification = match &case.outcome {
        Ok(verification) => verification,
        Err(refusal) => {
            return Ok(page(&ProblemPage { frame, signer, file, refusal }));
        }
    };
    let assessment = &verification.assessment;
    let is_member = is_active(&assessment.members, &key);
    let is_invited = case.invitation.is_some();
    let shipped = Value::from(sandbox::DEFAULT_CONSTITUTION);
    let rules = (assessment.constitution != sandbox::DEFAULT_CONSTITUTION).then(|| {
        let proposed = Value::from(assessment.constitution.as_str());
        document_view::difference(Some(&shipped), Some(&proposed), TimeLimit::start()).changed
    });
    let (concerns, other_checks) = assessment::checks(assessment).into_iter().partition(PropertyCheck::is_concern);
    Ok(page(&AssessmentPage {
        frame,
        signer,
        key: &key,
        file,
        at: case.at,
        judgement: if is_invited {
            assessment::summarize_for_invitee(assessment)
        } else {
            assessment::summarize_for_member(assessment)
        },
        concerns,
        other_checks,
        alone: assessment::unilateral_powers(&assessment.powers),
        deciders: assessment::count_voting_members(&assessment.members),
        rules,
        condition: verification.condition(),
        risks: verification.further_risks(),
        is_member,
        needs_spare_key: !is_member,
        transaction: &assessment.judged.transaction_id,
        fingerprint: &assessment.judged.service,
        codes: codes(&assessment.members),
        seen: seen(&verification.shown()),
    }))
}

fn codes(members: &[client::Member]) -> Vec<(String, String)> {
    let names = crate::names::display_names(members);
    let code = |member| {
        tasks::members::admission::registered_code(member).map_or_else(|| "none".into(), |code| code.to_string())
    };
    members.iter().map(|member| (names.of(&member.id).to_owned(), code(member))).collect()
}

/// Serves the spare key that joining will register.
pub(super) async fn download_spare_key(State(site): State<Site>, Form(form): Form<PassphraseForm>) -> Result {
    spare_key::download(&site, &key(&site)?.name, &form)
}

#[derive(Deserialize)]
pub(super) struct JoiningForm {
    seen: String,
    /// Set if the member confirms the [condition](Verification::condition).
    #[serde(default)]
    agreed: String,
    /// Set if the member also accepts the [further risks](Verification::further_risks).
    #[serde(default)]
    risks: String,
}

pub(super) async fn accept(
    State(site): State<Site>,
    Extension(cases): Extension<AssessmentSlot>,
    Form(answer): Form<JoiningForm>,
) -> Result {
    // No assessment is stored, because the form was submitted twice or the web UI restarted. Redirect to the home page,
    // which shows whether the member has joined.
    let Some(case) = cases.get() else {
        return Ok(redirect_to("/ui"));
    };
    let verification = case.outcome.as_ref().map_err(Clone::clone)?;
    let Verification { assessment, report, .. } = verification;
    check_seen("The service", &answer.seen, &verification.shown())?;
    match verification.condition() {
        None => return Err(Refusal::changed("The service does not match your invitation.")),
        Some(condition) if !condition.is_empty() && answer.agreed.is_empty() => {
            return Err(Refusal::invalid(
                "Nothing was signed.",
                format!("Go back and select the checkbox “{condition}”"),
            ));
        }
        Some(_) => {}
    }
    let key = key(&site)?;
    if !is_active(&assessment.members, &key) && site.spare_key().is_none() {
        let why = "Go back, download your spare key and store it safely. Then sign again.";
        return Err(Refusal::invalid("Nothing was signed.", why));
    }
    if let Some(invitation) = &case.invitation {
        site.agent.join(invitation).await?;
    }
    let mut options = Acknowledge::default();
    if !answer.risks.is_empty() {
        options = options.accept(acceptance_of(&verification.further_risks()));
    }
    let invitation = case.invitation.as_ref();
    let session = site.session().await?;
    let signed = session.signed(|service| async move {
        let accepted = verification.platform_risks();
        service.record_verification(assessment, report, invitation, accepted).await?;
        service.activate_with(&assessment.judged, &options).await
    });
    let signed = Box::pin(signed).await?;
    cases.clear();
    let acknowledged = signed.map_err(|changes| {
        Refusal::changed(format!(
            "The service has changed since you checked it: {}. Upload the invitation again and review the changes.",
            changes.join("; ")
        ))
    })?;
    crate::members::drill::run_if_due(&site, &session).await;
    // If the spare key cannot be registered now, the member's page offers to do so.
    if acknowledged.needs_spare_key && spare_key::register_downloaded(&site, &session).await.is_err() {
        return Ok(redirect_to(&format!("/ui/members/{}#spare", key.id)));
    }
    Ok(redirect_to("/ui"))
}

/// The result of verifying a service.
#[derive(Debug)]
struct Verification {
    assessment: Assessment,
    report: CustodyReport,
}

impl Verification {
    /// Returns what a signature on the page covers.
    fn shown(&self) -> impl serde::Serialize {
        (&self.assessment.judged, &self.report.risks)
    }

    /// Returns the risks that the member must accept in order to join, starting with the most severe.
    fn platform_risks(&self) -> &'static [Risk] {
        match self.assessment.protection() {
            Protection::None => &[Risk::VirtualPlatform, Risk::UnattestedProgram],
            Protection::ProgramAttested if self.assessment.verdict() == Verdict::Verified => &[],
            _ => &[Risk::UnattestedProgram],
        }
    }

    /// Returns the statement that a member must confirm before joining. The statement is empty if the service is fully
    /// verified. Returns `None` if the service does not match expectations.
    fn condition(&self) -> Option<&'static str> {
        if self.assessment.verdict() == Verdict::NotAsExpected {
            return None;
        }
        Some(match self.platform_risks().first() {
            None => "",
            Some(Risk::VirtualPlatform) => {
                "We accept that whoever controls the service's machine can read our keys, and therefore our data."
            }
            Some(_) => "We want to join even though we have not verified which program the service is running.",
        })
    }

    /// Returns the blocking findings that the member can accept, apart from those that the condition covers.
    fn further_risks(&self) -> Vec<RiskFinding> {
        let is_covered =
            |finding: &RiskFinding| self.platform_risks().iter().any(|risk| finding.concern.is_covered_by(*risk));
        let is_further =
            |finding: &&RiskFinding| finding.is_blocking() && finding.risk.is_some() && !is_covered(finding);
        self.report.risks.iter().filter(is_further).cloned().collect()
    }
}

/// Holds the most recent assessment until the member responds to it.
#[derive(Debug, Clone, Default)]
pub(super) struct AssessmentSlot(Arc<Mutex<Option<Arc<InvitationAssessment>>>>);

impl AssessmentSlot {
    fn get(&self) -> Option<Arc<InvitationAssessment>> {
        self.0.lock().clone()
    }

    fn set(&self, case: InvitationAssessment) {
        *self.0.lock() = Some(Arc::new(case));
    }

    fn clear(&self) {
        *self.0.lock() = None;
    }
}

#[derive(Debug)]
struct InvitationAssessment {
    /// File name of the invitation. Empty if there is no invitation.
    file: String,
    invitation: Option<Invitation>,
    /// Time of the assessment, in seconds since the Unix epoch.
    at: i64,
    outcome: Result<Verification>,
}

impl InvitationAssessment {
    fn new(file: &str, invitation: Option<Invitation>, outcome: Result<Verification>) -> Self {
        Self { file: file.to_owned(), invitation, at: client::now(), outcome }
    }

    /// Records the result in the member's profile, if there is one, so that a mismatch stops its deposits until a later
    /// verification passes.
    async fn record(&self, site: &Site) -> Result<()> {
        let Some(verification) = self.outcome.as_ref().ok().filter(|_| !site.agent.is_newcomer()) else {
            return Ok(());
        };
        let Verification { assessment, report, .. } = verification;
        let session = session(site).await?;
        let recording = (session.service()).record_verification(assessment, report, self.invitation.as_ref(), &[]);
        Box::pin(recording).await?;
        Ok(())
    }

    /// Parses an invitation file and assesses the service that it refers to.
    async fn from_invitation(agent: &Agent, file: &str, content: &[u8]) -> Self {
        let content = content.strip_prefix(b"\xef\xbb\xbf").unwrap_or(content);
        let invitation: Invitation = match serde_json::from_slice(content) {
            Ok(invitation) => invitation,
            Err(_) => return Self::new(file, None, Err(invalid_invitation())),
        };
        if agent.member_key().is_some_and(|key| key.id != invitation.member_id) {
            return Self::new(file, None, Err(for_another_member()));
        }
        let outcome = match agent.visit(&invitation).await {
            Ok(service) => assess_service(&service, Some(&invitation)).await,
            Err(why) => Err(why),
        };
        Self::new(file, Some(invitation), outcome.map_err(|why| refusal_before_joining(&why)))
    }

    /// Assesses the service that the member agent is already configured for.
    async fn from_service(service: &Service) -> Self {
        Self::new("", None, assess_service(service, None).await.map_err(Refusal::from))
    }

    /// Creates the error outcome for a form that was submitted without a file.
    fn without_file() -> Self {
        let detail = "Choose the invitation file that the founder of the service sent you.";
        Self::new("", None, Err(Refusal::invalid("No file was selected.", detail)))
    }
}

fn for_another_member() -> Refusal {
    let detail = "The invitation was issued for a different key. Either it was sent to you by mistake, or the founder \
         used the wrong certificate. Send the founder the certificate from the start page and ask for a new \
         invitation.";
    Refusal::invalid("This invitation is for another member.", detail)
}

fn invalid_invitation() -> Refusal {
    let detail = "The file is damaged or in the wrong format. Ask the member who invited you to send the invitation \
         file again.";
    Refusal::invalid("This file is not a valid invitation.", detail)
}

async fn assess_service(service: &Service, invitation: Option<&Invitation>) -> Result<Verification, Failure> {
    let expectations = Expectations { constitution: sandbox::DEFAULT_CONSTITUTION, invitation, build: None };
    let trusted = TrustedPrograms::default();
    let (assessment, _, report) = Box::pin(assess(service, expectations, &trusted)).await?;
    Ok(Verification { assessment, report })
}

/// Builds the user-facing error for a failure involving a service that the member has not joined yet.
fn refusal_before_joining(why: &Failure) -> Refusal {
    if why.code().as_deref() == Some("ServiceNotProven") {
        let detail = "A different service is responding at this address, or someone is intercepting the connection. \
             Contact the member who invited you through a separate channel.";
        return Refusal::new(
            StatusCode::BAD_GATEWAY,
            "Do not join. This is not the service you were invited to.",
            detail,
        );
    }
    Refusal::from_failure(why, "This invitation cannot be used here.")
}
