//! Displays answers in the terminal. The service stores each answer's encrypted content, so the user does not need to
//! supply a file.

mod text;

use std::path::{Path, PathBuf};

use client::{CleanRoomResult, ResultState, RunStatus, UserDocument};
use crypto::Zeroizing;
use itertools::Itertools;
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError},
    new_file::{refuse_existing, write_new},
    policies::lint::describe_trusted_host_result,
    queries::{
        CheckedSql, QueryDefinition, SqlSource,
        answers::{Answer, ExportFormat, Provenance, Report, tables_of_query},
    },
    results::VerifiedResult,
};

use super::arguments::format_run;
use crate::{
    commands::query_proposal::review::{check_sql, quote_sql},
    context::{Context, Session},
    output::{PAGE_WIDTH, indent_continuation_lines, paragraph, wrap},
    support::results::open_error,
};

pub(crate) use text::to_text;

/// A spreadsheet to create, in the format that its extension specifies.
#[derive(Debug, Clone)]
pub(crate) struct ExportFile {
    path: PathBuf,
    format: ExportFormat,
}

impl std::str::FromStr for ExportFile {
    type Err = String;

    fn from_str(name: &str) -> std::result::Result<Self, Self::Err> {
        let path = PathBuf::from(name);
        let extension = path.extension().unwrap_or_default();
        let mut formats = ExportFormat::ALL.into_iter();
        let format = formats.find(|format| extension.eq_ignore_ascii_case(format.extension()));
        let format = format.ok_or("the file name must end in .xlsx or .csv")?;
        format.check_supported().map_err(|why| why.to_string())?;
        Ok(Self { path, format })
    }
}

/// Prints an answer, or writes its content to the new file `to`. Like an export, this counts as the review of a pending
/// answer.
pub(crate) async fn open(
    contract: &str,
    result: &CleanRoomResult,
    to: Option<&Path>,
    session: &Session,
    context: &Context,
) -> Result {
    let (verified, content) = read(contract, result, session, context).await?;
    let mut asked = RequestedQuery::fetch(contract, &result.id, session).await?;
    if to.is_none() {
        asked.check_sql(session, context).await?;
    }
    // An answer that cannot be displayed has not been reviewed.
    match to {
        Some(to) => write(&asked, content.trim_ascii_end(), to, context)?,
        None => print(&asked, &content, &verified, context)?,
    }
    finish(&verified, &content, session)
}

/// Records a review, or fails if an approved answer has no figures.
fn finish(verified: &VerifiedResult, content: &[u8], session: &Session) -> Result {
    verified.record_review(session)?;
    let CleanRoomResult { id, state, .. } = &verified.result;
    if *state == ResultState::Approved && matches!(Answer::parse(content), Some(Answer::Failure { .. })) {
        return Err(TaskError::NotAsExpected(format!("the query {id} has failed, so it has no figures")));
    }
    Ok(())
}

/// Writes an answer to a new spreadsheet. A plain one has only the requested columns.
pub(crate) async fn export(
    contract: &str,
    result: &CleanRoomResult,
    file: &ExportFile,
    is_plain: bool,
    session: &Session,
    context: &Context,
) -> Result {
    refuse_existing(&file.path)?;
    let (verified, content) = read(contract, result, session, context).await?;
    let mut asked = RequestedQuery::fetch(contract, &result.id, session).await?;
    asked.check_sql(session, context).await?;
    let question = format!("{}. {}", asked.text().lines().join("; "), format_run(&asked.question));
    let provenance = Provenance { question: &question, ..asked.provenance(&verified) };
    let answer = parse(&result.id, &content)?;
    let exported = match is_plain {
        true => answer.export_plain(file.format, provenance),
        false => answer.export(file.format, provenance),
    };
    let exported = exported.map_err(|why| TaskError::NotAsExpected(why.to_string()))?;
    write(&asked, &exported, &file.path, context)?;
    finish(&verified, &content, session)
}

fn write(asked: &RequestedQuery, content: &[u8], to: &Path, context: &Context) -> Result {
    let id = &asked.question.id;
    write_new(to, |output| std::io::Write::write_all(output, content).map_err(TaskError::file(to)))?;
    context.show(&json!({ "resultId": id, "question": asked.question, "file": to }), || {
        format!("{}\n\nsaved the answer {id} to {}", asked.heading(), to.display(),)
    })
}

/// The question that an answer belongs to, together with its analysis.
struct RequestedQuery {
    question: RunStatus,
    document: UserDocument,
    sql: Option<CheckedSql>,
}

