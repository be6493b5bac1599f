//! Checks the deployment that a contract or proposal describes, and formats the findings.

use deployment::{DeploymentFinding, Level, Plan};
use itertools::Itertools;
use serde_json::{Value, json};

use crate::{
    context::Context,
    output::{indent_continuation_lines, short},
};

const MAX_LISTED_PROPOSALS: usize = 5;

pub(crate) struct CheckedDeployment {
    pub(crate) plan: Plan,
    pub(crate) findings: Vec<DeploymentFinding>,
}

impl CheckedDeployment {
    pub(crate) fn new(plan: Plan, release: Option<&deployment::Release>) -> Self {
        let findings = plan.check(release);
        Self { plan, findings }
    }

    /// Adds findings, keeping the list sorted with the most severe first.
    pub(crate) fn add(&mut self, findings: Vec<DeploymentFinding>) {
        self.findings.extend(findings);
        self.findings.sort_by_key(|finding| finding.level);
    }

    pub(crate) fn has(&self, level: Level) -> bool {
        self.findings.iter().any(|finding| finding.level == level)
    }

    pub(crate) fn value(&self) -> Value {
        let finding = |finding: &DeploymentFinding| json!({ "level": finding.level.name(), "place": finding.place, "text": finding.text });
        let findings: Vec<Value> = self.findings.iter().map(finding).collect();
        json!({ "contractId": self.plan.contract, "proposalIds": self.plan.proposals, "findings": findings })
    }

    /// Formats all findings, one per line, with the most severe first.
    pub(crate) fn text(&self) -> String {
        self.missing_template().unwrap_or_else(|| self.format_findings(|_| true))
    }

    /// Returns a note if the only finding is that the contract has no template.
    fn missing_template(&self) -> Option<String> {
        let template = &self.plan.template;
        let is_missing = template.is_null() || template.as_object().is_some_and(serde_json::Map::is_empty);
        let is_only_finding = matches!(self.findings.as_slice(), [finding] if finding.place == "template");
        (is_missing && is_only_finding).then(|| {
            format!(
                "note: {} has no deployment template, so cgs cannot check which workload will run\n",
                self.plan.contract
            )
        })
    }

    pub(crate) fn format_findings(&self, is_shown: impl Fn(Level) -> bool) -> String {
        let mut text = self.heading();
        let mut last = None;
        for finding in self.findings.iter().filter(|finding| is_shown(finding.level)) {
            if last.replace(finding.level) != Some(finding.level) {
                text += &format!("{}:\n", finding.level.name());
            }
            text += &format!("  - {}\n", indent_continuation_lines(&format!("{}: {}", finding.place, finding.text), 4));
        }
        text
    }

    fn heading(&self) -> String {
        let contract = &self.plan.contract;
        match self.plan.proposals.as_slice() {
            [] => format!("Deployment of {contract}, as accepted\n"),
            [_] if self.plan.is_scheduled => {
                format!("Deployment of {contract}, once its scheduled policy takes effect\n")
            }
            [one] => format!("Deployment of {contract}, if proposal {} is accepted\n", short(one)),
            several => {
                let more = several.len().saturating_sub(MAX_LISTED_PROPOSALS);
                let ids = several.iter().take(MAX_LISTED_PROPOSALS).map(|id| short(id).to_owned());
                let ids = ids.chain((more > 0).then(|| format!("{more} more"))).join(" and ");
                format!("Deployment of {contract}, if proposals {ids} are accepted\n")
            }
        }
    }
}

/// Warns if a contract describes a clean room that cannot be deployed, because the contract's text cannot change once
/// it is accepted.
pub(crate) fn warn_if_undeployable(id: &str, data: &Value, context: &Context) {
    context.note_each(tasks::voting::check::check_deployable(id, data));
}
