//! Opens answers and inline results. The service stores their encrypted content, so the user uploads no file.

use axum::extract::{Path, State};
use tasks::{
    queries::answers::{Answer, ExportFormat, Provenance},
    results::is_inline,
};

use super::{
    open::{BoundedBuffer, find_unrejected, unlock_found, wrong_file_error},
    result_url,
};
use crate::{
    context::PartContext,
    error_page::{Refusal, Result},
    form::{EmptyForm, Form},
    page::{download, redirect_to},
    queries::{self, SqlView},
    state::Site,
    text::attachment,
};

/// Decrypts an answer and shows it on the result's page. An inline result is served as a download.
pub(super) async fn open(
    State(site): State<Site>,
    Path((contract, id)): Path<(String, String)>,
    _: Form<EmptyForm>,
) -> Result {
    let session = site.session().await?;
    let result = find_unrejected(&session, &contract, &id).await?;
    // The content comes first, so that the ledger records no opening if the content is unavailable.
    let encrypted = session.service().result_content(&contract, &id).await?;
    let unlocked = unlock_found(&session, &contract, result).await?;
    let mut content = BoundedBuffer::for_result(&unlocked);
    let verified =
        unlocked.decrypt(encrypted.as_slice(), &mut content).map_err(|_| wrong_file_error(unlocked.result()))?;
    let result = &verified.result;
    if is_inline(result) {
        verified.record_review(session.service())?;
        return Ok(download(
            "application/octet-stream",
            attachment(result.name.as_deref().unwrap_or(&id)),
            content.bytes,
        ));
    }
    let Some(answer) = Answer::parse(&content.bytes) else {
        let why = "The answer is in a format that this version of cgs does not support.";
        return Err(Refusal::invalid("The answer cannot be shown.", why));
    };
    // An answer that cannot be shown has not been reviewed.
    verified.record_review(session.service())?;
    site.opened_answers.insert(result, answer);
    Ok(redirect_to(&result_url(&contract, &id)))
}

pub(super) async fn plain(context: PartContext, Path((contract, id)): Path<(String, String)>) -> Result {
    export(&context, &contract, &id, ExportFormat::Csv, true).await
}

pub(super) async fn csv(context: PartContext, Path((contract, id)): Path<(String, String)>) -> Result {
    export(&context, &contract, &id, ExportFormat::Csv, false).await
}

pub(super) async fn xlsx(context: PartContext, Path((contract, id)): Path<(String, String)>) -> Result {
    export(&context, &contract, &id, ExportFormat::Xlsx, false).await
}

/// Serves an opened answer as a download.
async fn export(context: &PartContext, contract: &str, id: &str, format: ExportFormat, is_plain: bool) -> Result {
    let result = tasks::results::read_for_opening(contract, id, context.service()).await?;
    let question = queries::run_for_result(context, contract, id).await?;
    let Some((answer, question)) = context.site.opened_answers.get(&result).zip(question) else {
        return Ok(redirect_to(&result_url(contract, id)));
    };
    let description = result.description.as_ref();
    let view = SqlView::for_answer(context, contract, id, result_url(contract, id)).await?;
    let provenance = Provenance {
        sql: view.as_ref().and_then(SqlView::sql),
        title: &question.title,
        question: &format!("{}. {}", question.sentence.plain(), question.asked),
        trusted_host: description.and_then(|description| description.trusted_host.as_deref()),
        is_released: result.state == client::ResultState::Approved,
    };
    let (content, suffix) = if is_plain {
        (answer.export_plain(format, provenance), "-plain")
    } else {
        (answer.export(format, provenance), "")
    };
    let content = content.map_err(|why| Refusal::invalid("The answer cannot be exported.", why.to_string()))?;
    Ok(download(format.media_type(), attachment(&format!("{id}{suffix}.{}", format.extension())), content))
}
