//! The risks of a vote that could let others decrypt the voter's deposits without it.

use askama::filters::Safe;
use client::{
    Action, Service,
    custody::{Acceptance, RiskFinding},
};

use super::{acceptance_of, finding_list};
use crate::form::seen;

/// What approving a proposal would expose.
#[derive(Debug, Default)]
pub(crate) struct VoteRisks {
    findings: Vec<RiskFinding>,
}

impl VoteRisks {
    /// Determines the risks of approving `actions`.
    pub(crate) async fn read(service: &Service, actions: &[Action]) -> client::Result<Self> {
        Ok(Self { findings: Box::pin(service.ballot_risks(actions)).await? })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.findings.is_empty()
    }

    /// Renders the findings. They belong outside the form, so that a second approver sees them too.
    pub(crate) fn html(&self) -> askama::Result<Safe<String>> {
        if self.is_empty() {
            return Ok(Safe(String::new()));
        }
        finding_list(&self.findings)
    }

    /// Renders the checkbox that accepts the findings, if the vote needs it. Its value is their digest.
    pub(crate) fn checkbox(&self) -> Safe<String> {
        if self.is_empty() {
            return Safe(String::new());
        }
        Safe(format!(
            "<p><label><input type=\"checkbox\" name=\"accept\" value=\"{}\"> We accept that others could then \
             decrypt our keys without us.</label></p>",
            seen(&self.findings)
        ))
    }

    /// Returns the acceptance that the submitted value of the checkbox expresses.
    ///
    /// # Errors
    /// Returns an explanation if the vote needs an acceptance, and the form accepted nothing or other findings.
    pub(crate) fn acceptance(&self, submitted: &str) -> Result<Acceptance, String> {
        if submitted == seen(&self.findings) {
            return Ok(acceptance_of(&self.findings));
        }
        if self.is_empty() {
            return Ok(Acceptance::default());
        }
        Err("This change could let others decrypt your keys without you. To approve it anyway, select the \
             checkbox that accepts this risk."
            .into())
    }
}
