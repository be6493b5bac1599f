//! Contracts: drafts that members edit together, accepted by a vote of the consortium, with a clean room policy and a
//! deployment.

use std::collections::BTreeSet;

use attestation::{
    Claims, EvidenceKind, Rejection,
    policy::{Policy, explain},
};
use handler::{ApiError, Caller, Input, List, Output, Request, Result, Stored};
use kv::Tx;
use protocol::{FailedCheck, Reason, actions_in};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value, json};

use crate::{
    attested::{
        AttestedContext, AttestedRequest, AttestedResult, admission,
        bodies::WithEvidence,
        matching::{self, AnnouncedPolicy, PolicyMismatch},
        statements,
    },
    authorisation::{authorise, require_active_member},
    drafts::{self, CONTRACT, ContractDraft, Voted, VotedKind},
    option_status::NOT_ACCEPTED,
    proposals::{self, proposals_for, proposed},
    records::{self, ACCEPTED_CONTRACTS, CONTRACTS},
    schemas::AcceptedClaims,
    sealed_text, software,
    terms::{self, Lineage, Moment, RemainingBudget, Terms},
};

const VOTED: VotedKind<ContractContent> = VotedKind {
    kind: CONTRACT,
    action: proposals::CONTRACT,
    content: |record| ContractContent {
        data: record.stored("data"),
        terms: record.stored("terms"),
    },
};

const DEPLOYMENT_SPECS: &str = "public:ccf.gov.deployment_specs";

const DEPLOYMENT_INFO: &str = "public:ccf.gov.deployment_info";

/// A contract.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "Contract")]
pub struct ContractContent {
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Stored>,
    #[serde(skip_serializing_if = "Option::is_none")]
    terms: Option<Stored<Terms>>,
}

/// A contract ID.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ContractId {
    id: String,
}

/// `PUT /app/contracts/{contractId}`: writes a draft. Fails unless an existing draft is still at the
/// version in the body.
///
/// # Errors
/// 403 `CallerNotAuthorized` (D17) or `NotParty`, 405 `ContractAlreadyAccepted`, 400 `InvalidInput` (D4), `DataMissing`,
/// `InvalidTerms`, `TermsNotSupported` or `TextNotSealed`, 409 `ContractAlreadyExists` or `ContractProposed`, 412 `PreconditionFailed`.
pub fn put_contract(tx: &mut Tx, caller: &Caller, request: Request<'_, ContractDraft>) -> Result<Output> {
    require_active_member(tx, caller)?;
    let id = request.param("contractId");
    CONTRACT.check_changeable(tx, id)?;
    let ContractDraft { data, terms, version } = request.read()?;
    let Some(text) = data.truthy() else {
        return Err(ApiError::bad_request(
            "DataMissing",
            "data key must be present in contract payload.",
        ));
    };
    let terms = terms::of_draft(terms.as_deref());
    terms::check_author(tx, caller, id, terms)?;
    sealed_text::check_draft(tx, id, text, terms)?;
    let mut draft = Map::from_iter([("data".to_owned(), data.into_value())]);
    draft.extend(terms.map(|terms| ("terms".to_owned(), terms.clone())));
    CONTRACT.put(tx, caller, id, version.as_deref(), &draft.into())
}

/// `POST /app/contracts/{contractId}`: returns a contract as accepted, proposed or draft.
///
/// # Errors
/// As [`authorise`]; 404 `ContractNotFound`.
pub fn get_contract(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<Voted<ContractContent>>> {
    authorise(tx, caller)?;
    VOTED.get(tx, input.param("contractId"))
}

/// `GET /app/contracts?state=`: the ids of all contracts, or of those in one state.
///
/// # Errors
/// As [`authorise`]; 400 `InvalidParameter`.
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
            drafts
                .difference(&accepted)
                .filter(|id| proposed.contains_key(*id) == wanted)
                .cloned()
                .collect()
        }
        Some(_) => {
            let message = "The state query parameter must be either 'Draft', 'Accepted' or 'Proposed'.";
            return Err(ApiError::bad_request("InvalidParameter", message));
        }
    };
    let value = listed.into_iter().map(|id| ContractId { id }).collect();
    Output::of(&List { value })
}

// The terms in force.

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
    terms: Option<Stored<Terms>>,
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
    budgets: Option<Vec<RemainingBudget>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next_policy: Option<AnnouncedPolicy>,
}

