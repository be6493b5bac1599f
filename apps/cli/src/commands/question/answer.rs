//! Displays answers in the terminal. The service stores each answer's encrypted content, so the user does not need to
//! supply a file.

mod text;

use std::path::{Path, PathBuf};

use client::{CleanRoomResult, Question, ResultState};
use crypto::Zeroizing;
use itertools::Itertools;
use serde_json::{Value, json};
use toolkit::{
    error::{CliError, Result},
    new_file::{refuse_existing, write_new},
    output::{indent_continuation_lines, one_line},
};
use workflows::{
    answers::{Answer, ExportFormat, Provenance, Report},
    results::VerifiedResult,
};

use super::arguments::format_question;

use crate::{
    context::{Context, Session},
    support::results::{note_origin, open_error},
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
    let asked = AskedAnalysis::fetch(contract, &result.id, session).await?;
    // An answer that cannot be displayed has not been reviewed.
    match to {
        Some(to) => write(&asked, content.trim_ascii_end(), to, context)?,
        None => print(&asked, &content, result.state == ResultState::Pending, context)?,
    }
    Ok(verified.record_review(session)?)
}

/// Writes an answer to a new spreadsheet.
pub(crate) async fn export(
    contract: &str,
    result: &CleanRoomResult,
    file: &ExportFile,
    session: &Session,
    context: &Context,
) -> Result {
    refuse_existing(&file.path)?;
    let (verified, content) = read(contract, result, session, context).await?;
    let asked = AskedAnalysis::fetch(contract, &result.id, session).await?;
    let query = asked.text.lines().join("; ");
    let provenance = Provenance {
        title: asked.title.as_deref().unwrap_or(&asked.question.analysis),
        question: &format!("{query}. {}", format_question(&asked.question)),
        trusted_host: verified.description.trusted_host.as_deref(),
        is_released: result.state == client::ResultState::Approved,
    };
    let exported = parse(&result.id, &content)?.export(file.format, provenance);
    let exported = exported.map_err(|why| CliError::NotAsExpected(why.to_string()))?;
    write(&asked, &exported, &file.path, context)?;
    Ok(verified.record_review(session)?)
}

fn write(asked: &AskedAnalysis, content: &[u8], to: &Path, context: &Context) -> Result {
    let id = &asked.question.id;
    write_new(to, |output| std::io::Write::write_all(output, content).map_err(CliError::file(to)))?;
    context.show(&json!({ "resultId": id, "question": asked.question, "file": to }), || {
        format!("{}\n\nsaved the answer {id} to {}", asked.heading(), to.display(),)
    })
}

/// The question that an answer belongs to, together with the title and text of its analysis.
struct AskedAnalysis {
    question: Question,
    title: Option<String>,
    text: String,
}

impl AskedAnalysis {
    async fn fetch(contract: &str, id: &str, session: &Session) -> Result<Self> {
        let question = session.question(contract, id).await?;
        let question = question.ok_or_else(|| {
            CliError::NotAsExpected(format!("the service has an answer with the ID {id}, but no matching query"))
        })?;
        let document = session.user_document(&question.analysis).await?;
        // The raw answer of a run hides its files, so reading it must never count as a review.
        if workflows::jobs::is_job(&document.data) {
            return Err(CliError::NotAsExpected(format!(
                "{id} is the output of a job that this version of cgs cannot verify. Upgrade cgs"
            )));
        }
        let text = document.data.pointer("/analysis/text").and_then(Value::as_str);
        let text = text.unwrap_or_default().trim_end().to_owned();
        let title = workflows::title(&document.data).map(str::to_owned);
        Ok(Self { question, title, text })
    }

    /// Returns the lines that are printed above the answer.
    fn heading(&self) -> String {
        let text = indent_continuation_lines(&self.text, 2);
        let title = self.title.as_ref().map(|title| format!("{}\n\n", one_line(title)));
        let question = format_question(&self.question);
        format!("{}Query: {question}\n  {text}", title.unwrap_or_default())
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
    note_origin(&verified.description, context);
    Ok((verified, content))
}

fn parse(id: &str, content: &[u8]) -> Result<Answer> {
    Answer::parse(content).ok_or_else(|| {
        CliError::NotAsExpected(format!(
            "this version of cgs cannot display the answer {id}. Use --to FILE to save it to a file"
        ))
    })
}

/// Prints an answer's content. A failure reported by the clean room also counts as an answer, because the budget was
/// charged for it.
fn print(asked: &AskedAnalysis, content: &[u8], is_review: bool, context: &Context) -> Result {
    let id = &asked.question.id;
    let answer = parse(id, content)?;
    context.show(&json!({ "resultId": id, "question": asked.question, "answer": to_json(&answer, content) }), || {
        let adapt = if is_review { Report::for_reviewer } else { Report::for_recipient };
        let text = format!("{}\n\n{}", asked.heading(), to_text(&answer, adapt));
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
