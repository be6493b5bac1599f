//! Contract endpoints. Members edit a draft together, the consortium accepts it by vote, and the contract then has a
//! clean room policy and a deployment.

mod deployment;
mod policy;

use std::collections::BTreeSet;

use handler::{ApiError, Caller, Input, List, Output, Request, Result, StoredJson};
use kv::Tx;
use protocol::{Reason, add_some, api::BudgetStatus, codes};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Map;

use crate::{
    attested::{
        AttestedContext, AttestedResult,
        matching::{self, AnnouncedPolicy},
    },
    authorisation::{authorise, require_active_member},
    drafts::{self, CONTRACT, ContractDraft, VotedKind, VotedResource},
    option_status::NOT_ACCEPTED,
    proposals::{self, proposed},
    records::{ACCEPTED_CONTRACTS, CONTRACTS, TERMS},
    sealed_text,
    terms::{self, Lineage, Moment, Terms},
};
pub use deployment::{VotedDeployment, get_info, get_spec};
pub use policy::{ContractPolicy, check_proposal, explain_policy, get_policy};

const VOTED: VotedKind<ContractContent> = VotedKind {
    kind: CONTRACT,
    action: proposals::CONTRACT,
    content: |record| ContractContent { data: record.stored("data"), terms: record.stored("terms") },
};

/// A contract.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Contract")]
pub struct ContractContent {
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<StoredJson>,
    #[serde(skip_serializing_if = "Option::is_none")]
    terms: Option<StoredJson<Terms>>,
}

/// A contract ID.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ContractId {
    id: String,
}

/// `PUT /app/contracts/{contractId}`: writes a draft. If a draft already exists, the request body must specify its
/// current version.
///
/// # Errors
/// 403 `CallerNotAuthorized` (D17) or `NotParty`, 405 `ContractAlreadyAccepted`, 400 `InvalidInput` (D4),
/// `DataMissing`, `InvalidTerms`, `TermsNotSupported` or `TextNotSealed`, 409 `ContractAlreadyExists` or
/// `ContractProposed`, 412 `PreconditionFailed`.
pub fn put_contract(tx: &mut Tx, caller: &Caller, request: Request<'_, ContractDraft>) -> Result<Output> {
    require_active_member(tx, caller)?;
    let id = request.param("contractId");
    CONTRACT.check_changeable(tx, id)?;
    let ContractDraft { data, terms, version } = request.read()?;
    let Some(text) = data.truthy() else {
        return Err(ApiError::bad_request(codes::DATA_MISSING, "data key must be present in contract payload."));
    };
    let terms = terms::non_empty_terms(terms.as_deref());
    terms::check_author(tx, caller, id, terms)?;
    sealed_text::check_draft(tx, id, text, terms)?;
    let mut draft = Map::from_iter([("data".to_owned(), data.into_value())]);
    add_some(&mut draft, "terms", terms.cloned());
    CONTRACT.put(tx, caller, id, version.as_deref(), &draft.into())
}

/// `POST /app/contracts/{contractId}`: returns a contract in its current state: accepted, proposed or draft.
///
/// # Errors
/// Any error from [`authorise`]; 404 `ContractNotFound`.
pub fn get_contract(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<VotedResource<ContractContent>>> {
    authorise(tx, caller)?;
    VOTED.get(tx, input.param("contractId"))
}

/// `GET /app/contracts?state=`: lists contract IDs, optionally filtered by state.
///
/// # Errors
/// Any error from [`authorise`]; 400 `InvalidParameter`.
pub fn list_contracts(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<List<ContractId>>> {
    authorise(tx, caller)?;
    let state = input.query.get("state").filter(|state| !state.is_empty());
    let listed: BTreeSet<String> = match state {
        None => CONTRACT.ids(tx),
        Some("Accepted") => drafts::ids(tx, ACCEPTED_CONTRACTS),
        Some(state @ ("Draft" | "Proposed")) => {
            let drafts = drafts::ids(tx, CONTRACTS);
            let accepted = drafts::ids(tx, ACCEPTED_CONTRACTS);
            let proposed = proposed(tx, proposals::CONTRACT)?;
            let wanted = state == "Proposed";
            drafts.difference(&accepted).filter(|id| proposed.contains_key(*id) == wanted).cloned().collect()
        }
        Some(_) => {
            let message = "The state query parameter must be either 'Draft', 'Accepted' or 'Proposed'.";
            return Err(ApiError::bad_request(codes::INVALID_PARAMETER, message));
        }
    };
    let value = listed.into_iter().map(|id| ContractId { id }).collect();
    Output::from_body(&List { value })
}

// Endpoint for a contract's terms in force.

/// The terms in force for an accepted contract, and the key releases that remain under its limits.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "TermsStatus")]
pub struct TermsInForce {
    /// The time at which the terms were evaluated.
    time: Moment,
    /// Whether the terms currently allow key releases.
    live: bool,
    /// The reason why key releases are blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<Reason>,
    #[serde(skip_serializing_if = "Option::is_none")]
    terms: Option<StoredJson<Terms>>,
    /// Whether every voting member was a party when the contract was accepted.
    #[serde(skip_serializing_if = "Option::is_none")]
    unanimous: Option<bool>,
    /// The contract that replaced this contract.
    #[serde(skip_serializing_if = "Option::is_none")]
    replaced_by: Option<String>,
    /// The number of key releases remaining under each limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    left: Option<Vec<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    budgets: Option<Vec<BudgetStatus>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_policy: Option<AnnouncedPolicy>,
}

/// `GET /app/contracts/{contractId}/terms`: returns an accepted contract's terms in force, including any extensions.
/// The response also reports the time at which the terms are evaluated, whether they allow key releases, the remaining
/// limits and budgets, and when the clean room policy will be replaced.
///
/// # Errors
/// Any error from [`authorise`]; 404 `ContractNotAccepted`.
pub fn get_terms(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<TermsInForce> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    if !tx.has(ACCEPTED_CONTRACTS, contract) {
        return Err(ApiError::not_found(NOT_ACCEPTED.0, NOT_ACCEPTED.1).into());
    }
    let lineage = Lineage::read(tx, contract)?;
    let in_force = &lineage.in_force;
    let now = terms::time_under(tx, &in_force.terms, context.now())?;
    let obstacle = lineage.obstacle(tx, context.now())?;
    let mut status = TermsInForce {
        time: now,
        live: obstacle.is_none(),
        reason: obstacle.map(|why| Reason { code: why.code.to_owned(), message: why.message }),
        terms: None,
        unanimous: None,
        replaced_by: None,
        left: None,
        budgets: None,
        next_policy: matching::next(tx, contract, context.now())?.map(|next| next.into_announcement()),
    };
    if let Some(record) = TERMS.get(tx, contract)? {
        status.terms = terms::terms_in(&record).map(|terms| StoredJson::from(&terms));
        status.unanimous = Some(in_force.is_unanimous);
        status.left = Some(terms::limits_left(tx, contract, in_force, &context.instant(now))?);
        if !in_force.terms.budgets.is_empty() {
            status.budgets = Some(terms::spending::status(tx, &lineage)?);
        }
        status.replaced_by.clone_from(&in_force.replaced_by);
    }
    Ok(Output::from_body(&status)?.into())
}

#[cfg(test)]
mod tests;
