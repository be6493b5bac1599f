//! The gate's findings, and the refusal that they cause.

use std::{collections::BTreeSet, fmt};

use protocol::custody::Risk;
use serde::Serialize;

use crate::Hint;

/// Length of a refusal's digest. A host would have to find other causes with the same digest.
const DIGEST_BYTES: usize = 16;

/// The kind of a [`RiskFinding`]. Findings are reported in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Concern {
    /// The profile's last verification found a mismatch.
    FailedVerification,
    /// The member's registered recovery key is not the key that the member holds.
    WrongRecoveryKey,
    /// A profile for another service has the same recovery key.
    SharedRecoveryKey,
    /// The member is about to become active, but the profile has no passed verification.
    NotVerified,
    /// The origin of a service key is forged or missing.
    InvalidOrigin,
    /// The service does not enforce the custody rules, because it has not reached their format level.
    OldService,
    /// A check could not be completed.
    Unchecked,
    /// A node has no TEE.
    VirtualPlatform,
    /// The nodes' evidence does not identify a trusted program.
    UnattestedProgram,
    /// The service's first key was not bound, so it may have reached any program.
    TransferableKey,
    /// A key may have reached a program or firmware that the owner does not trust.
    UnprovenKey,
    /// A key may have reached machines whose evidence can be forged.
    ForgeableEvidence,
    /// A group that is no longer a quorum could read a key that the service still uses. This is only a warning.
    StaleKey,
    /// A constitution that cgs never released, or a downgraded constitution, is or was in force.
    CustomConstitution,
    /// An operator's proposals are approved without a vote.
    AutomaticApproval,
    /// The host can restart the service from an older disk without the members.
    UnwitnessedRestarts,
    /// The contract or its policy was decided without the owner, who has not been shown it.
    ExistingContract,
    /// A policy lets an external verifier admit machines that may not protect the deposit.
    UnrestrictedVerifier,
    /// A policy admits a program that the profile cannot identify. A service without a TEE implies this.
    UnidentifiedCleanRoom,
    /// No lock protects the deposit, or the tokens for the owner's services, from a quorum or a copy.
    UnlockedKey,
    /// The deposit makes clean rooms depend on this profile. This is only a warning.
    FirstLock,
    /// The owner has no vote on the contract. This is only a warning.
    NoSay,
    /// The member has not confirmed its recovery key. This is only a warning.
    UnconfirmedRecoveryKey,
}

impl Concern {
    /// Returns the risk under which an owner can accept the finding.
    pub fn risk(self) -> Option<Risk> {
        match self {
            Self::VirtualPlatform => Some(Risk::VirtualPlatform),
            Self::UnattestedProgram => Some(Risk::UnattestedProgram),
            Self::TransferableKey | Self::UnprovenKey => Some(Risk::UnprovenCustody),
            Self::ForgeableEvidence => Some(Risk::ForgeableEvidence),
            Self::CustomConstitution | Self::AutomaticApproval | Self::UnwitnessedRestarts => Some(Risk::CustomRules),
            Self::UnlockedKey => Some(Risk::UnlockedKey),
            Self::ExistingContract => Some(Risk::ExistingContract),
            Self::UnrestrictedVerifier => Some(Risk::UnrestrictedVerifier),
            Self::UnidentifiedCleanRoom => Some(Risk::UnidentifiedCleanRoom),
            Self::FailedVerification
            | Self::WrongRecoveryKey
            | Self::SharedRecoveryKey
            | Self::NotVerified
            | Self::InvalidOrigin
            | Self::OldService
            | Self::Unchecked
            | Self::StaleKey
            | Self::FirstLock
            | Self::NoSay
            | Self::UnconfirmedRecoveryKey => None,
        }
    }

    /// Returns the cause of a finding that has no other cause than its kind, if it can be accepted.
    pub fn cause(self) -> Option<String> {
        self.risk().and(serde_json::json!(self).as_str()).map(str::to_owned)
    }

    pub fn is_advice(self) -> bool {
        matches!(self, Self::StaleKey | Self::FirstLock | Self::NoSay | Self::UnconfirmedRecoveryKey)
    }

    /// Returns whether the finding ends with the policy that causes it, although a key may have been released under it.
    pub fn is_about_clean_rooms(self) -> bool {
        matches!(self, Self::UnidentifiedCleanRoom | Self::UnrestrictedVerifier)
    }

    /// Returns whether accepting `risk` covers this kind of finding.
    #[must_use]
    pub fn is_covered_by(self, risk: Risk) -> bool {
        let is_implied = match self {
            Self::UnattestedProgram | Self::TransferableKey | Self::UnprovenKey | Self::UnwitnessedRestarts => {
                risk == Risk::VirtualPlatform
            }
            // Each of these risks already gives up the proof of who holds the service key.
            Self::ForgeableEvidence => {
                matches!(risk, Risk::VirtualPlatform | Risk::UnattestedProgram | Risk::UnprovenCustody)
            }
            _ => false,
        };
        is_implied || self.risk() == Some(risk)
    }
}

