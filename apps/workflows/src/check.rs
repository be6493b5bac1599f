//! The check of a proposal's actions before a member proposes them or votes for them.
//!
//! Commands, `cgs plan`, `cgs apply`, the web UI and the desk all use this check. It looks only at the actions and at the state
//! of the service, so the result does not depend on how the actions were produced.

mod issuers;
mod members;
mod policies;

use std::{collections::BTreeMap, fmt};

use client::{Action, ClientError, Member, NextPolicy, Service, TokenIssuers};
use protocol::JsonFields as _;
use serde::Serialize;
use serde_json::{Map, Value};
use text_diff::one_line;

use crate::policy_lint;
pub(crate) use members::proposed_threshold;

/// Something that a member should know before signing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// How serious it is.
    pub severity: Severity,
    /// One line without a final full stop. It can contain text written by members.
    pub text: String,
}

/// How serious a [`Finding`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Severity {
    /// Clients refuse to compose such a proposal. Other tools can still make it, and members can then vote on it.
    Error,
    /// Probably a mistake, or a risk that the signer must accept knowingly.
    Warning,
    /// A consequence that the actions do not show.
    Note,
}

/// The parts of a service's state that the check compares actions with.
#[derive(Debug, Clone, Default)]
pub(crate) struct ServiceState {
    pub(crate) members: Vec<Member>,
    /// Zero if it is unknown.
    pub(crate) recovery_threshold: u64,
    pub(crate) issuers: Option<TokenIssuers>,
    /// Accepted audiences, by issuer.
    pub(crate) audiences: BTreeMap<String, Vec<String>>,
    /// Policies in force, by contract.
    pub(crate) policies: BTreeMap<String, Map<String, Value>>,
    /// Scheduled policy replacements, by contract.
    pub(crate) next_policies: BTreeMap<String, NextPolicy>,
}

/// Returns the errors, warnings and notes for the actions of one proposal.
///
/// # Errors
/// The service is unreachable, or its response is invalid.
pub async fn check_actions(actions: &[Action], service: &Service) -> client::Result<Vec<Finding>> {
    Ok(ServiceState::read(actions, service).await?.check(actions))
}

impl Finding {
    /// Returns whether clients refuse to compose the proposal.
    #[must_use]
    pub fn is_error(&self) -> bool {
        self.severity == Severity::Error
    }

    fn new(severity: Severity, text: impl AsRef<str>) -> Self {
        Self {
            severity,
            text: one_line(text.as_ref()).into_owned(),
        }
    }

    fn warning(text: impl AsRef<str>) -> Self {
        Self::new(Severity::Warning, text)
    }
}

impl fmt::Display for Finding {
    /// Formats the finding for a signer who can continue, so an error is labelled as a warning.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = if self.severity == Severity::Note {
            "note"
        } else {
            "warning"
        };
        write!(f, "{label}: {}", self.text)
    }
}

impl ServiceState {
    /// Reads only what the actions are about, so most proposals need no request.
    async fn read(actions: &[Action], service: &Service) -> client::Result<Self> {
        let has = |names: &[&str]| actions.iter().any(|action| names.contains(&action.name.as_str()));
        let mut state = Self::default();
        if has(&["set_member"]) {
            state.members = unless_refused(service.members().await)?.unwrap_or_default();
        }
        if has(&members::SET_THRESHOLD) {
            let info = unless_refused(service.service_info().await)?;
            state.recovery_threshold = info.map_or(0, |info| info.configuration.recovery_threshold);
        }
        if has(&["set_jwt_issuer", "remove_ca_cert_bundle"]) {
            state.issuers = unless_refused(service.token_issuers().await)?;
            state.audiences = unless_refused(service.token_audiences().await)?.unwrap_or_default();
        }
        for contract in arguments_of(actions, policies::ACTION).filter_map(|args| args.text("contractId")) {
            if !state.policies.contains_key(contract)
                && let Some(status) = unless_refused(service.policy_status(contract).await)?
            {
                state.policies.insert(contract.to_owned(), status.present.claims);
                state
                    .next_policies
                    .extend(status.next.map(|next| (contract.to_owned(), next)));
            }
        }
        Ok(state)
    }

    /// As [`check_actions`], for a known state.
    pub(crate) fn check(&self, actions: &[Action]) -> Vec<Finding> {
        let mut findings = policies::check(actions, self);
        findings.extend(issuers::check(actions, self));
        findings.extend(members::check(actions, self));
        findings.extend(arguments_of(actions, "set_contract").filter_map(|args| {
            let id = args.text("contractId")?;
            undeployable(id, args.get("contract")?.get("data")?)
        }));
        let of_nodes = actions.iter().filter(|action| action.name == "add_snp_host_data");
        let of_nodes: Vec<Action> = of_nodes.cloned().collect();
        findings.extend(policy_lint::check_actions(&of_nodes).into_iter().map(Finding::warning));
        findings
    }
}

/// Warns if a contract describes a clean room that cannot be deployed. A proposal contains only the digest of a sealed text,
/// so callers that can read such a text check it with this function.
#[must_use]
pub fn undeployable(contract: &str, data: &Value) -> Option<Finding> {
    let why = deployment::mistake(data)?;
    Some(Finding::warning(format!(
        "{contract} describes a clean room that cannot be deployed: {why}. The text cannot be changed once the \
         contract is accepted"
    )))
}

/// Returns the arguments of all actions with a name.
fn arguments_of<'a>(actions: &'a [Action], name: &'a str) -> impl Iterator<Item = &'a Value> {
    let named = actions.iter().filter(move |action| action.name == name);
    named.filter_map(|action| action.args.as_ref())
}

/// Treats a record that the service does not show as absent. A contract can be proposed together with its policy, and an
/// invalid id in another member's proposal must not prevent reading that proposal.
fn unless_refused<T>(response: client::Result<T>) -> client::Result<Option<T>> {
    match response {
        Err(ClientError::Refused { status: 400..500, .. } | ClientError::Name { .. } | ClientError::Id { .. }) => {
            Ok(None)
        }
        response => response.map(Some),
    }
}

#[cfg(test)]
mod tests;
