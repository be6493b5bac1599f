//! Reads a contract's release policy from the governance tables.

use std::collections::BTreeMap;

use kv::Tx;
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Map, Value};

use super::{ReleasePolicy, ScheduledClaims};
use crate::tables::{ACCEPTED_CONTRACTS, CONTRACT_TERMS, NEXT_POLICIES, POLICIES};

/// Maps a contract ID to the software that its parties have withdrawn or put on hold, `{withdrawn?, heldBy?}`.
pub const SOFTWARE_RULES: &str = "public:ccf.gov.software_rules";

/// The runtime options that a contract's parties set by vote, each with the table that maps a contract ID to `{status}`.
pub const VOTED_OPTIONS: [(&str, &str); 2] = [
    ("logging", "public:ccf.gov.contracts_logging_status"),
    ("telemetry", "public:ccf.gov.contracts_telemetry_status"),
];

/// A governance record that cannot be parsed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid record in {table}")]
#[non_exhaustive]
pub struct InvalidRecord {
    pub table: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct TermsRecord {
    terms: Option<Value>,
    pub(super) former_parties: Option<BTreeMap<String, String>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct SoftwareRecord {
    withdrawn: Vec<Map<String, Value>>,
    held_by: Option<String>,
}

impl ReleasePolicy {
    /// Reads the voted parts of a contract's release policy, which excludes the delegates. A scheduled policy is
    /// returned as scheduled even if its date has passed.
    ///
    /// # Errors
    /// [`InvalidRecord`]
    pub fn load_voted(tx: &mut Tx, contract: &str) -> Result<Self, InvalidRecord> {
        let table = format!("{POLICIES}{contract}");
        let mut claims = Map::new();
        for (name, values) in tx.entries(&table) {
            claims.insert(String::from_utf8_lossy(&name).into_owned(), parse(&table, &values)?);
        }
        let software: SoftwareRecord = read(tx, SOFTWARE_RULES, contract)?.unwrap_or_default();
        let version = |mut withdrawal: Map<String, Value>| {
            withdrawal.retain(|name, _| !["proposalId", "proposer"].contains(&name.as_str()));
            withdrawal.into()
        };
        let mut policy = Self {
            contract_id: contract.to_owned(),
            accepted: tx.has(ACCEPTED_CONTRACTS, contract.as_bytes()),
            terms: terms_record(tx, contract)?.terms,
            claims,
            scheduled: read::<ScheduledClaims>(tx, NEXT_POLICIES, contract)?,
            withdrawn_software: software.withdrawn.into_iter().map(version).collect(),
            software_held: software.held_by.is_some(),
            ..Self::default()
        };
        for (option, table) in VOTED_OPTIONS {
            let record: Option<Value> = read(tx, table, contract)?;
            if record.is_some_and(|record| record.get("status").is_some_and(|status| status == "enabled")) {
                policy.enabled_options.insert(option.to_owned());
            }
        }
        Ok(policy)
    }
}

pub(super) fn terms_record(tx: &mut Tx, contract: &str) -> Result<TermsRecord, InvalidRecord> {
    Ok(read(tx, CONTRACT_TERMS, contract)?.unwrap_or_default())
}

fn read<T: DeserializeOwned>(tx: &mut Tx, table: &str, key: &str) -> Result<Option<T>, InvalidRecord> {
    let stored = tx.get(table, key.as_bytes());
    stored.map(|stored| parse(table, &stored)).transpose()
}

pub(super) fn parse<T: DeserializeOwned>(table: &str, stored: &[u8]) -> Result<T, InvalidRecord> {
    serde_json::from_slice(stored).map_err(|_| InvalidRecord { table: table.to_owned() })
}
