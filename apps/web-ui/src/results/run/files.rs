//! Serves the files and logs of an opened output, as downloads, pages and images.

use std::{ops::Range, sync::Arc};

use askama::Template;
use axum::{
    extract::{Path, Query},
    response::IntoResponse as _,
};
use http::header;
use serde::Deserialize;
use tasks::jobs::{
    output::{Entry, OutputError},
    statement,
};

use super::{client_error, preview::Preview, with_reader};
use crate::{
    context::{PageContext, PartContext},
    error_page::{Refusal, Result},
    opened_answers::OpenedOutput,
    output_layout::{Layout, image::Image},
    page::{PageLayout, Section, download, page},
    results::{open::wait_for_decryption_permit, result_url},
    text::attachment,
};

/// The contract, the run and the file's position.
type FilePath = Path<(String, String, usize)>;

#[derive(Template)]
#[template(path = "results/file.html")]
struct FilePage<'a> {
    frame: PageLayout,
    run: &'a str,
    /// URL of the result's page.
    result: &'a str,
    number: usize,
    preview: Preview<'a>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct PageQuery {
    /// The page's number, from 1.
    page: Option<usize>,
}

/// Shows one page of a file or log.
pub(crate) async fn show(
    visit: PageContext,
    Path((contract, id, index)): FilePath,
    Query(query): Query<PageQuery>,
) -> Result {
    let opened = find_opened(&visit, &contract, &id).await?;
    let (entry, layout) = opened.entries().nth(index).ok_or_else(no_such_file)?;
    let result = result_url(&contract, &id);
    let mut preview = Preview::new(&result, index, entry, layout);
    let number = query.page.unwrap_or(1);
    if !(1..=preview.page_count()).contains(&number) {
        let why = format!("This file's pages are numbered from 1 to {}.", preview.page_count());
        return Err(Refusal::not_found("Page not found.", why).with_next_step(result, "Go to the run"));
    }
    if let Some(span) = layout.pages().get(number - 1) {
        preview = preview.with_span(span, &read_range(&opened, entry, span.bytes.clone()).await?);
    }
    Ok(page(&FilePage { frame: visit.frame(Section::Contracts), run: &id, result: &result, number, preview }))
}

/// Serves the picture in a PNG or JPEG file. The media type comes from the checked content, and never from the name.
pub(crate) async fn image(context: PartContext, Path((contract, id, index)): FilePath) -> Result {
    let opened = find_opened(&context, &contract, &id).await?;
    let Some((entry, Layout::Image(_))) = opened.entries().nth(index) else {
        return Err(no_such_file());
    };
    let (image, picture) = Image::parse(&read_whole(&opened, entry).await?).map_err(|_| no_such_file())?;
    Ok(([(header::CONTENT_TYPE, image.media_type)], picture).into_response())
}

/// Serves a file or log. The script chooses its name and content, so the browser must not interpret it.
pub(crate) async fn download_entry(context: PartContext, Path((contract, id, index)): FilePath) -> Result {
    let opened = find_opened(&context, &contract, &id).await?;
    let (entry, _) = opened.entries().nth(index).ok_or_else(no_such_file)?;
    let disposition = attachment(&text_diff::visible(entry.name()));
    Ok(download("application/octet-stream", disposition, read_whole(&opened, entry).await?))
}

/// Serves the statement for one file of a released output.
pub(crate) async fn download_statement(context: PartContext, Path((contract, id, index)): FilePath) -> Result {
    let opened = find_opened(&context, &contract, &id).await?;
    let (entry, _) = opened.entries().nth(index).ok_or_else(no_such_file)?;
    let found = opened.output.readable_files().find(|(_, file)| file.path == entry.path);
    let (file, _) = found.ok_or_else(no_such_file)?;
    let exported = statement::assemble(context.service(), &contract, &id, &opened.answer.manifest_text, file).await;
    let exported = exported.map_err(|why| match why {
        statement::StatementError::Client(why) => why.into(),
        why => Refusal::invalid("The statement could not be exported.", text_diff::sentence(&why.to_string())),
    })?;
    let name = format!("{}.statement.json", text_diff::visible(&file.name));
    Ok(download("application/json", attachment(&name), exported.text))
}

async fn read_range(opened: &Arc<OpenedOutput>, entry: &Entry, range: Range<usize>) -> Result<Vec<u8>> {
    if let Some(bytes) = entry.preview.get(range.clone()) {
        return Ok(bytes.to_vec());
    }
    let content = read_whole(opened, entry).await?;
    content.get(range).map(<[u8]>::to_vec).ok_or_else(no_such_file)
}

async fn read_whole(opened: &Arc<OpenedOutput>, entry: &Entry) -> Result<Vec<u8>> {
    if !entry.is_cut() {
        return Ok(entry.preview.clone());
    }
    let (opened, path) = (Arc::clone(opened), entry.path.clone());
    let permit = wait_for_decryption_permit().await?;
    let copying = tokio::task::spawn_blocking(move || {
        // The task continues if the browser disconnects, so it must hold the permit itself.
        let _permit = permit;
        let mut content = Vec::new();
        with_reader(opened.encrypted.as_ref(), |reader| opened.answer.copy(reader, &path, &mut content))?;
        Ok(content)
    });
    let content = copying.await.unwrap_or_else(|why| Err(OutputError::Io(why.into())));
    Ok(content.map_err(client_error)?)
}

/// Returns an output that the viewer has opened and is still allowed to read.
async fn find_opened(context: &PartContext, contract: &str, id: &str) -> Result<Arc<OpenedOutput>> {
    let result = tasks::results::read_for_opening(contract, id, context.service()).await?;
    context.site.opened_outputs.get(&result).ok_or_else(|| {
        let why = "Open the output on the run's page first.";
        Refusal::conflict("This output is not open.", why).with_next_step(result_url(contract, id), "Go to the run")
    })
}

fn no_such_file() -> Refusal {
    let why = "The link may be incomplete, or the file may belong to a different run.";
    Refusal::not_found("File not found.", why)
}
