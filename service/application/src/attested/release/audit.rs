//! Auditing of key release records: checks that the service was allowed to write a record, given the state before the
//! record's transaction.

use attestation::{Claims, EvidenceKind, TrustedOperator, policy::explain};
use handler::Result;
use kv::Tx;
use protocol::owner_access::{RENEWAL_KIND, RESERVED_PREFIX, owner_subject, trusted_host_subject};
use serde::Deserialize as _;
use serde_json::{Map, Value};

use crate::{
    attested::{
        admission::{self, PolicyVersion},
        matching::{EvidenceAgeCheck, MatchingRules, parse_without_defaults},
    },
    groups::releases::{self as group_releases, GroupRelease},
    option_status::{self, EXECUTION},
    records::{JsonFields, RecordedRelease},
    secrets, software,
    terms::{self, Lineage, departures},
    unconfirmed_members,
    uptime::Instant,
};

/// The claims that come from a UVM endorsement. If stored evidence lacks one, the evidence had no endorsement. Any
/// other claim that it lacks could have come from a signed statement sent with the evidence.
const ENDORSEMENT_CLAIMS: [&str; 3] = ["uvm_endorsements-did", "uvm_endorsements-feed", "uvm_endorsements-svn"];

/// Checks a [`crate::RELEASES`] record against the state on which it was written: consent must have been in place, and
/// the policy that the clean room met must have had the recorded version. Returns a description of the first
/// inconsistency.
///
/// For `document-consent` records, which report consent to use a document, only the policy is checked. The budget
/// updates ([`crate::terms::BUDGETS`]) that the service should have made are written to `tx`.
///
/// # Errors
/// 500 if a consent or policy record is invalid.
pub fn inconsistency(tx: &mut Tx, contract: &str, record: &Value) -> Result<Option<String>> {
    let release = RecordedRelease::new(record);
    let kind = release.kind.unwrap_or_default();
    let item = release.item.unwrap_or_default();
    let option = match kind {
        "document-consent" => None,
        "consent" => Some(item),
        _ => Some(EXECUTION),
    };
    let (time, clock) = terms::recorded_time(record);
    let lineage = Lineage::read(tx, contract)?;
    if let Some(judged) = terms::evaluation_time(tx, &lineage, clock)?
        && time != Some(judged)
    {
        return Ok(Some("the record has no timestamp, or is dated before the latest signed request".into()));
    }
    if let Some(option) = option
        && !option_status::has_consent(tx, contract, option, clock)?
    {
        return Ok(Some(format!("the contract's {option} option did not have consent")));
    }
    if ["secret", RENEWAL_KIND].contains(&kind)
        && let Some(why) = secrets::owner_obstacle(tx, item)?.or_else(|| departures::removed_owner(tx, item))
    {
        return Ok(Some(why.message));
    }
    if kind == "token"
        && let Err(why) = check_token_identity(tx, contract, &release)
    {
        return Ok(Some(why.message));
    }
    if let Some(why) = wrong_subject(&lineage, &release) {
        return Ok(Some(why));
    }
    let uptime = Instant::from_record(time.unwrap_or_default(), record).uptime;
    let charged = match release.group.map(GroupRelease::deserialize) {
        None => terms::charge(tx, &lineage, (kind, item), release.request, (clock, uptime)),
        Some(Err(why)) => return Ok(Some(format!("the record's group is invalid: {why}"))),
        Some(Ok(group)) => {
            match group_releases::charge(tx, &lineage, (kind, item), (&group.key, &group.grant), (clock, uptime)) {
                Ok(Some((charge, expected))) if expected == group => Ok(charge),
                Ok(_) => {
                    return Ok(Some("the release was not an input for a member of the recorded group".into()));
                }
                Err(why) => Err(why),
            }
        }
    };
    match charged {
        Err(why) => return Ok(Some(why.message)),
        Ok(charge) if charge.is_repeat != release.repeated.is_some() => {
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

/// Repeats the checks that an ID token cannot speak for a contract which an absent member knows and the ledger has lost.
fn check_token_identity(tx: &mut Tx, contract: &str, release: &RecordedRelease<'_>) -> Result {
    unconfirmed_members::check_contract_identity(tx, contract)?;
    let own = terms::lineage(tx, contract)?;
    let is_foreign = |subject: &&str| !own.iter().any(|id| id == subject || trusted_host_subject(id) == *subject);
    let foreign = release.subject.filter(is_foreign);
    foreign.map_or(Ok(()), |subject| unconfirmed_members::check_foreign_subject(tx, subject))
}

/// Checks that a token for a data owner's services has that owner's subject, and that no other token has such a subject.
fn wrong_subject(lineage: &Lineage, release: &RecordedRelease<'_>) -> Option<String> {
    let subject = release.subject?;
    if release.access.is_none() {
        let lowered = subject.trim_start().to_ascii_lowercase();
        let rest = lowered.strip_prefix(RESERVED_PREFIX)?;
        let is_owners = rest.strip_prefix("trusted-host:").unwrap_or(rest).starts_with("owner:");
        let is_taken = release.kind == Some("token") && is_owners;
        return is_taken.then(|| format!("the token's subject {subject:?} is reserved for a data owner's services"));
    }
    let owner = secrets::grants::owner_of(release.item.unwrap_or_default());
    let (first, _) = lineage.all().next_back()?;
    let expected = owner_subject(owner, first, release.trusted_host.is_some());
    (subject != expected).then(|| format!("the tokens' subject is {subject:?}, but the grant requires {expected:?}"))
}

/// Checks the policy specified in a record against the policies in force, and returns a description of any mismatch.
pub(crate) fn policy_difference(tx: &mut Tx, contract: &str, record: &Value, clock: u64) -> Result<Option<String>> {
    let release = RecordedRelease::new(record);
    let policy = release.policy.unwrap_or_default();
    let version = release.policy_version.unwrap_or_default();
    let current = admission::versions(tx, contract, policy, MatchingRules::from_record(record), clock)?;
    let Some(matched) = current.iter().find(|candidate| candidate.id == version) else {
        let current: Vec<&str> = current.iter().map(|candidate| candidate.id.as_str()).collect();
        return Ok(Some(format!(
            "the record specifies version {version:?} of policy {policy:?}, but the version in force was {}",
            current.join(" or ")
        )));
    };
    if let Some(difference) = operator_difference(matched, &release) {
        return Ok(Some(difference));
    }
    if let Some(difference) = software::difference(tx, contract, matched.parts(), record)? {
        return Ok(Some(difference));
    }
    if !matched.limits_age() {
        return Ok(None);
    }
    let judged_at = terms::time(tx, contract, clock)?;
    let (time, _) = terms::recorded_time(record);
    let dated =
        release.evidence_date.filter(|_| time == Some(judged_at)).map(|date| EvidenceAgeCheck { date, judged_at });
    Ok(match dated {
        Some(dated) if matched.admits_age(dated)? => None,
        Some(dated) => Some(format!("the evidence dated {} was older than the policy allows", dated.date)),
        None => Some(
            "the policy limits the age of evidence, but the record has no evidence date or no valid timestamp".into(),
        ),
    })
}

/// Checks that a record names an operator exactly if its policy is for trusted hosts, and that a trusted host received
/// nothing that is reserved for attested clean rooms.
fn operator_difference(policy: &PolicyVersion, release: &RecordedRelease<'_>) -> Option<String> {
    let (kind, claims) = policy.parts();
    let recorded = release.trusted_host;
    if !kind.has(TrustedOperator::CLAIM) {
        return recorded
            .map(|name| format!("the record names the operator {name}, but the policy is for {}", kind.name));
    }
    let is_recorded = |operator: &TrustedOperator| recorded.is_some_and(|name| *name == *operator.name);
    if !TrustedOperator::listed_in(claims).iter().any(is_recorded) {
        return Some("the policy is for trusted hosts, but the record names none of its operators".into());
    }
    let reserved = release.kind.filter(|item| ["certificate", "signature", "text"].contains(item));
    reserved.map(|item| format!("a trusted host received a {item}, which is reserved for attested clean rooms"))
}

/// Returns the kind of evidence and the claims of the policy version that a record specifies, or `None` if that version
/// was not in force.
pub fn policy_of(
    tx: &mut Tx,
    contract: &str,
    record: &Value,
) -> Result<Option<(&'static EvidenceKind, Map<String, Value>)>> {
    let named = recorded_policy_version(tx, contract, record, MatchingRules::from_record(record))?;
    Ok(named.map(|version| {
        let (kind, claims) = version.parts();
        (kind, claims.clone())
    }))
}

/// Returns the policy version that a record specifies, interpreted under `rules`.
fn recorded_policy_version(
    tx: &mut Tx,
    contract: &str,
    record: &Value,
    rules: MatchingRules,
) -> Result<Option<PolicyVersion>> {
    let text = |name: &str| record.text(name).unwrap_or_default();
    let (_, clock) = terms::recorded_time(record);
    let current = admission::versions(tx, contract, text("policy"), rules, clock)?;
    Ok(current.into_iter().find(|candidate| candidate.id == text("policyVersion")))
}

/// Checks evidence claims against the policy that a record specifies, and returns the first unmet claim. Claims that
/// cannot be derived from the evidence alone (those from signed statements, nonces and dates) are covered by the record
/// instead.
pub fn unmet_claim(
    tx: &mut Tx,
    contract: &str,
    record: &Value,
    (kind, claims): (&EvidenceKind, &Claims),
) -> Result<Option<String>> {
    // If the recorded policy version was not in force, there are no claims to check. That mismatch is reported as an
    // inconsistency of its own.
    let Some(matched) = recorded_policy_version(tx, contract, record, MatchingRules::from_record(record))? else {
        return Ok(None);
    };
    let (of, policy) = matched.parts();
    if of.name != kind.name {
        return Ok(Some(format!("the evidence is of kind {}, but the policy is for {}", kind.name, of.name)));
    }
    let explained = explain(&[("", &parse_without_defaults(policy)?)], &kind.claims(claims, true));
    let mut claims = explained.alternatives.into_iter().flat_map(|alternative| alternative.claims);
    let unmet = claims
        .find(|claim| !claim.met && (claim.found.is_some() || ENDORSEMENT_CLAIMS.contains(&claim.claim.as_str())));
    Ok(unmet.map(|claim| match claim.found {
        Some(found) => format!("{} is {found}", claim.claim),
        None => format!("{} is missing", claim.claim),
    }))
}

/// Returns whether a record was written before policies implied an endorser (D54) and delegates inherited voted claims (D55).
pub fn is_under_earlier_rules(record: &Value) -> bool {
    MatchingRules::from_record(record) == MatchingRules::AsWritten
}

/// For a record written under the matching rules of older cgs versions, describes the additional claims that the
/// current rules would require of the clean room. Claims that `proven` is known to meet are omitted. Returns `None` if
/// nothing remains, or if the record was written under the current rules.
pub fn earlier_rules_gap(
    tx: &mut Tx,
    contract: &str,
    record: &Value,
    proven: Option<&Claims>,
) -> Result<Option<String>> {
    if !is_under_earlier_rules(record) {
        return Ok(None);
    }
    let Some(earlier) = recorded_policy_version(tx, contract, record, MatchingRules::AsWritten)? else {
        return Ok(None);
    };
    let Some(current) = recorded_policy_version(tx, contract, record, MatchingRules::Current)? else {
        return Ok(Some("the current rules do not accept this delegate".into()));
    };
    let mut added = current.parts().1.clone();
    added.retain(|claim, values| earlier.parts().1.get(claim) != Some(values));
    let explained = explain(&[("", &parse_without_defaults(&added)?)], proven.unwrap_or(&Claims::new()));
    let claims = explained.alternatives.into_iter().flat_map(|alternative| alternative.claims);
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
    fn audit_checks_record_against_consent_and_policy() {
        let mut tx = with_policy();
        assert!(tx.has(CONTRACTS, b"c"));
        let params = vec![("contractId", "c".to_owned()), ("option", "execution".to_owned())];
        let request =
            Input { params: params.clone(), body: container().request().to_string().into(), ..input("", "", "", b"") };
        run_attested(&mut tx, |tx, context| get_contract_option(tx, &Caller::anonymous(), &request, context)).unwrap();
        let mut tx = commit(tx);
        let record: Value = serde_json::from_slice(&tx.get(RELEASES, b"c").unwrap()).unwrap();
        assert_eq!(inconsistency(&mut tx, "c", &record).unwrap(), None);
        for (name, value, reason) in
            [("policy", "x/y", "but the version in force was"), ("policyVersion", "ab", "but the version in force was")]
        {
            let mut other = record.clone();
            other[name] = json!(value);
            assert!(inconsistency(&mut tx, "c", &other).unwrap().unwrap().contains(reason), "{name}");
        }
        disable_contract(&mut tx, &member("active"), &Input { params, ..input("", "", "", b"") }).unwrap();
        assert!(inconsistency(&mut tx, "c", &record).unwrap().unwrap().contains("did not have consent"));
    }
}
