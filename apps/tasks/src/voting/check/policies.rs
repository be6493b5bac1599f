//! Checks the clean room policies that a proposal would put in force.

use std::collections::BTreeSet;

use attestation::{
    EvidenceKind,
    policy::{Kind, weakens},
};
use client::Action;
use deployment::change_policy;
use protocol::{JsonFields as _, consent::PolicyEdit};
use serde_json::{Map, Value};

use super::{ProposalFinding, ServiceState, Severity, arguments_of};
use crate::{
    format_moment,
    hint::Hint,
    policies::{
        change::{SOFTWARE_PUBLISHER, container_policy_warning},
        lint::{self, HOST_DATA},
    },
};

pub(super) const ACTION: &str = "set_clean_room_policy";

/// The parsed arguments of one policy-changing action.
struct PolicyAction<'a> {
    contract: &'a str,
    operation: &'a str,
    kind: &'a str,
    claims: &'a Map<String, Value>,
    /// Whether the claims replace the policy at a later date.
    is_scheduled: bool,
}

impl<'a> PolicyAction<'a> {
    fn from_arguments(args: &'a Value) -> Option<Self> {
        Some(Self {
            contract: args.text("contractId")?,
            operation: args.text("type")?,
            kind: args.text("policyType").unwrap_or(EvidenceKind::of_unnamed().name),
            claims: args.get("claims")?.as_object()?,
            is_scheduled: args.text("from").is_some(),
        })
    }

    fn admits_verifier_tokens(&self) -> bool {
        let kind = EvidenceKind::of_claim("verifier");
        self.operation != "remove" && kind.is_some_and(|kind| !kind.part(self.claims).is_empty())
    }

    /// Warns about claims that this kind of evidence does not contain, which are usually misspellings.
    fn unknown_claims(&self) -> impl Iterator<Item = ProposalFinding> {
        let kind = EvidenceKind::named(self.kind);
        let names = self.claims.keys();
        let unknown = names.filter(move |claim| kind.is_none_or(|kind| !kind.has(claim)));
        unknown.map(|claim| {
            ProposalFinding::warning(format!(
                "{} evidence does not contain the claim {claim:?}, so the service will reject this policy. Check the \
                 spelling and the evidence kind",
                self.kind
            ))
        })
    }
}

pub(super) fn check(actions: &[Action], state: &ServiceState) -> Vec<ProposalFinding> {
    let changes: Vec<PolicyAction<'_>> =
        arguments_of(actions, ACTION).filter_map(PolicyAction::from_arguments).collect();
    let mut findings: Vec<ProposalFinding> = changes.iter().flat_map(PolicyAction::unknown_claims).collect();
    let contracts: BTreeSet<&str> = changes.iter().map(|change| change.contract).collect();
    for contract in contracts {
        let of_contract = changes.iter().filter(|change| change.contract == contract);
        let (scheduled, immediate): (Vec<_>, Vec<_>) = of_contract.partition(|change| change.is_scheduled);
        let edit = PolicyEdit::new(contract, actions);
        if edit.is_ambiguous() {
            findings.push(ProposalFinding::warning(
                "this schedules a replacement and also makes other changes to the policy, so its effect depends on the \
                 date of the last vote. Deposits would be withheld. Propose the changes separately",
            ));
        }
        let current = state.policies.get(contract).cloned().unwrap_or_default();
        if weakens(&current, &edit.apply(&current)) {
            findings.push(lost_requirement(&edit));
        }
        for change in scheduled {
            findings.extend(check_result(Map::new(), &[change]));
        }
        if immediate.iter().any(|change| change.operation == "replace")
            && let Some(next) = state.next_policies.get(contract)
        {
            findings.push(ProposalFinding::warning(format!(
                "this cancels the policy replacement scheduled for {contract} on {}",
                format_moment(&next.from)
            )));
        }
        if !immediate.is_empty() {
            findings.extend(check_result(current, &immediate));
        }
    }
    findings
}

fn lost_requirement(edit: &PolicyEdit) -> ProposalFinding {
    if edit.replaces() {
        ProposalFinding::note("this drops or changes a requirement")
    } else {
        ProposalFinding::warning(
            "this drops or changes a requirement, which can withhold deposits even if their owners \
             vote for it",
        )
        .then(Hint::StateWholePolicy)
    }
}

/// Checks the policy that results from applying `changes` in order. A change can look harmless in isolation and still
/// leave the policy too permissive.
fn check_result(mut policy: Map<String, Value>, changes: &[&PolicyAction<'_>]) -> Vec<ProposalFinding> {
    let is_addition = !policy.is_empty()
        && changes.iter().all(|change| change.operation != "replace")
        && changes.iter().any(|change| change.operation == "add" && change.kind == Kind::Caci.name());
    for change in changes {
        change_policy(&mut policy, change.operation, change.claims);
    }
    let mut findings = Vec::new();
    if policy.contains_key(SOFTWARE_PUBLISHER) && policy.contains_key(HOST_DATA) {
        // Only warn if the proposal removes claims, because a removal must never be blocked. Removing host data adds a
        // placeholder value, which would otherwise count as an addition here.
        let removes = changes.iter().any(|change| change.operation == "remove");
        findings.push(
            ProposalFinding::new(
                if is_addition && !removes { Severity::Error } else { Severity::Warning },
                "the policy would specify both a software digest and a publisher, and clean rooms would have to match \
             both",
            )
            .then(Hint::ChooseDigestOrPublisher),
        );
    }
    let notes =
        container_policy_warning(&policy).map(str::to_owned).into_iter().chain(lint::describe_trusted_parties(&policy));
    findings.extend(notes.map(ProposalFinding::note));
    // Relying on TPM registers without identifying the paravisor is an error only if this proposal adds confidential VM
    // claims, because the existing policy may already have that flaw.
    let adds_machines = changes.iter().any(|change| change.operation != "remove" && change.kind == Kind::Cvm.name());
    // A policy for verifier tokens can have the same flaw (D87).
    let adds_tokens = changes.iter().any(|change| change.admits_verifier_tokens());
    let errors = [
        lint::unproven_registers(&policy).filter(|_| adds_machines),
        lint::unproven_token_claims(&policy).filter(|_| adds_tokens),
    ];
    findings.extend(errors.iter().flatten().map(|text| ProposalFinding::new(Severity::Error, text)));
    let warnings = lint::check_policy(&policy).into_iter();
    findings.extend(warnings.filter(|text| !errors.contains(&Some(text.as_str()))).map(ProposalFinding::warning));
    findings
}
