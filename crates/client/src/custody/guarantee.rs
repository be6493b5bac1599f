//! Decides whether the guarantee holds for an owner's data under a contract (D183).

use std::{collections::BTreeSet, fmt};

use connection::finding::{Concern, RiskFinding};
use protocol::{countersigning::KeyStatus, custody::Risk};
use serde::{Deserialize, Serialize, ser::SerializeStruct as _};

use super::{
    chain::Custody,
    quorum::{Quorum, QuorumList},
    state::Verification,
};
use crate::{
    Hint, Names, Result, Service,
    countersigning::{Signer, Standing},
};

/// The file that lists what a profile has risked under each contract, which the service may not show any more.
const EXPOSURES_FILE: &str = "countersigning-exposures.json";

/// Stands for all contracts in that file.
pub(crate) const EVERY_CONTRACT: &str = "";

/// Whether the guarantee holds for the caller's data. Its [`Display`](fmt::Display) is one line, with the first gap.
#[derive(Debug, Clone)]
pub struct Guarantee {
    gaps: Vec<Gap>,
    /// The recovery quorums that do not need the caller.
    quorums: Option<String>,
}

/// A condition of the guarantee that is not met. An owner is told about them in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Condition {
    /// The service runs in a TEE.
    Tee,
    /// The service is verified, and has no risk, whether accepted or not.
    Service,
    /// The owner has identified every clean room that can receive its keys.
    CleanRoom,
    /// No other member can recover a key alone.
    Quorum,
    /// The owner has countersigned every disclosure since it first provided each key.
    Countersigning,
    /// Each key is released only to the TEEs that its owner approves.
    Policy,
}

impl Condition {
    /// Returns the conditions that a vote or a deposit breaks for good if it is sent despite these findings.
    pub(crate) fn broken_by(findings: &[RiskFinding]) -> Vec<Self> {
        let broken = |finding: &RiskFinding| match finding.concern.risk()? {
            _ if finding.concern.is_about_clean_rooms() => Some(Self::CleanRoom),
            Risk::SoleDecryptor => Some(Self::Quorum),
            Risk::CustomRules => Some(Self::Service),
            _ => None,
        };
        findings.iter().filter_map(broken).collect()
    }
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

    /// Returns whether a condition is not met. Without a TEE, the service and the clean rooms are not examined.
    pub fn lacks(&self, condition: Condition) -> bool {
        self.gaps.iter().any(|gap| gap.condition == condition)
    }
}

impl fmt::Display for Guarantee {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.gaps.iter().min(), &self.quorums) {
            (Some(gap), _) => write!(formatter, "the guarantee {}", gap.text),
            (None, None) => formatter.write_str("the guarantee holds for your data"),
            (None, Some(groups)) => {
                write!(formatter, "the guarantee holds for your data, which can be recovered without you by {groups}")
            }
        }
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
        let mut quorums = None;
        if quote.is_virtual() {
            gaps.push(Gap::new(Condition::Tee, "the service has no TEE, so its host can read your data"));
        } else {
            let reading = async {
                tokio::try_join!(self.deposit_risks(Some(&standing.latest)), Box::pin(self.custody()), self.members())
            };
            let (findings, custody, members) = Box::pin(reading).await?;
            // Identifying the program now would not help an owner that has accepted an unknown one.
            let is_moot =
                |gap: &Gap| gap.condition == Condition::CleanRoom && standing.exposures.contains(&gap.condition);
            gaps.extend(findings.iter().filter_map(finding_gap).filter(|gap| !is_moot(gap)));
            if self.gate_state()?.verification != Verification::Passed && !has(&gaps, Condition::Service) {
                gaps.push(Gap::unknown(Condition::Service, "the service is not verified").then(Hint::Verify));
            }
            let names = Names::new(&members);
            let me = self.calling_member().unwrap_or_default();
            let keys = standing.keys.as_deref().unwrap_or_default();
            gaps.extend(keys.iter().filter_map(|key| reader_gap(key, &custody, me, &names)));
            quorums = keys.iter().map(|key| key.seqno).min().and_then(|first| {
                let epochs = custody.chain.readers(first).epochs;
                QuorumList::without(me, epochs.into_iter().map(Quorum::from)).describe(&names)
            });
        }
        note_current_keys(&mut gaps, &standing);
        Ok(Some(Guarantee { gaps, quorums }))
    }

    /// Records that the profile is about to send something that breaks a condition for good. The host could keep the
    /// request in one copy, and show the owner another.
    pub(crate) fn note_exposure(&self, contract: &str, condition: Condition) -> Result<()> {
        let Some((profiles, name)) = self.gate_profile() else {
            return Ok(());
        };
        let _lock = profiles.lock(name)?;
        let mut all = self.all_exposures()?;
        if all.insert((contract.to_owned(), condition)) {
            profiles.remember(name, EXPOSURES_FILE, &all)
        } else {
            Ok(())
        }
    }

    /// Returns the conditions that the profile has broken under any of these contracts.
    pub(crate) fn exposures<'a>(&self, contracts: impl Iterator<Item = &'a String>) -> Result<BTreeSet<Condition>> {
        let contracts: BTreeSet<&String> = contracts.collect();
        let own = self.all_exposures()?.into_iter().filter(|(id, _)| id == EVERY_CONTRACT || contracts.contains(id));
        Ok(own.map(|(_, condition)| condition).collect())
    }

    fn all_exposures(&self) -> Result<BTreeSet<(String, Condition)>> {
        let stored = self.gate_profile().map(|(profiles, name)| profiles.recall(name, EXPOSURES_FILE));
        Ok(stored.transpose()?.flatten().unwrap_or_default())
    }
}

