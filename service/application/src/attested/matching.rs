//! Voted clean room policies, and how they are matched against the claims in evidence.
//!
//! A policy maps claims to their allowed values. Different kinds of evidence share no claim names, so the claims for
//! one kind form an alternative that only evidence of that kind can meet (D10).

use std::borrow::Cow;

use attestation::{
    Claims, EvidenceKind,
    policy::{Policy, with_defaults},
};
use handler::{Result, StoredJson, Table};
use kv::{Tx, TxId};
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

const NEXT_POLICY_RECORDS: Table = Table::new(NEXT_POLICIES);

/// The date of a clean room's evidence and the time at which its age was checked. Both go into the key release record
/// so that audits can repeat the check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct EvidenceAgeCheck {
    /// The evidence date as `YYYYMMDD`, such as 20270131.
    pub(crate) date: u64,
    /// The time of the age check, as returned by [`terms::time`].
    pub(crate) judged_at: Moment,
}

/// The reason that evidence is refused: it either meets no policy, or meets one but its software is blocked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum PolicyMismatch {
    /// The contract has no policy.
    NoPolicy,
    /// The claims meet neither the contract's policy nor the delegate's policy.
    ClaimsDiffer,
    /// A party has withdrawn the software.
    Withdrawn,
    /// A party has withdrawn a software version, and the evidence lacks the listed claims, which are needed to identify
    /// the running version.
    NotIdentified(&'static [&'static str]),
    /// The software version is on hold pending a vote.
    Held,
}

/// Returns whether evidence with the given claims currently meets one of a contract's policies.
pub(crate) fn meets(
    tx: &mut Tx,
    (contract, policy): (&str, &Map<String, Value>),
    (kind, claims): (&EvidenceKind, &Claims),
    clock: u64,
) -> Result<bool> {
    let present = claims_with_current_age(tx, (contract, policy), (kind, claims), clock)?;
    Ok(for_kind(policy, kind)?.is_met(&present))
}

/// Returns the claims to compare with a policy, adding the evidence's current age if the policy limits it.
pub(crate) fn claims_with_current_age<'a>(
    tx: &mut Tx,
    (contract, policy): (&str, &Map<String, Value>),
    (kind, claims): (&EvidenceKind, &'a Claims),
    clock: u64,
) -> Result<Cow<'a, Claims>> {
    Ok(match EvidenceAgeCheck::new(tx, (contract, policy), (kind, claims), clock)? {
        Some(dated) => Cow::Owned(kind.claims_at(claims, dated.judged_at.0)),
        None => Cow::Borrowed(claims),
    })
}

