//! The `--accept` option, and the warnings of the deposit gate (D63).

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use client::custody::{Acceptance, Concern, Risk, RiskFinding, with_gate};
use toolkit::error::Result;
use workflows::check::ProposalFinding;

use crate::context::Context;

/// The risks that the caller accepts.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct AcceptArgs {
    /// Accept this risk; can be repeated. `cgs service verify --help` describes the risks
    #[arg(long, value_name = "RISK", value_parser = risk_parser(), hide_possible_values = true)]
    accept: Vec<Risk>,
}

impl From<Vec<Risk>> for AcceptArgs {
    fn from(accept: Vec<Risk>) -> Self {
        Self { accept }
    }
}

impl AcceptArgs {
    pub(crate) fn risks(&self) -> &[Risk] {
        &self.accept
    }

    pub(crate) fn acceptance(&self) -> Acceptance {
        Acceptance::from_risks(&self.accept)
    }

    /// Runs `work`, whose deposits pass the gate with these risks accepted, and then prints the gate's warnings.
    pub(crate) async fn deposit<T>(&self, context: &Context, work: impl Future<Output = Result<T>>) -> Result<T> {
        let (outcome, warnings) = with_gate(self.acceptance(), Box::pin(work)).await;
        warn(&warnings, context);
        outcome
    }
}

/// Prints one line for each finding that the caller has not accepted. If a node has no TEE, the findings that follow from
/// that are left out.
pub(crate) fn warn(findings: &[RiskFinding], context: &Context) {
    let open = || findings.iter().filter(|finding| !finding.is_accepted);
    let is_virtual = open().any(|finding| finding.concern == Concern::VirtualPlatform);
    let is_implied = |concern: Concern| {
        is_virtual && concern != Concern::VirtualPlatform && concern.is_covered_by(Risk::VirtualPlatform)
    };
    for finding in open().filter(|finding| !is_implied(finding.concern)) {
        context.remark(&ProposalFinding::from(finding).to_string());
    }
}

/// Returns a parser for the name of a risk.
pub(crate) fn risk_parser() -> impl TypedValueParser<Value = Risk> {
    let names = Risk::ALL.map(|risk| PossibleValue::new(risk.name()).help(describe(risk)));
    PossibleValuesParser::new(names).try_map(|name| Risk::from_name(&name).ok_or("unknown risk"))
}

fn describe(risk: Risk) -> Option<&'static str> {
    Some(match risk {
        Risk::VirtualPlatform => "A node runs without a TEE, so its host can read and modify everything",
        Risk::UnattestedProgram => "The evidence does not prove that the nodes run a program that you trust",
        Risk::UnprovenCustody => "The service key may have reached other programs",
        Risk::ForgeableEvidence => "The service has admitted AMD Milan processors, whose evidence can be forged",
        Risk::SoleDecryptor => "One other member can decrypt your deposits, or could read a key that protects them",
        Risk::CustomRules => {
            "The service has had a custom or downgraded constitution, approves proposals automatically, or restarts \
             without witnesses"
        }
        Risk::UnrestrictedVerifier => "A policy accepts verifier tokens without requiring Intel TDX",
        Risk::ExistingContract => "You have neither voted for the contract and its policy nor been shown them",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_risk_is_described() {
        assert!(Risk::ALL.into_iter().all(|risk| describe(risk).is_some()));
    }
}
