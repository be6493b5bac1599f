//! The firmware baseline (D156): the known flaws of SEV-SNP machines, and what a report must show to exclude each.
//!
//! To add a flaw, give it today's date as `since`, set `date` and `reviewed`, copy the file to `tools/audit`, and run
//! `cargo xtask docs`. Never change a released rule, because audits apply it to the keys of that release.

use std::{collections::BTreeMap, sync::LazyLock};

use attestation::snp::{Family, Tcb};
use protocol::custody::Risk;
use serde::Deserialize;

/// The contents of `baseline.json`.
pub static BASELINE: LazyLock<Baseline> =
    LazyLock::new(|| serde_json::from_str(include_str!("../baseline.json")).unwrap_or_default());

/// The requirements of this cgs version.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Baseline {
    /// The day on which the newest flaw was added, as `YYYY-MM-DD`. It identifies the baseline.
    pub date: String,
    /// The day on which the vendors' bulletins were last compared with the baseline.
    pub reviewed: String,
    pub models: Vec<Model>,
    pub flaws: Vec<Flaw>,
    /// The fixes that evidence cannot prove.
    pub unproven: Vec<UnprovenFix>,
    /// The address of each source that has one.
    pub sources: BTreeMap<String, String>,
}

/// A processor model.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Model {
    /// Eight hexadecimal digits.
    pub cpuid: String,
    pub name: String,
    pub products: String,
    /// Whether a new key lists the model only on request. No firmware protects Milan, and clients of 0.2 report a key
    /// that lists Turin Dense as unproven.
    #[serde(default)]
    pub opt_in: bool,
}

/// A way in which a host can defeat the TEE.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Flaw {
    /// The identifier under which profiles store an acceptance.
    pub id: String,
    /// What a machine is exposed to, as a noun phrase.
    pub name: String,
    pub effect: String,
    pub risk: Risk,
    /// The date of the first baseline that lists the flaw. Without one, every cgs version has checked nodes for the
    /// flaw, and a key that tolerates it gains nothing from later fixes.
    pub since: Option<String>,
    pub rules: Vec<Rule>,
}

/// A requirement for the listed families and models, or for every machine if it lists none.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Rule {
    #[serde(default)]
    pub families: Vec<String>,
    #[serde(default)]
    pub models: Vec<String>,
    pub need: Need,
    #[serde(default)]
    pub sources: Vec<String>,
}

/// What a machine's evidence must show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Need {
    /// No machine to which the rule applies is protected.
    LaterProcessor,
    KnownModel,
    /// The lowest security version of the SNP firmware.
    Snp(u8),
    /// The lowest patch level of the microcode.
    Microcode(u8),
    /// A bit of the mitigation vector with which the guest was launched.
    MitigationBit(u8),
    /// The firmware has found no aliased memory.
    AliasCheck,
    /// The lowest security version of Microsoft's utility VM, if the machine runs one.
    UtilityVm(u64),
}

/// A fix that a report does not show.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UnprovenFix {
    pub id: String,
    pub attack: String,
    pub why: String,
}

impl Baseline {
    pub fn model(&self, cpuid: &str) -> Option<&Model> {
        self.models.iter().find(|model| model.cpuid == cpuid)
    }

    /// Returns the lowest TCB version that meets every rule for a known model.
    pub fn minimum_tcb(&self, cpuid: &str) -> Option<Tcb> {
        let family = self.model(cpuid).and(family_of(cpuid))?;
        let (mut snp, mut microcode) = (0, 0);
        for rule in self.rules().filter(|rule| rule.applies_to(cpuid, Some(family))) {
            match rule.need {
                Need::Snp(least) => snp = snp.max(least),
                Need::Microcode(least) => microcode = microcode.max(least),
                _ => {}
            }
        }
        let bytes = match family {
            Family::Turin => [0, 0, 0, snp, 0, 0, 0, microcode],
            _ => [0, 0, 0, 0, 0, 0, snp, microcode],
        };
        Some(Tcb::new(family, bytes))
    }

    /// Returns the minimum TCB version of each model for which `is_wanted` is true, by CPUID.
    pub fn minimums(&self, is_wanted: impl Fn(&Model) -> bool) -> BTreeMap<String, String> {
        let models = self.models.iter().filter(|model| is_wanted(model));
        models.filter_map(|model| Some((model.cpuid.clone(), self.minimum_tcb(&model.cpuid)?.to_hex()))).collect()
    }

    /// Returns the lowest version of Microsoft's utility VM that meets every rule.
    pub fn minimum_utility_vm(&self) -> u64 {
        let versions = self.rules().filter_map(|rule| match rule.need {
            Need::UtilityVm(least) => Some(least),
            _ => None,
        });
        versions.max().unwrap_or_default()
    }

    fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.flaws.iter().flat_map(|flaw| &flaw.rules)
    }
}

impl Rule {
    pub(crate) fn applies_to(&self, cpuid: &str, family: Option<Family>) -> bool {
        (self.families.is_empty() && self.models.is_empty())
            || self.models.iter().any(|model| model == cpuid)
            || family.is_some_and(|family| self.families.iter().any(|name| name == family.name()))
    }
}

/// Stands for the processor model in reports before version 3, which do not state it.
pub(crate) const UNKNOWN_MODEL: &str = "00000000";

/// Returns the family of a CPUID. A report that states no model may be from Milan.
pub fn family_of(cpuid: &str) -> Option<Family> {
    if cpuid == UNKNOWN_MODEL {
        return Some(Family::Milan);
    }
    let [low, base, extended_model, extended] = u32::from_str_radix(cpuid, 16).ok()?.to_le_bytes();
    let family = (base & 0xf).checked_add(extended << 4 | extended_model >> 4)?;
    Family::of_cpuid(family, extended_model << 4 | low >> 4)
}

/// Returns whether a CPUID is a Milan processor's.
pub fn is_milan(cpuid: &str) -> bool {
    family_of(cpuid) == Some(Family::Milan)
}
