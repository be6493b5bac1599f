//! The status of runtime options, `enabled` or `disabled`: as principals set it, as it is voted, and in responses. The
//! consent to execute a contract is one of them.

use std::collections::BTreeMap;

use handler::{ApiError, Result, to_js_text};
use kv::{Tx, TxId};
use protocol::{Reason, tables::EXECUTION_CONSENT};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    authorisation::{Principal, PrincipalKind},
    proposals::proposals_for,
    records::{self, ACCEPTED_CONTRACTS, JsonFields},
    terms::Lineage,
};

const ENABLED: &str = "enabled";

const DISABLED: &str = "disabled";

/// The option that releases depend on.
pub(crate) const EXECUTION: &str = "execution";

/// Code and text for a contract that is not accepted.
pub(crate) const NOT_ACCEPTED: (&str, &str) = (
    "ContractNotAccepted",
    "Contract does not exist or has not been accepted.",
);

const CONTRACT_DISABLED: &str = "ContractDisabled";

/// Location of status maps: a table, and the field of its records that holds the map as JSON in a string.
pub(crate) struct StatusTable {
    pub(crate) table: &'static str,
    pub(crate) field: &'static str,
}

/// Status that each principal has set, in the order of their first change. An option is enabled for the others.
///
/// Stored as `[[id, "enabled" | "disabled"], …]`; entries of users have a third item, `"user"` (D15).
pub(crate) struct StatusMap(Vec<(Principal, bool)>);

impl StatusMap {
    /// Reads the map of a key; an absent record is an empty map.
    ///
    /// # Errors
    /// 500 if the record is invalid.
    pub(crate) fn read(tx: &mut Tx, at: &StatusTable, key: &str) -> Result<Self> {
        let Some(record) = records::get(tx, at.table, key.as_bytes())? else {
            return Ok(Self(Vec::new()));
        };
        let list = record.get(at.field).and_then(Value::as_str);
        let list = list.and_then(|list| serde_json::from_str::<Vec<Value>>(list).ok());
        let entries = list.and_then(|list| list.iter().map(parse_entry).collect());
        entries
            .map(Self)
            .ok_or_else(|| records::invalid_record(at.table, "the list of IDs and states is missing"))
    }

    /// Sets the status for one principal.
    pub(crate) fn set(&mut self, principal: Principal, enabled: bool) {
        match self.0.iter_mut().find(|(known, _)| *known == principal) {
            Some((_, status)) => *status = enabled,
            None => self.0.push((principal, enabled)),
        }
    }

    /// Adds the statuses of an earlier map for principals who have none in this one.
    fn add_earlier(&mut self, earlier: Self) {
        let new = earlier
            .0
            .into_iter()
            .filter(|(principal, _)| self.0.iter().all(|(known, _)| known != principal));
        let new: Vec<_> = new.collect();
        self.0.extend(new);
    }

    /// Moves the statuses of members who go on under another id, unless they have set one there. `successors` has their earlier ids.
    pub(crate) fn follow(&mut self, successors: &BTreeMap<String, String>) {
        let mut moved = Vec::new();
        for (principal, status) in std::mem::take(&mut self.0) {
            match successors
                .get(&principal.id)
                .filter(|_| principal.kind == PrincipalKind::Member)
            {
                Some(id) => moved.push((
                    Principal {
                        id: id.clone(),
                        ..principal
                    },
                    status,
                )),
                None => self.0.push((principal, status)),
            }
        }
        self.add_earlier(Self(moved));
    }

    /// Writes the map of a key.
    pub(crate) fn write(&self, tx: &mut Tx, at: &StatusTable, key: &str) {
        let list: Value = self.0.iter().map(entry).collect();
        tx.put(
            at.table,
            key.to_owned(),
            to_js_text(&json!({ at.field: to_js_text(&list) })),
        );
    }

    /// Returns the principals who have disabled the option.
    pub(crate) fn disabled(self) -> impl Iterator<Item = Principal> {
        self.0
            .into_iter()
            .filter(|(_, enabled)| !enabled)
            .map(|(principal, _)| principal)
    }
}

fn parse_entry(item: &Value) -> Option<(Principal, bool)> {
    let text = |at: usize| item.get(at)?.as_str();
    let kind = match item.get(2) {
        Some(kind) => PrincipalKind::of_json(kind)?,
        None => PrincipalKind::Member,
    };
    let enabled = match text(1)? {
        ENABLED => true,
        DISABLED => false,
        _ => return None,
    };
    Some((
        Principal {
            kind,
            id: text(0)?.to_owned(),
        },
        enabled,
    ))
}

fn entry((principal, enabled): &(Principal, bool)) -> Value {
    let status = if *enabled { ENABLED } else { DISABLED };
    match principal.kind {
        PrincipalKind::Member => json!([principal.id, status]),
        PrincipalKind::User => json!([principal.id, status, principal.kind]),
    }
}