impl RequestedQuery {
    async fn fetch(contract: &str, id: &str, session: &Session) -> Result<Self> {
        let question = session.run_status(contract, id).await?;
        let question = question.ok_or_else(|| {
            TaskError::NotAsExpected(format!("the service has an answer with the ID {id}, but no matching query"))
        })?;
        let document = session.user_document(&question.analysis).await?;
        // The raw answer of a run hides its files, so reading it must never count as a review.
        if tasks::jobs::is_job(&document.data) {
            return Err(TaskError::NotAsExpected(format!(
                "{id} is the output of a job that this version of cgs cannot verify. Upgrade cgs"
            )));
        }
        Ok(Self { question, document, sql: None })
    }

    /// Translates the analyst's SQL again, if there is any. The answer can be read without it, so a failure is a note.
    async fn check_sql(&mut self, session: &Session, context: &Context) -> Result {
        let UserDocument { contract_id, data, labels, .. } = &self.document;
        let Some((source, analysis)) =
            SqlSource::from_labels(labels.as_ref()).zip(QueryDefinition::from_document(data))
        else {
            return Ok(());
        };
        let tables = tables_of_query(session, contract_id, data).await.map_err(|why| why.to_string());
        match check_sql(tables.and_then(|tables| source.request(&analysis, &tables)), &analysis, context).await? {
            Ok(sql) => self.sql = Some(sql),
            Err(why) => context.note(paragraph(&format!("note: {why}"))),
        }
        Ok(())
    }

    fn provenance<'a>(&'a self, verified: &'a VerifiedResult) -> Provenance<'a> {
        Provenance {
            title: tasks::title(&self.document.data).unwrap_or(&self.question.analysis),
            question: self.text(),
            trusted_host: verified.description.trusted_host.as_deref(),
            is_released: verified.result.state == ResultState::Approved,
            sql: self.sql.as_ref(),
        }
    }

    /// Returns the text that the approvers have signed.
    fn text(&self) -> &str {
        self.document.data.pointer("/analysis/text").and_then(Value::as_str).unwrap_or_default().trim_end()
    }

    /// Returns the lines that are printed above the answer.
    fn heading(&self) -> String {
        let title = tasks::title(&self.document.data).map(|title| paragraph(title) + "\n\n");
        let question = paragraph(&format!("Query: {}", format_run(&self.question)));
        let query = match &self.sql {
            Some(sql) => quote_sql(sql) + &sql.notes.iter().map(|note| paragraph(&format!("note: {note}"))).join("\n"),
            None => self
                .text()
                .lines()
                .map(|line| format!("  {}", indent_continuation_lines(&wrap(line, PAGE_WIDTH - 6), 6)))
                .join("\n"),
        };
        format!("{}{question}\n{}", title.unwrap_or_default(), query.trim_end())
    }
}

/// Fetches and decrypts an answer's content. The content is accepted only if it matches what the clean room announced.
async fn read(
    contract: &str,
    result: &CleanRoomResult,
    session: &Session,
    context: &Context,
) -> Result<(VerifiedResult, Zeroizing<Vec<u8>>)> {
    let (verified, content) = VerifiedResult::fetch(session, contract, result).await.map_err(open_error)?;
    if let Some(operator) = &verified.description.trusted_host {
        context.note(paragraph(&format!("note: {}", describe_trusted_host_result(operator))));
    }
    Ok((verified, content))
}

fn parse(id: &str, content: &[u8]) -> Result<Answer> {
    Answer::parse(content).ok_or_else(|| {
        TaskError::NotAsExpected(format!(
            "this version of cgs cannot display the answer {id}. Use --to FILE to save it to a file"
        ))
    })
}

/// Prints an answer's content. A failure reported by the clean room also counts as an answer, because the budget was
/// charged for it.
fn print(asked: &RequestedQuery, content: &[u8], verified: &VerifiedResult, context: &Context) -> Result {
    let id = &asked.question.id;
    let answer = parse(id, content)?;
    let is_review = verified.result.state == ResultState::Pending;
    let notes = answer.notes(asked.provenance(verified));
    let shown =
        json!({"resultId": id, "question": asked.question, "answer": to_json(&answer, content), "notes": notes});
    context.show(&shown, || {
        let adapt = if is_review { Report::for_reviewer } else { Report::for_recipient };
        let selected = asked.sql.as_ref().map_or(0, |sql| sql.selected);
        let text =
            format!("{}\n\n{}", asked.heading(), to_text(&answer, |report| adapt(report.with_selection(selected))));
        match is_review {
            true => format!("{text}\nRecipients can also read the unrounded answer. To see it, add --output json."),
            false => text,
        }
    })
}

/// Returns the answer's fields, without the padding that hides its length.
fn to_json(answer: &Answer, content: &[u8]) -> Value {
    match answer {
        Answer::Failure { failure } => json!({ "failure": failure }),
        Answer::Counts(counts) => json!(counts),
        Answer::Measures(_) => {
            let mut fields: serde_json::Map<String, Value> = serde_json::from_slice(content).unwrap_or_default();
            fields.remove("space");
            fields.into()
        }
    }
}
