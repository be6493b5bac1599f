//! Attestation policies for clean rooms: the claims that evidence must contain, and explanations of mismatches.

mod comparison;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

pub use self::comparison::{keeps_requirements, weakens, widened_part};
pub use crate::kinds::{delegation::DelegationError, with_defaults};
use crate::{ClaimForm, Claims, EvidenceKind, Platform, TrustedOperator, kinds::software::is_admitted};

/// An attestation policy, which maps each claim to its accepted values. Evidence must match every claim. An empty
/// policy matches no evidence.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Policy {
    claims: BTreeMap<String, Vec<Value>>,
}

/// Error returned when a policy maps a claim to something other than an array.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} must be an array, because a policy maps each claim to an array of accepted values")]
pub struct Malformed(String);

impl Policy {
    /// Parses a policy from a JSON object whose values are arrays. No defaults are added: to evaluate a clean room
    /// policy as the service does, pass the object through [`with_defaults`] first.
    ///
    /// # Errors
    /// Returns [`Malformed`] with the name of the claim whose value is not an array.
    pub fn from_json(object: &Map<String, Value>) -> Result<Self, Malformed> {
        let list = |(name, values): (&String, &Value)| {
            let values = values.as_array().cloned().ok_or_else(|| Malformed(name.clone()))?;
            Ok((name.clone(), values))
        };
        Ok(Self { claims: object.iter().map(list).collect::<Result<_, _>>()? })
    }

    /// Returns whether the policy has no claims. A missing policy is stored as an empty policy.
    pub fn is_empty(&self) -> bool {
        self.claims.is_empty()
    }

    /// Returns whether evidence with these claims satisfies the policy. The policy must also list every claim that is
    /// mandatory for its evidence kinds ([`EvidenceKind::required_claims`]).
    #[must_use]
    pub fn is_met(&self, claims: &Claims) -> bool {
        !self.is_empty()
            && self.missing_claims().is_empty()
            && self.claims.iter().all(|(name, accepted)| is_accepted(name, accepted, claims.get(name)))
    }

    /// Returns whether the claims about a signed software version satisfy the policy. Returns `true` if the policy has
    /// no requirements on signed versions.
    #[must_use]
    pub fn admits_release(&self, kind: &EvidenceKind, claims: &Claims) -> bool {
        let parts = ["issuer", "feed", "svn", "ledgers"];
        let names = parts.into_iter().filter_map(|part| kind.release_claim(part));
        let mut demanded = names.filter_map(|name| Some((self.claims.get(&name)?, name)));
        demanded.all(|(accepted, name)| is_accepted(&name, accepted, claims.get(&name)))
    }

    /// Returns the mandatory claims that the policy omits. No evidence can satisfy the policy until they are added.
    #[must_use]
    pub fn missing_claims(&self) -> Vec<&'static str> {
        let mut kinds: Vec<&EvidenceKind> = Vec::new();
        for claim in self.claims.keys() {
            if !kinds.iter().any(|kind| kind.has(claim)) {
                kinds.extend(EvidenceKind::of_claim(claim));
            }
        }
        let has = |claim: &str| self.claims.contains_key(claim);
        kinds.into_iter().flat_map(|kind| kind.missing_claims(has)).collect()
    }

    fn explain(&self, name: &str, claims: &Claims) -> Alternative {
        let explained = |(claim, accepted): (&String, &Vec<Value>)| {
            let found = claims.get(claim);
            Explained {
                claim: claim.clone(),
                wanted: accepted.clone(),
                found: found.cloned(),
                met: is_accepted(claim, accepted, found),
            }
        };
        let missing = self.missing_claims().into_iter().map(|claim| Explained {
            claim: claim.to_owned(),
            wanted: Vec::new(),
            found: claims.get(claim).cloned(),
            met: false,
        });
        Alternative {
            name: name.to_owned(),
            met: self.is_met(claims),
            claims: self.claims.iter().map(explained).chain(missing).collect(),
        }
    }
}

/// A claim-by-claim comparison of evidence with each alternative policy.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Explanation {
    /// Whether the evidence satisfies at least one alternative.
    pub met: bool,
    /// Name of the satisfied alternative or, failing that, the alternative with the fewest mismatches. `None` if every
    /// alternative is empty.
    pub closest: Option<String>,
    /// All alternatives, in evaluation order.
    pub alternatives: Vec<Alternative>,
}

