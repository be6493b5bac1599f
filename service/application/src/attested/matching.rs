//! Clean room policies as they are voted, and their comparison with the claims of evidence.
//!
//! A policy is a table from claims to allowed values. Kinds of evidence have no claim names in common, so the claims of one
//! kind form an alternative that only evidence of that kind can meet (D10).

use std::borrow::Cow;

use attestation::{
    Claims, EvidenceKind,
    policy::{Policy, with_defaults},
};
use handler::{Result, Stored};
use kv::Tx;
pub(crate) use protocol::tables::NEXT_POLICIES;
use protocol::tables::POLICIES;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::{
    records::{self, JsonFields},
    schemas::AcceptedClaims,
    terms::{self, Moment},
};

/// The date of evidence, and the time at which its age was judged. Both are in the record of a release, so audits can judge it
/// again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Dated {
    /// The date, such as 20270131.
    pub(crate) date: u64,
    /// The time of [`terms::time`].
    pub(crate) judged_at: Moment,
}

/// Why evidence meets no policy, or gets nothing all the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PolicyMismatch {
    /// The contract has no policy.
    NoPolicy,
    /// The claims meet neither the policy of the contract nor that of the delegate.
    ClaimsDiffer,
    /// A party has withdrawn the software.
    Withdrawn,
    /// A party has withdrawn software, and the evidence lacks these claims, so it does not say what runs.
    NotIdentified(&'static [&'static str]),
    /// The release of the software waits for a vote.
    Held,
}

/// Returns whether evidence with these claims meets a policy of a contract now.
///
/// # Errors
/// 500 if the policy is invalid.
pub(crate) fn meets(
    tx: &mut Tx,
    (contract, policy): (&str, &Map<String, Value>),
    (kind, claims): (&EvidenceKind, &Claims),
    clock: u64,
) -> Result<bool> {
    let present = at_present(tx, (contract, policy), (kind, claims), clock)?;
    Ok(for_kind(policy, kind)?.is_met(&present))
}

/// Returns the claims of evidence as a policy judges them now: with its age, if the policy limits that.
///
/// # Errors
/// 500 if a record of a member is invalid.
pub(crate) fn at_present<'a>(
    tx: &mut Tx,
    (contract, policy): (&str, &Map<String, Value>),
    (kind, claims): (&EvidenceKind, &'a Claims),
    clock: u64,
) -> Result<Cow<'a, Claims>> {
    Ok(match Dated::new(tx, (contract, policy), (kind, claims), clock)? {
        Some(dated) => Cow::Owned(kind.claims_at(claims, dated.judged_at.0)),
        None => Cow::Borrowed(claims),
    })
}

impl Dated {
    /// Returns `None` if the policy does not limit the age, or the evidence has no date.
    pub(super) fn new(
        tx: &mut Tx,
        (contract, policy): (&str, &Map<String, Value>),
        (kind, claims): (&EvidenceKind, &Claims),
        clock: u64,
    ) -> Result<Option<Self>> {
        let Some((_, date)) = kind.age().filter(|(age, _)| policy.contains_key(*age)) else {
            return Ok(None);
        };
        let Some(date) = claims.number(date) else {
            return Ok(None);
        };
        let judged_at = terms::time(tx, contract, clock)?;
        Ok(Some(Self { date, judged_at }))
    }
}

impl PolicyMismatch {
    /// Returns the text of the refusal. `has_delegate` tells whether the policy of a delegate was compared too.
    pub(crate) fn message(self, has_delegate: bool) -> String {
        match self {
            Self::NoPolicy => "The clean room policy is missing. Please propose a new clean room policy.".into(),
            Self::ClaimsDiffer => {
                let delegates = if has_delegate {
                    ", or the delegated policies"
                } else {
                    ""
                };
                format!("Attestation claims do not match the contract policy{delegates}.")
            }
            Self::Withdrawn => {
                "A party to the contract has withdrawn this software version. Run a different version.".into()
            }
            Self::NotIdentified(claims) => format!(
                "A party to the contract has withdrawn a software version, and the evidence does not identify which \
                 version is running. The evidence must include {}.",
                claims.join(", ")
            ),
            Self::Held => {
                "This software version cannot run until the parties to the contract approve it by vote.".into()
            }
        }
    }
}

// Voted policies.

/// A policy that replaces the present one from a date on.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct NextPolicy {
    pub(crate) from: Moment,
    pub(crate) claims: Map<String, Value>,
    #[serde(default)]
    pub(crate) proposal_id: String,
}

/// Returns the policy that will replace that of a contract. `clock` is that of the node, in milliseconds since 1970.
///
/// # Errors
/// 500 if the record is invalid.
pub(crate) fn next(tx: &mut Tx, contract: &str, clock: u64) -> Result<Option<NextPolicy>> {
    let Some(next) = stored_next(tx, contract)? else {
        return Ok(None);
    };
    Ok((terms::time(tx, contract, clock)? < next.from).then_some(next))
}

/// A policy that is scheduled to replace the current policy.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "NextPolicy")]
pub(crate) struct AnnouncedPolicy {
    from: Moment,
    policy: Stored<AcceptedClaims>,
    proposal_id: String,
}

