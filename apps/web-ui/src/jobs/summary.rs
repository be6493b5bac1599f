//! Describes a job for its headline, for a list row and in full.

use askama::{Template, filters::Safe};
use itertools::Itertools;
use tasks::jobs::{
    ApprovalFacts, Fact, FactKind, JobDefinition, JobVersion, RunConditions, RunObstacle, VersionState, Warning,
};

use super::{listing, urls};
use crate::{
    context::PartContext,
    rich_text::RichText,
    text::{count, name},
};

/// The steps from a script to a reviewed output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JobStep {
    Propose,
    Approve,
    Run,
    Review,
}

impl JobStep {
    /// Renders all steps as a list in which this step is marked.
    pub(crate) fn html(self) -> Safe<String> {
        let steps =
            [(Self::Propose, "Propose"), (Self::Approve, "Approve"), (Self::Run, "Run"), (Self::Review, "Review")];
        crate::text::steps(&steps.map(|(step, name)| (name, step == self)))
    }
}

/// Returns a job's name and version, such as `train, version 2`.
pub(crate) fn label(name: &str, number: u32) -> RichText {
    RichText::from_name(name).add_text(&format!(", version {number}"))
}

/// Formats a number of runs, such as `1 run`.
pub(super) fn runs(number: u64) -> String {
    match number {
        1 => "1 run".into(),
        _ => format!("{} runs", count(number)),
    }
}

/// A version of a job as shown in a list.
pub(crate) struct VersionRow {
    pub(crate) address: String,
    pub(crate) label: RichText,
    pub(crate) title: Option<String>,
    pub(crate) state: Safe<String>,
    /// Why the approved runs cannot be used.
    pub(crate) obstacle: Option<String>,
}

impl VersionRow {
    pub(crate) fn new(context: &PartContext, version: &JobVersion, conditions: &RunConditions) -> Self {
        let obstacle = conditions.obstacle(version, &context.names);
        let obstacle = obstacle.filter(|why| version.state == VersionState::Approved && why.blocks_approved_runs());
        let awaits_me = context.session.member_id().is_some_and(|me| version.awaits(me));
        let state = match version.state {
            VersionState::Draft => match &version.rejection {
                Some(rejection) => {
                    format!(r#"<b class="no">Rejected</b> by {}"#, name(context.names.of(&rejection.by)))
                }
                None => "Not open for approval".into(),
            },
            VersionState::Proposed if awaits_me => "<b>Awaiting your approval</b>".into(),
            VersionState::Proposed => format!("Awaiting approval by {}", context.list_members(&version.awaited).0),
            VersionState::Approved if !version.paused_by.is_empty() => {
                format!("<b>Paused</b> by {}", context.list_members(&version.paused_by).0)
            }
            VersionState::Approved if version.has_ended => "<b>Ended</b> by the removal of an input".into(),
            VersionState::Approved if obstacle.is_some() => "<b>Cannot run</b>".into(),
            VersionState::Approved => format!("Approved, {} left", runs(version.runs_left())),
        };
        Self {
            address: match version.state {
                VersionState::Approved => urls::start(&version.contract, &version.document.id),
                _ => urls::approval(&version.document.id),
            },
            label: label(&version.name, version.number),
            title: version.definition.title.clone(),
            state: Safe(state),
            obstacle: obstacle
                .filter(|why| !matches!(why, RunObstacle::Paused(_)))
                .map(|why| why.describe(&context.names)),
        }
    }
}

/// Everything that a signature on a job covers, with the warnings. The proposer and the owners see the same sections.
#[derive(Template)]
#[template(path = "jobs/details.html")]
pub(super) struct JobDetails<'a> {
    pub(super) definition: &'a JobDefinition,
    pub(super) facts: &'a ApprovalFacts,
    /// The section that compares the job with an approved version.
    pub(super) changes: Option<Safe<String>>,
}

impl JobDetails<'_> {
    fn warnings(&self, is_general: bool) -> Vec<&Warning> {
        let all = self.facts.warnings.iter();
        all.filter(|warning| warning.kind.is_general() == is_general && !warning.is_implied)
            .sorted_by_key(|warning| !warning.kind.is_prominent())
            .collect()
    }

    /// The placement is listed separately, because a signature on the job does not cover it.
    fn facts(&self, is_placement: bool) -> Vec<&Fact> {
        let all = self.facts.facts.iter();
        all.filter(|fact| (fact.kind == FactKind::Placement) == is_placement).collect()
    }

    /// Describes the script's language and length.
    fn script_summary(&self) -> String {
        let language = self.definition.job.kind.title();
        format!("{language}, {}", line_count(&self.definition.script))
    }
}

fn line_count(text: &str) -> String {
    match text.lines().count() {
        1 => "1 line".into(),
        lines => format!("{} lines", count(lines)),
    }
}
