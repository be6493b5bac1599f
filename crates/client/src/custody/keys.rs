//! Decides whether only programs that the caller trusts can have held a service's keys, in any copy of the service.

use connection::finding::{Concern, RiskFinding};
use key_origin::{ServiceKey, Shortfalls};
use protocol::custody::{Binding, CustodyChain, Program, Risk};
use serde::Serialize;
use text_diff::one_line;

use crate::protection::{ALLOW_ALL_HOST_DATA, TrustedPrograms};

/// Starts the cause of a tolerated flaw, which ends with the number of a custody entry.
pub(super) const MISSING_FIX: &str = "missing-fix:";

const TRANSFERABLE: &str = "transferable: a founder that kept an old disk could have given it to another program, which \
     could then impersonate the service. An audit does not cover this, because it would have happened in another copy \
     of the ledger";

/// Which programs can have received a service's keys. Later variants are worse.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum KeyCustody {
    /// Only programs that the caller trusts, unless a host exploited one of the key's [flaws](KeyHistory::missing_fixes).
    Bound,
    /// Only the programs that the origins state, but the caller does not trust one of them or its firmware.
    Unproven,
    /// Any program that the members of any copy of the service have admitted.
    #[default]
    Transferable,
    /// Unknown, because an origin is forged or missing.
    Invalid,
}

/// The custody of one service key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct KeyRecord {
    /// The number of the custody entry that introduced the key.
    pub entry: u64,
    /// Which programs can have received the key.
    pub custody: KeyCustody,
    /// The program and firmware that the key never leaves.
    pub binding: Option<Binding>,
    /// The reason for `custody`, without a final full stop.
    pub text: String,
    /// The flaws of a key that is otherwise [`KeyCustody::Bound`], apart from Milan's.
    #[serde(rename = "missingFixes", serialize_with = "flaw_ids", skip_serializing_if = "Shortfalls::is_empty")]
    missing_fixes: Shortfalls,
}

fn flaw_ids<S: serde::Serializer>(found: &Shortfalls, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(found.flaws().map(|flaw| &flaw.id))
}

impl KeyRecord {
    fn admits_milan(&self) -> bool {
        self.binding.as_ref().is_some_and(key_origin::admits_milan)
    }
}

/// The custody of every key that a service has had.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(transparent)]
pub struct KeyHistory(Vec<KeyRecord>);

impl KeyHistory {
    /// Verifies the origins in the chain of the service whose current key has the ID `current`.
    #[must_use]
    pub fn verify(chain: &CustodyChain, current: &str, trusted: &TrustedPrograms) -> Self {
        let unbound = |entry, custody, text| {
            Self(vec![KeyRecord { entry, custody, binding: None, text, missing_fixes: Shortfalls::default() }])
        };
        let mut keys = match key_origin::trace(chain, current) {
            Ok(keys) => keys,
            Err(broken) => {
                return unbound(broken.entry, KeyCustody::Invalid, one_line(&broken.to_string()).into_owned());
            }
        };
        // A key that replaces a transferable key without being bound itself changes nothing.
        keys.dedup_by(|later, earlier| binding_of(later).is_none() && binding_of(earlier).is_none());
        if keys.iter().all(|key| binding_of(key).is_none()) {
            return unbound(0, KeyCustody::Transferable, format!("the service key is {TRANSFERABLE}"));
        }
        Self(keys.iter().map(|key| assess(key, trusted)).collect())
    }

    /// Returns the custody of the least protected key.
    pub fn custody(&self) -> KeyCustody {
        self.0.iter().map(|key| key.custody).max().unwrap_or_default()
    }

    /// Returns the keys, oldest first. Consecutive transferable keys are listed once.
    pub fn keys(&self) -> &[KeyRecord] {
        &self.0
    }

    /// Returns the gate's findings. `nodes` is the concern about the current nodes, whose consequences are not repeated.
    pub(crate) fn findings(&self, nodes: Option<Concern>) -> Vec<RiskFinding> {
        let current = self.0.last().and_then(|key| key.binding.as_ref());
        let runs_current = |key: &KeyRecord| {
            key.binding.as_ref().zip(current).is_some_and(|(own, current)| own.program == current.program)
        };
        let describe = |key: &KeyRecord| match (key.custody, nodes) {
            (KeyCustody::Invalid, _) => Some(RiskFinding::new(Concern::InvalidOrigin, &key.text)),
            // Without a TEE, the host has the service key anyway.
            (KeyCustody::Bound, _) | (_, Some(Concern::VirtualPlatform)) => None,
            (_, Some(Concern::UnattestedProgram)) if runs_current(key) => None,
            (KeyCustody::Transferable, _) if key.entry == 0 => {
                Some(RiskFinding::new(Concern::TransferableKey, &key.text))
            }
            _ => Some(RiskFinding::caused_by(Concern::UnprovenKey, &key.text, [format!("unproven-key:{}", key.entry)])),
        };
        let firmware = self.milan_finding().into_iter().chain(self.fixes_finding());
        self.0.iter().filter_map(describe).chain(firmware).collect()
    }