/// The status of a runtime option.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "Status")]
pub struct OptionStatus {
    #[schemars(extend("enum" = [ENABLED, DISABLED]))]
    status: String,
    /// Open proposals that would change the option, if it is set by vote.
    #[serde(skip_serializing_if = "Option::is_none")]
    proposal_ids: Option<Vec<String>>,
    /// The reason why the option is disabled, if it is not set by vote.
    #[serde(skip_serializing_if = "Option::is_none")]
    reason: Option<Reason>,
    /// The IDs of the members and users who disabled the option.
    #[serde(skip_serializing_if = "Option::is_none")]
    disabled_by: Option<Vec<String>>,
}

impl OptionStatus {
    /// Returns the status of an option that is disabled for a reason.
    pub(crate) fn disabled(code: &str, message: &str) -> Self {
        Self {
            status: DISABLED.into(),
            proposal_ids: None,
            reason: Some(Reason {
                code: code.to_owned(),
                message: message.to_owned(),
            }),
            disabled_by: None,
        }
    }

    /// Returns this status as disabled by an obstacle that is independent of consent. A member that has to confirm a recovery needs to
    /// see who has withdrawn consent (D57), so the list is kept in that case.
    pub(crate) fn overruled_by(self, obstacle: &ApiError) -> Self {
        Self {
            disabled_by: self.disabled_by.filter(|_| obstacle.code == "RecoveryNotConfirmed"),
            ..Self::disabled(obstacle.code, &obstacle.message)
        }
    }

    /// Returns the status of an option that any of its principals can disable. If some have, `code` and `text` are the reason.
    pub(crate) fn unless_disabled(by: impl IntoIterator<Item = Principal>, code: &str, text: &str) -> Self {
        let ids: Vec<String> = by.into_iter().map(|principal| principal.id).collect();
        if ids.is_empty() {
            return Self::voted(ENABLED.into(), None);
        }
        let message = format!("{text}: m[{}].", ids.join(","));
        Self {
            disabled_by: Some(ids),
            ..Self::disabled(code, &message)
        }
    }

    /// Returns the status of an option that is voted.
    pub(crate) fn voted(status: String, proposal_ids: Option<Vec<String>>) -> Self {
        Self {
            status,
            proposal_ids,
            reason: None,
            disabled_by: None,
        }
    }

    /// Returns whether the option is enabled.
    pub(crate) fn is_enabled(&self) -> bool {
        self.status == ENABLED
    }

    /// Returns whether the member or user with this id has disabled the option.
    pub(crate) fn is_disabled_by(&self, id: &str) -> bool {
        self.disabled_by.iter().flatten().any(|disabler| disabler == id)
    }

    /// Refuses a request if the option is disabled.
    ///
    /// # Errors
    /// 403 with this code.
    pub(crate) fn require(self, code: &'static str) -> Result {
        if self.is_enabled() {
            return Ok(());
        }
        let message = self.reason.map(|reason| reason.message).unwrap_or_default();
        Err(ApiError::forbidden(code, message))
    }
}

/// Returns the voted status; disabled unless the option was voted to be enabled.
///
/// # Errors
/// 500 if the record is invalid.
pub(crate) fn voted(tx: &mut Tx, table: &str, key: &str) -> Result<String> {
    let record = records::get(tx, table, key.as_bytes())?;
    let status = record.as_ref().and_then(|record| record.text("status"));
    Ok(status.unwrap_or(DISABLED).to_owned())
}

// Consent to the runtime options of a contract: execution, logging and telemetry.
//
// An accepted contract may be executed until a member disables that, which is how consent is withdrawn and given again.
// Logging and telemetry are voted.

pub(crate) const EXECUTION_STATUS: StatusTable = StatusTable {
    table: EXECUTION_CONSENT,
    field: "serializedMemberToStatusMap",
};

/// Refuses a request unless there is consent to the execution of the contract, and its terms allow releases. Returns these terms.
/// `clock` is that of the node, in milliseconds since 1970; this holds for every function here.
///
/// # Errors
/// 403 `ContractNotAccepted`, `ContractDisabled`, `ContractEnded` or `PartyMissing`; 503 `RecoveryNotConfirmed`.
pub(crate) fn require_consent(tx: &mut Tx, contract: &str, clock: u64) -> Result<Lineage> {
    if !tx.has(ACCEPTED_CONTRACTS, contract.as_bytes()) {
        return Err(ApiError::forbidden(NOT_ACCEPTED.0, NOT_ACCEPTED.1));
    }
    let lineage = Lineage::read(tx, contract)?;
    if let Some(why) = lineage.obstacle(tx, clock)? {
        return Err(why);
    }
    execution_status(tx, &lineage)?.require(CONTRACT_DISABLED)?;
    Ok(lineage)
}

/// Returns whether there is consent to an option of a contract.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn has_consent(tx: &mut Tx, contract: &str, option: &str, clock: u64) -> Result<bool> {
    Ok(consent_status(tx, contract, option, clock)?.is_enabled())
}

/// Returns whether a member can withdraw its consent to the execution of an accepted contract, and has not done so. The consent to a
/// replaced contract belongs to its successor.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn member_consents(tx: &mut Tx, contract: &str, member: &str) -> Result<bool> {
    let lineage = Lineage::read(tx, contract)?;
    if lineage.in_force.replaced_by.is_some() || !lineage.in_force.has_consent(tx, member)? {
        return Ok(false);
    }
    Ok(!execution_status(tx, &lineage)?.is_disabled_by(member))
}

