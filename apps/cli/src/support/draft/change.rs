//! Creates and updates drafts of contracts and documents.

use client::ContractState;
use crypto::{shell_path, shell_word};
use serde_json::{Value, json};
use tasks::{
    CurrentText,
    agreement::terms::purpose::PurposeChoice,
    error::{Result, TaskError},
    files::Source,
};
use text_diff::{MergeOutcome, merge};

use super::{Base, TextTarget, WrittenDraft, purpose_diff, versions};
use crate::{output::short, support::terms};

struct DraftChange<'a> {
    target: &'a TextTarget<'a>,
    source: &'a Source,
    data: &'a Value,
    /// The version that the update is based on; `None` for a new draft.
    base: Option<&'a Base>,
}

impl DraftChange<'_> {
    /// Merges this change into a concurrently modified draft. Writes nothing unless the caller passed `--merge` and the
    /// two changes do not overlap.
    async fn merge(&self, now: &CurrentText) -> Result<WrittenDraft> {
        let id = self.target.id;
        let version = &now.version;
        let current = format!("{id}, version {version}");
        let base = self.base.map(|base| base.version.as_str()).unwrap_or_default();
        let mut read = versions::merge_base(self.target, now, base).await;
        let read_purpose = read.as_mut().and_then(|read| now.kind.take_purpose(read));
        let merged = match read.map(|read| merge(&read, self.data, &now.data, &current)) {
            Some(MergeOutcome::Clean(merged)) => merged,
            _ => return Err(self.explain_conflict(now, base, false)),
        };
        if !self.base.is_some_and(|base| base.merge) {
            return Err(self.explain_conflict(now, base, true));
        }
        // The profile will record the merged text as reviewed, so show the caller the changes made by others.
        let file = self.source.file.display().to_string();
        let mut others = text_diff::documents(&file, "merged draft", self.data, &merged);
        if self.target.purpose.is_none() {
            others += &purpose_diff((&file, read_purpose), ("merged draft", now.purpose));
        }
        self.target.context.note(format!(
            "{id} has changed since version {base}. Your changes were merged into version {version}, so the draft \
             now differs from your file:\n\n{others}"
        ));
        self.target.put(&merged, Some(now)).await
    }

    /// Returns the error for a concurrent change, including a diff between the current draft and the caller's file.
    fn explain_conflict(&self, now: &CurrentText, base: &str, can_merge: bool) -> TaskError {
        let id = self.target.id;
        let version = &now.version;
        let file = self.source.file.display().to_string();
        let difference = text_diff::documents(&format!("{id}, version {version}"), &file, &now.data, self.data);
        let advice = match (can_merge, self.base.is_some_and(|base| base.merge)) {
            (true, _) => format!(
                "Your changes do not conflict. To apply them to the current draft, run: {}\nAlternatively, merge",
                self.command(base, " --merge")
            ),
            (false, true) => "The changes conflict and cannot be merged automatically. Merge".to_owned(),
            (false, false) => "Merge".to_owned(),
        };
        TaskError::Conflict(format!(
            "nothing was written, because {id} has changed since version {base}. Your file differs from the current \
             draft as follows:\n\n{difference}\n{advice} the changes into your file, then run: {}",
            self.retry_command(version),
        ))
    }

    /// Returns the command line that writes this change on top of `version`.
    fn retry_command(&self, version: &str) -> String {
        self.command(version, "")
    }

    fn command(&self, version: &str, more: &str) -> String {
        let TextTarget { id, context, .. } = self.target;
        let noun = self.target.kind.name();
        let source = self.source;
        // Repeat the caller's command line with the new `--version`. A command line that created a draft has no such
        // option, so build an `update` command from scratch in that case.
        let command = context.follow_up().repeat_with_version(version).unwrap_or_else(|| {
            let form = if source.text { " --text" } else { "" };
            let id = shell_word(id);
            let file = shell_path(&source.file);
            context.command(&format!("{noun} update {id} --file {file}{form} --version {version}"))
        });
        let input = if source.file.as_os_str() == "-" { "   # with the same standard input" } else { "" };
        format!("{command}{more}{input}")
    }
}

