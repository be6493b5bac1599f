//! The rules in force under an accepted contract, highlighting changes since the viewer last looked. Operators may be
//! allowed to change some of them without the viewer's vote.

use askama::filters::Safe;
use client::{ContractState, PolicyStatus, Service, Switch, TermsStatus};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tasks::CurrentText;

use super::deployment::AgreedImages;
use crate::{
    context::PageContext,
    document_view,
    error_page::Result,
    proposals::change::{self, ChangeSection, StatedTerms},
    read_marks::shown,
    terms,
    text::{escape, list},
};

/// The terms, attestation policy, images and outputs currently in force under a contract.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct RulesInForce {
    terms: Value,
    policy: Map<String, Value>,
    /// The deployment's container images.
    images: Vec<String>,
    /// Outputs that may leave the clean rooms in addition to results.
    pub(super) outputs: Vec<String>,
}

/// Contract options that let data out of the clean rooms, as `(option, label)`.
const OUTPUTS: [(&str, &str); 2] = [("logging", "logs"), ("telemetry", "telemetry")];

/// Returns the outputs other than results, such as `logs`, that may leave an accepted contract's clean rooms.
pub(super) async fn outputs(service: &Service, now: &CurrentText) -> client::Result<Vec<String>> {
    let [logging, telemetry] = OUTPUTS;
    let (logs, numbers) =
        tokio::join!(service.contract_option(&now.id, logging.0), service.contract_option(&now.id, telemetry.0));
    let options = [(logs?, logging.1), (numbers?, telemetry.1)];
    let enabled = options.into_iter().filter(|(status, _)| status.status == Switch::Enabled);
    Ok(enabled.map(|(_, words)| words.to_owned()).collect())
}

/// Says why an accepted contract's clean rooms receive nothing. `withdrawn` are the names, as HTML, of the parties that
/// have withdrawn consent.
pub(super) fn obstacle(status: Option<&TermsStatus>, withdrawn: &[String]) -> Option<Safe<String>> {
    let Some((status, reason)) = status.and_then(|status| Some((status, status.reason.as_ref()?))) else {
        return (!withdrawn.is_empty()).then(|| Safe(format!("Suspended by {}.", list(withdrawn))));
    };
    Some(Safe(match &status.replaced_by {
        Some(later) => format!(
            "{} has replaced this contract, so clean rooms no longer receive anything under it.",
            terms::link_to(later)
        ),
        None if reason.code == "ContractEnded" => {
            "This contract has expired, so its clean rooms no longer receive keys.".to_owned()
        }
        None => format!("Clean rooms are currently blocked: {}", escape(&reason.message)),
    }))
}

fn note_subject(contract: &str) -> String {
    format!("in-force/{contract}")
}

impl RulesInForce {
    /// Returns the rules with the deployment, or `None` if the contract is not accepted.
    pub(super) async fn read(
        service: &Service,
        now: &CurrentText,
        status: Option<&TermsStatus>,
        policy: &PolicyStatus,
    ) -> client::Result<Option<(Self, AgreedImages)>> {
        if now.state != ContractState::Accepted {
            return Ok(None);
        }
        let (deployment, outputs) = tokio::try_join!(service.deployment_spec(&now.id), outputs(service, now))?;
        let deployment = AgreedImages::from_deployment(deployment);
        let terms = status.and_then(|status| serde_json::to_value(status.terms.as_ref()?).ok());
        let rules = Self {
            terms: terms.unwrap_or_else(|| Map::new().into()),
            policy: policy.present.claims.clone(),
            images: deployment.images.clone(),
            outputs,
        };
        Ok(Some((rules, deployment)))
    }

    /// Returns page sections that describe what changed since the viewer last looked, and records the current state as
    /// seen.
    pub(super) fn changes(&self, contract: &str, visit: &PageContext) -> Result<Vec<ChangeSection>> {
        match shown::track_recent_change(visit, &note_subject(contract), self) {
            Some(before) => self.changes_since(before, contract, visit),
            None => Ok(Vec::new()),
        }
    }

    /// Returns whether [`Self::changes`] would show anything. No change counts as seen afterwards.
    pub(super) fn have_changed(&self, contract: &str, visit: &PageContext) -> bool {
        shown::has_recent_change(visit, &note_subject(contract), self)
    }

    fn changes_since(&self, before: Self, contract: &str, visit: &PageContext) -> Result<Vec<ChangeSection>> {
        let mut parts = Vec::new();
        if before.terms != self.terms {
            let [before, after] = [&before.terms, &self.terms].map(|terms| StatedTerms::new(None, Some(terms)));
            parts.push(change::terms_section(Some(&before), &after, &visit.names)?);
        }
        let policy = change::policy_part(contract, before.policy, self.policy.clone());
        parts.extend(policy);
        let lists = [
            ("Deployment", &before.images, &self.images),
            ("Output allowed to leave clean rooms", &before.outputs, &self.outputs),
        ];
        for (title, before, now) in lists {
            if before != now {
                parts.push(ChangeSection::new(title, "", document_view::changed_list(before, now)));
            }
        }
        Ok(parts)
    }
}
