//! Shows and unpacks the output of a job's run.

use std::{
    fs::File,
    io::{Read, Seek as _},
    path::Path,
};

use client::CleanRoomResult;
use crypto::{shell_word, streaming_aead::encrypted_length};
use protocol::jobs::OutputStore;
use serde_json::{Value, json};
use tasks::{
    data::{
        deliveries::fetch_output,
        owner_store::{ProfileStore, download_output},
    },
    error::{Result, TaskError, argument},
    files,
    jobs::{
        Run,
        output::{Entry, Outcome, OutputError, PrivateFile, RunAnswer, RunOutput, StoredArchive},
        visible_script,
    },
    new_file::{InterruptibleWork, refuse_existing},
    progress::ProgressLine,
};

use crate::{
    commands::query_run::arguments::format_values,
    context::{Context, Session},
    hints,
    output::{Table, one_line, pluralise, quoted},
    support::results::note_origin,
};

/// Maximum size of the preview of an output file that was also unpacked.
const PREVIEW_LINES: usize = 20;
const PREVIEW_BYTES: usize = 2000;

/// What a reviewer or a recipient wants to do with a run's output.
pub(super) struct OutputRequest<'a> {
    pub(super) run: &'a Run,
    pub(super) is_review: bool,
    /// The encrypted archive, if the user has supplied it.
    pub(super) file: Option<&'a Path>,
    /// The directory to create.
    pub(super) to: Option<&'a Path>,
}