/// The result of comparing evidence with one of several alternative policies.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Alternative {
    /// The name that the caller gave this policy.
    pub name: String,
    /// Whether the evidence satisfies this policy.
    pub met: bool,
    /// The comparison result for each claim in this policy.
    pub claims: Vec<Explained>,
}

/// The result of comparing one policy claim with the evidence.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Explained {
    /// The claim name.
    pub claim: String,
    /// The values that the policy accepts.
    pub wanted: Vec<Value>,
    /// The value in the evidence, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub found: Option<Value>,
    /// Whether the policy accepts the value in the evidence.
    pub met: bool,
}

/// Returns the claims that a delegate must satisfy under the policy that members voted for
/// ([`EvidenceKind::delegated_policy`]), covering every evidence kind that the policy can admit.
pub fn delegated(voted: &Map<String, Value>, delegate: &Map<String, Value>) -> Map<String, Value> {
    let parts = EvidenceKind::of_policies().filter_map(|kind| kind.delegated_policy(voted, delegate).ok());
    parts.flatten().collect()
}

/// Compares `claims` with each named policy and reports which claims match.
pub fn explain(policies: &[(&str, &Policy)], claims: &Claims) -> Explanation {
    let alternatives: Vec<_> = policies.iter().map(|(name, policy)| policy.explain(name, claims)).collect();
    let misses = |alternative: &&Alternative| alternative.claims.iter().filter(|claim| !claim.met).count();
    let closest = alternatives.iter().filter(|alternative| !alternative.claims.is_empty()).min_by_key(misses);
    let closest = closest.map(|alternative| alternative.name.clone());
    Explanation { met: alternatives.iter().any(|alternative| alternative.met), closest, alternatives }
}

fn is_accepted(name: &str, accepted: &[Value], found: Option<&Value>) -> bool {
    let Some(found) = found else { return false };
    // For a minimum version or maximum age, the evidence must satisfy every listed value rather than any one of them,
    // so that adding a stricter limit takes effect.
    match ClaimForm::of(name) {
        Some(ClaimForm::Version) => !accepted.is_empty() && accepted.iter().all(|least| is_at_least(found, least)),
        Some(ClaimForm::Age(_)) => !accepted.is_empty() && accepted.iter().all(|most| is_at_least(most, found)),
        _ if name == TrustedOperator::CLAIM => {
            let mut operators = accepted.iter().filter_map(TrustedOperator::from_policy_value);
            operators.any(|operator| *found == *operator.key)
        }
        _ => accepted
            .iter()
            .any(|wanted| is_admitted(name, found, wanted).unwrap_or_else(|| is_identical(found, wanted))),
    }
}

/// Compares values like JavaScript's `===`, as Azure CGS does. Objects and arrays are never equal to anything.
pub(crate) fn is_identical(one: &Value, other: &Value) -> bool {
    match (one, other) {
        (Value::Number(one), Value::Number(other)) => one.as_f64() == other.as_f64(),
        (Value::Object(_) | Value::Array(_), _) => false,
        _ => one == other,
    }
}

fn is_at_least(found: &Value, minimum: &Value) -> bool {
    let number = |value: &Value| match value {
        Value::String(text) if !text.starts_with('+') => text.parse::<u64>().ok(),
        other => other.as_u64(),
    };
    matches!((number(found), number(minimum)), (Some(found), Some(minimum)) if found >= minimum)
}

/// The evidence kinds that policies support in the first published version of cgs.
///
/// Downstream code matches on these variants, so newer kinds are not added here. [`EvidenceKind`] covers every kind and
/// offers the same methods.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Confidential containers.
    Caci,
    /// Confidential virtual machines.
    Cvm,
    /// Bearer tokens.
    Jwt,
}

impl Kind {
    /// All variants.
    pub const ALL: [Self; 3] = [Self::Caci, Self::Cvm, Self::Jwt];

    /// Returns the evidence kind for a platform, or `None` for the virtual platform, which has no TEE.
    pub fn of(platform: Platform) -> Option<Self> {
        Self::ALL.into_iter().find(|kind| kind.name() == platform.name())
    }

