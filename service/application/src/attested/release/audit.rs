//! Verification of release records by auditors: whether the service could write a record on the state before its transaction.

use attestation::{Claims, EvidenceKind, policy::explain};
use handler::Result;
use kv::Tx;
use serde_json::{Map, Value};

use crate::{
    attested::{
        admission::{self, PolicyVersion},
        matching::{Dated, MatchingRules, as_written},
    },
    option_status::{self, EXECUTION},
    records::JsonFields,
    secrets, software,
    terms::{self, Lineage},
    uptime::Instant,
};

/// Claims that are missing only if the evidence has no UVM endorsement. Other missing claims can come from statements beside it.
const ENDORSEMENT: [&str; 3] = ["uvm_endorsements-did", "uvm_endorsements-feed", "uvm_endorsements-svn"];

/// Compares a record of [`crate::RELEASES`] with the state that it was written on: there was consent, and the policy that the
/// clean room met had that version. Returns a description of the first difference.
///
/// For consent to the use of a document (`document-consent`), only the policy is compared. The budgets of the contract
/// ([`crate::terms::BUDGETS`]) are written to `tx` as the service had to write them.
///
/// # Errors
/// 500 if a record of consent or policies is invalid.
pub fn inconsistency(tx: &mut Tx, contract: &str, record: &Value) -> Result<Option<String>> {
    let text = |name: &str| record.text(name).unwrap_or_default();
    let option = match text("kind") {
        "document-consent" => None,
        "consent" => Some(text("item")),
        _ => Some(EXECUTION),
    };
    let (time, clock) = terms::recorded_time(record);
    let lineage = Lineage::read(tx, contract)?;
    if let Some(judged) = terms::judged_at(tx, &lineage, clock)?
        && time != Some(judged)
    {
        return Ok(Some(
            "the record has no timestamp, or is dated before the latest signed request".into(),
        ));
    }
    if let Some(option) = option
        && !option_status::has_consent(tx, contract, option, clock)?
    {
        return Ok(Some(format!("the contract's {option} option did not have consent")));
    }
    if text("kind") == "secret"
        && let Some(why) = secrets::owner_obstacle(tx, text("item"))?
    {
        return Ok(Some(why.message));
    }
    let request = record.text("request");
    let uptime = Instant::of_record(time.unwrap_or_default(), record).uptime;
    match terms::charge(tx, &lineage, (text("kind"), text("item")), request, (clock, uptime)) {
        Err(why) => return Ok(Some(why.message)),
        Ok(charge) if charge.is_repeat != record.get("repeated").is_some() => {
            let which = if charge.is_repeat {
                "was a repeat, but the record does not say so"
            } else {
                "is recorded as a repeat, but does not repeat any earlier request"
            };
            return Ok(Some(format!("the request {which}")));
        }
        Ok(_) => {}
    }
    policy_difference(tx, contract, record, clock)
}

/// Compares the policy in a record with those in force. Returns a description of the difference.
///
/// # Errors
/// 500 if a policy is invalid.
pub(crate) fn policy_difference(tx: &mut Tx, contract: &str, record: &Value, clock: u64) -> Result<Option<String>> {
    let text = |name: &str| record.text(name).unwrap_or_default();
    let policy = text("policy");
    let version = text("policyVersion");
    let current = admission::versions(tx, contract, policy, MatchingRules::of_record(record), clock)?;
    let Some(matched) = current.iter().find(|one| one.id == version) else {
        let current: Vec<&str> = current.iter().map(|one| one.id.as_str()).collect();
        return Ok(Some(format!(
            "the record specifies version {version:?} of policy {policy:?}, but the version in force was {}",
            current.join(" or ")
        )));
    };
    if let Some(difference) = software::difference(tx, contract, matched.parts(), record)? {
        return Ok(Some(difference));
    }
    if !matched.limits_age() {
        return Ok(None);
    }
    let judged_at = terms::time(tx, contract, clock)?;
    let (time, _) = terms::recorded_time(record);
    let date = record.number("evidenceDate");
    let dated = date
        .filter(|_| time == Some(judged_at))
        .map(|date| Dated { date, judged_at });
    Ok(match dated {
        Some(dated) if matched.admits_age(dated)? => None,
        Some(dated) => Some(format!(
            "the evidence dated {} was older than the policy allows",
            dated.date
        )),
        None => Some(
            "the policy limits the age of evidence, but the record has no evidence date or no valid timestamp".into(),
        ),
    })
}

/// Returns the policy that a record names as it was in force, with the kind of evidence that it is for; `None` if there was no such
/// version.
///
/// # Errors
/// 500 if a policy is invalid.
pub fn policy_of(
    tx: &mut Tx,
    contract: &str,
    record: &Value,
) -> Result<Option<(&'static EvidenceKind, Map<String, Value>)>> {
    let named = named_version(tx, contract, record, MatchingRules::of_record(record))?;
    Ok(named.map(|one| {
        let (kind, claims) = one.parts();
        (kind, claims.clone())
    }))
}

