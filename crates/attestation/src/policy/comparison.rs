//! Compares what two policies admit. Each evidence kind is compared separately, together with its implied claims.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{is_accepted, is_identical, with_defaults};
use crate::{
    ClaimForm, EvidenceKind,
    claims::{HOST_DATA, NO_HOST_DATA},
};

type Claims = Map<String, Value>;

/// Returns whether `after` drops a claim of `before`, relaxes a bound, or changes a boolean or an implied claim, for an
/// evidence kind that both policies admit. Further alternatives for a listed claim do not count, and neither does
/// forbidding debugging.
#[must_use]
pub fn weakens(before: &Map<String, Value>, after: &Map<String, Value>) -> bool {
    let after = by_kind(after);
    by_kind(before).iter().any(|(kind, before)| match after.get(kind) {
        Some(after) => looser_claims(before, after).is_none(),
        None => kind.is_none(),
    })
}

/// Returns the claims of `after` for each evidence kind of which it may admit more than `before`.
pub fn widened_part(before: &Map<String, Value>, after: &Map<String, Value>) -> Map<String, Value> {
    let before = by_kind(before);
    let mut parts = by_kind(after);
    parts.retain(|kind, after| {
        let looser = before.get(kind).and_then(|before| additions_to(before, after));
        looser.is_none_or(|claims| !claims.is_empty())
    });
    parts.into_values().flatten().collect()
}

/// Returns whether `after` admits only what `before` or `expected` admits. An edit must have turned `before` into
/// `after`, and `expected` must be the same edit's result on the policy that a voter read.
#[must_use]
pub fn keeps_requirements(
    expected: &Map<String, Value>,
    before: &Map<String, Value>,
    after: &Map<String, Value>,
) -> bool {
    let approved = [expected, before].map(by_kind);
    by_kind(after).iter().all(|(kind, after)| {
        match approved.each_ref().map(|policy| additions_to(policy.get(kind)?, after)) {
            [Some(looser), _] | [_, Some(looser)] if looser.is_empty() => true,
            // Each alternative of a single claim comes from one of the two. Two claims would form new pairs.
            [Some(one), Some(other)] => one.len() == 1 && one == other,
            _ => false,
        }
    })
}

/// Groups claims by the name of their evidence kind. A kind without any claims is not admitted at all.
fn by_kind(policy: &Claims) -> BTreeMap<Option<&'static str>, Claims> {
    let mut parts = BTreeMap::<_, Claims>::new();
    for (claim, values) in policy {
        let kind = EvidenceKind::of_claim(claim).map(|kind| kind.name);
        parts.entry(kind).or_default().insert(claim.clone(), values.clone());
    }
    parts
}

/// Like [`looser_claims`], but also returns `None` if `after` supplies a mandatory claim, without which `before` admitted
/// nothing.
fn additions_to(before: &Claims, after: &Claims) -> Option<Vec<String>> {
    let kind = before.keys().find_map(|claim| EvidenceKind::of_claim(claim));
    let is_complete = |part: &Claims| kind.is_none_or(|kind| kind.missing_in(&with_defaults(part.clone())).is_empty());
    looser_claims(before, after).filter(|_| is_complete(before) || !is_complete(after))
}

/// Returns the claims for which `after` lists further alternatives, or `None` if it may be looser than `before` in
/// another way. Both are for one evidence kind.
fn looser_claims(before: &Claims, after: &Claims) -> Option<Vec<String>> {
    let is_listed = |claim: &str| before.contains_key(claim) && after.contains_key(claim);
    let after = with_defaults(after.clone());
    let mut looser = Vec::new();
    for (claim, required) in with_defaults(before.clone()) {
        let accepted = after.get(&claim)?;
        if *accepted == required {
            continue;
        }
        let (required, accepted) = (required.as_array()?, accepted.as_array()?);
        let is_new = |value: &Value| {
            let is_placeholder = claim == HOST_DATA && value == NO_HOST_DATA;
            !is_placeholder && !required.iter().any(|known| is_identical(known, value))
        };
        if matches!(ClaimForm::of(&claim), Some(ClaimForm::Version | ClaimForm::Age(_))) {
            // Evidence must meet every listed bound, so the strictest one decides.
            if !accepted.iter().any(|bound| is_accepted(&claim, required, Some(bound))) {
                return None;
            }
        } else if accepted.iter().any(is_new) {
            let is_hardened = claim.ends_with("debuggable") && *accepted == [false];
            if !is_listed(&claim) || (required.iter().any(Value::is_boolean) && !is_hardened) {
                return None;
            }
            looser.push(claim);
        }
    }
    Some(looser)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn d162_policy_is_weakened_only_by_losing_a_requirement() {
        let before = json!({
            "x-ms-sevsnpvm-hostdata": ["a"], "x-ms-sevsnpvm-is-debuggable": [false], "container-software-svn": [1, 9],
            "nitro-age": [5, 60],
        });
        let before = before.as_object().unwrap();
        for (claim, values, expected) in [
            ("x-ms-sevsnpvm-hostdata", json!(["b", "c"]), false),
            ("x-ms-sevsnpvm-hostdata", Value::Null, true),
            ("x-ms-sevsnpvm-is-debuggable", json!([true]), true),
            ("uvm_endorsements-did", json!(["other"]), true),
            ("container-software-svn", json!([1, "10"]), false),
            ("container-software-svn", json!([1]), true),
            ("nitro-age", json!([5]), false),
            ("nitro-age", json!([60]), true),
            ("nitro-age", Value::Null, false),
            ("nitro-pcr0", json!(["a"]), false),
        ] {
            let mut after = before.clone();
            after.insert(claim.to_owned(), values);
            after.retain(|_, values| !values.is_null());
            assert_eq!(weakens(before, &after), expected, "{after:?}");
        }
        let mut endorsed = before.clone();
        endorsed.insert("uvm_endorsements-did".to_owned(), json!(["other"]));
        assert!(weakens(&endorsed, before), "the default endorser takes over");
    }

    #[test]
    fn d162_supplying_a_mandatory_claim_widens_a_policy() {
        let incomplete = Claims::from_iter([("tdx-tcb-status".to_owned(), json!(["UpToDate"]))]);
        let missing = EvidenceKind::named("tdx").unwrap().missing_in(&incomplete);
        let mut complete = incomplete.clone();
        complete.extend(missing.iter().map(|claim| ((*claim).to_owned(), json!(["ab"]))));
        let mut expected = complete.clone();
        expected.insert("tdx-rtmr3".to_owned(), json!(["cd"]));
        assert_eq!(widened_part(&incomplete, &complete), complete);
        assert_eq!(widened_part(&complete, &expected), Claims::new());
        assert!(!keeps_requirements(&expected, &incomplete, &complete));
        assert!(!weakens(&incomplete, &complete));
    }
}