/// `GET /app/contracts/{contractId}/terms`: the terms in force of an accepted contract, as extended, the time by which they are
/// judged, whether they allow releases, what is left of limits and budgets, and when the policy of the clean rooms will be replaced.
///
/// # Errors
/// As [`authorise`]; 404 `ContractNotAccepted`.
pub fn get_terms(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<TermsInForce> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    if !tx.has(ACCEPTED_CONTRACTS, contract.as_bytes()) {
        return Err(ApiError::not_found(NOT_ACCEPTED.0, NOT_ACCEPTED.1).into());
    }
    let lineage = Lineage::read(tx, contract)?;
    let in_force = &lineage.in_force;
    let now = terms::time_under(tx, &in_force.terms, context.now())?;
    let obstacle = lineage.obstacle(tx, context.now())?;
    let mut status = TermsInForce {
        time: now,
        live: obstacle.is_none(),
        reason: obstacle.map(|why| Reason {
            code: why.code.to_owned(),
            message: why.message,
        }),
        terms: None,
        unanimous: None,
        replaced_by: None,
        left: None,
        budgets: None,
        next_policy: matching::next(tx, contract, context.now())?.map(|next| next.shown()),
    };
    if let Some(record) = records::get(tx, terms::CONTRACT_TERMS, contract.as_bytes())? {
        status.terms = terms::terms_in(&record).map(|terms| Stored::from(&terms));
        status.unanimous = Some(in_force.is_unanimous);
        status.left = Some(terms::limits_left(tx, contract, in_force, &context.instant(now))?);
        if !in_force.terms.budgets.is_empty() {
            status.budgets = Some(terms::spending::status(tx, &lineage)?);
        }
        status.replaced_by.clone_from(&in_force.replaced_by);
    }
    Ok(Output::of(&status)?.into())
}

// The clean room policy: the voted claims, and an explanation why evidence meets them or not.

/// A contract's attestation policy.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Policy")]
pub struct ContractPolicy {
    /// Open proposals that would change the policy.
    proposal_ids: Vec<String>,
    policy: Stored<AcceptedClaims>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<AnnouncedPolicy>,
}

/// `POST /app/contracts/{contractId}/cleanroompolicy`: the policy in force, the one that will replace it, and the Open proposals
/// that would change it.
///
/// # Errors
/// As [`authorise`].
pub fn get_policy(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<ContractPolicy>> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    let proposal_ids = proposals_for(tx, "set_clean_room_policy", contract)?;
    let policy = matching::of_contract(tx, contract, input.now)?;
    Output::of(&ContractPolicy {
        proposal_ids,
        policy: Stored::from(&Value::from(policy)),
        next: matching::next(tx, contract, input.now)?.map(|next| next.shown()),
    })
}

/// Refuses a proposal to keep a policy that was replaced already (`keep_clean_room_policy`). The rules judge that by the date of the
/// request, which its signer chooses. `clock` is that of the node, in milliseconds since 1970.
///
/// # Errors
/// 400 `ProposalFailedToValidate`
pub fn check_proposal(tx: &mut Tx, proposal: &Value, clock: u64) -> Result {
    for (at, action) in actions_in(proposal).enumerate() {
        let contract = action.text("contractId").unwrap_or_default();
        if action.name == "keep_clean_room_policy" && matching::next(tx, contract, clock)?.is_none() {
            let message = format!(
                "Proposal failed to validate: actions[{at}]: the policy for contract '{contract}' has already been \
                 replaced. To restore the previous policy, propose it with type \"replace\"."
            );
            return Err(ApiError::bad_request("ProposalFailedToValidate", message));
        }
    }
    Ok(())
}

/// Whether the evidence is valid and satisfies the policy.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Explanation")]
pub struct ExplainedEvidence {
    verified: bool,
    /// The check that failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    failed: Option<FailedCheck>,
    #[serde(skip_serializing_if = "Option::is_none")]
    platform: Option<String>,
    /// The hex-encoded digest that identifies the evidence.
    #[serde(skip_serializing_if = "Option::is_none")]
    evidence_digest: Option<String>,
    /// The result for each claim in each policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    policy: Option<Stored>,
}

