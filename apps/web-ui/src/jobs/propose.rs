//! Proposes a job or its next version. The proposer first sees the job as its owners will, because a proposed script
//! stays in the ledger.

mod fields;

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use http::StatusCode;
use serde::Deserialize;
use serde_json::Value;
use tasks::jobs::{ApprovalFacts, CarriedJob, Catalogue, JobDefinition, NewJob, name_members};

use super::{
    approval::find_version,
    changes,
    summary::{JobDetails, JobStep},
    urls,
};
use crate::{
    context::PageContext,
    error_page::{Refusal, Result, user_message},
    form::{Form, MultipartForm, check_seen, seen},
    page::{PageLayout, Section, page, page_with, redirect_to, render_part},
    rich_text::RichText,
    user::{ApprovalPage, FormAction, approval_page},
};
use fields::{JobFields, JobForm};

/// Maximum size of the form. A notebook arrives with its outputs, which are then dropped.
pub(super) const MAX_UPLOAD_BYTES: usize = 32 << 20;

const CONSEQUENCE: &str = "The job's files and settings stay in the ledger permanently. Proposing a job does not \
                           approve it.";

#[derive(Template)]
#[template(path = "jobs/new.html")]
struct NewJobPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// The name of the job whose next version is being written.
    previous: Option<&'a str>,
    problem: Option<String>,
    form: Safe<String>,
}

#[derive(Template)]
#[template(path = "jobs/preview.html")]
struct PreviewPage<'a> {
    frame: PageLayout,
    job: &'a NewJob,
    /// What the check chose, or could not check.
    notes: &'a [String],
    /// Names of the inputs' owners, as HTML.
    owners: Safe<String>,
    details: Safe<String>,
    /// The job's document as JSON, which the form submits.
    json: String,
    seen: String,
    /// The form for changing the job.
    form: Safe<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct NewJobQuery {
    /// ID of the document with the version that fills in the form.
    after: Option<String>,
    /// Name of a job to copy from the contract that this one has replaced.
    carry: Option<String>,
}

/// Shows the form for a new job, or for the next version of a job.
pub(super) async fn show(visit: PageContext, Path(contract): Path<String>, Query(query): Query<NewJobQuery>) -> Result {
    if let Some(name) = &query.carry {
        return preview_carried(&visit, &contract, name).await;
    }
    let previous = match &query.after {
        Some(document) => Some(find_version(&visit, &contract, document).await?),
        None => None,
    };
    let fields = match &previous {
        Some(version) => JobFields::from_definition(&version.name, &version.definition, &visit.members),
        None => JobFields::default(),
    };
    Ok(page(&NewJobPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        previous: previous.as_ref().map(|version| version.name.as_str()),
        problem: None,
        form: JobForm::html(&visit, &contract, &fields).await?,
    }))
}

/// Shows the copy of a replaced contract's job. Once it has been proposed, the contract's jobs list it.
async fn preview_carried(visit: &PageContext, contract: &str, name: &str) -> Result {
    let jobs = Box::pin(CarriedJob::read_all(visit.service(), contract)).await?;
    let Some(CarriedJob { from, job, .. }) = jobs.iter().find(|carried| carried.job.name == name) else {
        return Ok(redirect_to(&urls::tab(contract)));
    };
    let note = format!("This job was approved under {from}. The copy has this contract's reviewers and recipients.");
    preview(visit, job, &[note]).await
}

/// Checks the form without writing anything. Shows the job, or else the form with the problem.
pub(super) async fn check(visit: PageContext, Path(contract): Path<String>, form: MultipartForm) -> Result {
    let mut fields = JobFields::from_form(&form);
    let problem = match (fields.take_uploads(&form), fields.options()) {
        (Ok(script), Ok(options)) => {
            let preparing = tasks::jobs::check::prepare(visit.service(), &contract, script, &options, None);
            match preparing.await {
                Ok(prepared) => return preview(&visit, &prepared.job, &prepared.notes).await,
                Err(why) => name_members(&user_message(&why.cause.into()), &visit.names),
            }
        }
        (Err(why), _) if ["file", "files", "lock"].iter().any(|field| form.file(field).is_some()) => {
            format!("Choose your files again after you correct this problem:\n{why}")
        }
        (Err(why), _) | (_, Err(why)) => text_diff::sentence(&why),
    };
    let refused = NewJobPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        previous: None,
        problem: Some(problem),
        form: JobForm::html(&visit, &contract, &fields).await?,
    };
    Ok(page_with(StatusCode::UNPROCESSABLE_ENTITY, &refused))
}

