//! Displays answers in the terminal. The service stores each answer's encrypted content, so the user does not need to
//! supply a file.

use std::path::Path;

use client::{CleanRoomResult, Question};
use crypto::streaming_aead;
use serde_json::{Value, json};
use workflows::answers::{Answer, Counts, Group};

use crate::{
    commands::result::check_content,
    context::{Context, Session},
    error::{CliError, Result, usage},
    output::{Table, indent_continuation_lines},
    support::new_file::write_new,
};

pub(crate) async fn show(contract: &str, result: &CleanRoomResult, session: &Session, context: &Context) -> Result {
    let content = read(contract, result, session, context).await?;
    let asked = AskedAnalysis::fetch(contract, &result.id, session).await?;
    print(&asked, &content, None, context)
}

/// Prints an answer for review, and records that the caller has read it.
pub(crate) async fn review(contract: &str, result: &CleanRoomResult, session: &Session, context: &Context) -> Result {
    let content = read(contract, result, session, context).await?;
    let id = &result.id;
    let asked = AskedAnalysis::fetch(contract, id, session).await?;
    session.remember_review(contract, result)?;
    let next =
        format!("next: `cgs result approve {contract} {id}`\n  or: `cgs result reject {contract} {id} --reason TEXT`");
    print(&asked, &content, Some(&next), context)
}

/// Writes the content of an answer to a new file.
pub(crate) async fn save(
    contract: &str,
    result: &CleanRoomResult,
    to: &Path,
    session: &Session,
    context: &Context,
) -> Result {
    let content = read(contract, result, session, context).await?;
    let asked = AskedAnalysis::fetch(contract, &result.id, session).await?;
    write_new(to, |output| {
        std::io::Write::write_all(output, content.trim_ascii_end()).map_err(CliError::file(to))
    })?;
    context.show(
        &json!({ "resultId": result.id, "question": asked.question, "file": to }),
        || {
            format!(
                "{0}\n\nsaved the answer {2} to {1}",
                asked.heading(),
                to.display(),
                result.id
            )
        },
    )
}

/// The question that an answer belongs to, together with its analysis text.
struct AskedAnalysis {
    question: Question,
    text: String,
}

impl AskedAnalysis {
    async fn fetch(contract: &str, id: &str, session: &Session) -> Result<Self> {
        let question = session.question(contract, id).await?;
        let question = question.ok_or_else(|| {
            CliError::NotAsExpected(format!(
                "the service has an answer with the ID {id}, but no matching question"
            ))
        })?;
        let document = session.user_document(&question.analysis).await?;
        let text = document.data.pointer("/analysis/text").and_then(Value::as_str);
        let text = text.unwrap_or_default().trim_end().to_owned();
        Ok(Self { question, text })
    }

    /// Returns the lines that are printed above the answer.
    fn heading(&self) -> String {
        let text = indent_continuation_lines(&self.text, 2);
        format!("Question: {}\n  {text}", super::format_question(&self.question))
    }
}

/// Fetches and decrypts an answer's content. The content is accepted only if it matches what the clean room announced.
async fn read(contract: &str, result: &CleanRoomResult, session: &Session, context: &Context) -> Result<Vec<u8>> {
    let id = &result.id;
    let encrypted = session.result_content(contract, id).await?;
    let key = session.result_key(contract, result).await?;
    // Fetch the result again if its description was withheld. A reviewer who is also a recipient may be able to read
    // the description only after obtaining the result's key.
    let description = match &result.description {
        Some(description) => Some(description.clone()),
        None => session.result(contract, id).await?.description,
    };
    let description =
        description.ok_or_else(|| usage!("cannot verify {id}, because the service did not return its description"))?;
    let mut content = Vec::new();
    let read = streaming_aead::decrypt(&key, encrypted.as_slice(), &mut content).map_err(|why| {
        CliError::NotAsExpected(format!(
            "the content that the service returned for {id} could not be decrypted: {why}"
        ))
    })?;
    check_content(id, &description, &read)?;
    if let Some(operator) = &description.trusted_host {
        context.note(format!(
            "note: {}",
            workflows::policy_lint::describe_trusted_host_result(operator)
        ));
    }
    Ok(content)
}

/// Prints an answer's content. A failure reported by the clean room also counts as an answer, because the budget was
/// charged for it.
fn print(asked: &AskedAnalysis, content: &[u8], next: Option<&str>, context: &Context) -> Result {
    let id = &asked.question.id;
    let answer = Answer::parse(content);
    let answer = answer.ok_or_else(|| {
        CliError::NotAsExpected(format!(
            "this version of cgs cannot display the answer {id}. Use --to FILE to save it to a file"
        ))
    })?;
    context.show(
        &json!({ "resultId": id, "question": asked.question, "answer": answer }),
        || {
            let text = match &answer {
                Answer::Failure { failure } => format!("the clean room could not answer the question: {failure}"),
                Answer::Counts(counts) => table(counts),
            };
            let text = format!("{}\n\n{text}", asked.heading());
            match next {
                Some(next) => format!("{text}\n{}", context.complete(next)),
                None => text,
            }
        },
    )
}

/// Formats an answer's figures as a table, with their margins of error.
fn table(counts: &Counts) -> String {
    let has_sum = counts.sum_within.is_some();
    let mut head: Vec<String> = counts.by.iter().map(|by| by.to_uppercase()).collect();
    head.push("PEOPLE".into());
    if has_sum {
        head.extend(["SUM".into(), "MEAN".into()]);
    }
    let mut table = Table::with_head(head);
    for group in &counts.groups {
        let Group {
            group: names,
            people,
            sum,
        } = group;
        let mut cells = names.clone();
        match people {
            Some(people) => cells.push(people.to_string()),
            None => cells.push("too few to show".into()),
        }
        if has_sum {
            let mean = group.mean_in_tenths().map(|tenths| {
                let sign = if tenths < 0 { "-" } else { "" };
                format!("{sign}{}.{}", tenths.unsigned_abs() / 10, tenths.unsigned_abs() % 10)
            });
            cells.push(sum.map(|sum| sum.to_string()).unwrap_or_default());
            cells.push(mean.unwrap_or_default());
        }
        table.cells(cells);
    }
    let mut notes = counts.notes();
    let has_hidden = counts.groups.iter().any(|group| group.people.is_none());
    if let Some(smallest) = counts.smallest_shown.filter(|_| has_hidden) {
        notes.push(format!(
            "A group is shown only if its count, including noise, is at least {smallest}."
        ));
    }
    format!("{table}\n{}", notes.join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answer_is_shown_as_table_with_margin_of_error() {
        let content =
            br#"{"by": ["patients.ward"], "groups": [{"group": ["heart\u001b[31m"], "people": 390, "sum": 120345},
            {"group": ["lungs"]}], "peopleWithin": 6, "sumWithin": 160000, "smallestShown": 13}"#;
        let Some(Answer::Counts(counts)) = Answer::parse(content) else {
            panic!("no counts")
        };
        let text = table(&counts);
        let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(lines[0], ["PATIENTS.WARD", "PEOPLE", "SUM", "MEAN"]);
        assert_eq!(lines[1][1..], ["390", "120345", "308.6"]);
        assert_eq!(lines[2].join(" "), "lungs too few to show");
        assert!(
            text.contains("Margin of error: ±6 people and ±160000 for sums") && !text.contains('\u{1b}'),
            "{text}"
        );
        assert!(text.contains("Values are capped"), "{text}");
        assert!(text.contains("including noise, is at least 13."), "{text}");
    }
}