/// Extends the gaps if they all concern earlier keys. The host can hide that a current key was one of those.
fn note_current_keys(gaps: &mut [Gap], standing: &Standing) {
    if gaps.iter().all(|gap| gap.is_final)
        && standing.exposures.iter().all(|broken| matches!(broken, Condition::Countersigning | Condition::Policy))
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
        concern if concern.is_advice() => return None,
        concern if concern.is_about_clean_rooms() => Gap::new(Condition::CleanRoom, &finding.text),
        Concern::Unchecked => Gap::unknown(Condition::Service, &finding.text),
        Concern::ExistingContract => Gap::unknown(Condition::CleanRoom, &finding.text),
        Concern::SoleDecryptor | Concern::StaleKey => Gap::new(Condition::Quorum, &finding.text),
        _ => Gap::new(Condition::Service, &finding.text),
    };
    Some(Gap { hints: finding.hints.clone(), ..gap })
}

fn reader_gap(key: &KeyStatus, custody: &Custody, me: &str, names: &Names) -> Option<Gap> {
    let readers = custody.chain.readers(key.seqno);
    let mut alone = readers.possible_sole_readers(|holder| holder.is_confirmed(&custody.confirmations));
    alone.remove(me);
    let who = alone.first().map(|id| names.of(id)).or(readers.is_unrecorded.then_some("the founder"))?;
    let why = format!("{who} may be able to recover it alone");
    let hint = Hint::VerifyForAdvice;
    let gap = Gap::for_key(Condition::Quorum, key, &why, &hint.to_string());
    Some(Gap { hints: vec![hint], ..gap })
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
            fails(Condition::Countersigning, "a copy of the service would ignore your limits and withdrawals")
                .then(Hint::Countersign { contract }),
        ),
        Signer::OtherProfile => Some(
            unknown(Condition::Countersigning, "another profile countersigns for you")
                .then(Hint::UseOtherProfile { contract }),
        ),
        Signer::Restored => Some(
            fails(Condition::Countersigning, "this profile appears to have been restored, and signs nothing")
                .then(Hint::ResumeAfterRestore { contract }),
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
        if is_signing && !key.is_countersigned {
            let why = "you also provided that key without countersigning, or under another contract";
            gaps.push(Gap::for_key(Condition::Countersigning, key, why, AGAIN));
        } else if is_signing && Some(key.seqno) <= *limits_lost_until {
            let why = "a restore or a rollback has lost count of what was disclosed";
            gaps.push(Gap::for_key(Condition::Countersigning, key, why, AGAIN));
        }
        if !key.is_tied {
            let why = "you allowed a trusted host to receive that key, or provided it without tying it to the policy";
            gaps.push(Gap::for_key(Condition::Policy, key, why, "To protect newer data, provide it for TEEs only"));
        }
    }
    for &condition in exposures {
        let gap = match condition {
            Condition::CleanRoom => fails(condition, "you have accepted a clean room that you could not identify"),
            Condition::Countersigning => fails(
                condition,
                "you have sent a key without countersigning, which a copy of the service can have kept",
            ),
            Condition::Policy => fails(condition, "you have sent a key that was not tied to TEEs which you approve"),
            Condition::Quorum => unknown(condition, "you have accepted that another member could decrypt alone"),
            Condition::Tee | Condition::Service => unknown(condition, "you have accepted custom rules"),
        };
        if !has(&gaps, condition) {
            gaps.push(Gap { is_final: true, ..gap });
        }
    }
    gaps
}

#[cfg(test)]
mod tests;
