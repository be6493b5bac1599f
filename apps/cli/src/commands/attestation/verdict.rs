//! The verdict on attestation evidence: the outcome of each check, and the overall result.

use ::attestation::{
    BindingError, Check, Platform, Proven, Rejection, Trail, Verifier,
    claims::add_endorsement_ledgers,
    policy::Explanation,
    snp,
    statement::{self, Ledgers},
};
use protocol::without_nulls;
use serde_json::{Value, json};
use tasks::{error::Exit, files::extend};

use super::files::EvidenceParseResult;

/// The document format check, which runs before all other checks.
const FORMAT_CHECK: Check = Check::DocumentFormat;

pub(super) struct Verdict {
    /// The platform, if the document could be parsed.
    pub(super) platform: Option<Platform>,
    /// All checks, in order.
    pub(super) checks: Vec<(Check, Outcome)>,
    /// Properties that verification does not cover.
    pub(super) unchecked: Vec<&'static str>,
    /// The verified claims and keys; `None` if a check failed.
    pub(super) proven: Option<Proven>,
    /// The comparison with the policies, if any were given.
    pub(super) policy: Option<Explanation>,
    /// Whether the evidence binds the key, if one was given.
    pub(super) key: Option<Result<(), BindingError>>,
}

pub(super) enum Outcome {
    Passed,
    Failed(Rejection),
    /// The check did not run, because a previous check failed.
    NotReached,
}

impl Verdict {
    /// Verifies evidence and records the outcome of each check.
    pub(super) fn from_evidence(document: EvidenceParseResult) -> Self {
        let document = match document {
            Ok(document) => document,
            Err(rejection) => return Self::from_parse_failure(rejection),
        };
        let mut trail = Trail::new();
        let verified = document.verify(&mut Verifier::new(0), &mut trail);
        let mut failed = verified.as_ref().err().cloned();
        let mut checks = vec![(FORMAT_CHECK, Outcome::Passed)];
        checks.extend(document.checks().into_iter().enumerate().map(|(number, check)| {
            let is_passed = number < trail.passed().len();
            let outcome = if is_passed { Some(Outcome::Passed) } else { failed.take().map(Outcome::Failed) };
            (check, outcome.unwrap_or(Outcome::NotReached))
        }));
        Self {
            platform: Some(document.platform()),
            checks,
            unchecked: document.unchecked(),
            proven: verified.ok(),
            policy: None,
            key: None,
        }
    }

    /// Adds claims for the ledgers that registered the UVM endorsement. Older endorsements have no receipt, which is
    /// not an error.
    pub(super) fn add_registration(&mut self, endorsement: &[u8], ledgers: &Ledgers) {
        let registered = statement::verify(endorsement, ledgers, &mut Trail::new());
        if let (Some(proven), Ok(registered)) = (&mut self.proven, registered) {
            add_endorsement_ledgers(&mut proven.claims, &registered);
        }
    }

    /// Verifies the publisher's signed statement about a software version, and adds its claims.
    pub(super) fn add_release(&mut self, message: &[u8], ledgers: &Ledgers) {
        let mut trail = Trail::new();
        let verified = statement::verify(message, ledgers, &mut trail);
        let claims = match (&self.proven, verified) {
            (None, _) => return,
            (Some(proven), Ok(release)) => proven.platform.kind().with_release(&proven.claims, &release),
            (Some(_), Err(why)) => Err(why),
        };
        self.checks.extend(trail.passed().iter().map(|check| (*check, Outcome::Passed)));
        match claims {
            Ok(claims) => {
                self.checks.push((Check::StatementSoftware, Outcome::Passed));
                if let Some(proven) = &mut self.proven {
                    proven.claims = claims;
                }
            }
            Err(why) => {
                self.checks.push((why.check, Outcome::Failed(why)));
                self.proven = None;
            }
        }
    }

    fn from_parse_failure(rejection: Rejection) -> Self {
        let checks = vec![(FORMAT_CHECK, Outcome::Failed(rejection))];
        Self { platform: None, checks, unchecked: Vec::new(), proven: None, policy: None, key: None }
    }

    /// Returns the rejection from the failed check, if any.
    pub(super) fn failed(&self) -> Option<&Rejection> {
        self.checks.iter().find_map(|(_, outcome)| match outcome {
            Outcome::Failed(rejection) => Some(rejection),
            Outcome::Passed | Outcome::NotReached => None,
        })
    }

    /// Returns the failure exit code, or `None` if all requirements are met.
    pub(super) fn exit(&self) -> Option<Exit> {
        let has_policy = self.policy.as_ref().is_none_or(|explained| explained.met);
        let has_key = self.key.as_ref().is_none_or(Result::is_ok);
        match (&self.proven, has_policy && has_key) {
            (None, _) => Some(Exit::ProofFailed),
            (Some(_), false) => Some(Exit::NotAsExpected),
            (Some(_), true) => None,
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let mut json = json!({
            "verified": self.proven.is_some(),
            "platform": self.platform.map(Platform::name),
            "checks": self.checks.iter().map(check).collect::<Vec<_>>(),
            "notChecked": self.unchecked,
        });
        let proven = self.proven.as_ref();
        let findings = json!({
            "processor": proven.and_then(|proven| proven.snp.as_ref()).map(processor_verdict),
            "claims": proven.map(|proven| &proven.claims),
            "policy": self.policy,
            "key": self.key.as_ref().map(|bound| json!({"bound": bound.is_ok(), "reason": reason(bound)})),
        });
        extend(&mut json, "", without_nulls(findings));
        json
    }
}

/// Returns the reason why the evidence does not bind the key, if it does not.
pub(super) fn reason(bound: &Result<(), BindingError>) -> Option<String> {
    bound.as_ref().err().map(ToString::to_string)
}

fn check((check, outcome): &(Check, Outcome)) -> Value {
    let mut json = json!({"check": check.name(), "meaning": check.meaning()});
    let more = match outcome {
        Outcome::Passed => json!({"outcome": "passed"}),
        Outcome::Failed(rejection) => {
            json!({"outcome": "failed", "expected": rejection.expected, "found": rejection.found, "text": rejection.to_string()})
        }
        Outcome::NotReached => json!({"outcome": "not reached"}),
    };
    extend(&mut json, "", more);
    json
}

fn processor_verdict(snp: &snp::Verified) -> Value {
    let report = &snp.report;
    let chain = &snp.chain;
    let family = chain.family();
    json!({
        "family": family.name(),
        "product": chain.product(),
        "signedBy": chain.key().name(),
        "provider": chain.provider(),
        "root": {"name": format!("ARK-{family}"), "keySha256": family.root()},
        "certificate": {"subject": chain.chip().subject(), "sha256": chain.chip().id()},
        "chipId": hex::encode(report.chip_id()),
        "reportVersion": report.version(),
        "policy": format!("{:#x}", report.policy().0),
        "tcb": {
            "reported": tcb(report.reported_tcb(family)),
            "current": tcb(report.current_tcb(family)),
            "committed": tcb(report.committed_tcb(family)),
            "launch": tcb(report.launch_tcb(family)),
        },
    })
}

fn tcb(tcb: snp::Tcb) -> Value {
    json!({"hex": tcb.to_hex(), "text": tcb.to_string()})
}