impl TextTarget<'_> {
    /// Creates the draft or, if `base` is given, replaces that version, and prints the new version. Nothing is written
    /// while a proposal is open, because changing the draft would not change the proposed text. A concurrent proposal
    /// is reported as a conflict.
    pub(crate) async fn write(mut self, source: &Source, base: Option<&Base>) -> Result {
        let mut data = super::read_source(source, self.kind, self.context)?;
        // A file that was saved from the ledger or by an older client contains the purpose.
        if let Some(purpose) = self.kind.take_purpose(&mut data) {
            self.purpose.get_or_insert(PurposeChoice::new(Some(purpose)));
        }
        let change = DraftChange { target: &self, source, data: &data, base };
        let Self { id, context, .. } = self;
        let noun = self.kind.name();
        let before = match base {
            Some(base) => Some((self.fetch_current().await?, &base.version)),
            None => None,
        };
        if let Some((before, _)) = before.as_ref().filter(|(before, _)| before.state == ContractState::Proposed) {
            let again = Some(change.retry_command(&before.version));
            return Err(self.open_proposal_error("nothing was written", &before.proposal, again).await?);
        }
        // Base the write on the version that the caller edited. The service rejects the write if the draft is no longer at
        // that version.
        let replaced = before.map(|(before, version)| CurrentText { version: version.clone(), ..before });
        let written = match self.put(&data, replaced.as_ref()).await {
            Ok(written) => written,
            Err(why) if why.status() == Some(409) => {
                let again = change.retry_command(&self.fetch_current().await?.version);
                let show = context.command(&format!("{noun} show {}", shell_word(id)));
                return Err(TaskError::Conflict(format!(
                    "the {noun} {id} already exists. To view it, run: {show}\nTo replace it with your file, run: {again}"
                )));
            }
            Err(why) if why.is_refused_with(protocol::codes::CONTRACT_ALREADY_ACCEPTED) => {
                let text = format!("{}{}", why.to_string().trim_end_matches('.'), self.amend_hint());
                return Err(TaskError::Named { text, source: Box::new(why) });
            }
            Err(why) if why.status() == Some(412) => change.merge(&self.fetch_current().await?).await?,
            Err(other) => return Err(other),
        };
        self.finish_write(&written).await?;
        // Switching between plain text and JSON is rarely intended, so point it out.
        match replaced.map(|replaced| (replaced.data.is_string(), data.is_string())) {
            Some((true, false)) => context.note(format!("note: the format of {id} changed from plain text to JSON")),
            Some((false, true)) => context.note(format!("note: the format of {id} changed from JSON to plain text")),
            _ => {}
        }
        let version = written.version;
        let value = json!({ "id": id, "version": version.to_string() });
        context.show(&value, || {
            let text = format!("saved {id} as version {version}");
            let parties = self.given.terms.as_ref().and_then(terms::parties);
            if parties.is_some_and(|parties| !parties.iter().any(|party| self.session.me() == Some(party))) {
                return format!("{text}\nonly its parties can propose it");
            }
            let next = context.command(&format!("{noun} propose {id} --version {version}"));
            format!("{text}\nnext: {next}")
        })
    }

    /// Returns an error explaining that editing the draft does not change the proposed text, and listing the steps to
    /// propose the change. `again` is the command that writes the draft, if it has not been written yet.
    pub(super) async fn open_proposal_error(
        &self,
        result: &str,
        proposal: &str,
        again: Option<String>,
    ) -> Result<TaskError> {
        let Self { id, session, context, .. } = self;
        let noun = self.kind.name();
        let named = shell_word(id);
        let (proposer, withdraw) = if self.kind == tasks::TextKind::UserDocument {
            let proposer = session.user_proposal(proposal).await?.proposer_id;
            (proposer, format!("{noun} withdraw {named}"))
        } else {
            let proposer = session.proposal(proposal).await?.proposer_id;
            (proposer, format!("proposal withdraw {}", short(proposal)))
        };
        let withdraw = context.command(&withdraw);
        let (who, end) = if session.me() == Some(&proposer) {
            ("Withdraw your proposal".to_owned(), withdraw)
        } else {
            // Continue without member names on failure, because users who authenticate with a token may not be allowed
            // to list the members.
            let people = session.people_if_readable().await;
            let name = people.name(&proposer);
            let who = format!("Vote against the proposal, or ask {name} to withdraw it (`{withdraw}`)");
            (
                who,
                context.command(&match self.kind {
                    tasks::TextKind::UserDocument => "review".to_owned(),
                    _ => format!("review {} --reject", short(proposal)),
                }),
            )
        };
        let propose = context.command(&format!("{noun} propose {named}"));
        let steps = [Some(end), again, Some(propose)].into_iter().flatten();
        let steps = steps.map(|step| format!("\n  {step}")).collect::<String>();
        Ok(TaskError::Conflict(format!(
            "{result}: {id} is open for voting, and changing the draft does not change the proposed text. {who}, \
             then propose the updated draft:{steps}"
        )))
    }
}
