//! `cgs plan`, which describes how the service differs from `consortium.yaml` and who must approve each change.

use std::{ops::Deref, path::PathBuf};

use client::{Action, ProposalState};
use itertools::Itertools;
use serde_json::{Value, json};
use tasks::{
    Phrase,
    agreement::terms::fetch_renewed_budgets,
    consortium::{
        Decision, Difference, DriftKind, EntryKind, Mismatch, Obstacle, OverwrittenDraft, PlannedEntry, Prerequisite,
        Step, comparison::Comparison,
    },
    error::{Exit, Result, TaskError},
    files, format_minute,
    voting::decisions::{ProposedText, describe_changes},
};

use crate::{
    context::{Context, Session},
    hints::{self, FollowUp},
    output::{date, indent_continuation_lines, one_line, short, visible},
    support::voting::{format_sections, format_terms},
};

/// Maximum size of a plan formatted as a comment, in bytes. GitHub allows 65,536 characters.
const MAX_COMMENT_BYTES: usize = 60_000;
/// Indentation of the details under an entry's name.
const INDENT: usize = 2;

/// Show how the service differs from consortium.yaml, and who must approve each change
///
/// DIR/consortium.yaml lists members, token issuers, contracts and documents. The YAML keys match the
/// options of the corresponding cgs commands. To generate the file from a service, use `cgs export`.
/// Anything that the file does not mention is left unchanged.
///
/// The service checks each change in a dry run, so an entry that `cgs apply` could not get accepted is
/// blocked. This command does not sign anything, so it can run with a user token, for example in CI.
///
///   cgs plan consortium
///   cgs plan . -o plan.md                   # write a comment for a pull request
///   cgs plan . --check                      # detect drift in a nightly job
///
/// Exit codes:
///   0    The comparison succeeded
///   5    An entry is blocked: it cannot be proposed, for the reason shown in the plan
///   13   The service differs from the file (only with --check)
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    text: TextArgs,
    /// Exit with code 13 if consortium.yaml differs in content from what `cgs export` would write
    #[arg(long)]
    check: bool,
    /// Also write the plan to this file as Markdown
    #[arg(long, short = 'o', value_name = "FILE")]
    report: Option<PathBuf>,
}

/// The text, and how it is compared.
#[derive(Debug, clap::Args)]
pub(super) struct TextArgs {
    /// Directory that contains consortium.yaml and the files it references
    #[arg(value_name = "DIR")]
    pub(super) dir: PathBuf,
    /// Propose an entry again even though it was rejected, withdrawn or removed; can be repeated
    #[arg(long, value_name = "NAME")]
    again: Vec<String>,
}

pub(crate) async fn run(args: &PlanArgs, context: &Context) -> Result {
    let planned = context.online(async |session| ConsortiumPlan::read(&args.text, session, context).await).await?;
    if let Some(file) = &args.report {
        files::save(file, &comment(&planned.text(&FollowUp::default())))?;
    }
    context.show(&planned.value(), || planned.text(context.follow_up()))?;
    if planned.plan.is_blocked() {
        return Err(TaskError::Verdict(Exit::Conflict));
    }
    if args.check && !planned.matches_service() {
        return Err(TaskError::Verdict(Exit::NotAsExpected));
    }
    Ok(())
}

/// A comparison, with what the commands need to display it.
pub(super) struct ConsortiumPlan {
    comparison: Comparison,
    /// The directory that contains `consortium.yaml`, formatted as a command-line argument.
    pub(super) dir: String,
    /// The entries that are proposed again although members have rejected or undone them.
    again: Vec<String>,
    /// The readable terms of each entry's new contract, in the order of the plan's entries.
    terms: Vec<String>,
}

impl Deref for ConsortiumPlan {
    type Target = Comparison;

    fn deref(&self) -> &Comparison {
        &self.comparison
    }
}

