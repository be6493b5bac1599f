//! Formats jobs and runs for the terminal.
//!
//! Other parties write the scripts, and the scripts write the logs and files. Every line of such a text gets a margin,
//! so that it cannot imitate this program's output, and every hidden character is escaped.

use client::ResultState;
use crypto::shell_word;
use itertools::Itertools;
use tasks::{
    error::TaskError,
    jobs::{
        ApprovalFacts, Fact, JobDefinition, JobRefusal, JobRemedy, JobVersion, Run, SourceFile, VersionState,
        WarningKind, list_members, visible_script,
    },
    members::directory::MemberDirectory,
    voting::decisions::Subject,
};

use crate::{
    context::Context,
    hints,
    output::{Table, one_line},
    support::next_steps::review_command,
};

/// Returns a version's name in a sentence, such as `version 2 of the job train`.
pub(crate) fn label(version: &JobVersion) -> String {
    format!("version {} of the job {}", version.number, version.name)
}

/// Returns the arguments that apply a `cgs job` command to exactly this version.
pub(crate) fn command(verb: &str, version: &JobVersion) -> String {
    let JobVersion { name, number, .. } = version;
    format!("job {verb} {} {name} --version {number}", shell_word(&version.contract))
}

/// Converts the refusal of a new job to an error that names the options for its remedy.
pub(super) fn refusal(why: JobRefusal, contract: &str) -> TaskError {
    let error = TaskError::from(why.cause);
    let hint = match why.remedy {
        None => return error,
        Some(JobRemedy::ChooseInputs) => "Choose each input with --input.",
        Some(JobRemedy::ImportTable) => "Its owner uses `cgs data provide --table`. Choose an input with --input.",
        Some(JobRemedy::AskForKey) => &format!("To get the key, they should run: cgs job key {}", shell_word(contract)),
        Some(JobRemedy::ChooseStore) => "Pass --store host or --store OWNER/NAME.",
    };
    TaskError::Named { text: format!("{} {hint}", hints::message(&error)), source: Box::new(error) }
}

/// Formats a script with line numbers.
pub(super) fn numbered(script: &str) -> String {
    let width = script.lines().count().to_string().len();
    let lines = script.lines().zip(1..);
    lines.map(|(line, number)| format!("  {number:>width$} | {}\n", visible_script(line))).collect()
}

/// Formats all source files of a job, each under a heading. `label` is the job's name in a sentence.
pub(super) fn code(label: &str, definition: &JobDefinition) -> String {
    let format = |file: SourceFile| {
        let heading = match (file.is_main, &definition.job.main) {
            (true, None) => format!("Script of {label}"),
            (true, Some(main)) => format!("Script {main} of {label}"),
            (false, _) => format!("File {}", file.path),
        };
        format!("{heading}:\n{}", numbered(&file.text))
    };
    definition.source_files().into_iter().map(format).join("\n")
}

/// Returns a table that identifies a version and gives its state.
pub(super) fn summary(version: &JobVersion, people: &MemberDirectory) -> Table {
    let mut table = Table::pairs();
    table.pair("job", format!("{}, version {}", version.name, version.number));
    if let Some(title) = &version.definition.title {
        table.pair("title", one_line(title));
    }
    table.pair("contract", &version.contract);
    table.pair("digest", &version.digest);
    table.pair("state", state(version, people));
    if let Some(reason) = version.rejection.as_ref().and_then(|rejection| rejection.reason.as_ref()) {
        table.pair("reason", one_line(reason));
    }
    if !version.document.proposer_id.is_empty() {
        table.pair("proposed by", one_line(people.name(&version.document.proposer_id)));
    }
    if !version.signed_by.is_empty() {
        table.pair("approved by", names(&version.signed_by, people));
    }
    if version.state == VersionState::Approved {
        table.pair("runs left", version.runs_left());
    }
    table
}

pub(super) fn state(version: &JobVersion, people: &MemberDirectory) -> String {
    match version.state {
        VersionState::Proposed => format!("awaiting approval by {}", names(&version.awaited, people)),
        _ if !version.paused_by.is_empty() => format!("paused by {}", names(&version.paused_by, people)),
        _ => one_line(&version.state_label(people.names())).into_owned(),
    }
}

pub(super) fn facts(facts: &[Fact]) -> Table {
    let mut table = Table::pairs();
    for fact in facts {
        table.pair(&fact.label.to_lowercase(), one_line(&fact.text));
    }
    table
}

/// Formats what an approval covers besides the code, followed by the warnings. Defaults need `--verbose`.
pub(crate) fn decision_facts(approval: &ApprovalFacts, definition: &JobDefinition, context: &Context) -> String {
    if context.verbose {
        return format!("{}{}", facts(&approval.facts), warnings(approval));
    }
    let mut specific = approval.clone();
    specific.warnings.retain(|warning| !warning.kind.is_general() && !warning.is_implied);
    format!(
        "{}note: {} See --verbose.\n{}",
        facts(&approval.essentials(definition)),
        ApprovalFacts::GENERAL_RISK,
        warnings(&specific)
    )
}

