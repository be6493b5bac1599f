//! Opens and displays the output of a job's run.

pub(super) mod files;
mod preview;

use std::io::Read;

use askama::Template;
use axum::{
    body::Bytes,
    extract::{FromRequest as _, Path, Request, State},
};
use client::{CleanRoomResult, ClientError, Names, ResultState};
use protocol::{Principal, jobs::OutputStore};
use tasks::{
    data::deliveries::fetch_output,
    jobs::{
        JobVersion, Run,
        output::{Outcome, OutputError, PrivateContent, RunAnswer},
        statement,
    },
};

use super::{
    open::{MAX_FILE_BYTES, decryption_permit},
    result_url,
};
use crate::{
    context::{ContractContext, PartContext},
    error_page::{Refusal, Result},
    form::MultipartForm,
    jobs::runs::RunHeading,
    opened_answers::OpenedOutput,
    page::redirect_to,
    state::Site,
};
use preview::{Preview, previews};

const NOT_OPENED: &str = "The output could not be opened.";

/// The run that a result is the output of.
#[derive(Debug)]
pub(super) struct RunDetails {
    pub(super) heading: RunHeading,
    pub(super) store: OutputStore,
    pub(super) run: Run,
    /// The size of the archive, to which every output of the job is padded.
    archive_bytes: u64,
}

impl RunDetails {
    /// Returns the run with the ID `id`, or `None` if the result answers a query.
    pub(super) async fn load(view: ContractContext<'_>, id: &str) -> Result<Option<Self>> {
        let Some(run) = Run::read(view.service(), view.contract, id).await? else {
            return Ok(None);
        };
        let version = JobVersion::read(view.service(), view.contract, &run.question.analysis).await?;
        Ok(version.map(|version| Self {
            heading: RunHeading::new(&view, &run),
            archive_bytes: version.definition.job.limits.output_kib.saturating_mul(1024),
            run,
            store: version.definition.job.store,
        }))
    }

    pub(super) fn is_too_large(&self) -> bool {
        self.archive_bytes > MAX_FILE_BYTES
    }
}

/// An opened output: the outcome, the files and the logs.
#[derive(Template)]
#[template(path = "results/output.html")]
pub(super) struct OutputView<'a> {
    opened: &'a OpenedOutput,
    /// URL of the result's page.
    address: &'a str,
    files: Vec<Preview<'a>>,
    logs: Vec<Preview<'a>>,
    /// The private files that the viewer has decrypted.
    private: Vec<Preview<'a>>,
    names: &'a Names,
    is_pending: bool,
    /// Whether the viewer can export statements, as a recipient of the released output.
    has_statements: bool,
}

impl<'a> OutputView<'a> {
    pub(super) fn new(
        context: &'a PartContext,
        result: &CleanRoomResult,
        opened: &'a OpenedOutput,
        address: &'a str,
    ) -> Self {
        let mut logs = previews(address, opened.entries());
        let private = logs.split_off(logs.len() - opened.output.decrypted().count());
        let files = logs.split_off(logs.len() - opened.output.files.len());
        let recipients = &opened.answer.job.results.recipients;
        // A user can open an output only as a recipient.
        let me = context.session.member_id();
        let is_recipient = me.is_none_or(|me| recipients.contains(&Principal::member(me)));
        Self {
            opened,
            address,
            files,
            logs,
            private,
            names: &context.names,
            is_pending: result.state == ResultState::Pending,
            has_statements: is_recipient && result.state == ResultState::Approved,
        }
    }

    fn outcome(&self) -> String {
        self.opened.output.record.describe(&self.opened.answer.job.limits)
    }

    fn has_images(&self) -> bool {
        self.files.iter().any(Preview::is_image)
    }

    fn has_succeeded(&self) -> bool {
        self.opened.output.record.outcome == Outcome::Succeeded
    }

    /// Returns the files and logs of which the page shows only a part, or nothing.
    fn incomplete(&self) -> Vec<&Preview<'a>> {
        let all = self.files.iter().chain(&self.logs);
        all.filter(|preview| !preview.is_complete()).collect()
    }
}

/// Verifies a run's output, and shows it on the result's page. The form carries the encrypted archive if the service
/// does not store it.
pub(super) async fn open(
    State(site): State<Site>,
    Path((contract, id)): Path<(String, String)>,
    request: Request,
) -> Result {
    let _permit = decryption_permit()?;
    let form = MultipartForm::from_request(request, &site).await?;
    let encrypted = form.file("file").map(|file| file.content.clone());
    let session = site.session().await?;
    let result = session.service().result(&contract, &id).await?;
    if result.state == ResultState::Rejected {
        let why = "A reviewer rejected this output, and its key has been deleted.";
        return Err(Refusal::invalid(NOT_OPENED, why));
    }
    // The archive is verified inside the guarded request. Otherwise a team portal would count a wrong file as opened,
    // and would let the person confirm its release.
    let of = contract.as_str();
    let opening = session.signed(|service| async move {
        let answer = RunAnswer::fetch(&service, of, &result).await.map_err(client_error)?;
        let is_on_host = encrypted.is_none() && matches!(answer.job.store, OutputStore::Host {});
        let fetched = match answer.stored_archive().filter(|stored| is_on_host && stored.size <= MAX_FILE_BYTES) {
            Some(stored) => Box::pin(fetch_output(&service, of, stored, drop)).await.map_err(client_error)?,
            None => None,
        };
        let reading = tokio::task::spawn_blocking(move || {
            let mut encrypted = encrypted;
            if let Some(mut file) = fetched {
                let mut content = Vec::new();
                file.read_to_end(&mut content).map_err(OutputError::Io)?;
                encrypted = Some(content.into());
            }
            let (output, contents) = with_reader(encrypted.as_ref(), |reader| answer.collect(reader))?;
            Ok(OpenedOutput::new(answer, output, contents, encrypted))
        });
        let read = reading.await.unwrap_or_else(|why| Err(OutputError::Io(why.into())));
        read.map_err(client_error)
    });
    let address = result_url(&contract, &id);
    let refusal = |why| Refusal::from_failure(&why, NOT_OPENED).with_next_step(address.clone(), "Back to the run");
    let opened = opening.await.map_err(refusal)?;
    let result = opened.answer.result.clone();
    opened.answer.record_review(session.service(), &contract)?;
    let bytes = opened.bytes();
    site.opened_outputs.insert_sized(&result, opened, bytes);
    Ok(redirect_to(&address))
}

fn with_reader<T>(encrypted: Option<&Bytes>, read: impl FnOnce(Option<&mut dyn Read>) -> T) -> T {
    match encrypted {
        Some(encrypted) => read(Some(&mut encrypted.as_ref())),
        None => read(None),
    }
}

fn client_error(why: OutputError) -> ClientError {
    let message = match why {
        OutputError::Service(why) => return why,
        OutputError::ArchiveNeeded(file) => format!("Choose the encrypted file {file} first."),
        OutputError::Io(why) => format!(
            "The file is damaged, incomplete or belongs to a different run ({why}). Request a new copy of the \
             encrypted file."
        ),
        OutputError::Mismatch(_) => why.to_string(),
    };
    ClientError::Refused { status: 400, code: "InvalidOutput".into(), message }
}