impl ConsortiumPlan {
    pub(super) async fn read(args: &TextArgs, session: &Session, context: &Context) -> Result<Self> {
        let comparison = Comparison::read(&args.dir, &args.again, session, context.reporter()).await?;
        let mut terms = Vec::new();
        for entry in &comparison.plan.entries {
            let mut text = String::new();
            for contract in ProposedText::read_all(&entry.actions, session).await? {
                if !contract.terms.is_null() {
                    text += &format!(
                        "The service will enforce these terms for {}:\n{}",
                        one_line(&contract.id),
                        format_terms(&contract, &comparison.people)
                    );
                }
                let budgets = fetch_renewed_budgets(session, &contract.terms).await?;
                text.extend(budgets.iter().map(|budget| format!("budget {}\n", one_line(&budget.to_string()))));
            }
            if entry.step.is_pending() {
                let sections = describe_changes(&entry.actions, entry.step.proposal(), session).await?;
                text += format_sections(&sections, &comparison.people).trim_start();
            }
            terms.push(text);
        }
        Ok(Self { comparison, dir: crypto::shell_path(&args.dir), again: args.again.clone(), terms })
    }

    /// Returns the arguments with which `cgs plan` and `cgs apply` compute this plan.
    pub(super) fn arguments(&self) -> String {
        let again = self.again.iter().map(|name| format!(" --again {}", crypto::shell_word(name)));
        self.dir.clone() + &again.collect::<String>()
    }

    /// Returns the `cgs apply` command that proposes this plan.
    pub(super) fn next(&self) -> String {
        format!("apply {} --expect {} --vote", self.arguments(), self.plan.number())
    }

    pub(super) fn value(&self) -> Value {
        let open = self.entries().filter(|(entry, _)| entry.step != Step::Nothing);
        let entries: Vec<Value> = open
            .map(|(entry, deciders)| {
                json!({
                    "kind": entry.kind,
                    "name": entry.name,
                    "step": entry.step,
                    "actions": entry.actions,
                    "deciders": deciders,
                    "differences": entry.differences,
                    "findings": entry.findings,
                    "proposalMismatch": entry.mismatch,
                    "replacedDraft": entry.below.as_ref().map(|below| &below.text.version),
                })
            })
            .collect();
        let unnamed = self.plan.unnamed.iter();
        let unnamed: Vec<Value> = unnamed.map(|(kind, name)| json!({ "kind": kind, "name": name })).collect();
        json!({ "number": self.plan.number(), "entries": entries, "notInText": unnamed, "drift": self.drift })
    }

    /// Renders the plan as text. `follow_up` supplies the global options of each suggested command.
    pub(super) fn text(&self, follow_up: &FollowUp) -> String {
        let mut text = String::new();
        for ((entry, deciders), terms) in self.entries().zip(&self.terms) {
            if entry.step != Step::Nothing {
                text += &self.entry(entry, deciders, terms, follow_up);
            }
        }
        if self.matches_service() {
            text += "the service matches consortium.yaml\n";
        }
        text += &self.describe_drift(follow_up);
        let is_drift = |kind: EntryKind, name: &str| {
            kind == EntryKind::Member || self.drift.iter().any(|drift| drift.kind == kind && drift.name == name)
        };
        let unnamed = self.plan.unnamed.iter().filter(|(kind, name)| !is_drift(*kind, name));
        let unnamed: Vec<String> =
            unnamed.map(|(kind, name)| format!("the {} {}", noun(*kind), one_line(name))).collect();
        if !unnamed.is_empty() {
            text += &format!("left unchanged (not in consortium.yaml): {}\n", unnamed.join(", "));
        }
        if self.plan.differs() {
            text += &self.summary(follow_up);
        }
        text
    }

