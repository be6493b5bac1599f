//! Compares a machine with the baseline.

use std::fmt;

use attestation::{
    Proven,
    snp::{Family, Report, Tcb},
};
use protocol::custody::{Binding, Program, Risk};

use crate::{
    baseline::{BASELINE, Flaw, Need, family_of},
    evidence::{describe_node, describe_processor},
};

/// The bit of `PLATFORM_INFO` that the firmware sets once it has found no aliased memory.
const ALIAS_CHECK_COMPLETE: u32 = 5;

/// A flaw that a machine's evidence does not exclude.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortfall {
    pub flaw: &'static Flaw,
    /// What the evidence shows, and what the fix needs.
    pub detail: String,
}

/// At most one shortfall for each flaw. The text form completes "is exposed to".
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Shortfalls(Vec<Shortfall>);

/// What is known about a machine.
struct Machine<'a> {
    cpuid: &'a str,
    family: Option<Family>,
    tcb: &'a str,
    utility_vm: Option<u64>,
    /// `None` for an entry of a binding, which states only versions.
    report: Option<&'a Report>,
}

impl Shortfalls {
    /// Returns the shortfalls of the machine that produced the evidence. Evidence without an SEV-SNP report has none.
    pub fn from_evidence(proven: &Proven) -> Self {
        let Some((snp, binding)) = proven.snp.as_ref().zip(describe_node(proven)) else {
            return Self::default();
        };
        Self::from_report(&snp.report, snp.chain.family(), utility_vm(&binding.program))
    }

    /// Returns the shortfalls of the weakest machines that a binding's versions admit.
    pub fn from_binding(binding: &Binding) -> Self {
        let machines = binding.minimum_tcb.iter().map(|(cpuid, tcb)| Machine {
            cpuid,
            family: family_of(cpuid),
            tcb,
            utility_vm: utility_vm(&binding.program),
            report: None,
        });
        machines.flat_map(|machine| machine.shortfalls()).collect()
    }

    fn from_report(report: &Report, family: Family, utility_vm: Option<u64>) -> Self {
        let (cpuid, tcb) = describe_processor(report, family);
        let machine = Machine { cpuid: &cpuid, family: Some(family), tcb: &tcb, utility_vm, report: Some(report) };
        machine.shortfalls()
    }

    pub fn flaws(&self) -> impl Iterator<Item = &'static Flaw> + '_ {
        self.0.iter().map(|shortfall| shortfall.flaw)
    }

    pub fn contains(&self, flaw: &Flaw) -> bool {
        self.flaws().any(|own| own.id == flaw.id)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the shortfalls whose flaws are wanted.
    #[must_use]
    pub fn only(&self, is_wanted: impl Fn(&Flaw) -> bool) -> Self {
        Self(self.0.iter().filter(|found| is_wanted(found.flaw)).cloned().collect())
    }

    /// Returns the risk whose acceptance covers all the shortfalls.
    pub fn risk(&self) -> Option<Risk> {
        self.flaws().map(|flaw| flaw.risk).min()
    }

    /// Lists the flaws without the details.
    pub fn names(&self) -> String {
        self.flaws().map(|flaw| &*flaw.name).collect::<Vec<_>>().join(", ")
    }
}

impl FromIterator<Shortfall> for Shortfalls {
    /// Keeps the first shortfall of each flaw, in the baseline's order.
    fn from_iter<I: IntoIterator<Item = Shortfall>>(found: I) -> Self {
        let found: Vec<Shortfall> = found.into_iter().collect();
        let first = |flaw: &Flaw| found.iter().find(|found| found.flaw.id == flaw.id).cloned();
        Self(BASELINE.flaws.iter().filter_map(first).collect())
    }
}

impl IntoIterator for Shortfalls {
    type Item = Shortfall;
    type IntoIter = std::vec::IntoIter<Shortfall>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl fmt::Display for Shortfalls {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |found: &Shortfall| format!("{} ({})", found.flaw.name, found.detail);
        formatter.write_str(&self.0.iter().map(describe).collect::<Vec<_>>().join(", "))
    }
}

impl Machine<'_> {
    fn shortfalls(&self) -> Shortfalls {
        let check = |flaw: &'static Flaw| {
            let mut rules = flaw.rules.iter().filter(|rule| rule.applies_to(self.cpuid, self.family));
            let detail = rules.find_map(|rule| self.lacks(rule.need))?;
            Some(Shortfall { flaw, detail })
        };
        BASELINE.flaws.iter().filter_map(check).collect()
    }

    fn lacks(&self, need: Need) -> Option<String> {
        let known = BASELINE.model(self.cpuid);
        let model = known.map_or_else(|| format!("model {}", self.cpuid), |model| model.name.clone());
        // A malformed version meets no minimum.
        let tcb = self.family.and_then(|family| Tcb::from_hex(family, self.tcb));
        let below = |what: &str, found: Option<u8>, least: u8| {
            let found = found.unwrap_or_default();
            (found < least).then(|| format!("{what} {found} on {model}, where the fix needs {least}"))
        };
        let is_clear = |bits: u64, bit: u32| bits.checked_shr(bit).is_none_or(|bits| bits & 1 == 0);
        match need {
            Need::LaterProcessor => Some("no firmware fixes it".into()),
            Need::KnownModel => known.is_none().then_some(model),
            Need::Snp(least) => below("SNP firmware", tcb.map(|tcb| tcb.snp()), least),
            Need::Microcode(least) => below("microcode", tcb.map(|tcb| tcb.microcode()), least),
            Need::MitigationBit(bit) => is_clear(self.report?.launch_mitigations().unwrap_or_default(), bit.into())
                .then(|| format!("the guest was launched without mitigation bit {bit}")),
            Need::AliasCheck => is_clear(self.report?.platform_info(), ALIAS_CHECK_COMPLETE)
                .then(|| "the firmware has not checked the memory for aliases".into()),
            Need::UtilityVm(least) => {
                let found = self.utility_vm.filter(|found| *found < least)?;
                Some(format!("utility VM {found}, where Microsoft requires {least}"))
            }
        }
    }
}

pub(crate) fn utility_vm(program: &Program) -> Option<u64> {
    match program {
        Program::Container { minimum_svn, .. } => Some(*minimum_svn),
        Program::Image { .. } => None,
    }
}

#[cfg(test)]
mod tests;
