//! Checks a proposal's actions before a member proposes them or votes for them.
//!
//! The CLI commands, including `cgs plan` and `cgs apply`, the web UI and the team portal all use this check. It
//! depends only on the actions and the service state, not on how the actions were produced.

mod consequences;
mod issuers;
mod members;
mod policies;
mod replacement;

use std::{collections::BTreeMap, fmt};

use client::{Action, ClientError, Member, NextPolicy, Service, TokenIssuers, custody::RiskFinding};
use protocol::JsonFields as _;
use serde::Serialize;
use serde_json::{Map, Value};
use text_diff::one_line;

use crate::{
    data::risks,
    hint::{Hint, Note},
    policies::lint,
};
pub(crate) use members::proposed_threshold;
pub use replacement::check_replacement;
pub(crate) use replacement::check_replacements;

/// An error, warning or note that a member should see before signing a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ProposalFinding {
    pub severity: Severity,
    /// A single-line message without a final full stop. It can contain text written by members.
    pub text: String,
    /// The hints that `text` states.
    #[serde(skip)]
    pub hints: Vec<Hint>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Severity {
    /// cgs clients refuse to create such a proposal. Other tools can still submit it, and members can then vote on it.
    Error,
    /// Probably a mistake, or a risk that the signer must accept knowingly.
    Warning,
    /// A consequence that is not obvious from the actions.
    Note,
}

/// The parts of the service state against which a proposal's actions are checked.
#[derive(Debug, Clone, Default)]
pub(crate) struct ServiceState {
    pub(crate) members: Vec<Member>,
    /// The current recovery threshold, or zero if it is unknown.
    pub(crate) recovery_threshold: u64,
    pub(crate) issuers: Option<TokenIssuers>,
    /// Accepted audiences, by issuer.
    pub(crate) audiences: BTreeMap<String, Vec<String>>,
    /// Policies in force, by contract.
    pub(crate) policies: BTreeMap<String, Map<String, Value>>,
    /// Scheduled policy replacements, by contract.
    pub(crate) next_policies: BTreeMap<String, NextPolicy>,
}

/// Returns the errors, warnings and notes for one proposal's actions.
pub fn check_actions(
    actions: &[Action],
    service: &Service,
) -> impl Future<Output = client::Result<Vec<ProposalFinding>>> {
    check_proposal(None, actions, service)
}

/// Like [`check_actions`], where `id` is given if the proposal has already been made.
pub(crate) async fn check_proposal(
    id: Option<&str>,
    actions: &[Action],
    service: &Service,
) -> client::Result<Vec<ProposalFinding>> {
    let mut state = ServiceState::read(actions, service).await?;
    let mut findings = Vec::new();
    for contract in arguments_of(actions, policies::ACTION).filter_map(|args| args.text("contractId")) {
        if !state.policies.contains_key(contract)
            && let Some(status) = unless_refused(service.policy_details(contract).await)?
        {
            findings.extend(consequences::check(contract, &status, id, actions, service).await?);
            state.policies.insert(contract.to_owned(), status.present.claims);
            state.next_policies.extend(status.next.map(|next| (contract.to_owned(), next)));
        }
    }
    findings.extend(state.check(actions));
    let mut findings = Box::pin(risks::rank_trusted_hosts(findings, actions, service)).await?;
    findings.extend(check_replacements(actions, service).await?);
    Ok(findings)
}

impl From<&RiskFinding> for ProposalFinding {
    fn from(finding: &RiskFinding) -> Self {
        Self {
            hints: finding.hints.iter().cloned().map(Hint::Client).collect(),
            ..Self::new(Severity::Warning, finding.to_string())
        }
    }
}

impl ProposalFinding {
    /// Returns whether this finding makes clients refuse to create the proposal.
    pub fn is_error(&self) -> bool {
        self.severity == Severity::Error
    }

    pub(crate) fn new(severity: Severity, text: impl AsRef<str>) -> Self {
        Self { severity, text: one_line(text.as_ref()).into_owned(), hints: Vec::new() }
    }

    /// Appends a hint to the text, as a further sentence.
    pub(crate) fn then(mut self, hint: Hint) -> Self {
        self.text += &format!(". {hint}");
        self.hints.push(hint);
        self
    }