/// Returns the status of an option of a contract for a response.
///
/// # Errors
/// 500 if a record is invalid.
pub(crate) fn consent_status(tx: &mut Tx, contract: &str, option: &str, clock: u64) -> Result<OptionStatus> {
    if !tx.has(ACCEPTED_CONTRACTS, contract.as_bytes()) {
        return Ok(OptionStatus::disabled(NOT_ACCEPTED.0, NOT_ACCEPTED.1));
    }
    if option != EXECUTION {
        return voted_status(tx, contract, option);
    }
    let lineage = Lineage::read(tx, contract)?;
    match lineage.obstacle(tx, clock)? {
        Some(why) => Ok(execution_status(tx, &lineage)?.overruled_by(&why)),
        None => execution_status(tx, &lineage),
    }
}

/// Returns the transaction that last changed the status of an option.
pub(crate) fn last_consent_change(tx: &mut Tx, contract: &str, option: &str) -> Option<TxId> {
    if option == EXECUTION {
        return tx.written(EXECUTION_STATUS.table, contract.as_bytes());
    }
    tx.written(&voted_table(option), contract.as_bytes())
}

/// Gives or withdraws the consent of a principal to the execution of a contract.
///
/// # Errors
/// 500 if the record is invalid.
pub(crate) fn set_execution_consent(tx: &mut Tx, contract: &str, principal: Principal, enabled: bool) -> Result {
    let mut statuses = StatusMap::read(tx, &EXECUTION_STATUS, contract)?;
    statuses.set(principal, enabled);
    statuses.write(tx, &EXECUTION_STATUS, contract);
    Ok(())
}

/// Only principals that have a vote can disable the execution (D14). Consent that was given or withdrawn under a contract goes on
/// under the one that replaces it, and so does that of a party under its new id.
fn execution_status(tx: &mut Tx, lineage: &Lineage) -> Result<OptionStatus> {
    let mut statuses = StatusMap::read(tx, &EXECUTION_STATUS, &lineage.contract)?;
    for (replaced, in_force) in &lineage.replaced {
        let mut earlier = StatusMap::read(tx, &EXECUTION_STATUS, replaced)?;
        earlier.follow(&in_force.former_parties);
        statuses.add_earlier(earlier);
    }
    statuses.follow(&lineage.in_force.former_parties);
    let mut disabled_by = Vec::new();
    for principal in statuses.disabled() {
        if lineage.in_force.has_consent(tx, &principal.id)? {
            disabled_by.push(principal);
        }
    }
    let text = "Contract has been disabled by the following member(s)";
    Ok(OptionStatus::unless_disabled(disabled_by, CONTRACT_DISABLED, text))
}

fn voted_table(option: &str) -> String {
    format!("public:ccf.gov.contracts_{option}_status")
}

fn voted_status(tx: &mut Tx, contract: &str, option: &str) -> Result<OptionStatus> {
    let status = voted(tx, &voted_table(option), contract)?;
    let proposals = proposals_for(tx, &format!("set_contract_runtime_options_enable_{option}"), contract)?;
    Ok(OptionStatus::voted(status, Some(proposals)))
}

#[cfg(test)]
mod tests {
    use kv::State;

    use super::*;

    const TABLE: StatusTable = StatusTable {
        table: "public:t",
        field: "serialized",
    };

    fn principal(kind: PrincipalKind) -> Principal {
        Principal { kind, id: "a".into() }
    }

    #[test]
    fn d15_members_and_users_have_separate_statuses() {
        let mut tx = Tx::new(State::default());
        let mut statuses = StatusMap::read(&mut tx, &TABLE, "k").unwrap();
        statuses.set(principal(PrincipalKind::User), false);
        statuses.set(principal(PrincipalKind::Member), false);
        statuses.set(principal(PrincipalKind::User), true);
        statuses.write(&mut tx, &TABLE, "k");
        let text = r#"{"serialized":"[[\"a\",\"enabled\",\"user\"],[\"a\",\"disabled\"]]"}"#;
        assert_eq!(tx.get("public:t", b"k").unwrap(), text);
        let disabled: Vec<Principal> = StatusMap::read(&mut tx, &TABLE, "k").unwrap().disabled().collect();
        assert_eq!(disabled, [principal(PrincipalKind::Member)]);
    }

    #[test]
    fn an_invalid_status_map_is_an_error() {
        for text in [
            "{}",
            r#"{"serialized":5}"#,
            r#"{"serialized":"{}"}"#,
            r#"{"serialized":"[[\"a\"]]"}"#,
            r#"{"serialized":"[[\"a\",\"off\"]]"}"#,
            r#"{"serialized":"[[\"a\",\"disabled\",\"robot\"]]"}"#,
        ] {
            let mut tx = Tx::new(State::default());
            tx.put("public:t", "k", text);
            assert_eq!(
                StatusMap::read(&mut tx, &TABLE, "k").err().unwrap().status,
                500,
                "{text}"
            );
        }
    }
}
