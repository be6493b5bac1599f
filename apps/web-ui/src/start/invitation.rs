//! Handles an invitation: assesses the service, then activates the membership.

use std::sync::Arc;

use agent::{Agent, Failure, MemberKey};
use askama::{Template, filters::Safe};
use axum::{Extension, extract::State};
use client::{
    Invitation, Service,
    assessment::{Assessment, Expectations, Verdict, assess},
    protection::Protection,
};
use http::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use supervisor::Mutex;

use super::{frame, is_active, key, session};
use crate::{
    assessment::{self, PropertyCheck, UnilateralPowers, VerdictSummary},
    document_view::{self, TimeLimit},
    error_page::{Refusal, Result},
    form::{EmptyForm, Form, MultipartForm, check_seen, seen},
    page::{PageLayout, page, redirect_to},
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
    checks: Vec<PropertyCheck>,
    alone: Vec<UnilateralPowers>,
    /// Number of voting members.
    deciders: usize,
    /// Diff between the service's constitution and the default constitution.
    rules: Option<Safe<String>>,
    /// Statement that the member must confirm in order to join, or `None` if the service must not be joined.
    condition: Option<&'static str>,
    is_member: bool,
    transaction: &'a str,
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
    cases.set(match form.file("invitation") {
        Some(file) => InvitationAssessment::from_invitation(site.agent(), &file.name, &file.content).await,
        None => InvitationAssessment::without_file(),
    });
    Ok(redirect_to("/ui/start/invitation"))
}

pub(super) async fn judge_service(
    State(site): State<Site>,
    Extension(cases): Extension<AssessmentSlot>,
    _: Form<EmptyForm>,
) -> Result {
    key(&site)?;
    let session = session(&site).await?;
    cases.set(InvitationAssessment::from_service(session.service()).await);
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
    let assessment = match &case.outcome {
        Ok(assessment) => assessment,
        Err(refusal) => {
            return Ok(page(&ProblemPage {
                frame,
                signer,
                file,
                refusal,
            }));
        }
    };
    let is_invited = case.invitation.is_some();
    let shipped = Value::from(sandbox::DEFAULT_CONSTITUTION);
    let rules = (assessment.constitution != sandbox::DEFAULT_CONSTITUTION).then(|| {
        let proposed = Value::from(assessment.constitution.as_str());
        document_view::difference(Some(&shipped), Some(&proposed), TimeLimit::new()).changed
    });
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
        checks: assessment::checks(assessment),
        alone: assessment::unilateral_powers(&assessment.powers),
        deciders: assessment::count_voting_members(&assessment.members),
        rules,
        condition: condition(assessment),
        is_member: is_active(&assessment.members, &key),
        transaction: &assessment.judged.transaction_id,
        seen: seen(&assessment.judged),
    }))
}

/// Returns the statement that a member must confirm before joining. The statement is empty if the service is fully
/// verified. Returns `None` if the service does not match expectations.
fn condition(assessment: &Assessment) -> Option<&'static str> {
    if assessment.verdict() == Verdict::NotAsExpected {
        return None;
    }
    Some(match assessment.protection() {
        Protection::None => "We will use this service for testing only and will not provide real data.",
        Protection::ProgramAttested if assessment.verdict() == Verdict::Verified => "",
        _ => "We want to join even though we have not verified which program the service is running.",
    })
}

#[derive(Deserialize)]
pub(super) struct JoiningForm {
    seen: String,
    #[serde(default)]
    agreed: String,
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
    let assessment = case.outcome.as_ref().map_err(Clone::clone)?;
    check_seen("The service", &answer.seen, &assessment.judged)?;
    match condition(assessment) {
        None => return Err(Refusal::changed("The service does not match your invitation.")),
        Some(condition) if !condition.is_empty() && answer.agreed.is_empty() => {
            return Err(Refusal::invalid(
                "Nothing was signed.",
                format!("Go back and select the checkbox “{condition}”"),
            ));
        }
        Some(_) => {}
    }
    if let Some(invitation) = &case.invitation {
        site.agent().join(invitation).await?;
    }
    let judged = assessment.judged.clone();
    let signed = site
        .session()
        .await?
        .signed(|service| async move { service.activate(&judged).await })
        .await?;
    cases.clear();
    match signed {
        Ok(_digest) => Ok(redirect_to("/ui")),
        Err(changes) => Err(Refusal::changed(format!(
            "The service has changed since you checked it: {}. Upload the invitation again and review the changes.",
            changes.join("; ")
        ))),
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
    outcome: Result<Assessment>,
}

impl InvitationAssessment {
    fn new(file: &str, invitation: Option<Invitation>, outcome: Result<Assessment>) -> Self {
        Self {
            file: file.to_owned(),
            invitation,
            at: client::now(),
            outcome,
        }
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
        Self::new(
            file,
            Some(invitation),
            outcome.map_err(|why| refusal_before_joining(&why)),
        )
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

async fn assess_service(service: &Service, invitation: Option<&Invitation>) -> Result<Assessment, Failure> {
    let expectations = Expectations {
        constitution: sandbox::DEFAULT_CONSTITUTION,
        invitation,
        build: None,
    };
    Ok(assess(service, expectations).await?)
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
