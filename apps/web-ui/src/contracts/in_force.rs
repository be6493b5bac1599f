//! What holds under an accepted contract, with marks where it has changed since its reader has looked at it last. Operators can be
//! allowed to change some of it without the reader's vote.

use client::{ContractState, Service, Switch, TermsStatus};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use workflows::CurrentText;

use crate::{
    context::PageContext,
    document_view,
    error_page::Result,
    proposals::change::{self, Part},
    read_marks::shown,
};

/// What holds under a contract.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct InForce {
    terms: Value,
    policy: Map<String, Value>,
    /// Container images of the deployment.
    images: Vec<String>,
    /// What leaves clean rooms besides their results.
    outputs: Vec<String>,
}

/// Options of a contract that let something out of its clean rooms, with their words.
const OUTPUTS: [(&str, &str); 2] = [("logging", "logs"), ("telemetry", "telemetry")];

/// Returns what may leave the clean rooms of an accepted contract besides their results, such as `logs`.
///
/// # Errors
/// Those of the service.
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

impl InForce {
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

    /// Returns the parts about what has changed, and notes that the present state is shown.
    pub(super) fn changes(&self, contract: &str, visit: &PageContext) -> Result<Vec<Part>> {
        let thing = format!("in-force/{contract}");
        match shown::lately(visit.site.agent(), visit.service(), &thing, self) {
            Some(before) => self.since(before, contract, visit),
            None => Ok(Vec::new()),
        }
    }

    fn since(&self, before: Self, contract: &str, visit: &PageContext) -> Result<Vec<Part>> {
        let mut parts = Vec::new();
        if before.terms != self.terms {
            let terms = change::part("Terms", Some(&before.terms), Some(&self.terms), &visit.names)?;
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
                parts.push(Part::new(title, "", document_view::changed_list(before, now)));
            }
        }
        Ok(parts)
    }
}