/// `POST /app/contracts/{contractId}/cleanroompolicy/explain`, for members and users: verifies the evidence in the body and
/// compares it, claim by claim, with the policy of the contract and those of its delegates. For invalid evidence, and for software
/// that a party has stopped, the response names the check that failed.
///
/// # Errors
/// As [`authorise`]; 400 `AttestationMissing`, `UnsupportedPlatform` or `VerifySnpAttestationFailed` for a body without
/// evidence that can be parsed.
pub fn explain_policy(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithEvidence>,
    context: &mut AttestedContext,
) -> AttestedResult<ExplainedEvidence> {
    authorise(tx, caller)?;
    let request = AttestedRequest::read(caller, &input)?;
    let evidence = request.evidence(context)?;
    let kind = evidence.kind;
    let proven = match evidence.verified.outcome {
        Ok(proven) => proven,
        Err(why) => return invalid_evidence(why),
    };
    let is_fresh = evidence
        .verified
        .nonce
        .is_some_and(|nonce| proven.bound.check_nonce(&nonce).is_ok());
    let signed = statements::add_claims(tx, context, &request, (kind, &proven.claims))?;
    let claims = kind.claims(&signed.claims, is_fresh);
    let contract = input.param("contractId");
    let policy = explanation(tx, contract, (kind, &claims), context.now())?;
    let matched = admission::find_match(tx, contract, None, (kind, &claims), context.now())?;
    match (matched.err(), signed.refusal) {
        (Some(PolicyMismatch::ClaimsDiffer), Some(why))
            if software::demands_release(&matching::of_contract(tx, contract, context.now())?, kind) =>
        {
            return invalid_evidence(why);
        }
        (Some(why @ (PolicyMismatch::Withdrawn | PolicyMismatch::NotIdentified(_) | PolicyMismatch::Held)), _) => {
            let stopped = FailedCheck {
                check: "software".into(),
                expected: "software that all parties allow".into(),
                found: why.message(false),
            };
            return refused_evidence(stopped);
        }
        _ => {}
    }
    Ok(Output::of(&ExplainedEvidence {
        verified: true,
        failed: None,
        platform: Some(kind.name.to_owned()),
        evidence_digest: Some(hex::encode(proven.identity)),
        policy: Some(Stored::from(&policy)),
    })?
    .into())
}

fn invalid_evidence(why: Rejection) -> AttestedResult<ExplainedEvidence> {
    refused_evidence(FailedCheck {
        check: why.check.to_string(),
        expected: why.expected,
        found: why.found,
    })
}

fn refused_evidence(failed: FailedCheck) -> AttestedResult<ExplainedEvidence> {
    let answer = ExplainedEvidence {
        failed: Some(failed),
        ..ExplainedEvidence::default()
    };
    Ok(Output::of(&answer)?.into())
}

fn explanation(tx: &mut Tx, contract: &str, (kind, claims): (&EvidenceKind, &Claims), clock: u64) -> Result<Value> {
    let mut policies = Vec::new();
    for (name, claims) in admission::all_policies(tx, contract, clock)? {
        policies.push((name, matching::for_kind(&claims, kind)?));
    }
    let policies: Vec<(&str, &Policy)> = policies.iter().map(|(name, policy)| (name.as_str(), policy)).collect();
    let claims = kind.claims_at(claims, terms::time(tx, contract, clock)?.0);
    serde_json::to_value(explain(&policies, &claims)).map_err(ApiError::internal)
}

// The deployment: its specification, and information about it. Both are voted.

/// The approved deployment data for a contract.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Deployment")]
pub struct VotedDeployment {
    /// Open proposals that would replace the data.
    proposal_ids: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<Stored>,
}

/// `POST /app/contracts/{contractId}/deploymentspec`: the voted specification, and the Open proposals that would replace it.
///
/// # Errors
/// 500 if a record is invalid.
pub fn get_spec(tx: &mut Tx, _: &Caller, input: &Input) -> Result<Output<VotedDeployment>> {
    voted_data(tx, input.param("contractId"), DEPLOYMENT_SPECS, "set_deployment_spec")
}

/// `POST /app/contracts/{contractId}/deploymentinfo`: the voted information, and the Open proposals that would
/// replace it.
///
/// # Errors
/// As [`get_spec`].
pub fn get_info(tx: &mut Tx, _: &Caller, input: &Input) -> Result<Output<VotedDeployment>> {
    voted_data(tx, input.param("contractId"), DEPLOYMENT_INFO, "set_deployment_info")
}

fn voted_data(tx: &mut Tx, contract: &str, table: &str, action: &str) -> Result<Output<VotedDeployment>> {
    let proposal_ids = proposals_for(tx, action, contract)?;
    let data = match records::get(tx, table, contract.as_bytes())? {
        // The reference leaves out `data` if the record has none, since JSON.stringify omits undefined fields.
        Some(record) => record.get("data").map(Stored::from),
        None => Some(Stored::from(&json!({}))),
    };
    Output::of(&VotedDeployment { proposal_ids, data })
}

#[cfg(test)]
mod tests;
