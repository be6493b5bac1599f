//! The check that runs before a secret, grant or sealed text is sent.

use std::{collections::BTreeSet, fmt::Debug};

use connection::finding::{Refusal, RiskFinding};
use protocol::{consent::ReleasePolicy, custody::CustodyHead};

use super::{
    Locking,
    chain::Custody,
    contract::{ContractCheck, ContractFacts},
    risks::preconditions,
    survey::Refusals,
};
use crate::{ClientError, CopyWatch, Result, Service, pin::Fork};

/// Maximum number of times that the gate starts again because the responses do not all come from the same chain.
const MAX_ATTEMPTS: u32 = 5;

/// Somebody who can accept a refusal's findings at the moment when they are found.
pub trait RiskOwner: Debug + Send + Sync {
    /// Returns whether the owner accepts exactly these findings for this request. Each of them has a [`Risk`](super::Risk).
    fn accepts(&self, refusal: &Refusal) -> bool;

    /// Receives a finding that does not stop the request. The gate reports it again each time that it runs.
    fn warn(&self, finding: &RiskFinding);
}

/// The gate's permission to send one deposit, with the state that the gate checked.
#[derive(Debug, Default)]
pub struct Clearance {
    head: Option<CustodyHead>,
    policy: Option<ReleasePolicy>,
    findings: Vec<RiskFinding>,
    pub(crate) locking: Locking,
    pub(crate) has_locks: bool,
    lock_finding: Option<RiskFinding>,
    /// What the accepted findings and the warnings mean for the guarantee.
    pub(crate) broken: Vec<super::Exposure>,
}

impl Clearance {
    /// Returns the custody chain that was checked, which the deposit must name.
    pub fn head(&self) -> Option<CustodyHead> {
        self.head
    }

    /// Returns whether a secret would be locked.
    pub fn locks(&self) -> bool {
        self.locking == Locking::Required && self.has_locks
    }

    /// Returns the terms and policy that were checked, unless the node cannot tie deposits to them.
    pub fn release_policy(&self) -> Option<&ReleasePolicy> {
        self.policy.as_ref()
    }
}

impl Service {
    /// Checks who could obtain a sealed text or anything else that is about to be stored under a contract.
    ///
    /// # Errors
    /// [`ClientError::Blocked`] if a finding has not been accepted, or any error that prevents the check.
    pub async fn check_deposit(&self, contract: &str) -> Result<Clearance> {
        self.clear(self.examine(Some(contract), Refusals::Fail).await?)
    }

    /// Like [`Self::check_deposit`], for a secret or a grant, which is locked if possible.
    ///
    /// # Errors
    /// See [`Self::check_deposit`].
    pub async fn check_secret_deposit(&self, contract: &str) -> Result<Clearance> {
        let mut clearance = self.examine(Some(contract), Refusals::Fail).await?;
        clearance.findings.extend(clearance.lock_finding.take());
        self.clear(clearance)
    }

    fn clear(&self, mut clearance: Clearance) -> Result<Clearance> {
        clearance.broken = super::Exposure::caused_by(&clearance.findings);
        self.refuse_or_warn(&mut clearance.findings)?;
        Ok(clearance)
    }

    /// Returns everything that the gate finds, including accepted findings, without refusing or warning. Without a
    /// contract, the findings concern the whole service. For an accepted contract, they include whether a secret is locked.
    ///
    /// # Errors
    /// See [`Self::custody`].
    pub async fn deposit_risks(&self, contract: Option<&str>) -> Result<Vec<RiskFinding>> {
        let Clearance { mut findings, lock_finding, policy, .. } = self.examine(contract, Refusals::Report).await?;
        findings.extend(lock_finding.filter(|_| policy.is_some_and(|policy| policy.accepted)));
        Ok(findings)
    }

    /// Examines one copy of the service, and starts again if its chain changes meanwhile. The future is boxed because
    /// callers nest it in their own, and the compiler limits the nesting depth of types.
    fn examine<'a>(&'a self, contract: Option<&'a str>, refusals: Refusals) -> Examination<'a> {
        Box::pin(async move {
            let mut attempts = 0;
            loop {
                attempts += 1;
                let custody = self.custody().await?;
                let Some(known) = custody.head() else {
                    return Ok(Clearance {
                        findings: preconditions(&self.gate_state()?, false),
                        ..Clearance::default()
                    });
                };
                let watch = CopyWatch::new(known);
                let clearance = self.watched(&watch).examine_chain(custody, contract, refusals).await;
                match (clearance, watch.other_copy()) {
                    (clearance, None) | (clearance @ Err(_), _) => return clearance,
                    // The chain may have come from a shared response.
                    (_, Some(_)) if attempts < MAX_ATTEMPTS => self.connection().discard_shared_reads(),
                    (_, Some(reported)) => {
                        let fork = Fork::OtherCopy { known, reported };
                        return Err(ClientError::Forked { fork });
                    }
                }
            }
        })
    }

    async fn examine_chain(&self, custody: Custody, contract: Option<&str>, refusals: Refusals) -> Result<Clearance> {
        let facts = async {
            match contract {
                Some(id) => self.read_contract(id).await,
                None => Ok(None),
            }
        };
        let (survey, facts) = tokio::join!(self.survey(custody, refusals), Box::pin(facts));
        let survey = survey?;
        let mut findings = survey.findings();
        let checked = facts.and_then(|facts| ContractFacts::check(facts, &survey, contract.unwrap_or_default()));
        let mut checked = refusals.apply(checked, "the contract", &mut findings)?;
        findings.extend(checked.findings);
        let accepted = self.accepted_risks(&survey)?.causes;
        self.safeguards().acceptance.mark(&mut findings, &accepted);
        self.safeguards().acceptance.mark(checked.lock_finding.as_mut_slice(), &accepted);
        let ContractCheck { policy, locking, has_locks, lock_finding, .. } = checked;
        Ok(Clearance {
            head: survey.custody.head(),
            policy,
            findings,
            locking,
            has_locks,
            lock_finding,
            broken: Vec::new(),
        })
    }

    /// Applies the gate's rule to findings about something other than a deposit. Only this handle's
    /// [acceptance](Self::accepting) covers them.
    ///
    /// # Errors
    /// [`ClientError::Blocked`] if a finding has not been accepted.
    pub(crate) fn require_acceptance(&self, mut findings: Vec<RiskFinding>) -> Result<()> {
        self.safeguards().acceptance.mark(&mut findings, &BTreeSet::new());
        self.refuse_or_warn(&mut findings)
    }

    /// Refuses the blocking findings unless their owner accepts them now, and reports the advice.
    fn refuse_or_warn(&self, findings: &mut Vec<RiskFinding>) -> Result<()> {
        let owner = self.safeguards().risk_owner.as_deref();
        if let Some(refusal) = Refusal::from_findings(findings) {
            if refusal.digest().is_none() || !owner.is_some_and(|owner| owner.accepts(&refusal)) {
                return Err(ClientError::Blocked { refusal });
            }
            findings.retain(|finding| !finding.is_blocking());
        }
        findings.retain(|finding| !finding.is_accepted);
        for finding in findings {
            match owner {
                Some(owner) => owner.warn(finding),
                None => tracing::warn!("{finding}"),
            }
        }
        Ok(())
    }
}

type Examination<'a> = std::pin::Pin<Box<dyn Future<Output = Result<Clearance>> + Send + 'a>>;