impl EvidenceAgeCheck {
    /// Pairs the evidence's date with the time at which the contract is evaluated. Returns `None` if the policy does
    /// not limit the age of evidence, or if the evidence has no date.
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
    /// Returns the error message for the refusal. `has_delegate` indicates whether a delegate's policy was also
    /// checked.
    pub(crate) fn message(self, has_delegate: bool) -> String {
        match self {
            Self::NoPolicy => "The clean room policy is missing. Please propose a new clean room policy.".into(),
            Self::ClaimsDiffer => {
                let delegates = if has_delegate { ", or the delegated policies" } else { "" };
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

/// A policy that is scheduled to replace a contract's current policy at a given time.
#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct NextPolicy {
    pub(crate) from: Moment,
    pub(crate) claims: Map<String, Value>,
    #[serde(default)]
    pub(crate) proposal_id: String,
}

/// Returns the contract's scheduled policy if it has not taken effect yet. `clock` is the node's clock, in milliseconds
/// since the Unix epoch.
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
    policy: StoredJson<AcceptedClaims>,
    proposal_id: String,
}

impl NextPolicy {
    /// Converts the scheduled policy to its API response form.
    pub(crate) fn into_announcement(self) -> AnnouncedPolicy {
        AnnouncedPolicy {
            from: self.from,
            policy: StoredJson::from(&Value::from(self.claims)),
            proposal_id: self.proposal_id,
        }
    }
}

/// Returns the name of the table that holds a contract's voted policy.
pub(crate) fn policy_table(contract: &str) -> String {
    format!("{POLICIES}{contract}")
}

/// Returns the contract's scheduled policy. Unlike [`next`], this includes a policy that has already taken effect.
pub(crate) fn stored_next(tx: &mut Tx, contract: &str) -> Result<Option<NextPolicy>> {
    let Some(record) = NEXT_POLICY_RECORDS.get(tx, contract)? else {
        return Ok(None);
    };
    let next = NextPolicy::deserialize(&record);
    next.map(Some).map_err(|why| NEXT_POLICY_RECORDS.invalid(why))
}

/// Returns the policy in force for a contract, with the claims for every kind of evidence. The result is empty if there
/// is no policy. `clock` is the node's clock, in milliseconds since the Unix epoch.
pub(crate) fn policy_in_force(tx: &mut Tx, contract: &str, clock: u64) -> Result<Map<String, Value>> {
    if let Some(next) = next_in_force(tx, contract, clock)? {
        return Ok(next.claims);
    }
    Table::<Value, _>::new(policy_table(contract)).all(tx)
}

/// Returns the transaction that last changed the policy in force.
pub(super) fn policy_approval(tx: &mut Tx, contract: &str, clock: u64) -> Result<Option<TxId>> {
    Ok(match next_in_force(tx, contract, clock)? {
        Some(_) => NEXT_POLICY_RECORDS.written(tx, contract),
        None => records::last_written(tx, &policy_table(contract)),
    })
}

fn next_in_force(tx: &mut Tx, contract: &str, clock: u64) -> Result<Option<NextPolicy>> {
    let Some(next) = stored_next(tx, contract)? else {
        return Ok(None);
    };
    Ok((terms::time(tx, contract, clock)? >= next.from).then_some(next))
}

/// Returns the part of a policy that applies to one kind of evidence, including implied claims (D54). The result is
/// empty if the policy does not cover that kind.
///
/// # Errors
/// 500 if the claims are invalid.
pub(crate) fn for_kind(claims: &Map<String, Value>, kind: &EvidenceKind) -> Result<Policy> {
    parse_without_defaults(&with_defaults(kind.part(claims)))
}

/// Parses the claims for one kind of evidence without adding defaults.
///
/// # Errors
/// 500 if the claims are invalid.
pub(crate) fn parse_without_defaults(claims: &Map<String, Value>) -> Result<Policy> {
    Policy::from_json(claims).map_err(|why| records::invalid_record("a clean room policy", why))
}

/// Selects the evidence claims that the policy mentions or that identify the software. If the policy limits the age of
/// evidence, the age has already been checked and is recorded as 0, so that a clean room's delegations do not lapse
/// when its evidence is renewed.
pub(crate) fn relevant_claims(policy: &Map<String, Value>, kind: &EvidenceKind, claims: &Claims) -> Claims {
    let policy = with_defaults(kind.part(policy));
    // Keep the software digest, which is needed later to check whether the software has been withdrawn.
    let is_named = |name: &String| policy.contains_key(name) || kind.identifies_software(name);
    let named = claims.iter().filter(|(name, _)| kind.has(name) && is_named(name));
    let age = kind.age().filter(|(age, _)| policy.contains_key(*age));
    let named = named.map(|(name, value)| (name.clone(), value.clone()));
    named.chain(age.map(|(age, _)| (age.to_owned(), 0.into()))).collect()
}

/// Returns whether claims selected by [`relevant_claims`] meet `policy`, which may have changed since they were selected.
pub(crate) fn is_met(policy: &Map<String, Value>, claims: &Claims, rules: MatchingRules) -> Result<bool> {
    for kind in EvidenceKind::of_policies() {
        let alternative = match rules {
            MatchingRules::AsWritten => parse_without_defaults(&kind.part(policy))?,
            MatchingRules::Current => for_kind(policy, kind)?,
        };
        if alternative.is_met(claims) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The version of the rules for matching evidence against policies. Records include the version, so that audits can
/// apply the rules that were in effect at the time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MatchingRules {
    /// Only the claims explicitly listed in a contract's or delegate's policy are compared, as in older versions of
    /// cgs.
    AsWritten,
    /// A policy also implicitly requires a UVM endorsement from the expected issuer (D54), and a delegate's policy
    /// inherits claims from the contract's voted policy (D55).
    Current,
}

impl MatchingRules {
    /// The name of the record field that holds the rules version, and its value for [`Self::Current`]. Records from
    /// older versions of cgs lack this field.
    pub(crate) const FIELD: (&'static str, u64) = ("policyRules", 2);

    /// Returns the rules under which a key release, a budget charge or a step of a question was recorded.
    pub(crate) fn from_record(record: &Value) -> Self {
        match record.get(Self::FIELD.0) {
            Some(_) => Self::Current,
            None => Self::AsWritten,
        }
    }
}

/// Identifies a delegate by the kind of the delegated item, such as `secrets`, and the item's ID.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DelegateName<'a> {
    pub(crate) kind: &'a str,
    pub(crate) id: &'a str,
}

impl DelegateName<'_> {
    /// Returns `kind/id`, which identifies the policy in key release records.
    pub(crate) fn name(self) -> String {
        format!("{}/{}", self.kind, self.id)
    }

    /// Returns the table key under which the delegate's policy is stored.
    pub(super) fn key(self) -> Vec<u8> {
        records::composite_key(self.kind, self.id)
    }
}
