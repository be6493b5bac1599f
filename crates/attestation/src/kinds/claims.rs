//! The claims that policies can contain for each evidence kind, and the formats of their values.

use serde_json::{Map, Value};

use super::{
    ClaimForm, EvidenceKind,
    container::{LAUNCH_MEASUREMENT, UVM_ISSUER},
};
use crate::{Claims, bytes::days_since};

/// Names of the claims that identify a GPU, without their prefix.
const GPU_IDENTITY: [&str; 5] = ["model", "driver", "vbios", "mode", "differences"];

/// Maximum age, in days, of Intel's collateral in a generated policy. Collateral is valid for 30 days, and caches can
/// lag behind.
const MAX_COLLATERAL_AGE_DAYS: u64 = 45;

impl EvidenceKind {
    /// Generates a policy that admits the software and GPUs described by these verified claims. The policy also limits
    /// the collateral's age, since a machine could otherwise use old collateral to hide vulnerabilities that were
    /// disclosed later.
    #[must_use]
    pub fn admitting(&self, claims: &Claims) -> Map<String, Value> {
        let gpu = self.gpu.as_ref();
        let of_gpu = gpu.into_iter().flat_map(|gpu| GPU_IDENTITY.map(|name| format!("{}gpu-{name}", gpu.prefix)));
        // If the evidence has no utility VM endorsement, the policy must pin the launch measurement. Nothing else
        // identifies the firmware that enforces the host data (D54).
        let firmware = (self.has(LAUNCH_MEASUREMENT) && !claims.contains_key(UVM_ISSUER)).then_some(LAUNCH_MEASUREMENT);
        let names = self.identifying.iter().copied().chain(firmware);
        let names = names.map(str::to_owned).chain(of_gpu);
        let age = self.age().filter(|(_, date)| date.ends_with("collateral-date") && claims.contains_key(*date));
        let age = age.map(|(age, _)| (age.to_owned(), Value::from(vec![MAX_COLLATERAL_AGE_DAYS])));
        names
            .filter_map(|name| {
                let value = claims.get(&name)?.clone();
                Some((name, Value::Array(vec![value])))
            })
            .chain(age)
            .collect()
    }

    /// Returns the claims that a policy must contain to admit evidence of this kind.
    pub fn required_claims(&self) -> &'static [&'static str] {
        self.required
    }

    /// Returns the evidence kind that a claim belongs to.
    pub fn of_claim(claim: &str) -> Option<&'static Self> {
        Self::all().find(|kind| kind.has(claim))
    }

    /// Returns whether a policy for this kind can contain the claim.
    pub fn has(&self, claim: &str) -> bool {
        self.form(claim).is_some()
    }

    /// Returns the format of a claim's values, or `None` if policies for this kind cannot contain the claim.
    pub fn form(&self, claim: &str) -> Option<ClaimForm> {
        let form = self.all_claims().find(|(_, names)| names.contains(&claim));
        form.map(|(form, _)| *form)
    }

    pub(super) fn all_claims(&self) -> impl Iterator<Item = &'static (ClaimForm, &'static [&'static str])> {
        let of_gpus = self.gpu.iter().flat_map(|gpu| gpu.claims);
        let of_release = self.software.iter().flat_map(|software| software.claims);
        self.claims.iter().chain(of_gpus).chain(of_release)
    }

    /// Returns the verified claims, adding the nonce claim if `is_fresh` indicates that the evidence binds a nonce from
    /// this service.
    pub fn claims(&self, proven: &Claims, is_fresh: bool) -> Claims {
        if is_fresh { self.with_nonce(proven) } else { proven.clone() }
    }

    /// Returns the claims with the nonce claim added, for evidence that binds a nonce from this service.
    #[must_use]
    pub fn with_nonce(&self, claims: &Claims) -> Claims {
        let mut claims = claims.clone();
        claims.insert(self.nonce_claim.to_owned(), true.into());
        claims
    }

    /// Returns the claims as evaluated at `time` (Unix time in seconds). If the evidence has a date claim, the
    /// corresponding age claim is added.
    pub fn claims_at(&self, claims: &Claims, time: i64) -> Claims {
        let mut claims = claims.clone();
        if let Some((age, date)) = self.age() {
            let date = claims.get(date).and_then(Value::as_u64);
            let days = date.and_then(|date| days_since(date, time));
            claims.remove(age);
            claims.extend(days.map(|days| (age.to_owned(), days.into())));
        }
        claims
    }

    /// Returns the name of the claim that limits the evidence's age, and the name of the date claim from which the age
    /// is computed. Only policies that contain the age claim depend on the current time.
    pub fn age(&self) -> Option<(&'static str, &'static str)> {
        self.all_claims().find_map(|(form, names)| match (form, names) {
            (ClaimForm::Age(date), [age]) => Some((*age, *date)),
            _ => None,
        })
    }

    /// Returns the claims in a policy that apply to this evidence kind. The result is empty if there are none.
    pub fn part(&self, policy: &Map<String, Value>) -> Map<String, Value> {
        policy.iter().filter(|(name, _)| self.has(name)).map(|(name, values)| (name.clone(), values.clone())).collect()
    }
}