    /// Returns the finding's text without its severity.
    pub fn to_note(&self) -> Note {
        Note { text: self.text.clone(), hints: self.hints.clone() }
    }

    /// Returns the finding as it is displayed, with its hints.
    pub fn note_for_signer(&self) -> Note {
        Note { text: self.to_string(), hints: self.hints.clone() }
    }

    pub(crate) fn note(text: impl AsRef<str>) -> Self {
        Self::new(Severity::Note, text)
    }

    /// Creates a warning.
    pub fn warning(text: impl AsRef<str>) -> Self {
        Self::new(Severity::Warning, text)
    }
}

impl fmt::Display for ProposalFinding {
    /// Formats the finding for a signer who is allowed to proceed, so errors are labelled as warnings.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let label = if self.severity == Severity::Note { "note" } else { "warning" };
        write!(f, "{label}: {}", self.text)
    }
}

impl ServiceState {
    /// Fetches only the state that the actions affect, apart from policies, so most proposals need no requests.
    async fn read(actions: &[Action], service: &Service) -> client::Result<Self> {
        let mut state = Self::default();
        if has_action(actions, &["set_member"]) {
            state.members = unless_refused(service.members().await)?.unwrap_or_default();
        }
        if has_action(actions, &members::SET_THRESHOLD) {
            let info = unless_refused(service.service_info().await)?;
            state.recovery_threshold = info.map_or(0, |info| info.configuration.recovery_threshold);
        }
        if has_action(actions, &["set_jwt_issuer", "remove_ca_cert_bundle"]) {
            state.issuers = unless_refused(service.token_issuers().await)?;
            state.audiences = unless_refused(service.token_audiences().await)?.unwrap_or_default();
        }
        Ok(state)
    }

    /// Like [`check_actions`], but uses state that has already been fetched.
    pub(crate) fn check(&self, actions: &[Action]) -> Vec<ProposalFinding> {
        let mut findings = policies::check(actions, self);
        findings.extend(issuers::check(actions, self));
        findings.extend(members::check(actions, self));
        findings.extend(arguments_of(actions, "set_contract").filter_map(|args| {
            let id = args.text("contractId")?;
            check_deployable(id, args.get("contract")?.get("data")?)
        }));
        let of_nodes = arguments_of(actions, "add_snp_host_data").filter_map(lint::check_node_policy);
        findings.extend(of_nodes.map(ProposalFinding::warning));
        findings
    }
}

/// Returns a warning if a contract describes a clean room that cannot be deployed.
///
/// A proposal contains only the digest of a sealed text, so callers that can read the sealed text must check it with
/// this function.
#[must_use]
pub fn check_deployable(contract: &str, data: &Value) -> Option<ProposalFinding> {
    let why = deployment::mistake(data)?;
    Some(ProposalFinding::warning(format!(
        "{contract} describes a clean room that cannot be deployed: {why}. The text cannot be changed once the \
         contract is accepted"
    )))
}

/// Returns whether any action has one of these names.
pub(crate) fn has_action(actions: &[Action], names: &[&str]) -> bool {
    actions.iter().any(|action| names.contains(&action.name.as_str()))
}

/// Returns the arguments of each action that is called `name`.
pub fn arguments_of<'a>(actions: &'a [Action], name: &'a str) -> impl Iterator<Item = &'a Value> {
    let named = actions.iter().filter(move |action| action.name == name);
    named.filter_map(|action| action.args.as_ref())
}

/// Converts a 4xx response or an invalid ID into `None`.
///
/// A contract can be proposed together with its policy, so it may not exist yet. An invalid ID in another member's
/// proposal must also not prevent that proposal from being read.
///
/// # Errors
/// Passes on every other error.
pub fn unless_refused<T>(response: client::Result<T>) -> client::Result<Option<T>> {
    match response {
        Err(ClientError::Refused { status: 400..500, .. } | ClientError::Name { .. } | ClientError::Id { .. }) => {
            Ok(None)
        }
        response => response.map(Some),
    }
}

#[cfg(test)]
mod tests;