impl OutputRequest<'_> {
    /// Verifies and prints the output. A review is recorded only if the reviewer has received all of the output.
    pub(super) async fn open(&self, result: &CleanRoomResult, session: &Session, context: &Context) -> Result {
        self.to.map_or(Ok(()), refuse_existing)?;
        let contract = &self.run.contract;
        let answer = RunAnswer::fetch(session, contract, result).await.map_err(output_error)?;
        let encrypted = self.encrypted_archive(&answer, session, context).await?;
        let to = self.to.map(Path::to_owned);
        let (answer, output) = InterruptibleWork::run(move |work| {
            let mut encrypted = encrypted;
            let encrypted = encrypted.as_mut().map(|file| file as &mut dyn Read);
            let output = match &to {
                Some(to) => {
                    work.make_folder(to, |directory| answer.unpack(encrypted, directory).map_err(output_error))?
                }
                None => answer.read(encrypted).map_err(output_error)?,
            };
            Ok((answer, output))
        })
        .await?;
        // The text names a trusted host beside the run.
        if let Some(description) =
            answer.result.description.as_ref().filter(|_| context.verbose || context.output.is_json())
        {
            note_origin(description, context);
        }
        let entries = [&output.stdout, &output.stderr].into_iter().chain(&output.files);
        let is_complete = self.to.is_some() || entries.map(whole_text).all(|text| text.is_some());
        context.show(&self.to_json(&answer, &output), || {
            self.to_text(&answer, &output) + &self.next_step(is_complete, context)
        })?;
        if self.is_review && is_complete {
            answer.record_review(session, contract)?;
        }
        if !self.is_review && output.record.outcome != Outcome::Succeeded {
            let list = context.command(&format!("result list {}", shell_word(contract)));
            let id = &answer.result.id;
            return Err(TaskError::NotAsExpected(format!(
                "the run {id} has not succeeded. For earlier results, run: {list}"
            )));
        }
        Ok(())
    }

    /// Opens or downloads the encrypted archive, unless the answer contains the archive.
    async fn encrypted_archive(
        &self,
        answer: &RunAnswer,
        session: &Session,
        context: &Context,
    ) -> Result<Option<File>> {
        let id = &answer.result.id;
        match (answer.stored_archive(), self.file) {
            (None, None) => Ok(None),
            (None, Some(file)) => Err(argument!(
                "the service stores the output of {id}, so no encrypted file is needed. Omit {}",
                file.display()
            )),
            (Some(_), Some(file)) => Ok(Some(File::open(file).map_err(TaskError::file(file))?)),
            (Some(stored), None) => {
                let repeat = self.repeat_with_directory(Some(&stored.file), context);
                match download_archive(&self.run.contract, stored, &answer.job.store, session, context).await {
                    Ok(None) => Err(argument!(
                        "the output of {id} is in the encrypted file {} on the clean room's host.\nIf the clean room \
                         uploads its outputs, try again later. Otherwise, get that file from the host's operator, and \
                         then run: {repeat}",
                        stored.file
                    )),
                    downloaded => downloaded.map_err(|why| TaskError::Named {
                        text: format!(
                            "{}\nIf you have a copy of the encrypted file, run: {repeat}",
                            hints::message(&why)
                        ),
                        source: Box::new(why),
                    }),
                }
            }
        }
    }

    fn to_json(&self, answer: &RunAnswer, output: &RunOutput) -> Value {
        let RunOutput { record, .. } = output;
        let files = record.files.iter().zip(&output.files).map(|(listed, entry)| {
            json!({ "name": listed.name, "size": listed.size, "sha256": listed.sha256, "text": whole_text(entry) })
        });
        let mut value = json!({
            "resultId": answer.result.id, "question": answer.question, "inputs": answer.manifest.inputs,
            "stdout": whole_text(&output.stdout), "stderr": whole_text(&output.stderr), "directory": self.to,
        });
        files::extend(&mut value, "", json!(record));
        let replaced = json!({ "files": files.collect::<Vec<_>>(), "notes": answer.notes(output) });
        files::extend(&mut value, "", replaced);
        if !output.private.is_empty() {
            let private: Vec<Value> = output.private.iter().map(PrivateFile::to_json).collect();
            files::extend(&mut value, "", json!({ "privateFiles": private }));
        }
        value
    }

    /// The outcome comes last, so that a long output cannot push it off the screen.
    fn to_text(&self, answer: &RunAnswer, output: &RunOutput) -> String {
        let logs = [("Standard output", &output.stdout), ("Standard error", &output.stderr)];
        let logs = logs.into_iter().filter(|(_, log)| log.size > 0);
        let mut parts: Vec<String> = logs.map(|(heading, log)| format_log(heading, log)).collect();
        parts.extend(output.files.iter().map(|file| format_file(file, self.to.is_some())));
        for (_, file) in output.decrypted() {
            let hint = if self.to.is_some() { "" } else { " To save it, add --to DIR." };
            parts.push(format!(
                "{} ({}) is private, and is not shown.{hint}\n",
                file.path,
                pluralise(file.size, "byte")
            ));
        }
        let mut table = Table::pairs();
        let host = answer.result.description.as_ref().and_then(|description| description.trusted_host.as_ref());
        let host = host.map(|operator| format!(", on the trusted host {operator:?}")).unwrap_or_default();
        table.pair(
            "run",
            format!("{} of the job {}, version {}{host}", answer.result.id, self.run.name, self.run.number),
        );
        if output.files.is_empty() {
            table.pair("output files", "none");
        }
        if !answer.question.parameters.is_empty() {
            table.pair("parameters", format_values(&answer.question));
        }
        table.pair("outcome", output.record.describe(&answer.job.limits));
        for note in &answer.notes(output) {
            table.pair("note", visible_script(&one_line(note)));
        }
        if !output.private.is_empty() {
            table.pair("private output", pluralise(output.private.len() as u64, "file"));
        }
        if let Some(to) = self.to {
            table.pair("unpacked to", to.display());
        }
        format!("{}{table}", parts.concat())
    }

    fn next_step(&self, is_complete: bool, context: &Context) -> String {
        let unpack = self.repeat_with_directory(None, context);
        match (self.is_review, is_complete) {
            (true, false) => format!(
                "\nPart of the output cannot be shown here, so you must unpack it before you can approve it: {unpack}"
            ),
            (false, _) if self.to.is_none() => format!("to save it: {unpack}"),
            _ => String::new(),
        }
    }

    /// Returns this command with `--to`, and with the encrypted `file` if there is one.
    fn repeat_with_directory(&self, file: Option<&str>, context: &Context) -> String {
        let (command, option) = if self.is_review { ("review", " --file") } else { ("result open", "") };
        let file = file.map(|file| format!("{option} {}", shell_word(file))).unwrap_or_default();
        let (contract, id) = (shell_word(&self.run.contract), shell_word(&self.run.question.id));
        context.command(&format!("{command} {contract} {id}{file} --to DIR"))
    }
}

