//! Opens, displays and downloads the output of a job's run.

mod preview;

use std::{io::Read, sync::Arc};

use askama::Template;
use axum::{
    body::Bytes,
    extract::{FromRequest as _, Path, Request, State},
};
use client::{CleanRoomResult, ClientError, ResultState};
use http::StatusCode;
use protocol::{Principal, jobs::OutputStore};
use workflows::jobs::{
    JobVersion, Run,
    output::{Outcome, OutputError, RunAnswer},
    statement,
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
    page::{download, redirect_to},
    state::Site,
    text::attachment,
};
use preview::{Preview, PreviewContent, previews};

const NOT_OPENED: &str = "The output could not be opened.";

/// The run that a result is the output of.
#[derive(Debug)]
pub(super) struct RunDetails {
    pub(super) heading: RunHeading,
    pub(super) store: OutputStore,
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
    is_pending: bool,
    /// Whether the viewer can export statements, as a recipient of the released output.
    has_statements: bool,
}

impl<'a> OutputView<'a> {
    pub(super) fn new(
        context: &PartContext,
        result: &CleanRoomResult,
        opened: &'a OpenedOutput,
        address: &'a str,
    ) -> Self {
        let mut logs = previews(opened.entries());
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
            is_pending: result.state == ResultState::Pending,
            has_statements: is_recipient && result.state == ResultState::Approved,
        }
    }

    fn outcome(&self) -> String {
        self.opened.output.record.describe(&self.opened.answer.job.limits)
    }

    fn notes(&self) -> Vec<String> {
        self.opened.answer.notes(&self.opened.output)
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
        let reading = tokio::task::spawn_blocking(move || {
            let output = with_reader(encrypted.as_ref(), |reader| answer.read(reader))?;
            Ok(OpenedOutput::new(answer, output, encrypted))
        });
        let read = reading.await.unwrap_or_else(|why| Err(OutputError::Io(why.into())));
        read.map_err(client_error)
    });
    let address = result_url(&contract, &id);
    let refusal = |why| Refusal::from_failure(&why, NOT_OPENED).with_next_step(address.clone(), "Back to the run");
    let opened = opening.await.map_err(refusal)?;
    let result = opened.answer.result.clone();
    if result.state == ResultState::Pending {
        session.service().remember_review(&contract, &result)?;
    }
    let bytes = opened.bytes();
    site.opened_outputs().insert_sized(&result, opened, bytes);
    Ok(redirect_to(&address))
}

/// Serves a file or log of an opened output. The script chooses its name and content, so it is never shown as a page.
pub(super) async fn download_entry(
    context: PartContext,
    Path((contract, id, index)): Path<(String, String, usize)>,
) -> Result {
    let opened = find_opened(&context, &contract, &id).await?;
    let entry = opened.entries().nth(index).ok_or_else(no_such_file)?;
    let disposition = attachment(&text_diff::visible(entry.name()));
    if !entry.is_cut() {
        return Ok(download("application/octet-stream", disposition, entry.preview.clone()));
    }
    let _permit = decryption_permit()?;
    let path = entry.path.clone();
    let copying = tokio::task::spawn_blocking(move || {
        let mut content = Vec::new();
        with_reader(opened.encrypted.as_ref(), |reader| {
            opened.answer.copy(reader, &path, &mut content)
        })?;
        Ok(content)
    });
    let content = copying.await.unwrap_or_else(|why| Err(OutputError::Io(why.into())));
    Ok(download(
        "application/octet-stream",
        disposition,
        content.map_err(client_error)?,
    ))
}

/// Serves the statement for one file of a released output.
pub(super) async fn download_statement(
    context: PartContext,
    Path((contract, id, index)): Path<(String, String, usize)>,
) -> Result {
    let opened = find_opened(&context, &contract, &id).await?;
    let entry = opened.entries().nth(index).ok_or_else(no_such_file)?;
    let mut files = opened.output.files.iter().zip(&opened.output.record.files);
    let (_, file) = files
        .find(|(file, _)| file.path == entry.path)
        .ok_or_else(no_such_file)?;
    let exported = statement::assemble(context.service(), &contract, &id, &opened.answer.manifest_text, file).await;
    let exported = exported.map_err(|why| match why {
        statement::StatementError::Client(why) => why.into(),
        why => Refusal::invalid(
            "The statement could not be exported.",
            text_diff::sentence(&why.to_string()),
        ),
    })?;
    let name = format!("{}.statement.json", text_diff::visible(&file.name));
    Ok(download("application/json", attachment(&name), exported.text))
}

/// Returns an output that the viewer has opened and is still allowed to read.
async fn find_opened(context: &PartContext, contract: &str, id: &str) -> Result<Arc<OpenedOutput>> {
    let result = context.service().result(contract, id).await?;
    context.site.opened_outputs().get(&result).ok_or_else(|| {
        let why = "Open the output on the run's page first.";
        Refusal::new(StatusCode::CONFLICT, "This output is not open.", why)
            .with_next_step(result_url(contract, id), "Go to the run")
    })
}

fn no_such_file() -> Refusal {
    let why = "The link may be incomplete, or the file may belong to a different run.";
    Refusal::new(StatusCode::NOT_FOUND, "File not found.", why)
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
    ClientError::Refused {
        status: 400,
        code: "InvalidOutput".into(),
        message,
    }
}
