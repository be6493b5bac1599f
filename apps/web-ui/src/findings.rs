//! Renders the findings from checking a proposal, or a deployment against its contract.

use askama::{Template, filters::Safe};
use deployment::{DeploymentFinding, Level};
use tasks::voting::check::{ProposalFinding, Severity};

#[derive(Template)]
#[template(path = "findings.html")]
struct FindingsView<'a> {
    /// Checks that failed or could not be verified.
    urgent: Vec<&'a DeploymentFinding>,
    rest: Vec<&'a DeploymentFinding>,
}

/// Renders findings, with failed and unverified checks first and the rest collapsed.
pub(crate) fn html(findings: &[DeploymentFinding]) -> askama::Result<Safe<String>> {
    let (urgent, rest) = findings.iter().partition(|finding| is_urgent(finding));
    FindingsView { urgent, rest }.render().map(Safe)
}

/// Summarises in one sentence how well a deployment matches its contract.
pub(crate) fn verdict(findings: &[DeploymentFinding]) -> String {
    let count = |level: Level| findings.iter().filter(|finding| finding.level == level).count();
    match (count(Level::Wrong), count(Level::Unknown)) {
        (0, 0) => "The deployment matches the contract.".into(),
        (0, 1) => "One part of the deployment could not be verified.".into(),
        (0, unknown) => format!("{unknown} parts of the deployment could not be verified."),
        (1, _) => "One deployment check failed.".into(),
        (wrong, _) => format!("{wrong} deployment checks failed."),
    }
}

/// Formats a finding as a sentence. A leading field path, such as `network.dns`, is not capitalised.
fn sentence(text: &str) -> String {
    let first = text.split(' ').next().unwrap_or_default();
    if first.contains('.') { format!("{}.", text.trim_end_matches('.')) } else { text_diff::sentence(text) }
}

fn is_urgent(finding: &DeploymentFinding) -> bool {
    matches!(finding.level, Level::Wrong | Level::Unknown)
}

fn class(level: &Level) -> &'static str {
    match level {
        Level::Wrong => "no",
        Level::Unknown | Level::Open => "unsure",
        Level::Fits => "good",
    }
}

/// Returns the user-facing label for a finding's level.
fn label(level: &Level) -> &'static str {
    match level {
        Level::Wrong => "Failed",
        Level::Unknown => "Not verified",
        Level::Open => "Left to the operator",
        Level::Fits => "Passed",
    }
}

/// Formats a finding as a sentence. Its text is not capitalised, because it can begin with the name of a member,
/// contract or claim.
pub(crate) fn finding_sentence(finding: &ProposalFinding) -> String {
    let label = if finding.severity == Severity::Note { "Note" } else { "Warning" };
    format!("{label}: {}.", finding.text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leading_field_path_is_not_capitalised() {
        assert_eq!(sentence("network.dns has no rules"), "network.dns has no rules.");
        assert_eq!(sentence("the policy is open"), "The policy is open.");
    }
}