impl NextPolicy {
    /// Returns the policy for a response.
    pub(crate) fn shown(self) -> AnnouncedPolicy {
        AnnouncedPolicy {
            from: self.from,
            policy: Stored::from(&Value::from(self.claims)),
            proposal_id: self.proposal_id,
        }
    }
}

/// Returns the table of the voted policy of a contract.
pub(crate) fn policy_table(contract: &str) -> String {
    format!("{POLICIES}{contract}")
}

/// As [`next`], also if the policy has replaced the earlier one already.
///
/// # Errors
/// 500 if the record is invalid.
pub(crate) fn stored_next(tx: &mut Tx, contract: &str) -> Result<Option<NextPolicy>> {
    let Some(record) = records::get(tx, NEXT_POLICIES, contract.as_bytes())? else {
        return Ok(None);
    };
    let next = NextPolicy::deserialize(&record);
    next.map(Some)
        .map_err(|why| records::invalid_record(NEXT_POLICIES, why))
}

/// Returns the policy of a contract that is in force, with the claims of every kind of evidence; empty if there is none. `clock`
/// is that of the node, in milliseconds since 1970.
///
/// # Errors
/// 500 if a table is invalid.
pub(crate) fn of_contract(tx: &mut Tx, contract: &str, clock: u64) -> Result<Map<String, Value>> {
    if let Some(next) = stored_next(tx, contract)?
        && terms::time(tx, contract, clock)? >= next.from
    {
        return Ok(next.claims);
    }
    let table = policy_table(contract);
    let rows = tx.entries(&table);
    rows.iter()
        .map(|(name, values)| Ok((records::lossy(name), records::parse(&table, values)?)))
        .collect()
}

/// Returns the part of a policy that applies to one kind of evidence, with the claims that it implies (D54); empty if there is none.
///
/// # Errors
/// 500 if the claims are invalid.
pub(crate) fn for_kind(claims: &Map<String, Value>, kind: &EvidenceKind) -> Result<Policy> {
    as_written(&with_defaults(kind.part(claims)))
}

/// Parses the claims for one kind of evidence without adding defaults.
///
/// # Errors
/// 500 if the claims are invalid.
pub(crate) fn as_written(claims: &Map<String, Value>) -> Result<Policy> {
    Policy::from_json(claims).map_err(|why| records::invalid_record("a clean room policy", why))
}

/// Returns the claims of evidence that a policy names, and those that identify the software. If the policy limits the age, that was
/// judged, and counts as 0 from now on: what a clean room delegates does not end when its evidence is renewed.
pub(crate) fn named_claims(policy: &Map<String, Value>, kind: &EvidenceKind, claims: &Claims) -> Claims {
    let policy = with_defaults(kind.part(policy));
    // The digest tells later whether the software was withdrawn.
    let is_named = |name: &String| policy.contains_key(name) || kind.identifies_software(name);
    let named = claims.iter().filter(|(name, _)| kind.has(name) && is_named(name));
    let age = kind.age().filter(|(age, _)| policy.contains_key(*age));
    let named = named.map(|(name, value)| (name.clone(), value.clone()));
    named.chain(age.map(|(age, _)| (age.to_owned(), 0.into()))).collect()
}

/// Returns whether claims of [`named_claims`] meet a policy, which may have changed since.
///
/// # Errors
/// 500 if the policy is invalid.
pub(crate) fn is_met(policy: &Map<String, Value>, claims: &Claims, rules: MatchingRules) -> Result<bool> {
    for kind in EvidenceKind::of_policies() {
        let alternative = match rules {
            MatchingRules::AsWritten => as_written(&kind.part(policy))?,
            MatchingRules::Current => for_kind(policy, kind)?,
        };
        if alternative.is_met(claims) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The rules by which a service compares evidence with policies. Records state them, so that audits can apply the rules of their time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MatchingRules {
    /// Earlier versions compared only the claims that a policy or a delegate listed.
    AsWritten,
    /// Policies imply an endorser (D54), and delegates inherit voted claims (D55).
    Current,
}

impl MatchingRules {
    /// Field of a record that states the rules, and its value for [`Self::Current`]. Earlier versions wrote no such field.
    pub(crate) const FIELD: (&'static str, u64) = ("policyRules", 2);

    /// Returns the rules under which a release, a charge or a step of a question was recorded.
    pub(crate) fn of_record(record: &Value) -> Self {
        match record.get(Self::FIELD.0) {
            Some(_) => Self::Current,
            None => Self::AsWritten,
        }
    }
}

/// Name of a delegate: the kind of the delegated item, for example `secrets`, and its id.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DelegateName<'a> {
    pub(crate) kind: &'a str,
    pub(crate) id: &'a str,
}

impl DelegateName<'_> {
    /// Returns `kind/id`, the name of the policy in release records.
    pub(crate) fn name(self) -> String {
        format!("{}/{}", self.kind, self.id)
    }

    /// Returns the key of its policy.
    pub(super) fn key(self) -> Vec<u8> {
        records::composite_key(self.kind, self.id)
    }
}
