//! Stored delegations. A delegation is a policy that a contract's clean rooms set to give other clean rooms access to a
//! secret, a token subject or a certificate.

use attestation::{Claims, EvidenceKind, policy::delegated};
use handler::{ApiError, Result, Table};
use kv::{Tx, TxId};
use protocol::tables::DELEGATES;
use serde_json::{Map, Value, json};

use super::matching::{DelegateName, MatchingRules, is_met, policy_in_force};
use crate::{
    records::{self, JsonFields, invalid},
    software::SoftwareRules,
};

/// Maximum number of distinct clean rooms that can set one delegate's policy.
const MAX_DELEGATORS: usize = 16;

/// A delegate's policy, with the claims of the clean rooms that set it (the delegators).
///
/// The policy is in force only while every delegator's claims still meet the contract's policy. A delegation therefore
/// lapses when its delegator loses access, and members do not have to find and revoke it.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct DelegatedPolicy {
    /// The claims that the delegators set, excluding inherited claims.
    pub(crate) claims: Map<String, Value>,
    delegators: Vec<Claims>,
    pub(crate) standing: DelegatorStatus,
}

/// Whether the clean rooms that set a delegate's policy still meet the contract's policy.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DelegatorStatus {
    /// Every delegator meets the contract's policy.
    #[default]
    Admitted,
    /// The clean rooms that set the delegate's policy meet the voted claims, but their recorded claims lack the UVM
    /// endorsement that the contract's policy implicitly requires (D54). Any SEV-SNP machine could have created such a
    /// delegation, so it admits no clean room. The delegation remains readable.
    EndorsementUnknown,
    /// A delegator no longer meets the voted claims, or a party has withdrawn a delegator's software.
    Lapsed,
}

/// A stored delegate policy, with the kind and ID of the delegated item.
pub(crate) struct Delegation {
    pub(crate) kind: String,
    pub(crate) id: String,
    pub(crate) policy: DelegatedPolicy,
}

/// Returns a delegate's policy, which is empty if it does not exist or has lapsed. `clock` is the node's clock, in
/// milliseconds since the Unix epoch.
pub(crate) fn find(tx: &mut Tx, contract: &str, delegate: DelegateName<'_>, clock: u64) -> Result<DelegatedPolicy> {
    let Some(record) = table(contract).get(tx, &delegate.key())? else {
        return Ok(DelegatedPolicy::default());
    };
    let rules = SoftwareRules::read(tx, contract)?.unwrap_or_default();
    let policy = DelegatedPolicy::read(&record, &policy_in_force(tx, contract, clock)?, &rules)?;
    Ok(match policy.standing {
        DelegatorStatus::Lapsed => DelegatedPolicy::default(),
        _ => policy,
    })
}

/// Returns the transaction that last changed a delegate's policy, or `None` if the delegate does not exist.
pub(crate) fn written(tx: &mut Tx, contract: &str, delegate: DelegateName<'_>) -> Option<TxId> {
    table(contract).written(tx, &delegate.key())
}

/// Returns all of a contract's stored delegations, including those that have lapsed. `clock` is the node's clock, in
/// milliseconds since the Unix epoch.
pub(crate) fn list(tx: &mut Tx, contract: &str, clock: u64) -> Result<Vec<Delegation>> {
    let policy = policy_in_force(tx, contract, clock)?;
    let rules = SoftwareRules::read(tx, contract)?.unwrap_or_default();
    let mut delegations = Vec::new();
    for (_, record) in table(contract).iter(tx) {
        let record = record?;
        let text = |name: &str| record.text(name).unwrap_or_default().to_owned();
        delegations.push(Delegation {
            kind: text("delegateType"),
            id: text("delegateId"),
            policy: DelegatedPolicy::read(&record, &policy, &rules)?,
        });
    }
    Ok(delegations)
}

impl Delegation {
    /// Returns `kind/id`, which identifies the policy in key release records.
    pub(crate) fn name(&self) -> String {
        let (kind, id) = (&self.kind, &self.id);
        DelegateName { kind, id }.name()
    }
}

/// Returns the name of the table that holds a contract's delegations. The suffix is the full contract ID, so contracts
/// cannot collide (D9).
fn table(contract: &str) -> Table<Value, String> {
    Table::new(format!("{DELEGATES}{contract}"))
}