    /// Lists the drift that the plan's entries do not already show.
    fn describe_drift(&self, follow_up: &FollowUp) -> String {
        let mut text = String::new();
        for drift in &self.drift {
            let mut entries = self.plan.entries.iter().filter(|entry| entry.step != Step::Nothing);
            let is_planned = entries.any(|entry| entry.kind == drift.kind && entry.name == drift.name);
            let how = match drift.change {
                DriftKind::OnlyInService => "is not in consortium.yaml",
                _ if is_planned => continue,
                DriftKind::OnlyInFile => "is only in consortium.yaml",
                DriftKind::Different => "is different in consortium.yaml",
            };
            let value = drift.of.map(|of| format!("the {of} of ")).unwrap_or_default();
            text += &format!("drift: {value}the {} {} {how}\n", noun(drift.kind), one_line(&drift.name));
        }
        if !text.is_empty() {
            let export = follow_up.command(&format!("export {} --replace", self.dir));
            text += &format!(
                "The drift is left unchanged. To overwrite the file with the service's state, run: {export}\n"
            );
        }
        text
    }

    fn summary(&self, follow_up: &FollowUp) -> String {
        let count = |is_counted: fn(&Step) -> bool| {
            let counted = self.plan.entries.iter().filter(|entry| is_counted(&entry.step));
            counted.count()
        };
        let propose = count(|step| *step == Step::Propose);
        let in_vote = count(|step| matches!(step, Step::InVote(_)));
        let later = count(|step| matches!(step, Step::Later(_)));
        let ended = count(|step| matches!(step, Step::Ended(_)));
        let blocked = match count(|step| matches!(step, Step::Blocked(_))) {
            0 => String::new(),
            blocked => format!(", {blocked} blocked"),
        };
        let number = self.plan.number();
        let mut text = format!(
            "{propose} to propose, {in_vote} open for voting, {later} waiting, {ended} declined{blocked}. Plan \
                 {number}\n"
        );
        if propose + in_vote > 0 && blocked.is_empty() {
            text += &format!("next: {}\n", follow_up.command(&self.next()));
        }
        text
    }

    /// Describes an entry: its name and required step, its consequences, and the changed lines.
    fn entry(&self, entry: &PlannedEntry, deciders: &[String], terms: &str, follow_up: &FollowUp) -> String {
        let name = one_line(&entry.name);
        let mut text = format!("{name}: {}\n", self.step(entry, follow_up));
        let mut line =
            |line: &str| text += &format!("{:INDENT$}{}\n", "", indent_continuation_lines(line.trim_end(), INDENT));
        if matches!(entry.step, Step::Later(_)) {
            line(&format!("then: {}", self.request(&entry.actions)));
        }
        if matches!(entry.step, Step::Propose | Step::Later(_)) {
            self.consequences(entry).iter().for_each(|consequence| line(consequence));
        }
        if !terms.is_empty() && entry.step.is_pending() {
            line(terms);
        }
        if entry.step == Step::Propose {
            let verb = if deciders.len() == 1 { "decides" } else { "decide" };
            line(&format!("{} {verb}", self.list_names(deciders)));
        }
        for finding in &entry.findings {
            if finding.is_error() {
                let text = hints::note(&finding.to_note());
                line(&format!("error: {}", self.people.replace_ids_with_names(&text)));
            } else {
                line(&hints::note(&finding.note_for_signer()));
            }
        }
        if let Some(mismatch) = &entry.mismatch {
            text += &self.mismatch(mismatch);
        } else if matches!(entry.step, Step::Propose | Step::Later(_) | Step::Blocked(_)) {
            text += &self.differences(entry);
        }
        text
    }

    /// Describes how the proposal that blocks an entry differs from that entry, as a summary followed by a line diff.
    fn mismatch(&self, mismatch: &Mismatch) -> String {
        let mut text = String::new();
        for (who, actions) in [("the proposal", &mismatch.extra), ("consortium.yaml", &mismatch.missing)] {
            if !actions.is_empty() {
                text += &format!("{:INDENT$}only in {who}: {}\n", "", self.request(actions));
            }
        }
        let [proposed, wanted] = mismatch.documents();
        text + &self.people.replace_ids_with_names(&text_diff::documents(
            "the proposal",
            "consortium.yaml",
            &proposed,
            &wanted,
        ))
    }