/// Downloads an encrypted archive to a temporary file. Returns `None` if only the clean room's host has the archive.
pub(crate) async fn download_archive(
    contract: &str,
    stored: &StoredArchive,
    store: &OutputStore,
    session: &Session,
    context: &Context,
) -> Result<Option<File>> {
    let size = encrypted_length(stored.size);
    let OutputStore::Owner { location, .. } = store else {
        let line = ProgressLine::for_bytes(size);
        let fetched = Box::pin(fetch_output(session, contract, stored, |done| line.show_bytes(done))).await;
        line.end();
        return fetched.map_err(output_error);
    };
    let store = ProfileStore::load(context.profiles()?, &session.profile)?;
    let mut file = tempfile::tempfile()?;
    download_output(store.as_ref(), location, &stored.file, size, &mut file).await?;
    file.rewind()?;
    Ok(Some(file))
}

pub(crate) fn output_error(error: OutputError) -> TaskError {
    match error {
        OutputError::Service(source) => TaskError::Client(source),
        OutputError::Io(source) => TaskError::Io(source),
        OutputError::Mismatch(_) => TaskError::NotAsExpected(format!("{error}. Nothing was written")),
        OutputError::ArchiveNeeded(_) => argument!("{error}"),
    }
}

/// Returns an entry's content if all of it can be shown as text.
fn whole_text(entry: &Entry) -> Option<&str> {
    entry.text().filter(|_| !entry.is_cut())
}

fn format_log(heading: &str, log: &Entry) -> String {
    let text = quoted(&String::from_utf8_lossy(&log.preview));
    format!("{heading}:\n{text}{}", omission(log, log.preview.len()))
}

fn format_file(file: &Entry, is_unpacked: bool) -> String {
    let heading = format!("{} ({})", visible_script(&file.path), pluralise(file.size, "byte"));
    let Some(mut text) = file.text() else {
        return format!("{heading} is not text.\n");
    };
    if is_unpacked {
        let lines: usize = text.split_inclusive('\n').take(PREVIEW_LINES).map(str::len).sum();
        let end = text.floor_char_boundary(lines.min(PREVIEW_BYTES));
        text = text.get(..end).unwrap_or_default();
    }
    format!("{heading}:\n{}{}", quoted(text), omission(file, text.len()))
}

/// Returns a line that says how much of an entry follows the `shown` bytes, if any does.
fn omission(entry: &Entry, shown: usize) -> String {
    match entry.size.saturating_sub(shown as u64) {
        0 => String::new(),
        rest => format!("  and {} not shown\n", pluralise(rest, "more byte")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(content: &[u8], size: u64) -> Entry {
        Entry { path: "outputs/a\u{202e}.csv".into(), size, preview: content.to_vec() }
    }

    #[test]
    fn whatever_is_not_shown_is_pointed_out() {
        let long = entry("é\n".repeat(30).as_bytes(), 90);
        assert_eq!(format_file(&long, false).lines().count(), 31);
        assert!(format_file(&long, true).ends_with("  | é\n  and 30 more bytes not shown\n"));
        let cut = entry(b"ab", 3);
        assert_eq!(format_log("Log", &cut), "Log:\n  | ab\n  and 1 more byte not shown\n");
        let binary = entry(b"\xff", 1);
        assert_eq!(format_file(&binary, false), "outputs/a\\u{202e}.csv (1 byte) is not text.\n");
        assert_eq!([&long, &cut, &binary].map(|entry| whole_text(entry).is_some()), [true, false, false]);
    }
}
