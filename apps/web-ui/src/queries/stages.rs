//! Shows where an analysis is on the way from a template to an answer.

use askama::filters::Safe;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    Template,
    Definition,
    Approval,
    Question,
    Answer,
}

const STAGES: [(Stage, &str); 5] = [
    (Stage::Template, "Template"),
    (Stage::Definition, "Define"),
    (Stage::Approval, "Approve"),
    (Stage::Question, "Ask"),
    (Stage::Answer, "Answer"),
];

impl Stage {
    /// Renders all stages as a list in which this stage is marked.
    pub(super) fn html(self) -> Safe<String> {
        crate::text::steps(&STAGES.map(|(stage, name)| (name, stage == self)))
    }
}