/// Returns the version of the policy that a record names, as `rules` interpret it.
fn named_version(tx: &mut Tx, contract: &str, record: &Value, rules: MatchingRules) -> Result<Option<PolicyVersion>> {
    let text = |name: &str| record.text(name).unwrap_or_default();
    let (_, clock) = terms::recorded_time(record);
    let current = admission::versions(tx, contract, text("policy"), rules, clock)?;
    Ok(current.into_iter().find(|one| one.id == text("policyVersion")))
}

/// Compares the claims of evidence with the policy that a record names. Returns the first claim that differs. Those that evidence alone
/// does not have, from signed statements, nonces and dates, are in the record.
///
/// # Errors
/// 500 if a policy is invalid.
pub fn unmet_claim(
    tx: &mut Tx,
    contract: &str,
    record: &Value,
    (kind, claims): (&EvidenceKind, &Claims),
) -> Result<Option<String>> {
    // Another version is a contradiction of its own.
    let Some(matched) = named_version(tx, contract, record, MatchingRules::of_record(record))? else {
        return Ok(None);
    };
    let (of, policy) = matched.parts();
    if of.name != kind.name {
        return Ok(Some(format!(
            "the evidence is of kind {}, but the policy is for {}",
            kind.name, of.name
        )));
    }
    let explained = explain(&[("", &as_written(policy)?)], &kind.claims(claims, true));
    let mut claims = explained.alternatives.into_iter().flat_map(|one| one.claims);
    let unmet =
        claims.find(|claim| !claim.met && (claim.found.is_some() || ENDORSEMENT.contains(&claim.claim.as_str())));
    Ok(unmet.map(|claim| match claim.found {
        Some(found) => format!("{} is {found}", claim.claim),
        None => format!("{} is missing", claim.claim),
    }))
}

/// Returns whether a record was written before policies implied an endorser (D54) and delegates inherited voted claims (D55).
#[must_use]
pub fn is_under_earlier_rules(record: &Value) -> bool {
    MatchingRules::of_record(record) == MatchingRules::AsWritten
}

/// Describes what the current rules require beyond the rules under which a record was written. Requirements that the claims of the
/// clean room's evidence are known to meet are left out. `None` if nothing remains.
///
/// # Errors
/// 500 if a policy is invalid.
pub fn earlier_rules_gap(
    tx: &mut Tx,
    contract: &str,
    record: &Value,
    proven: Option<&Claims>,
) -> Result<Option<String>> {
    if !is_under_earlier_rules(record) {
        return Ok(None);
    }
    let Some(earlier) = named_version(tx, contract, record, MatchingRules::AsWritten)? else {
        return Ok(None);
    };
    let Some(current) = named_version(tx, contract, record, MatchingRules::Current)? else {
        return Ok(Some("the current rules do not accept this delegate".into()));
    };
    let mut added = current.parts().1.clone();
    added.retain(|claim, values| earlier.parts().1.get(claim) != Some(values));
    let explained = explain(&[("", &as_written(&added)?)], proven.unwrap_or(&Claims::new()));
    let claims = explained.alternatives.into_iter().flat_map(|one| one.claims);
    let unmet = claims.filter(|claim| !claim.met && added.contains_key(&claim.claim));
    let mut unmet: Vec<String> = unmet.map(|claim| claim.claim).collect();
    unmet.sort();
    let verdict = match proven {
        Some(_) => "which the evidence does not prove",
        None => "which the service did not check",
    };
    Ok((!unmet.is_empty()).then(|| format!("the current rules also require {}, {verdict}", unmet.join(", "))))
}

#[cfg(test)]
mod tests {
    use handler::{Caller, Input};
    use serde_json::json;

    use super::*;
    use crate::{
        records::{CONTRACTS, RELEASES},
        runtime_options::{disable_contract, get_contract_option},
        testing::{commit, container, input, member, run_attested, with_policy},
    };

    #[test]
    fn a_record_must_match_consent_and_policy_of_its_state() {
        let mut tx = with_policy();
        assert!(tx.has(CONTRACTS, b"c"));
        let params = vec![("contractId", "c".to_owned()), ("option", "execution".to_owned())];
        let request = Input {
            params: params.clone(),
            body: container().request().to_string().into(),
            ..input("", "", "", b"")
        };
        run_attested(&mut tx, |tx, context| {
            get_contract_option(tx, &Caller::anonymous(), &request, context)
        })
        .unwrap();
        let mut tx = commit(tx);
        let record: Value = serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap();
        assert_eq!(inconsistency(&mut tx, "c", &record).unwrap(), None);
        for (name, value, reason) in [
            ("policy", "x/y", "but the version in force was"),
            ("policyVersion", "ab", "but the version in force was"),
        ] {
            let mut other = record.clone();
            other[name] = json!(value);
            assert!(
                inconsistency(&mut tx, "c", &other).unwrap().unwrap().contains(reason),
                "{name}"
            );
        }
        disable_contract(
            &mut tx,
            &member("active"),
            &Input {
                params,
                ..input("", "", "", b"")
            },
        )
        .unwrap();
        assert!(
            inconsistency(&mut tx, "c", &record)
                .unwrap()
                .unwrap()
                .contains("did not have consent")
        );
    }
}