    fn evidence_kind(self) -> &'static EvidenceKind {
        self.into()
    }

    /// Returns the name used for this kind in requests and proposals.
    pub fn name(self) -> &'static str {
        self.evidence_kind().name
    }

    /// Returns whether a policy for this kind may contain `claim`. Each kind has an exact list of allowed claims (D15).
    pub fn has(self, claim: &str) -> bool {
        self.evidence_kind().has(claim)
    }

    /// Returns the claims to evaluate against a policy, given the verified claims and whether the evidence is bound to
    /// a nonce from this service.
    pub fn claims(self, proven: &Claims, is_fresh: bool) -> Claims {
        self.evidence_kind().claims(proven, is_fresh)
    }

    /// Returns the claims for evidence that is bound to a nonce from this service.
    #[must_use]
    pub fn with_nonce(self, claims: &Claims) -> Claims {
        self.evidence_kind().with_nonce(claims)
    }

    /// Returns the part of a policy that applies to this evidence kind. The result is empty if the policy has no claims
    /// for this kind.
    pub fn part(self, policy: &Map<String, Value>) -> Map<String, Value> {
        self.evidence_kind().part(policy)
    }
}

impl From<Kind> for &'static EvidenceKind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Caci => Platform::SnpCaci.kind(),
            Kind::Cvm => Platform::SnpCvm.kind(),
            Kind::Jwt => EvidenceKind::token_kind(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn policy(json: Value) -> Policy {
        Policy::from_json(json.as_object().unwrap()).unwrap()
    }

    fn claims(json: Value) -> Claims {
        json.as_object().unwrap().clone().into_iter().collect()
    }

    #[test]
    fn each_kind_maps_to_one_evidence_kind() {
        for kind in Kind::ALL {
            let row: &EvidenceKind = kind.into();
            assert_eq!((kind.name(), EvidenceKind::all().filter(|candidate| *candidate == row).count()), (row.name, 1));
        }
        assert_eq!(Platform::ALL.map(Kind::of), [Some(Kind::Caci), Some(Kind::Cvm), None]);
        let refused = EvidenceKind::token_kind().parse(json!({})).unwrap_err();
        assert!(refused.found.contains("jwt"), "{refused}");
    }

    #[test]
    fn every_claim_must_match_accepted_value() {
        let claims = claims(json!({"host": "ab", "vmpl": 0, "debug": false, "list": [1], "svn": "2"}));
        for (wanted, met) in [
            (json!({"host": ["cd", "ab"]}), true),
            (json!({"host": ["ab"], "vmpl": [0]}), true),
            (json!({"vmpl": [0.0]}), true),
            (json!({}), false),
            (json!({"host": []}), false),
            (json!({"host": ["ab"], "vmpl": [1]}), false),
            (json!({"vmpl": ["0"]}), false),
            (json!({"debug": [0]}), false),
            (json!({"debug": [false]}), true),
            (json!({"list": [[1]]}), false),
            (json!({"other": [null]}), false),
            (json!({"constructor": ["ab"]}), false),
        ] {
            assert_eq!(policy(wanted.clone()).is_met(&claims), met, "{wanted}");
        }
    }

    #[test]
    fn d27_policy_enforces_minimum_uvm_version() {
        let found = claims(json!({"uvm_endorsements-svn": "103"}));
        for (wanted, met) in [
            (json!(["103"]), true),
            (json!(["9"]), true),
            (json!([103]), true),
            (json!(["104"]), false),
            (json!(["103", "104"]), false),
            (json!(["9", 103]), true),
            (json!([]), false),
            (json!(["1e2"]), false),
            (json!(["+1"]), false),
            (json!([""]), false),
            (json!([-1]), false),
        ] {
            assert_eq!(policy(json!({"uvm_endorsements-svn": wanted})).is_met(&found), met, "{wanted}");
        }
        assert!(!policy(json!({"uvm_endorsements-svn": ["0"]})).is_met(&Claims::new()), "not endorsed at all");
    }

    #[test]
    fn d54_containers_require_trusted_endorser_or_pinned_measurement() {
        use crate::uvm::{AZURE_FEED, AZURE_ISSUER};
        let [did, feed, svn] = ["uvm_endorsements-did", "uvm_endorsements-feed", "uvm_endorsements-svn"];
        let [host, measurement] = ["x-ms-sevsnpvm-hostdata", "x-ms-sevsnpvm-launchmeasurement"];
        let endorsed = |by: &str, line: &str| json!({host: "h", measurement: "m", did: by, feed: line, svn: "9"});
        let evidence = [
            json!({host: "h", measurement: "m"}),
            endorsed(AZURE_ISSUER, AZURE_FEED),
            endorsed(AZURE_ISSUER, "other"),
            endorsed("did:own", AZURE_FEED),
            endorsed("did:own", "other"),
        ];
        for (voted, expected) in [
            (json!({host: ["h"]}), [false, true, false, false, false]),
            (json!({svn: [1]}), [false, true, false, false, false]),
            (json!({feed: ["other"]}), [false, false, true, false, false]),
            (json!({did: [AZURE_ISSUER]}), [false, true, false, false, false]),
            (json!({did: ["did:own"]}), [false, false, false, true, true]),
            (json!({measurement: ["m"]}), [true; 5]),
            (json!({measurement: ["m"], svn: [1]}), [false, true, false, false, false]),
            (json!({}), [false; 5]),
        ] {
            let policy = policy(with_defaults(voted.as_object().unwrap().clone()).into());
            let admitted = evidence.clone().map(|evidence| policy.is_met(&claims(evidence)));
            assert_eq!(admitted, expected, "{voted}");
        }
    }

    #[test]
    fn policy_limits_collateral_age() {
        let kind = EvidenceKind::named("nitro").unwrap();
        let proven = claims(json!({"nitro-pcr0": "ab", "nitro-date": 20_270_101}));
        let january = |day: i64| 1_798_761_600 + (day - 1) * 86_400;
        for (wanted, day, met) in [
            (json!([30]), 31, true),
            (json!(["30"]), 31, true),
            (json!([30]), 32, false),
            (json!([30, 5]), 7, false),
            (json!([30]), -5, true),
            (json!([]), 1, false),
            (json!(["a month"]), 1, false),
        ] {
            let policy = policy(json!({"nitro-age": wanted}));
            assert_eq!(policy.is_met(&kind.claims_at(&proven, january(day))), met, "{wanted}, {day}");
            assert!(!policy.is_met(&proven), "evidence without a time is of unknown age");
        }
        let forged = claims(json!({"nitro-pcr0": "ab", "nitro-age": 0}));
        assert_eq!(kind.claims_at(&forged, january(1)).get("nitro-age"), None);
    }

    #[test]
    fn explanation_reports_closest_alternative() {
        let claims = claims(json!({"a": 1, "b": 2, "c": 3}));
        let main = policy(json!({"a": [1], "b": [9], "c": [9]}));
        let delegate = policy(json!({"a": [1], "b": [9]}));
        let empty = Policy::default();
        let explained = explain(&[("main", &main), ("empty", &empty), ("delegate", &delegate)], &claims);
        assert!(!explained.met);
        assert_eq!(explained.closest.as_deref(), Some("delegate"));
        let shown = serde_json::to_value(&explained.alternatives[2]).unwrap();
        let b = json!({"claim": "b", "wanted": [9], "found": 2, "met": false});
        assert_eq!(
            shown,
            json!({"name": "delegate", "met": false, "claims": [
                {"claim": "a", "wanted": [1], "found": 1, "met": true}, b
            ]})
        );
        assert_eq!(explain(&[("empty", &empty)], &claims).closest, None);
    }

    #[test]
    fn policy_rejects_non_array_values() {
        let error = Policy::from_json(json!({"a": [1], "b": "x"}).as_object().unwrap()).unwrap_err();
        assert!(error.to_string().contains("\"b\""), "{error}");
    }

    proptest! {
        #[test]
        fn explanation_agrees_with_is_met(
            wanted in prop::collection::btree_map("[a-c]", prop::collection::vec(0..3_u8, 0..3), 0..3),
            found in prop::collection::btree_map("[a-c]", 0..3_u8, 0..3),
        ) {
            let policy = policy(json!(wanted));
            let claims = claims(json!(found));
            let explained = explain(&[("main", &policy)], &claims);
            prop_assert_eq!(explained.met, policy.is_met(&claims));
            prop_assert_eq!(explained.met, !wanted.is_empty() && explained.alternatives[0].claims.iter().all(|c| c.met));
        }
    }
}