/// A reason why a secret could reach somebody whom its owner has not approved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct RiskFinding {
    /// The kind of finding.
    pub concern: Concern,
    /// The risk under which the owner can accept the finding, if any.
    pub risk: Option<Risk>,
    /// What was found and how to fix it, without a final full stop.
    pub text: String,
    /// Stable identifiers of the facts behind the finding, such as one for each custom constitution.
    pub causes: Vec<String>,
    /// Whether the owner has accepted all the causes.
    #[serde(rename = "accepted")]
    pub is_accepted: bool,
    /// The hints that `text` states.
    #[serde(skip)]
    pub hints: Vec<Hint>,
}

impl RiskFinding {
    /// Creates a finding whose only cause is its kind.
    pub fn new(concern: Concern, text: impl Into<String>) -> Self {
        Self::caused_by(concern, text, concern.cause())
    }

    /// Creates a finding that is accepted only once all of its causes are.
    pub fn caused_by(concern: Concern, text: impl Into<String>, causes: impl IntoIterator<Item = String>) -> Self {
        Self {
            concern,
            risk: concern.risk(),
            text: text.into(),
            causes: causes.into_iter().collect(),
            is_accepted: false,
            hints: Vec::new(),
        }
    }

    /// Appends a hint to the text, as a further sentence.
    #[must_use]
    pub fn then(mut self, hint: Hint) -> Self {
        self.text += &format!(". {hint}");
        self.stating([hint])
    }

    /// Lists hints that the text already states.
    #[must_use]
    pub fn stating(mut self, hints: impl IntoIterator<Item = Hint>) -> Self {
        self.hints.extend(hints);
        self
    }

    /// Returns whether the finding stops a deposit.
    pub fn is_blocking(&self) -> bool {
        !self.concern.is_advice() && !self.is_accepted
    }
}

impl fmt::Display for RiskFinding {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.risk {
            Some(risk) => write!(formatter, "{} ({risk})", self.text),
            None => formatter.write_str(&self.text),
        }
    }
}

/// The findings for which a deposit or an acknowledgement was not sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    /// The blocking findings, in the order of their [`Concern`]. There is at least one.
    pub findings: Vec<RiskFinding>,
}

impl Refusal {
    /// Returns the refusal that the findings cause, if any of them is blocking.
    pub fn from_findings(findings: &[RiskFinding]) -> Option<Self> {
        let mut findings: Vec<RiskFinding> = findings.iter().filter(|found| found.is_blocking()).cloned().collect();
        findings.sort_by_key(|finding| finding.concern);
        (!findings.is_empty()).then_some(Self { findings })
    }

    /// Returns 32 hexadecimal digits that identify the causes of all the findings, or `None` if a finding cannot be
    /// accepted.
    pub fn digest(&self) -> Option<String> {
        let is_acceptable = self.findings.iter().all(|finding| finding.risk.is_some());
        let causes: BTreeSet<&String> = self.findings.iter().flat_map(|finding| &finding.causes).collect();
        let digest = crypto::sha256(serde_json::json!(causes).to_string().as_bytes());
        is_acceptable.then(|| hex::encode(digest.split_at(DIGEST_BYTES).0))
    }

    /// Returns whether the first finding says that the service cannot be verified, rather than that it is not as expected.
    pub fn is_not_verifiable(&self) -> bool {
        matches!(
            self.findings.first().map(|finding| finding.concern),
            Some(
                Concern::VirtualPlatform
                    | Concern::UnattestedProgram
                    | Concern::TransferableKey
                    | Concern::UnprovenKey
                    | Concern::ForgeableEvidence
            )
        )
    }

    /// Returns the fewest risks that cover all the findings that can be accepted.
    #[must_use]
    pub fn risks(&self) -> Vec<Risk> {
        let mut risks: Vec<Risk> = Vec::new();
        for finding in &self.findings {
            if !risks.iter().any(|risk| finding.concern.is_covered_by(*risk)) {
                risks.extend(finding.risk);
            }
        }
        risks
    }

    /// Returns the hints that the message states.
    pub(crate) fn hints(&self) -> Vec<Hint> {
        self.findings.iter().flat_map(|finding| finding.hints.clone()).chain(self.acceptance()).collect()
    }

    fn acceptance(&self) -> Option<Hint> {
        self.findings.iter().all(|finding| finding.risk.is_some()).then(|| Hint::AcceptRisks { risks: self.risks() })
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts: Vec<&str> = self.findings.iter().map(|finding| finding.text.as_str()).collect();
        write!(formatter, "nothing was sent, because {}", texts.join(". Also, "))?;
        self.acceptance().map_or(Ok(()), |hint| write!(formatter, ". {hint}"))
    }
}
