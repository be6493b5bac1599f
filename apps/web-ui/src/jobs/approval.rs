//! The page on which the owners of a job's inputs read one version of the job, and approve or reject it.

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{Names, Service};
use itertools::Itertools;
use tasks::{
    CurrentText,
    jobs::{ApprovalFacts, Catalogue, JobVersion, VersionState},
};

use super::{
    changes,
    summary::{JobDetails, JobStep, label},
    urls,
};
use crate::{
    context::{PageContext, PartContext},
    drafts,
    error_page::{Refusal, Result},
    form::seen,
    page::{PageLayout, Section, render_part},
    polling::{self, PollQuery},
    rich_text::RichText,
    signatures::{self, Signature},
    text_pages::TextPage as _,
    user::{ApprovalPage, FormAction, FormSection, approval_page},
};

const REJECTION_CONSEQUENCE: &str = "This ends the vote. The version cannot run unless it is proposed again.";

#[derive(Template)]
#[template(path = "jobs/approval.html")]
struct JobApprovalPage<'a> {
    frame: PageLayout,
    now: &'a CurrentText,
    version: &'a JobVersion,
    proposer: Option<&'a str>,
    /// Who has yet to approve, as a live fragment.
    status: Safe<String>,
    details: Safe<String>,
    signatures: Vec<Signature>,
    /// The document's digest, present if the viewer can vote on it.
    decides: Option<String>,
    next: FormSection,
}

#[derive(Template)]
#[template(path = "jobs/status.html")]
struct ApprovalStatus<'a> {
    version: &'a JobVersion,
    names: &'a Names,
    awaits_me: bool,
    /// Names of the owners that have not signed, as HTML.
    awaited: Safe<String>,
}

/// Returns the job version in a document, or `None` if the document is not a job that this version of cgs can read.
pub(crate) async fn version_in(service: &Service, now: &CurrentText) -> client::Result<Option<JobVersion>> {
    match &now.user_document {
        Some(document) => JobVersion::from_document(service, document.clone()).await,
        None => Ok(None),
    }
}

/// Shows the approval page for `version`, which is the job in the document `now`.
pub(crate) async fn show(visit: &PageContext, now: &CurrentText, version: &JobVersion) -> Result {
    let (facts, changes, next) = tokio::join!(
        ApprovalFacts::read(visit.service(), version, &visit.names),
        changes(visit, version),
        drafts::render_next_steps(now, visit, None)
    );
    let status = ApprovalStatus::new(visit, version);
    let proposer = Some(&version.document.proposer_id).filter(|id| !id.is_empty());
    let page = JobApprovalPage {
        frame: visit.frame(Section::Contracts),
        now,
        version,
        proposer: proposer.map(|id| visit.names.of(id)),
        status: polling::part(&status_url(version), &status)?,
        details: render_part(&JobDetails { definition: &version.definition, facts: &facts?, changes: changes? })?,
        signatures: owner_signatures(visit, version),
        decides: status.awaits_me.then(|| seen(&now.signed())),
        next: next?,
    };
    Ok(approval_page(&page))
}

/// Responds to a poll with the approval status if it has changed.
pub(super) async fn poll(
    context: PartContext,
    Path((contract, document)): Path<(String, String)>,
    Query(known): Query<PollQuery>,
) -> Result {
    let version = find_version(&context, &contract, &document).await?;
    polling::respond_to_poll(&status_url(&version), &known, &ApprovalStatus::new(&context, &version))
}

/// Looks up a version of one of a contract's jobs.
pub(super) async fn find_version(context: &PartContext, contract: &str, document: &str) -> Result<JobVersion> {
    JobVersion::read(context.service(), contract, document).await?.ok_or_else(|| {
        let why = "The link may be incomplete, or the job may belong to a different contract.";
        Refusal::not_found("Job not found.", why)
    })
}

/// Compares a version with the last approved version, if there is one.
async fn changes(context: &PartContext, version: &JobVersion) -> Result<Option<Safe<String>>> {
    let catalogue = Catalogue::read(context.service(), &version.contract).await?;
    let Some(baseline) = catalogue.baseline(version, context.session.member_id()).await? else {
        return Ok(None);
    };
    let has_signed = Some(baseline.is_signed_by_viewer);
    changes::section(context, &baseline.version, has_signed, &version.definition).map(Some)
}

fn owner_signatures(context: &PartContext, version: &JobVersion) -> Vec<Signature> {
    if version.state == VersionState::Draft {
        return Vec::new();
    }
    let signature = |owner: &str| Signature {
        name: context.names.of(owner).to_owned(),
        is_me: context.is_me(owner),
        vote: version.is_signed_by(owner).then_some(true),
        ..Signature::default()
    };
    version
        .definition
        .job
        .owners()
        .into_iter()
        .map(signature)
        .sorted_by(|first, other| first.name.cmp(&other.name))
        .collect()
}

fn status_url(version: &JobVersion) -> String {
    format!("{}/status", urls::start(&version.contract, &version.document.id))
}

impl<'a> ApprovalStatus<'a> {
    fn new(context: &'a PartContext, version: &'a JobVersion) -> Self {
        Self {
            version,
            names: &context.names,
            awaits_me: context.session.member_id().is_some_and(|me| version.awaits(me)),
            awaited: context.list_members(&version.awaited),
        }
    }
}

impl JobApprovalPage<'_> {
    fn label(&self) -> RichText {
        label(&self.version.name, self.version.number)
    }

    fn headline(&self) -> RichText {
        self.label().add_title(self.version.definition.title.as_deref())
    }

    fn approval_consequence(&self) -> String {
        let private = match self.version.definition.job.private_outputs.is_empty() {
            true => "",
            false => ", and write any of them to a private output that only its recipient sees",
        };
        format!(
            "Once every owner has signed, this script can read all rows of its inputs{private}. You can pause the job \
             at any time."
        )
    }

    fn step(&self) -> JobStep {
        match self.version.state {
            VersionState::Draft => JobStep::Propose,
            VersionState::Proposed => JobStep::Approve,
            VersionState::Approved => JobStep::Run,
        }
    }
}

impl ApprovalPage for JobApprovalPage<'_> {
    fn plain_headline(&self) -> String {
        self.headline().plain().to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        let mut actions = self.next.actions.clone();
        if let Some(digest) = &self.decides {
            let vote = |verb: &str, value, consequence: &str| {
                let wants = format!("{verb} the job {}", self.label().plain());
                FormAction::new(format!("{}/vote", self.now.address()), &wants)
                    .with_button("vote", value)
                    .with_digest(digest)
                    .with_consequence(consequence)
            };
            actions.push(vote("approve", "yes", &self.approval_consequence()));
            actions.push(vote("reject", "no", REJECTION_CONSEQUENCE));
        }
        actions
    }
}