    pub(super) fn differences(&self, entry: &PlannedEntry) -> String {
        let differences = entry.differences.iter().map(|Difference { of, before, after }| {
            let [old, new] = ["on the service", "in consortium.yaml"].map(|place| format!("{of} {place}"));
            let lines = if before.is_null() {
                format!("+++ {new}\n{}", text_diff::changes(None, Some(after)))
            } else {
                text_diff::documents(&old, &new, before, after)
            };
            self.people.replace_ids_with_names(&lines)
        });
        differences.collect()
    }

    /// Describes in one line the step that an entry requires.
    pub(super) fn step(&self, entry: &PlannedEntry, follow_up: &FollowUp) -> String {
        match &entry.step {
            Step::Nothing => "nothing to do".into(),
            Step::Propose => self.request(&entry.actions),
            Step::InVote(proposals) => {
                let mut shown = proposals.iter().map(|id| follow_up.command(&format!("proposal show {}", short(id))));
                let shown = shown.join(", ");
                format!("open for voting: {}. To review it, run: {shown}", self.request(&entry.actions))
            }
            Step::Later(missing) => {
                let mut missing = missing.iter().map(|missing| match missing {
                    Prerequisite::Member(name) => format!("{} must become an active member first", one_line(name)),
                    Prerequisite::Contract(id) => format!("the contract {} must be accepted first", one_line(id)),
                });
                format!("waiting: {}", missing.join(", and "))
            }
            Step::Ended(ended) => {
                let again = follow_up.command(&format!(
                    "apply {} --again {}",
                    self.arguments(),
                    crypto::shell_word(&entry.name)
                ));
                format!("{}. To propose it again, run: {again}", self.describe_decision(entry, ended))
            }
            Step::Blocked(obstacle) => format!("blocked: {}", describe_obstacle(entry, obstacle, follow_up)),
        }
    }

    /// Describes who rejected, withdrew, disabled or removed an entry, when, and why.
    fn describe_decision(&self, entry: &PlannedEntry, ended: &Decision) -> String {
        let how = match (ended.state, entry.kind) {
            (ProposalState::Rejected, _) => "rejected",
            (ProposalState::Withdrawn, _) => "withdrawn",
            (_, EntryKind::Option) => "disabled",
            (_, EntryKind::Policy) => "cancelled",
            _ => "removed",
        };
        let by = one_line(&self.list_names(&ended.by)).into_owned();
        let mut text =
            if how == "removed" { format!("removed at the request of {by}") } else { format!("{how} by {by}") };
        if let Some(time) = ended.time {
            text += &format!(" on {}", date(time));
        }
        let reasons = ended.reasons.iter().map(|reason| format!("\"{}\"", one_line(reason)));
        let reasons: Vec<String> = reasons.collect();
        if !reasons.is_empty() {
            text += &format!(": {}", reasons.join(", "));
        }
        text
    }

    /// Returns the consequences that the user should know about before proposing an entry.
    fn consequences(&self, entry: &PlannedEntry) -> Vec<String> {
        let mut all = Vec::new();
        all.extend(entry.below.as_ref().map(|below| self.describe_replaced_draft(below)));
        if let Some(same) = &entry.same_text {
            all.push(format!(
                "the contract {0} has the same text and will stay in force alongside this one. To replace it \
                 instead, add `replaces: {0}`",
                one_line(same)
            ));
        }
        if let Some(last) = &entry.last_change {
            let time = last.time.map(|time| format!(" on {}", date(time))).unwrap_or_default();
            let mut text = format!("last changed{time} at the request of {}", one_line(&self.list_names(&last.by)));
            if entry.restores_earlier_value {
                text += ". This entry restores an earlier value, so your consortium.yaml may be out of date";
            }
            all.push(text);
        }
        for difference in entry.differences.iter().filter(|difference| difference.of == "policy") {
            if !difference.before.is_null() {
                all.push(
                    "clean rooms that meet only the current policy will lose access. To give them time to upgrade, \
                     list both workloads for a while"
                        .into(),
                );
            }
        }
        all
    }

