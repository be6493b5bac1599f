//! Displays answers in the terminal. The service stores each answer's encrypted content, so the user does not need to
//! supply a file.

use std::path::Path;

use client::{CleanRoomResult, Question};
use crypto::streaming_aead;
use serde_json::{Value, json};
use toolkit::{
    error::{CliError, Result, usage},
    new_file::write_new,
    output::{Table, indent_continuation_lines, one_line},
};
use workflows::answers::{Answer, Cell, Column, PROBABLY_TOO_HIGH, Report, TOO_FEW, TOO_UNCERTAIN};

use crate::{
    commands::result::check_content,
    context::{Context, Session},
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
            CliError::NotAsExpected(format!(
                "the service has an answer with the ID {id}, but no matching question"
            ))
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
        let question = super::format_question(&self.question);
        format!("{}Question: {question}\n  {text}", title.unwrap_or_default())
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
        &json!({ "resultId": id, "question": asked.question, "answer": to_json(&answer, content) }),
        || {
            let text = format!("{}\n\n{}", asked.heading(), to_text(&answer));
            match next {
                Some(next) => format!("{text}\n{}", context.complete(next)),
                None => text,
            }
        },
    )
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

/// Formats an answer as a table of groups, followed by its quantiles and caveats.
fn to_text(answer: &Answer) -> String {
    let report = match answer.report() {
        Ok(report) => report,
        Err(failure) => return format!("the clean room could not answer the question: {}", one_line(failure)),
    };
    // Scripts read the counts and sums of `people_1` as plain numbers. Its notes state their margins.
    let shows_margins = !matches!(answer, Answer::Counts(_));
    let mut parts = vec![table(&groups(&report, shows_margins))];
    if !report.quantiles.is_empty() {
        parts.push(table(&report.quantile_table()));
    }
    let warnings = report.warnings.iter();
    parts.extend(warnings.map(|warning| format!("warning: {}", one_line(warning))));
    parts.extend(report.notes.iter().map(|note| one_line(note).to_string()));
    parts.join("\n")
}

/// Returns the headings, a line for each group, and the totals.
fn groups(report: &Report, shows_margins: bool) -> Vec<Vec<String>> {
    let figures = |cells: &[Cell]| -> Vec<String> {
        let cells = report.columns.iter().zip(cells);
        cells
            .map(|(column, cell)| figure(column, *cell, shows_margins))
            .collect()
    };
    let groupings = report.groupings.iter().map(|grouping| &grouping.heading);
    let headings = groupings.chain(report.columns.iter().map(|column| &column.heading));
    let mut lines = vec![headings.cloned().collect()];
    for row in &report.rows {
        let mut line: Vec<String> = report.labels(row).map(str::to_owned).collect();
        line.extend(figures(&row.cells));
        line.extend(row.is_hidden().then(|| TOO_FEW.to_owned()));
        line.extend(row.is_probably_too_high.then(|| PROBABLY_TOO_HIGH.to_owned()));
        lines.push(line);
    }
    if !report.totals.is_empty() {
        let totals: Vec<Cell> = report.totals.iter().map(|total| (*total).into()).collect();
        let mut line = vec![report.total_label().to_uppercase()];
        line.resize(report.groupings.len(), String::new());
        line.extend(figures(&totals));
        lines.push(line);
    }
    lines
}

fn figure(column: &Column, cell: Cell, shows_margins: bool) -> String {
    let estimate = match cell {
        Cell::Estimate(estimate) => estimate,
        Cell::TooUncertain => return TOO_UNCERTAIN.to_owned(),
        Cell::Empty => return String::new(),
    };
    let value = column.format(estimate.value);
    if column.margin.is_some() && !shows_margins {
        return value;
    }
    let at_least = if column.is_at_least { "at least " } else { "" };
    let uncertainty = estimate.uncertainty.describe(|figure| column.format(figure));
    format!("{at_least}{value} {uncertainty}")
}

/// Aligns lines of cells, of which the first has the headings.
fn table(lines: &[Vec<String>]) -> String {
    let head = lines.first().into_iter().flatten();
    let mut table = Table::with_head(
        head.map(|heading| one_line(&heading.to_uppercase()).to_string())
            .collect(),
    );
    for line in lines.iter().skip(1) {
        table.cells(line.iter().map(|cell| one_line(cell).to_string()).collect());
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(content: &str) -> Vec<String> {
        let text = to_text(&Answer::parse(content.as_bytes()).unwrap());
        assert!(!text.contains('\u{1b}'), "{text}");
        let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
        text.lines().map(words).collect()
    }

    #[test]
    fn people_1_has_plain_counts_and_a_mean_with_an_interval() {
        let lines = lines(
            r#"{"by": ["patients.ward"], "groups": [{"group": ["heart\u001b[31m"], "people": 390, "sum": 120345},
            {"group": ["lungs"]}, {"group": ["skin"], "people": 14, "sum": 90}],
            "peopleWithin": 6, "sumWithin": 1600, "smallestShown": 13}"#,
        );
        assert_eq!(lines[0], "PATIENTS.WARD PEOPLE SUM MEAN");
        assert!(lines[1].ends_with(" 390 120345 308.6 (299.8 to 317.6)"), "{lines:?}");
        assert_eq!(lines[2], "lungs too few to show");
        assert_eq!(lines[3], "skin 14 90 too uncertain probably too high");
        assert!(lines[5].starts_with("Margin of error: ±6 people and ±1600 for sums"));
    }

    #[test]
    fn people_2_has_margins_totals_and_warnings() {
        let content = r#"{"language": "people_2", "space": "  ",
            "by": [{"heading": "kind", "kind": "choices", "labels": ["drug\nwarning: forged", "no value"]}],
            "measures": [{"kind": "people", "heading": "People\nforged", "decimals": 0, "values": [390, null],
                          "within": 14, "total": {"value": 390, "within": 14}, "isAtLeast": true}],
            "cuts": [{"kind": "groups", "bounds": {"least": 0, "most": 3}, "within": 44, "isClear": true}]}"#;
        let lines = lines(content);
        assert!(lines[1].ends_with("forged at least 390 ± 14"), "{lines:?}");
        assert_eq!(lines[3], "TOTAL OF THE GROUPS SHOWN at least 390 ± 14");
        assert_eq!(
            lines[5],
            "warning: The limit of 3 on a person's groups has cut some people, but too few to show."
        );
        let json = to_json(&Answer::parse(content.as_bytes()).unwrap(), content.as_bytes());
        assert_eq!((json.get("space"), &json["measures"][0]["within"]), (None, &json!(14)));
    }
}
