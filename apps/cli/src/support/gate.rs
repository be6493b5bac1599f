//! The `--accept` option, the questions about risk, and the warnings of the deposit gate (D63, D142).

use std::{collections::BTreeSet, sync::Arc};

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use client::{
    ClientError,
    custody::{Acceptance, Concern, Refusal, Risk, RiskFinding, RiskOwner},
};
use parking_lot::Mutex;
use tasks::{
    data::risks::RiskQuestion,
    error::{Result, TaskError},
    voting::check::ProposalFinding,
};

use crate::{
    context::{Context, Session},
    hints,
    output::{Printer, confirmation, one_line},
};

/// Length of the digest of a refusal's causes.
const DIGEST_CHARS: usize = 32;

/// The risks that the caller accepts for one deposit or vote.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct AcceptArgs {
    /// Accept the risks that a refusal has listed under this digest, instead of being asked on a terminal
    #[arg(long, value_name = "DIGEST")]
    accept: Vec<Accepted>,
}

/// A value of `--accept`.
#[derive(Debug, Clone)]
enum Accepted {
    /// Whatever is found under a risk's name.
    Risk(Risk),
    /// Exactly the causes with this digest.
    Causes(String),
}

/// The risks that the caller accepts for all its later deposits.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct StandingRisks {
    /// Accept this risk, instead of being asked on a terminal. `cgs service verify --help` describes the risks
    #[arg(long, value_name = "RISK", value_parser = risk_parser(), hide_possible_values = true)]
    pub(crate) accept: Vec<Risk>,
}

impl std::str::FromStr for Accepted {
    type Err = &'static str;

    fn from_str(typed: &str) -> Result<Self, Self::Err> {
        let is_digest = typed.len() == DIGEST_CHARS && typed.bytes().all(|digit| digit.is_ascii_hexdigit());
        match Risk::from_name(typed) {
            Some(risk) => Ok(Self::Risk(risk)),
            None if is_digest => Ok(Self::Causes(typed.to_ascii_lowercase())),
            None => Err("expected the digest that a refusal has printed"),
        }
    }
}

impl AcceptArgs {
    /// Returns whether the caller has accepted this risk by its name.
    pub(crate) fn names(&self, risk: Risk) -> bool {
        self.accept.iter().any(|accepted| matches!(accepted, Accepted::Risk(named) if *named == risk))
    }

    /// Runs `work` with a session whose deposits and votes pass the gate with these risks accepted, and then prints the
    /// gate's warnings. On a terminal, the caller is asked about any other risk.
    pub(crate) async fn deposit<T>(
        &self,
        session: &Session,
        context: &Context,
        work: impl AsyncFnOnce(&Session) -> Result<T>,
    ) -> Result<T> {
        let mut risks = Vec::new();
        let mut digests = Vec::new();
        for accepted in &self.accept {
            match accepted {
                Accepted::Risk(risk) => risks.push(*risk),
                Accepted::Causes(digest) => digests.push(digest.clone()),
            }
        }
        let caller = Arc::new(Caller {
            digests,
            answered: Mutex::default(),
            warnings: Mutex::default(),
            output: context.output,
        });
        let service = session.accepting(Acceptance::from_risks(&risks)).asking(caller.clone());
        let outcome = Box::pin(work(&session.with_service(service))).await;
        let mut warnings = caller.warnings.lock();
        warnings.retain(|finding| finding.concern != Concern::FirstLock);
        warn(&warnings, context);
        outcome.map_err(offer_digest)
    }
}

/// Whoever runs the command: a script with its digests, or a person at a terminal.
#[derive(Debug)]
struct Caller {
    digests: Vec<String>,
    /// The causes that the person has accepted during this command, which can pass the gate several times.
    answered: Mutex<BTreeSet<String>>,
    warnings: Mutex<Vec<RiskFinding>>,
    output: Printer,
}

