//! Edits drafts in the user's editor and merges concurrent changes.

use client::{ContractState, TxId};
use crypto::shell_path;
use process::signals::stop_requested;
use serde_json::{Value, json};
use tasks::{
    CurrentText, Seal,
    error::{Result, TaskError, bail},
    files::{self, Form},
};
use text_diff::{MergeOutcome, has_markers, merge};

use super::{
    TextTarget,
    editor::{EditedFile, confirm_edit_again},
    purpose_diff,
};

/// Maximum number of concurrent changes to merge before the caller must start over.
const MAX_MERGES: usize = 20;

impl TextTarget<'_> {
    /// Opens the current draft in the editor and writes the result, merging any concurrent changes. On failure, the
    /// file with the edited text is kept.
    pub(crate) async fn edit(&self, as_text: bool) -> Result {
        let Self { id, context, .. } = self;
        let noun = self.kind.name();
        let read = self.fetch_current().await?;
        let accepted = format!("can no longer be changed{}", self.amend_hint());
        self.require_draft(&read, "cannot edit the draft", &accepted).await?;
        if read.seal == Seal::Closed {
            bail!("the text of {id} is sealed, and only its parties can read it");
        }
        let form = if as_text && read.data.is_string() { Form::Text } else { Form::detect(&read.data) };
        let is_sealed = read.seal == Seal::Open;
        if is_sealed {
            // Refuse before the member has spent time in the editor.
            self.session.check_deposit(id).await?;
        }
        let file = EditedFile::create(id, form.extension(), &files::editable(&read.data).0, is_sealed)?;
        let mut editing = EditSession { target: self, form, base: read, file, unresolved: None };
        match editing.run().await {
            Ok(None) => {
                let version = editing.base.version;
                if editing.file.is_perhaps_open() {
                    let path = editing.file.keep();
                    let update = format!("{noun} update {id} --file {} --version {version}", shell_path(&path));
                    context.note(format!(
                        "the editor exited without making any changes. If the file is still open in a window, save \
                         it there; it is kept in {}\nto update the draft afterwards, run: {}\nnext time, set EDITOR \
                         to a command that waits until the file is closed",
                        path.display(),
                        context.command(&update)
                    ));
                }
                let value = json!({ "id": id, "version": version, "changed": false });
                context.show(&value, || format!("no changes were made; {id} is still at version {version}"))
            }
            Ok(Some((version, difference))) => {
                let value = json!({ "id": id, "version": version.to_string(), "changed": true, "diff": difference });
                context.show(&value, || {
                    let next = context.command(&format!("{noun} propose {id} --version {version}"));
                    format!("{difference}\nsaved {id} as version {version}\nnext: {next}")
                })
            }
            Err(why) => {
                if editing.file.is_changed() || editing.unresolved.is_some() {
                    let sealed =
                        if is_sealed { ". The text is sealed, so delete the file when you are done" } else { "" };
                    let path = editing.file.keep();
                    context.note(format!("your edits are kept in {}{sealed}", path.display()));
                }
                Err(why)
            }
        }
    }
}

struct EditSession<'a> {
    target: &'a TextTarget<'a>,
    form: Form,
    /// The version that the text in the file is based on.
    base: CurrentText,
    file: EditedFile,
    /// Length of the conflict markers in the file, if it has an unresolved conflict.
    unresolved: Option<usize>,
}

impl EditSession<'_> {
    /// Edits and merges until the draft is written. Returns the new version and its diff, or `None` if nothing
    /// changed.
    async fn run(&mut self) -> Result<Option<(TxId, String)>> {
        for _ in 0..MAX_MERGES {
            let Some(mut mine) = self.edit_until_valid().await? else {
                return Ok(None);
            };
            loop {
                let written = tokio::select! {
                    written = self.target.put(&mine, Some(&self.base)) => written,
                    interrupted = stop_requested() => {
                        interrupted?;
                        Err(TaskError::Interrupted)
                    }
                };
                match written {
                    Ok(written) => {
                        self.target.finish_write(&written).await?;
                        return Ok(Some((written.version, self.difference(&mine))));
                    }
                    Err(why) if why.status() != Some(412) => return Err(why),
                    Err(_) => {}
                }
                match self.merge(&mine).await? {
                    Some(merged) => mine = merged,
                    None => break,
                }
            }
        }
        Err(TaskError::Conflict(format!("nothing was written, because other members keep changing {}", self.target.id)))
    }

    fn difference(&self, mine: &Value) -> String {
        let CurrentText { id, version, data, .. } = &self.base;
        text_diff::documents(&format!("{id}, version {version}"), "your change", data, mine)
    }

    /// Reopens the editor until the text is well-formed. Returns the parsed document, or `None` if nothing changed.
    async fn edit_until_valid(&mut self) -> Result<Option<Value>> {
        loop {
            let text = self.file.edit().await?;
            if !self.file.is_changed() && self.unresolved.is_none() {
                return Ok(None);
            }
            let why = match self.parse(&text) {
                Ok(document) if document == self.base.data => return Ok(None),
                Ok(document) => {
                    self.unresolved = None;
                    return Ok(Some(document));
                }
                Err(why) => why,
            };
            if !confirm_edit_again(&why.to_string())? {
                return Err(why);
            }
        }
    }

    fn parse(&self, text: &str) -> Result<Value> {
        if self.unresolved.is_some_and(|length| has_markers(text, length)) {
            return Err(TaskError::Conflict(format!(
                "nothing was written, because the file still contains conflict markers (<<<<<<<, >>>>>>>). Resolve \
                 the conflicts and remove the markers in {}",
                self.file.path().display()
            )));
        }
        self.form.parse(self.file.path(), text)
    }

    /// Merges the edited text with the current draft and returns the result. If the changes overlap, writes conflict
    /// markers to the file and returns `None`.
    async fn merge(&mut self, mine: &Value) -> Result<Option<Value>> {
        let TextTarget { id, context, .. } = self.target;
        let now = self.target.fetch_current().await?;
        let before = &self.base.version;
        let version = &now.version;
        if now.state != ContractState::Draft {
            return Err(TaskError::Conflict(format!("nothing was written, because {id} is now {}", now.state)));
        }
        let current = format!("{id}, version {version}");
        let previous = format!("{id}, version {before}");
        let mut others = text_diff::documents(&previous, &current, &self.base.data, &now.data);
        others += &purpose_diff((&previous, self.base.purpose), (&current, now.purpose));
        context.note(format!("{id} was changed while you were editing it:\n\n{others}"));
        let merged = match merge(&self.base.data, mine, &now.data, &current) {
            MergeOutcome::Clean(merged) => {
                context.note("your changes do not conflict, so they were merged into this version");
                Some(merged)
            }
            MergeOutcome::Conflict(text, length) => {
                self.file.write(&text)?;
                self.unresolved = Some(length);
                context.note("the changes conflict; the editor shows both versions between <<<<<<< and >>>>>>>");
                None
            }
            MergeOutcome::TooDifferent => {
                return Err(TaskError::Conflict(format!(
                    "nothing was written, because the two versions of {id} are too different to merge"
                )));
            }
        };
        self.base = now;
        Ok(merged)
    }
}
