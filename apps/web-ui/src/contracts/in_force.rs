//! The rules in force under an accepted contract, highlighting changes since the viewer last looked. Operators may be
//! allowed to change some of them without the viewer's vote.

use client::{ContractState, Service, Switch, TermsStatus};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use workflows::CurrentText;

use crate::{
    context::PageContext,
    document_view,
    error_page::Result,
    proposals::change::{self, ChangeSection},
    read_marks::shown,
};

/// The terms, attestation policy, images and outputs currently in force under a contract.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct RulesInForce {
    terms: Value,
    policy: Map<String, Value>,
    /// The deployment's container images.
    images: Vec<String>,
    /// Outputs that may leave the clean rooms in addition to results.
    outputs: Vec<String>,
}

/// Contract options that let data out of the clean rooms, as `(option, label)`.
const OUTPUTS: [(&str, &str); 2] = [("logging", "logs"), ("telemetry", "telemetry")];

/// Returns the outputs other than results, such as `logs`, that may leave an accepted contract's clean rooms.
///
/// # Errors
/// Fails if a request to the service fails.
pub(super) async fn outputs(service: &Service, now: &CurrentText) -> client::Result<Vec<String>> {
    if now.state != ContractState::Accepted {
        return Ok(Vec::new());
    }
    let [logging, telemetry] = OUTPUTS;
    let (logs, numbers) = tokio::join!(
        service.contract_option(&now.id, logging.0),
        service.contract_option(&now.id, telemetry.0)
    );
    let options = [(logs?, logging.1), (numbers?, telemetry.1)];
    let enabled = options
        .into_iter()
        .filter(|(status, _)| status.status == Switch::Enabled);
    Ok(enabled.map(|(_, words)| words.to_owned()).collect())
}

impl RulesInForce {
    pub(super) fn new(
        status: Option<&TermsStatus>,
        policy: &Map<String, Value>,
        images: &[String],
        outputs: &[String],
    ) -> Self {
        let terms = status.and_then(|status| serde_json::to_value(status.terms.as_ref()?).ok());
        Self {
            terms: terms.unwrap_or_else(|| Map::new().into()),
            policy: policy.clone(),
            images: images.to_vec(),
            outputs: outputs.to_vec(),
        }
    }

    /// Returns page sections that describe what changed since the viewer last looked, and records the current state as
    /// seen.
    pub(super) fn changes(&self, contract: &str, visit: &PageContext) -> Result<Vec<ChangeSection>> {
        let thing = format!("in-force/{contract}");
        match shown::track_recent_change(visit.site.agent(), visit.service(), &thing, self) {
            Some(before) => self.changes_since(before, contract, visit),
            None => Ok(Vec::new()),
        }
    }

    fn changes_since(&self, before: Self, contract: &str, visit: &PageContext) -> Result<Vec<ChangeSection>> {
        let mut parts = Vec::new();
        if before.terms != self.terms {
            let terms = change::terms_section("Terms", Some(&before.terms), Some(&self.terms), &visit.names)?;
            parts.push(terms);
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