impl RiskOwner for Caller {
    fn accepts(&self, refusal: &Refusal) -> bool {
        if refusal.digest().is_some_and(|digest| self.digests.contains(&digest)) {
            return true;
        }
        let groups = RiskQuestion::group(&refusal.findings);
        let Some(groups) = groups.filter(|_| confirmation::has_terminal() && !self.output.is_json()) else {
            return false;
        };
        let mut answered = self.answered.lock();
        groups.into_iter().all(|(question, mut findings)| {
            findings.retain(|finding| !finding.causes.iter().all(|cause| answered.contains(cause)));
            let causes: Vec<String> = findings.iter().map(|found| hints::finding(&found.text, &found.hints)).collect();
            let is_accepted = causes.is_empty() || ask(question, &causes, self.output).unwrap_or(false);
            if is_accepted {
                answered.extend(findings.iter().flat_map(|finding| finding.causes.iter().cloned()));
            }
            is_accepted
        })
    }

    fn warn(&self, finding: &RiskFinding) {
        let mut warnings = self.warnings.lock();
        if !warnings.contains(finding) {
            // The other warnings follow the command's outcome, but this one must precede the lock.
            if finding.concern == Concern::FirstLock {
                self.output.remark(format!("note: {}", one_line(&finding.text)));
            }
            warnings.push(finding.clone());
        }
    }
}

/// Shows the causes of a risk, and asks whether the person accepts them. Without a terminal, the answer is no.
pub(crate) fn ask(question: RiskQuestion, causes: &[String], output: Printer) -> Result<bool> {
    if !confirmation::has_terminal() {
        return Ok(false);
    }
    for cause in causes {
        output.remark(format!("risk: {}", one_line(cause)));
    }
    Ok(confirmation::ask(question.text())? == Some(true))
}

/// Makes a refusal also name the digest of its causes, which accepts nothing else.
fn offer_digest(error: TaskError) -> TaskError {
    let TaskError::Client(ClientError::Blocked { refusal }) = &error else {
        return error;
    };
    let Some(digest) = refusal.digest() else {
        return error;
    };
    // These risks concern the whole service, so the profile has not accepted them in a verification.
    let standing = if refusal.is_not_verifiable() {
        ". To accept them for all your deposits, pass the same to `cgs service verify`, and then run `cgs service \
         acknowledge`"
    } else {
        ""
    };
    TaskError::Named {
        text: format!("{}{standing}. To accept only these causes, pass --accept {digest}", hints::message(&error)),
        source: Box::new(error),
    }
}

/// Prints findings to standard error.
pub(crate) fn print(findings: &[ProposalFinding], context: &Context) {
    context.note_each(findings.iter().map(|finding| context.word(&finding.note_for_signer())));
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
        context.reporter().advise(&ProposalFinding::from(finding).note_for_signer());
    }
}

/// Returns a parser for the name of a risk.
pub(crate) fn risk_parser() -> impl TypedValueParser<Value = Risk> {
    let names = Risk::ALL.into_iter().map(|risk| PossibleValue::new(risk.name()).help(describe(risk)));
    PossibleValuesParser::new(names).try_map(|name| Risk::from_name(&name).ok_or("unknown risk"))
}

fn describe(risk: Risk) -> Option<&'static str> {
    Some(match risk {
        Risk::VirtualPlatform => "A node runs without a TEE, so its host can read and modify everything",
        Risk::UnattestedProgram => "The evidence does not prove that the nodes run a program that you trust",
        Risk::UnprovenCustody => "The service key may have reached other programs",
        Risk::ForgeableEvidence => {
            "The service has admitted AMD Milan processors or machines below the firmware baseline, whose evidence can \
             be forged"
        }
        Risk::UnlockedKey => "Your key is not locked, so a majority of the members or a hidden copy can obtain it",
        Risk::CustomRules => {
            "The service has had a custom or downgraded constitution, approves proposals automatically, or restarts \
             without witnesses"
        }
        Risk::UnrestrictedVerifier => "A policy accepts verifier tokens without requiring Intel TDX",
        Risk::UnidentifiedCleanRoom => "A policy admits a clean room whose program you have not identified",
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
