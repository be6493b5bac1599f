//! Decides whether the guarantee holds for an owner's data under a contract (D183).

use std::fmt;

use connection::finding::{Concern, RiskFinding};
use protocol::countersigning::KeyStatus;
use serde::{Serialize, ser::SerializeStruct as _};

use super::{Exposure, state::Verification};
use crate::{
    Hint, Result, Service,
    countersigning::{Signer, Standing},
};

/// Whether the guarantee holds for the caller's data. Its [`Display`](fmt::Display) is one line, with the first gap.
#[derive(Debug, Clone)]
pub struct Guarantee {
    gaps: Vec<Gap>,
    has_tee: bool,
}

/// A condition of the guarantee. An owner is told about those that are not met in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Condition {
    /// The service is attested and verified, and has no risk, whether accepted or not.
    Service,
    /// Every clean room that can receive the owner's keys is a TEE that the owner has identified.
    CleanRoom,
    /// This profile has locked the data, and has countersigned every disclosure since.
    Countersigning,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Gap {
    /// Whether no step can close it, so that every other gap comes first.
    is_final: bool,
    condition: Condition,
    /// The words after "the guarantee".
    text: String,
    /// The hints that `text` states.
    hints: Vec<Hint>,
}

impl Gap {
    fn new(condition: Condition, why: &str) -> Self {
        Self { is_final: false, condition, text: format!("does not hold, because {why}"), hints: Vec::new() }
    }

    fn unknown(condition: Condition, why: &str) -> Self {
        Self { is_final: false, condition, text: format!("cannot be confirmed, because {why}"), hints: Vec::new() }
    }

    fn for_key(condition: Condition, key: &KeyStatus, why: &str, step: &str) -> Self {
        let name = &key.name;
        let text = match key.is_current {
            true => format!("does not hold for {name}, because {why}. {step}"),
            false => format!("does not hold for an earlier key of {name}, because {why}"),
        };
        Self { is_final: !key.is_current, condition, text, hints: Vec::new() }
    }

    fn then(self, hint: Hint) -> Self {
        Self { text: format!("{}. {hint}", self.text), hints: vec![hint], ..self }
    }
}

impl Guarantee {
    /// Returns the hints that the line states.
    pub fn hints(&self) -> &[Hint] {
        self.gaps.iter().min().map_or(&[], |gap| &gap.hints)
    }

    /// Returns whether every condition is met.
    pub fn holds(&self) -> bool {
        self.gaps.is_empty()
    }

    /// Returns whether the service runs in a TEE.
    pub fn has_tee(&self) -> bool {
        self.has_tee
    }

    /// Returns whether a condition is not met. Without a TEE, the clean rooms are not examined.
    pub fn lacks(&self, condition: Condition) -> bool {
        self.gaps.iter().any(|gap| gap.condition == condition)
    }
}

impl fmt::Display for Guarantee {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the guarantee {}", self.gaps.iter().min().map_or("holds for your data", |gap| &gap.text))
    }
}

impl Serialize for Guarantee {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        let mut fields = serializer.serialize_struct("Guarantee", 3)?;
        fields.serialize_field("holds", &self.holds())?;
        fields.serialize_field("missing", &self.gaps.iter().min().map(|gap| gap.condition))?;
        fields.serialize_field("text", &self.to_string())?;
        fields.end()
    }
}

impl Service {
    /// Returns whether the guarantee holds for every key that the caller has ever stored under a contract, the contracts
    /// that it replaced and its replacements. Returns `None` if there is no such key, or no profile.
    ///
    /// # Errors
    /// See [`Self::custody`] and [`Self::countersign`].
    pub async fn guarantee(&self, contract: &str) -> Result<Option<Guarantee>> {
        let (standing, quote) = tokio::try_join!(Box::pin(self.standing(contract)), self.quote())?;
        let Some(standing) = standing else {
            return Ok(None);
        };
        let mut gaps = countersigning_gaps(&standing);
        let has_tee = !quote.is_virtual();
        if has_tee {
            let findings = self.deposit_risks(Some(&standing.latest)).await?;
            // Identifying the program now would not help an owner that has accepted an unknown one.
            let is_moot =
                |gap: &Gap| gap.condition == Condition::CleanRoom && standing.exposures.contains(&Exposure::CleanRoom);
            gaps.extend(findings.iter().filter_map(finding_gap).filter(|gap| !is_moot(gap)));
            if self.gate_state()?.verification != Verification::Passed && !has(&gaps, Condition::Service) {
                gaps.push(Gap::unknown(Condition::Service, "the service is not verified").then(Hint::Verify));
            }
        } else {
            gaps.push(Gap::new(Condition::Service, "the service has no TEE, so its host can read your data"));
        }
        note_current_keys(&mut gaps, &standing);
        Ok(Some(Guarantee { gaps, has_tee }))
    }
}