impl DelegatedPolicy {
    /// Parses a delegation record, and checks its delegators against the contract's `policy` and the software withdrawn
    /// in `rules`.
    fn read(record: &Value, policy: &Map<String, Value>, rules: &SoftwareRules) -> Result<Self> {
        let object = |value: &Value| value.as_object().cloned();
        let claims = record.get("claims").and_then(object).ok_or_else(|| invalid_record("claims are missing"))?;
        let delegators = record.list("vouchers");
        let delegators =
            delegators.iter().map(|delegator| object(delegator).map(|claims| claims.into_iter().collect()));
        let delegators: Vec<Claims> =
            delegators.collect::<Option<_>>().ok_or_else(|| invalid_record("a voucher is not an object"))?;
        let mut is_lapsed = delegators.is_empty();
        let mut is_endorsed = true;
        for claims in &delegators {
            is_lapsed |= !is_met(policy, claims, MatchingRules::AsWritten)? || rules.blocks(claims);
            is_endorsed &= is_met(policy, claims, MatchingRules::Current)?;
        }
        let standing = match (is_lapsed, is_endorsed) {
            (true, _) => DelegatorStatus::Lapsed,
            (false, false) => DelegatorStatus::EndorsementUnknown,
            (false, true) => DelegatorStatus::Admitted,
        };
        Ok(Self { claims, delegators, standing })
    }

    /// Returns the claims that evidence must meet to be admitted as this delegate, for every kind of evidence. Under
    /// the current rules, they include the claims inherited from the contract's `voted` policy. The result is empty if
    /// the delegation admits no clean room.
    pub(crate) fn required(&self, voted: &Map<String, Value>, rules: MatchingRules) -> Map<String, Value> {
        match (self.standing, rules) {
            (DelegatorStatus::Lapsed, _) | (DelegatorStatus::EndorsementUnknown, MatchingRules::Current) => Map::new(),
            (_, MatchingRules::AsWritten) => self.claims.clone(),
            (DelegatorStatus::Admitted, MatchingRules::Current) => delegated(voted, &self.claims),
        }
    }

    /// Explains why the delegate's policy admits no evidence at all, or none of a particular kind. Each reason is
    /// paired with the kind of evidence it applies to, or `None` if it applies to all kinds.
    pub(crate) fn obstacles(&self, voted: &Map<String, Value>) -> Vec<(Option<&'static str>, String)> {
        let of_kind = |kind: &'static EvidenceKind| {
            let why = kind.delegated_policy(voted, &self.claims).err()?;
            Some((Some(kind.name), why.to_string()))
        };
        let reason = match self.standing {
            DelegatorStatus::Admitted => return EvidenceKind::of_policies().filter_map(of_kind).collect(),
            DelegatorStatus::EndorsementUnknown => {
                "it was created without proof of the UVM endorsement that the contract's policy now requires, so a \
                 clean room must delegate again"
            }
            DelegatorStatus::Lapsed => {
                "the clean room that created it no longer meets the contract's policy or runs withdrawn software, so \
                 a clean room must delegate again"
            }
        };
        vec![(None, reason.to_owned())]
    }

    /// Records the claims of a clean room that sets this policy.
    ///
    /// # Errors
    /// 400 `InvalidInput` if [`MAX_DELEGATORS`] other clean rooms have already set the policy.
    pub(crate) fn add_delegator(&mut self, claims: Claims) -> Result {
        if self.delegators.contains(&claims) {
            return Ok(());
        }
        if self.delegators.len() >= MAX_DELEGATORS {
            return Err(invalid(format!(
                "This policy has already been set by {MAX_DELEGATORS} different clean rooms, which is the limit. \
                 Remove all of its claims, then add them again."
            )));
        }
        self.delegators.push(claims);
        Ok(())
    }

    /// Writes the policy, or removes it if it has no claims.
    pub(crate) fn write(&self, tx: &mut Tx, contract: &str, delegate: DelegateName<'_>) {
        if self.claims.is_empty() {
            table(contract).remove(tx, &delegate.key());
            return;
        }
        let DelegateName { kind, id } = delegate;
        let record =
            json!({ "delegateType": kind, "delegateId": id, "claims": self.claims, "vouchers": self.delegators });
        table(contract).put(tx, &delegate.key(), &record);
    }
}

fn invalid_record(why: &str) -> ApiError {
    records::invalid_record("the delegate policies", why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn claims(value: u32) -> Claims {
        Claims::from([("x-ms-sevsnpvm-guestsvn".to_owned(), value.into())])
    }

    #[test]
    fn delegators_are_distinct_and_bounded() {
        let mut policy = DelegatedPolicy::default();
        for value in 0..16 {
            policy.add_delegator(claims(value)).unwrap();
        }
        policy.add_delegator(claims(3)).unwrap();
        assert_eq!(policy.delegators.len(), 16);
        let why = policy.add_delegator(claims(16)).unwrap_err();
        assert_eq!((why.status, why.code), (400, "InvalidInput"));
    }
}