impl ClaimForm {
    /// Returns the format of a claim's values, or `None` if no evidence kind has the claim.
    pub fn of(claim: &str) -> Option<Self> {
        EvidenceKind::all().find_map(|kind| kind.form(claim))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Returns the claims that the constitution allows in policies, by evidence kind.
    fn constitution_claims() -> Vec<(&'static str, BTreeSet<String>)> {
        let mut kinds: Vec<(&str, BTreeSet<String>)> = Vec::new();
        for claim in constitution_list("const POLICY_CLAIMS = new Map([", "\n]);") {
            match kinds.last_mut() {
                Some((_, claims)) if EvidenceKind::all().all(|kind| kind.name != claim) => {
                    assert!(claims.insert(claim.clone()), "{claim} twice");
                }
                _ => {
                    let kind = EvidenceKind::all().find(|kind| kind.name == claim).unwrap();
                    kinds.push((kind.name, BTreeSet::new()));
                }
            }
        }
        kinds
    }

    /// Extracts the strings from a list in the constitution, expanding calls to `numbered` and `named`.
    fn constitution_list(from: &str, to: &str) -> Vec<String> {
        let script = include_str!("../../../../constitution/policy.js");
        let (_, list) = script.split_once(from).unwrap();
        let (list, _) = list.split_once(to).unwrap();
        let lines = list.lines().filter(|line| !line.trim_start().starts_with("//"));
        let list: String = lines.collect();
        let mut rest = list.as_str();
        let mut found = Vec::new();
        while let Some(first) = rest.chars().next() {
            if let Some(call) = rest.strip_prefix("numbered(\"") {
                let (prefix, call) = call.split_once("\", ").unwrap();
                let (count, after) = call.split_once(')').unwrap();
                found.extend((0..count.parse().unwrap()).map(|number: usize| format!("{prefix}{number}")));
                rest = after;
            } else if let Some(call) = rest.strip_prefix("named(\"") {
                let (kind, call) = call.split_once("\", ").unwrap();
                let (name, after) = call.split_once(')').unwrap();
                let claims = constitution_list(&format!("const {name} = ["), "];");
                found.extend(claims.iter().map(|claim| format!("{kind}-{claim}")));
                rest = after;
            } else if let Some(text) = rest.strip_prefix('"') {
                let (text, after) = text.split_once('"').unwrap();
                found.push(text.to_owned());
                rest = after;
            } else {
                rest = &rest[first.len_utf8()..];
            }
        }
        found
    }

    #[test]
    fn d15_claim_lists_match_constitution() {
        let voted = constitution_claims();
        assert_eq!(voted.len(), EvidenceKind::of_policies().count());
        for kind in EvidenceKind::of_policies() {
            let listed = kind.all_claims().flat_map(|(_, names)| *names);
            let listed: BTreeSet<String> = listed.map(|name| (*name).to_owned()).collect();
            assert!(
                voted.contains(&(kind.name, listed)),
                "constitution/policy.js has other claims of {}: {voted:?}",
                kind.name
            );
        }
        for unknown in ["constructor", "pcr24", "pcr01", "PCR1", "pcr", "", "signature-r", "toString"] {
            assert_eq!(ClaimForm::of(unknown), None, "{unknown}");
        }
    }

    #[test]
    fn each_claim_belongs_to_exactly_one_kind() {
        for (kind, claims) in constitution_claims() {
            for claim in claims {
                let kinds: Vec<&str> =
                    EvidenceKind::all().filter(|kind| kind.has(&claim)).map(|kind| kind.name).collect();
                assert_eq!(kinds, [kind], "{claim}");
            }
        }
        for kind in EvidenceKind::of_clean_rooms() {
            assert!(kind.has(kind.nonce_claim), "{}", kind.name);
        }
    }
}