    /// Lists the flaws of the firmware baseline that any of the keys tolerates, apart from Milan's (D156).
    #[must_use]
    pub fn missing_fixes(&self) -> Option<String> {
        Some(self.all_missing_fixes().names()).filter(|names| !names.is_empty())
    }

    fn all_missing_fixes(&self) -> Shortfalls {
        self.0.iter().flat_map(|key| key.missing_fixes.clone()).collect()
    }

    fn fixes_finding(&self) -> Option<RiskFinding> {
        let current = &self.0.last()?.missing_fixes;
        let all = self.all_missing_fixes();
        let earlier = all.only(|flaw| current.flaws().all(|own| own.id != flaw.id));
        let mut texts = Vec::new();
        if !current.is_empty() {
            texts.push(format!(
                "the service admits machines that are exposed to {current}, so a host could pose as a node or a clean \
                 room. To exclude them, hand the service over to a current cgs on updated firmware"
            ));
        }
        if !earlier.is_empty() {
            texts.push(format!(
                "an earlier service key admitted machines that were exposed to {}, so a host could have read earlier \
                 deposits or forged the ledger",
                earlier.names()
            ));
        }
        // A flaw is accepted once. It is a new cause if it returns after a key that excluded it.
        let before = std::iter::once(None).chain(self.0.iter().map(Some));
        let causes = self.0.iter().zip(before).flat_map(|(key, before)| {
            let had = move |flaw| before.is_some_and(|before| before.missing_fixes.contains(flaw));
            let new = key.missing_fixes.flaws().filter(move |flaw| !had(flaw));
            new.map(|flaw| format!("{MISSING_FIX}{}:{}", flaw.id, key.entry))
        });
        (!all.is_empty()).then(|| RiskFinding::caused_by(Concern::ForgeableEvidence, texts.join(". Also, "), causes))
    }

    /// Returns whether any of the keys could reach Milan processors, whose evidence can be forged (D114).
    pub fn has_admitted_milan(&self) -> bool {
        self.0.iter().any(KeyRecord::admits_milan)
    }

    fn milan_finding(&self) -> Option<RiskFinding> {
        let text = if self.0.last()?.admits_milan() {
            "the service admits AMD Milan processors, whose evidence a published attack can forge, so anyone who owns \
             one could pose as a node or a clean room"
        } else {
            "an earlier service key admitted AMD Milan processors, whose evidence a published attack can forge, so \
             anyone who owns one could have forged the ledger"
        };
        self.has_admitted_milan().then(|| RiskFinding::new(Concern::ForgeableEvidence, text))
    }
}

/// Returns whether the caller has identified `program` as one that it trusts.
pub(crate) fn is_trusted(program: &Program, trusted: &TrustedPrograms) -> bool {
    match program {
        Program::Image { measurement, .. } => trusted.image(measurement).is_some(),
        Program::Container { host_data, .. } => {
            trusted.host_data.contains(host_data) && !ALLOW_ALL_HOST_DATA.contains(&host_data.as_str())
        }
    }
}

fn binding_of(key: &ServiceKey) -> Option<&Binding> {
    key.origin.as_ref()?.binding.as_ref()
}

fn assess(key: &ServiceKey, trusted: &TrustedPrograms) -> KeyRecord {
    let (custody, state) = match binding_of(key) {
        Some(binding) => assess_binding(key, binding, trusted),
        None => (KeyCustody::Transferable, format!("was {TRANSFERABLE}")),
    };
    let event = match &key.origin {
        Some(origin) if origin.is_handover() => "a handover",
        Some(origin) if origin.previous_key.is_none() => "the founding",
        None if key.entry == 0 => "the start",
        _ => "a recovery",
    };
    let text = format!("the key from {event} (custody entry {}) {state}", key.entry);
    KeyRecord {
        entry: key.entry,
        custody,
        binding: binding_of(key).cloned(),
        text: one_line(&text).into_owned(),
        missing_fixes: (key.shortfalls).only(|flaw| custody == KeyCustody::Bound && flaw.since.is_some()),
    }
}

fn assess_binding(key: &ServiceKey, binding: &Binding, trusted: &TrustedPrograms) -> (KeyCustody, String) {
    let program = &binding.program;
    if !is_trusted(program, trusted) {
        let text = format!("is bound to {program}, whose image or host data you have not supplied");
        return (KeyCustody::Unproven, text);
    }
    let severe = key.shortfalls.only(|flaw| flaw.risk == Risk::UnprovenCustody);
    if !severe.is_empty() {
        let text = format!("can have reached machines that are exposed to {}", severe.names());
        return (KeyCustody::Unproven, text);
    }
    let image = match program {
        Program::Image { measurement, .. } => trusted.image(measurement),
        Program::Container { .. } => None,
    };
    let name = image.map_or_else(|| program.to_string(), |image| format!("the image of {image}"));
    let limit = match &key.baseline {
        _ if key_origin::admits_milan(binding) => "unless Milan's evidence was forged".into(),
        Some(date) if key.shortfalls.is_empty() => format!("on machines that meet the firmware baseline of {date}"),
        _ => format!("unless a host exploited {}", key.shortfalls.names()),
    };
    (KeyCustody::Bound, format!("has never left {name}, {limit}"))
}