/// The form that proposes a job. It carries the whole job, so the signature covers exactly what the preview showed.
#[derive(Debug, Deserialize)]
pub(super) struct SignedJob {
    name: String,
    /// The document's data, as JSON.
    job: String,
    /// Digest of the name and the data, which a team portal records in its audit log.
    seen: String,
}

impl SignedJob {
    fn parse(self, contract: String) -> Result<NewJob> {
        let data = serde_json::from_str::<Value>(&self.job).ok();
        let definition = data.as_ref().and_then(JobDefinition::from_document).ok_or_else(|| {
            let why = "The form does not contain a valid job. Go back and check the job again.";
            Refusal::invalid("Nothing was signed.", why)
        })?;
        check_seen("The job", &self.seen, &(&self.name, definition.to_document()))?;
        Ok(NewJob { contract, name: self.name, definition })
    }
}

/// Shows the job in a submitted form again. A team portal requests this page for the second approver.
pub(super) async fn show_signed(
    visit: PageContext,
    Path(contract): Path<String>,
    Form(form): Form<SignedJob>,
) -> Result {
    preview(&visit, &form.parse(contract)?, &[]).await
}

/// Proposes the job to the owners of its inputs.
pub(super) async fn sign(visit: PageContext, Path(contract): Path<String>, Form(form): Form<SignedJob>) -> Result {
    let job = &form.parse(contract)?;
    let proposing = visit.session.signed(|service| async move { job.propose(&service).await });
    let why = match proposing.await {
        Ok(proposed) => return Ok(redirect_to(&urls::approval(&proposed.version.document.id))),
        Err(why) => why,
    };
    // The form lists the granted inputs, so it cannot be shown while the service is unavailable.
    let fields = JobFields::from_definition(&job.name, &job.definition, &visit.members);
    let Ok(form) = JobForm::html(&visit, &job.contract, &fields).await else {
        return Err(why.into());
    };
    let refused = NewJobPage {
        frame: visit.frame(Section::Contracts),
        contract: &job.contract,
        previous: None,
        problem: Some(name_members(&user_message(&why), &visit.names)),
        form,
    };
    let status = StatusCode::from_u16(why.status()).unwrap_or(StatusCode::BAD_GATEWAY);
    Ok(page_with(status, &refused))
}

async fn preview(visit: &PageContext, job: &NewJob, notes: &[String]) -> Result {
    let catalogue = Catalogue::read(visit.service(), &job.contract).await?;
    let changes = match catalogue.version(&job.name, None).await {
        Ok(newest) => Some(changes::section(visit, &newest, None, &job.definition)?),
        Err(client::ClientError::Refused { status: 404, .. }) => None,
        Err(why) => return Err(why.into()),
    };
    let definition = &job.definition;
    let facts = ApprovalFacts::of_definition(visit.service(), &job.contract, definition, &visit.names).await?;
    let data = definition.to_document();
    let fields = JobFields::from_definition(&job.name, definition, &visit.members);
    let page = PreviewPage {
        frame: visit.frame(Section::Contracts),
        job,
        notes,
        owners: visit.list_members(definition.job.owners()),
        details: render_part(&JobDetails { definition, facts: &facts, changes })?,
        json: data.to_string(),
        seen: seen(&(&job.name, &data)),
        form: JobForm::html(visit, &job.contract, &fields).await?,
    };
    Ok(approval_page(&page))
}

impl PreviewPage<'_> {
    fn headline(&self) -> RichText {
        RichText::from_name(&self.job.name).add_title(self.job.definition.title.as_deref())
    }
}

impl ApprovalPage for PreviewPage<'_> {
    fn plain_headline(&self) -> String {
        self.headline().plain().to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        let form = format!("{}/propose-job", urls::new_job(&self.job.contract));
        let action = FormAction::new(form, &format!("propose the job {}", self.job.name));
        vec![action.with_digest(&self.seen).with_consequence(CONSEQUENCE)]
    }
}