/// Extends the gaps if they all concern earlier keys. The host can hide that a current key was one of those.
fn note_current_keys(gaps: &mut [Gap], standing: &Standing) {
    if gaps.iter().all(|gap| gap.is_final)
        && !standing.exposures.iter().any(|broken| matches!(broken, Exposure::Service | Exposure::CleanRoom))
        && standing.keys.iter().flatten().any(|key| key.is_current)
    {
        for gap in gaps {
            gap.text += ". Your current keys are protected, unless you have reused an earlier one";
        }
    }
}

fn has(gaps: &[Gap], condition: Condition) -> bool {
    gaps.iter().any(|gap| gap.condition == condition)
}

fn finding_gap(finding: &RiskFinding) -> Option<Gap> {
    let gap = match finding.concern {
        // This concerns the next deposit. The stored keys have their own gaps.
        Concern::UnlockedKey => return None,
        concern if concern.is_advice() => return None,
        concern if concern.is_about_clean_rooms() => Gap::new(Condition::CleanRoom, &finding.text),
        Concern::Unchecked => Gap::unknown(Condition::Service, &finding.text),
        Concern::ExistingContract => Gap::unknown(Condition::CleanRoom, &finding.text),
        _ => Gap::new(Condition::Service, &finding.text),
    };
    Some(Gap { hints: finding.hints.clone(), ..gap })
}

fn countersigning_gaps(standing: &Standing) -> Vec<Gap> {
    const AGAIN: &str = "To protect newer data, provide it from this profile";
    let Standing { latest, signer, limits_lost_until, exposures, keys } = standing;
    let Some(keys) = keys else {
        return vec![Gap::unknown(Condition::Countersigning, "a node keeps no record of your keys. Upgrade all nodes")];
    };
    let contract = latest.clone();
    let fails = Gap::new;
    let unknown = Gap::unknown;
    let own = match signer {
        Signer::ThisProfile => None,
        Signer::Nobody => Some(
            fails(
                Condition::Countersigning,
                "your data is not locked, so the other members or a hidden copy can obtain it",
            )
            .then(Hint::Countersign { contract }),
        ),
        Signer::OtherProfile => {
            Some(unknown(Condition::Countersigning, "another profile countersigns for you").then(Hint::UseOtherProfile))
        }
        Signer::Restored => Some(
            fails(
                Condition::Countersigning,
                "this profile appears to have been restored or replaces a lost one, and signs nothing",
            )
            .then(Hint::ResumeAfterRestore { contract }),
        ),
        Signer::Unapproved => Some(
            unknown(
                Condition::Service,
                "its key, its constitution or your vote has changed, so this profile signs nothing",
            )
            .then(Hint::ApproveChange { contract }),
        ),
        Signer::OtherCopy => Some(
            unknown(Condition::Countersigning, "the service lacks something that you have countersigned")
                .then(Hint::ReviewLoss),
        ),
        Signer::Left => {
            Some(unknown(Condition::Countersigning, "you have left the contract, and no longer countersign"))
        }
    };
    let is_signing = own.is_none();
    let mut gaps = Vec::from_iter(own);
    for key in keys {
        if is_signing && !(key.is_countersigned && key.is_locked) {
            let why = "you provided that key without a lock, or also under another contract";
            gaps.push(Gap::for_key(Condition::Countersigning, key, why, AGAIN));
        } else if is_signing && Some(key.seqno) <= *limits_lost_until {
            let why = "a restore, a rollback or the loss of a profile has lost count of what was disclosed";
            gaps.push(Gap::for_key(Condition::Countersigning, key, why, AGAIN));
        }
        if !key.is_tied {
            let why = "you allowed a trusted host to receive that key, or provided it without tying it to the policy";
            gaps.push(Gap::for_key(Condition::CleanRoom, key, why, "To protect newer data, provide it for TEEs only"));
        }
    }
    for exposure in exposures {
        let gap = match exposure {
            Exposure::Service => unknown(Condition::Service, "you have accepted custom rules"),
            Exposure::CleanRoom => {
                fails(Condition::CleanRoom, "you have accepted a clean room that you could not identify")
            }
            Exposure::Policy => {
                fails(Condition::CleanRoom, "you have sent a key that was not tied to TEEs which you approve")
            }
            Exposure::Countersigning => {
                fails(Condition::Countersigning, "you have sent a key without a lock, which a copy can have kept")
            }
            // This concerns only keys that are not locked, which have their own gaps.
            Exposure::Quorum => continue,
        };
        // An earlier key must not hide an exposure that also affects the current ones.
        if *exposure == Exposure::CleanRoom || !has(&gaps, gap.condition) {
            gaps.push(Gap { is_final: true, ..gap });
        }
    }
    gaps
}

#[cfg(test)]
mod tests;