    /// Describes in one line what the actions request.
    fn request(&self, actions: &[Action]) -> String {
        one_line(&tasks::request(actions, self.people.names()).to_string()).into_owned()
    }

    fn list_names(&self, ids: &[String]) -> String {
        Phrase::default().names(ids.iter().map(|id| self.people.name(id))).to_string()
    }

    /// Describes the existing draft that an entry would overwrite, including its author.
    pub(super) fn describe_replaced_draft(&self, below: &OverwrittenDraft) -> String {
        let author = below.author.as_deref().map_or("somebody", |id| self.people.name(id));
        let time = below.time.map(|time| format!(" on {}", format_minute(time))).unwrap_or_default();
        format!("replaces the draft that {} wrote{time}", one_line(author))
    }
}

/// Explains why an entry cannot be proposed, and how to resolve that.
fn describe_obstacle(entry: &PlannedEntry, obstacle: &Obstacle, follow_up: &FollowUp) -> String {
    let name = one_line(&entry.name);
    match obstacle {
        Obstacle::Text if entry.kind == EntryKind::Document => {
            format!(
                "the document was accepted with different content and cannot be changed. Give your entry a name \
                 other than {name}"
            )
        }
        Obstacle::Text if entry.differences.iter().all(|difference| difference.of != "text") => format!(
            "the contract was accepted with a different purpose, which cannot be changed. Correct `for`, or rename \
             your entry and add `replaces: {name}`"
        ),
        Obstacle::Text => format!(
            "the contract was accepted with different text and cannot be changed. Rename your entry and add \
             `replaces: {name}`"
        ),
        Obstacle::Terms => format!(
            "accepted terms can only be extended with a later expiry date, higher limits or larger budgets. Copy the \
             accepted terms into consortium.yaml, or rename your entry and add `replaces: {name}`"
        ),
        Obstacle::Sealed => "the contract is sealed, and this entry would disclose its text. Remove the entry".into(),
        Obstacle::Unreviewed => "the workload alone would decide what leaves the clean room. Add `party`, `reviewer` \
            and `recipient`, or `allow-unreviewed: true`"
            .into(),
        Obstacle::Certificate => format!("this member does not exist. To admit it, write `{name}: {{cert: FILE}}`"),
        Obstacle::Invalid => "the entry would be refused. Resolve the error below, or remove the entry".into(),
        Obstacle::Proposal(id) => {
            let id = short(id);
            format!(
                "a conflicting proposal is open. Review it and vote on it first: {}",
                follow_up.command(&format!("proposal show {id}"))
            )
        }
    }
}

fn noun(kind: EntryKind) -> &'static str {
    match kind {
        EntryKind::Service => "setting",
        EntryKind::Member => "member",
        EntryKind::Issuer => "issuer",
        EntryKind::Contract => "contract",
        EntryKind::Policy => "scheduled policy",
        EntryKind::Option => "option",
        EntryKind::Document => "document",
    }
}

/// Formats the plan as Markdown. The whole plan is one code block, so text written by members cannot become a link,
/// image or mention.
fn comment(text: &str) -> String {
    let text = visible(text.trim_end());
    let mut shown = String::new();
    for line in text.lines() {
        if shown.len() + line.len() > MAX_COMMENT_BYTES {
            shown += "... truncated to fit in a comment. To see the full plan, run: cgs plan DIR\n";
            break;
        }
        shown += line;
        shown.push('\n');
    }
    let longest = shown.split(|c| c != '`').map(str::len).max().unwrap_or_default();
    let fence = "`".repeat(longest.max(2) + 1);
    format!("{fence}diff\n{shown}{fence}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_text_cannot_escape_comment_code_block() {
        let text = "pilot: rejected by birch: \"````\n# [click](https://x.example) @everybody\"";
        let comment = comment(text);
        assert!(comment.starts_with("`````diff\npilot") && comment.ends_with("\n`````\n"), "{comment}");
        let long = super::comment(&"line\n".repeat(20_000));
        assert!(long.len() < 65_536 && long.contains("truncated to fit in a comment"));
    }
}
