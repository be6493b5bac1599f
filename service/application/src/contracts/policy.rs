//! Endpoints for a contract's clean room policy: the voted claims, and why given evidence does or does not meet them.

use std::collections::BTreeSet;

use attestation::{
    Claims, EvidenceKind, Rejection,
    policy::{Policy, explain},
};
use handler::{ApiError, Caller, Input, Output, Request, Result, StoredJson};
use kv::Tx;
use protocol::{FailedCheck, action_names, actions_in, api::Judgement, codes, consent::policy_digest};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::{
    attested::{
        AttestedContext, AttestedRequest, AttestedResult, admission,
        bodies::WithEvidence,
        matching::{self, AnnouncedPolicy, PolicyMismatch},
        statements,
    },
    authorisation::authorise,
    proposals::proposals_for,
    schemas::AcceptedClaims,
    secrets::tie,
    software, terms,
};

/// A contract's attestation policy.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Policy")]
pub struct ContractPolicy {
    /// Open proposals that would change the policy.
    proposal_ids: Vec<String>,
    policy: StoredJson<AcceptedClaims>,
    #[serde(skip_serializing_if = "Option::is_none")]
    next: Option<AnnouncedPolicy>,
    /// The digest by which a proposal can require this policy. Only with `details=true`, from format level 8.
    #[serde(skip_serializing_if = "Option::is_none")]
    digest: Option<String>,
    /// The owners whose secrets are withheld until they approve the policy. Only with `details=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    withheld: Option<BTreeSet<String>>,
}

/// `POST /app/contracts/{contractId}/cleanroompolicy`: returns the policy in force, its scheduled replacement, and the
/// Open proposals that would change it.
///
/// # Errors
/// Any error from [`authorise`].
pub fn get_policy(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<ContractPolicy>> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    let proposal_ids = proposals_for(tx, action_names::SET_CLEAN_ROOM_POLICY, contract)?;
    let policy = matching::policy_in_force(tx, contract, input.now)?;
    let has_details = input.query.get("details") == Some("true");
    Output::from_body(&ContractPolicy {
        proposal_ids,
        policy: StoredJson::from(&Value::from(policy)),
        next: matching::next(tx, contract, input.now)?.map(|next| next.into_announcement()),
        digest: has_details.then(|| policy_digest(tx, contract)).flatten(),
        withheld: has_details.then(|| tie::withheld_owners(tx, contract, input.now)).transpose()?,
    })
}

/// Rejects a `keep_clean_room_policy` proposal if the policy has already been replaced. The constitution makes this
/// check against the request's date, which the signer chooses, so it is repeated here. `clock` is the node's clock, in
/// milliseconds since the Unix epoch.
///
/// # Errors
/// 400 `ProposalFailedToValidate`
pub fn check_proposal(tx: &mut Tx, proposal: &Value, clock: u64) -> Result {
    for (at, action) in actions_in(proposal).enumerate() {
        let contract = action.text("contractId").unwrap_or_default();
        if action.name == action_names::KEEP_CLEAN_ROOM_POLICY && matching::next(tx, contract, clock)?.is_none() {
            let message = format!(
                "Proposal failed to validate: actions[{at}]: the policy for contract '{contract}' has already been \
                 replaced. To restore the previous policy, propose it with type \"replace\"."
            );
            return Err(ApiError::bad_request(codes::PROPOSAL_FAILED_TO_VALIDATE, message));
        }
    }
    Ok(())
}

/// `POST /app/contracts/{contractId}/cleanroompolicy/explain`: verifies the evidence in the body and compares it, claim
/// by claim, with the contract's policy and its delegate policies. If the evidence is invalid or a party has blocked
/// the software, the response identifies the check that failed. Available to members and users.
///
/// # Errors
/// Any error from [`authorise`]; 400 `AttestationMissing`, `UnsupportedPlatform` or `VerifySnpAttestationFailed` if the
/// body has no parseable evidence.
pub fn explain_policy(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithEvidence>,
    context: &mut AttestedContext,
) -> AttestedResult<Judgement<StoredJson>> {
    authorise(tx, caller)?;
    let request = AttestedRequest::read(caller, &input)?;
    let evidence = request.evidence(context)?;
    let kind = evidence.kind;
    let proven = match evidence.verified.outcome {
        Ok(proven) => proven,
        Err(why) => return invalid_evidence(why),
    };
    let is_fresh = evidence.verified.nonce.is_some_and(|nonce| proven.bound.check_nonce(&nonce).is_ok());
    let signed = statements::add_claims(tx, context, &request, (kind, &proven.claims))?;
    let claims = kind.claims(&signed.claims, is_fresh);
    let contract = input.param("contractId");
    let policy = explanation(tx, contract, (kind, &claims), context.now())?;
    let matched = admission::find_match(tx, contract, None, (kind, &claims), context.now())?;
    match (matched.err(), signed.refusal) {
        (Some(PolicyMismatch::ClaimsDiffer), Some(why))
            if software::requires_signed_release(&matching::policy_in_force(tx, contract, context.now())?, kind) =>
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
    Ok(Output::from_body(&Judgement {
        verified: true,
        failed: None,
        platform: Some(kind.name.to_owned()),
        evidence_digest: Some(hex::encode(proven.identity)),
        policy: Some(StoredJson::from(&policy)),
    })?
    .into())
}

fn invalid_evidence(why: Rejection) -> AttestedResult<Judgement<StoredJson>> {
    refused_evidence(FailedCheck { check: why.check.to_string(), expected: why.expected, found: why.found })
}

fn refused_evidence(failed: FailedCheck) -> AttestedResult<Judgement<StoredJson>> {
    let answer =
        Judgement { verified: false, failed: Some(failed), platform: None, evidence_digest: None, policy: None };
    Ok(Output::from_body(&answer)?.into())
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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use base64::{Engine as _, engine::general_purpose::STANDARD};

    use super::*;
    use crate::{
        attested::{ResolvedDependency, VerifiedEvidence},
        testing::{body, bound_to, container, input, member, with_policy},
    };

    #[test]
    fn d28_explain_counts_nonce_only_if_evidence_binds_it() {
        let mut tx = with_policy();
        tx.put("public:ccf.gov.policies.cleanroom-c", "container-nonce-bound", "[true]");
        let mut request = container().request();
        request["nonce"] = STANDARD.encode([5; 32]).into();
        let input = input("contractId", "c", "", request.to_string().as_bytes());
        for (bound, met) in [([5; 32], true), ([6; 32], false)] {
            let mut context = AttestedContext::new(0, [0; 32], Arc::default());
            let outcome = Ok(Arc::new(bound_to(bound)));
            context.supply(ResolvedDependency::Evidence(Ok(VerifiedEvidence { outcome, nonce: Some([5; 32]) })));
            let outcome = explain_policy(&mut tx, &member("active"), (&input).into(), &mut context).unwrap();
            assert_eq!(body(outcome.output())["policy"]["met"], met);
        }
    }
}