/// Like [`code`], but a single script needs no heading.
pub(crate) fn brief_code(label: &str, definition: &JobDefinition) -> String {
    match (definition.source_files().as_slice(), &definition.job.main) {
        ([script], None) => numbered(&script.text),
        _ => code(label, definition),
    }
}

/// Formats the notes that apply to every job, followed by the warnings about this job, the gravest last.
pub(super) fn warnings(facts: &ApprovalFacts) -> String {
    let format = |is_selected: fn(WarningKind) -> bool, prefix: &str| -> String {
        let warnings = facts.warnings.iter();
        warnings
            .filter(|warning| is_selected(warning.kind))
            .map(|warning| format!("{prefix}: {}\n", one_line(&warning.text)))
            .collect()
    };
    format(WarningKind::is_general, "note")
        + &format(|kind| !kind.is_general() && !kind.is_prominent(), "warning")
        + &format(WarningKind::is_prominent, "WARNING")
}

/// Says what must happen to a version next, and who must do it.
pub(super) fn next_step(version: &JobVersion, me: Option<&str>, people: &MemberDirectory, context: &Context) -> String {
    format!("next: {}", what_follows(version, me, people, context))
}

pub(super) fn what_follows(
    version: &JobVersion,
    me: Option<&str>,
    people: &MemberDirectory,
    context: &Context,
) -> String {
    let contract = shell_word(&version.contract);
    let propose = || context.command(&format!("job propose {contract} SCRIPT --name {} …", version.name));
    match version.state {
        VersionState::Proposed => {
            let approve = review_command(Some(&version.contract), &Subject::Document(version.document.id.clone()));
            let approve = context.own_or_other_command(&approve, me.is_some_and(|me| version.awaits(me)));
            let owners = names(&version.awaited, people);
            format!("{owners} must read and approve the job: {approve}")
        }
        VersionState::Approved if !version.paused_by.is_empty() => format!(
            "{} must give consent again: cgs consent give {contract} --document {}",
            names(&version.paused_by, people),
            shell_word(&version.document.id)
        ),
        VersionState::Approved if version.has_ended => {
            format!("once the input is provided again, propose the job again: {}", propose())
        }
        VersionState::Approved if version.runs_left() == 0 => {
            format!("no runs are left. To request more, propose the job again: {}", propose())
        }
        VersionState::Approved => {
            let values = crate::support::next_steps::placeholders("--set ", version.definition.parameters.keys());
            let words = format!("{}{values} --review", command("run", version));
            match version.definition.askers.as_ref().filter(|ids| ids.iter().all(|id| Some(id.as_str()) != me)) {
                Some(askers) => format!("{} can run it: cgs {words}", names(askers, people)),
                None => format!("run it: {}", context.command(&words)),
            }
        }
        VersionState::Draft => format!("this version cannot run. To propose another: {}", propose()),
    }
}

/// Says who must review or can open a run's output. Returns `None` if the run has no output that anyone can read.
pub(crate) fn next_step_of_run(
    run: &Run,
    me: Option<&str>,
    people: &MemberDirectory,
    context: &Context,
) -> Option<String> {
    let arguments = format!("{} {}", shell_word(&run.contract), shell_word(&run.question.id));
    match run.result.as_ref().filter(|_| run.closed().is_none())?.state {
        ResultState::Pending => {
            let is_mine = run.next_reviewers.iter().any(|reviewer| Some(reviewer.as_str()) == me);
            let review = review_command(Some(&run.contract), &Subject::Result(run.question.id.clone()));
            let review = context.own_or_other_command(&review, is_mine);
            let reviewers = names(&run.next_reviewers, people);
            let mut later = run.awaited.clone();
            later.retain(|reviewer| !run.next_reviewers.contains(reviewer));
            let order = match later.as_slice() {
                [] => String::new(),
                later => format!(" before {} can read it", names(later, people)),
            };
            Some(format!("next: {reviewers} must review the output{order}: {review}"))
        }
        ResultState::Approved => {
            let open = context.command(&format!("result open {arguments} --to DIR"));
            Some(format!("next: the recipients can open the output: {open}"))
        }
        _ => None,
    }
}

fn names(ids: &[String], people: &MemberDirectory) -> String {
    one_line(&list_members(ids, people.names())).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_line_has_a_margin_and_no_hidden_character() {
        let hostile = "a\u{1b}[2J\r\nnext: cgs \u{202e}b\rc\u{2028}\u{9b}\n";
        assert_eq!(
            crate::output::quoted(hostile),
            "  | a\\u{1b}[2J\n  | next: cgs \\u{202e}b\\u{d}c\\u{2028}\\u{9b}\n"
        );
        let script = numbered(&"x\u{200b}\n".repeat(10));
        assert!(script.starts_with("   1 | x\\u{200b}\n") && script.ends_with("\n  10 | x\\u{200b}\n"));
    }
}
