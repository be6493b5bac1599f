//! Lists the data that a contract's parties have provided, with the columns that they share. Names, formats and types
//! are the owners' claims, so callers must treat them as untrusted text.

mod elsewhere;

use std::collections::BTreeMap;

use client::{ChangeKind, Service};
use protocol::{
    SecretId,
    imported_tables::{DescribedInput, SharedColumn, is_imported},
};
use serde::Serialize;
use tabular::{Column, Table};

use crate::{
    agreement::terms::in_force,
    batches::fetch_all,
    data::tables::{PublishedTable, TableState, replaced_contracts},
    format_size,
    voting::check::unless_refused,
};
pub use elsewhere::other_contracts_note;

/// A contract's data sets, sorted by name.
#[derive(Debug)]
pub struct DataSets {
    pub all: Vec<DataSet>,
    /// Whether the node is too old to list grants, so that only the tables for queries are known.
    pub has_only_tables: bool,
    /// The contract that has replaced this contract.
    pub replaced_by: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct DataSet {
    /// The owner's member ID, or an empty string for a table that several members signed and that has no key.
    pub owner: String,
    pub name: String,
    #[serde(flatten)]
    pub kind: DataKind,
    /// The size of the encrypted file in bytes. The service does not know the size of a folder's parts.
    pub size: Option<u64>,
    /// When the owner last granted the data, in seconds since the Unix epoch.
    pub granted_at: Option<i64>,
    /// Whether the owner has paused the data to decide whether to remove it.
    #[serde(rename = "awaitingRemoval", skip_serializing_if = "std::ops::Not::not")]
    pub awaits_removal: bool,
    /// `None` for files and folders, and for imported tables whose owners do not share the columns.
    pub columns: Option<Vec<SharedColumn>>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub enum DataKind {
    /// A table that was imported for jobs.
    ImportedTable,
    QueryTable {
        state: TableState,
    },
    /// `format` is the file's extension, or is empty if the grant does not state one.
    File {
        format: String,
    },
    /// `format` is `tar`, the common extension of the folder's files, or `files` if they have none.
    Folder {
        format: String,
    },
}

impl DataSets {
    /// Reads the data sets of an accepted contract.
    ///
    /// # Errors
    /// Fails if a request to the service fails, with code `NotParty` unless the caller is a party.
    pub async fn read(service: &Service, contract: &str) -> client::Result<Self> {
        let (inputs, pauses) = tokio::join!(service.described_inputs(contract), service.secret_pauses(contract));
        let inputs = crate::if_found(inputs)?;
        let status = service.contract_terms(contract).await?;
        let terms = in_force(&status);
        let mut tables = Vec::new();
        // Every table charges a budget.
        if !terms.budgets.is_empty() {
            tables = PublishedTable::read_all(service, contract, &terms).await?;
        }
        let states = fetch_all(tables.iter().map(|table| TableState::read(service, contract, table)).collect()).await?;
        let grants = inputs.as_deref().unwrap_or_default();
        let mut times = GrantTimes::default();
        if !grants.is_empty() {
            times.add(service, contract).await?;
            if terms.replaces.is_some() {
                for replaced in replaced_contracts(service, contract).await? {
                    times.add(service, &replaced).await?;
                }
            }
        }
        let pauses = pauses?;
        let mut all = combine(grants, tables.iter().zip(states), &times);
        for data in &mut all {
            data.awaits_removal = pauses.contains(&(SecretId::new(&data.owner, &data.name).to_string(), true));
        }
        Ok(Self { all, has_only_tables: inputs.is_none(), replaced_by: status.replaced_by })
    }
}

impl DataSet {
    /// Describes the kind and size, such as `file (csv), 1.2 MB`.
    pub fn summary(&self) -> String {
        let kind = match &self.kind {
            DataKind::ImportedTable => "imported table".to_owned(),
            DataKind::QueryTable { state } => format!("table for queries ({})", state.label().unwrap_or("available")),
            DataKind::File { format } if format.is_empty() => "file of unknown format".to_owned(),
            DataKind::File { format } => format!("file ({format})"),
            DataKind::Folder { format } => format!("folder ({format})"),
        };
        let size = self.size.map(|size| format!(", {}", format_size(size))).unwrap_or_default();
        // A table for queries has the pause in its state.
        let is_marked = self.awaits_removal && !matches!(self.kind, DataKind::QueryTable { .. });
        format!("{kind}{size}{}", if is_marked { ", paused before a removal" } else { "" })
    }

    /// Returns whether this is an imported table whose columns the service does not report.
    pub fn hides_columns(&self) -> bool {
        self.kind == DataKind::ImportedTable && self.columns.is_none()
    }

    fn from_grant(grant: &DescribedInput, times: &GrantTimes) -> Self {
        let input = &grant.input;
        let parts = input.format.strip_suffix(".parts");
        let format = parts.unwrap_or(&input.format).to_owned();
        let kind = if is_imported(&input.format) {
            DataKind::ImportedTable
        } else if parts.is_some() || format == "tar" {
            DataKind::Folder { format }
        } else {
            DataKind::File { format }
        };
        Self {
            owner: input.owner.clone(),
            name: input.data.clone(),
            kind,
            // The granted file of a data set with parts is only their index.
            size: input.size.filter(|_| parts.is_none()),
            granted_at: times.0.get(&(input.owner.clone(), input.data.clone())).copied(),
            awaits_removal: false,
            columns: grant.columns.clone(),
        }
    }
}

/// When each secret was last stored, by owner and name.
#[derive(Debug, Default)]
struct GrantTimes(BTreeMap<(String, String), i64>);

impl GrantTimes {
    /// Adds a contract's secrets, except those that a later contract has already supplied.
    async fn add(&mut self, service: &Service, contract: &str) -> client::Result<()> {
        let changes = unless_refused(service.changes(ChangeKind::Secrets(contract.to_owned())).await)?;
        for change in changes.into_iter().flatten() {
            if let (Some(id), Some(time)) = (SecretId::parse(&change.id), change.time) {
                self.0.entry((id.owner.to_owned(), id.name.to_owned())).or_insert(time);
            }
        }
        Ok(())
    }
}

/// Lists each table with the size and time of its grant, and each grant that belongs to no table.
fn combine<'a>(
    grants: &[DescribedInput],
    tables: impl Iterator<Item = (&'a PublishedTable, TableState)>,
    times: &GrantTimes,
) -> Vec<DataSet> {
    let granted: Vec<DataSet> = grants.iter().map(|grant| DataSet::from_grant(grant, times)).collect();
    let mut others = granted.clone();
    let mut all = Vec::new();
    for (table, state) in tables {
        let is_described = |data: &DataSet| table.describes(&data.owner, &data.name);
        let grant = granted.iter().find(|data| is_described(data));
        others.retain(|data| !is_described(data));
        let shape = grants.iter().find(|grant| table.describes(&grant.input.owner, &grant.input.data));
        let shape = shape.and_then(|grant| grant.shape.clone());
        all.push(DataSet {
            owner: grant.map_or(&table.owner, |grant| &grant.owner).clone(),
            name: table.name.clone(),
            kind: DataKind::QueryTable { state },
            size: grant.and_then(|grant| grant.size),
            granted_at: grant.and_then(|grant| grant.granted_at),
            awaits_removal: false,
            columns: Some(described_columns(&table.newest().table, shape)),
        });
    }
    all.append(&mut others);
    all.sort_by(|one, other| (&one.name, &one.owner).cmp(&(&other.name, &other.owner)));
    all
}

fn described_columns(table: &Table, mut shape: Option<String>) -> Vec<SharedColumn> {
    let columns = table.columns.iter().map(|(name, column)| {
        let kind = match column {
            Column::Date { .. } => "date",
            Column::Text { .. } => "text",
            Column::Integer { decimals: 0, .. } => "integer",
            Column::Integer { .. } => "decimal",
        };
        (name, kind)
    });
    // The person column comes first, and takes the shape.
    let shared =
        |(name, kind): (&String, &str)| SharedColumn { name: name.clone(), kind: kind.to_owned(), shape: shape.take() };
    std::iter::once((&table.person.column, "person")).chain(columns).map(shared).collect()
}

#[cfg(test)]
mod tests {
    use protocol::terms::Terms;
    use serde_json::{Value, json};

    use super::*;

    fn grant(owner: &str, data: &str, format: &str, columns: &Value) -> DescribedInput {
        let grant = json!({"owner": owner, "data": data, "format": format, "size": 2000, "columns": columns});
        serde_json::from_value(grant).unwrap()
    }

    #[test]
    fn formats_decide_the_kind_and_whether_the_size_is_known() {
        for (format, summary, hides_columns) in [
            ("table.parquet", "imported table, 2.0 kB", true),
            ("table.parquet.parts", "imported table", true),
            ("parquet", "file (parquet), 2.0 kB", false),
            ("csv.parts", "folder (csv)", false),
            ("tar", "folder (tar), 2.0 kB", false),
            ("", "file of unknown format, 2.0 kB", false),
        ] {
            let data = DataSet::from_grant(&grant("ada", "x", format, &Value::Null), &GrantTimes::default());
            assert_eq!((data.summary().as_str(), data.hides_columns()), (summary, hides_columns));
        }
    }

    #[test]
    fn table_takes_only_its_owners_grant_and_shows_no_values() {
        let document = serde_json::from_value(json!({
            "id": "study.wards", "state": "Accepted", "contractId": "study",
            "approvers": [{"approverId": "ada", "approverIdType": "member"}],
            "finalVotes": [{"approverId": "ada", "ballot": "accepted"}],
            "data": {"table": {
                "data": "ada/patients", "budget": "privacy", "person": {"column": "email", "kind": "email"},
                "rows": "one", "columns": {"ward": {"type": "text", "choices": ["heart", "lungs"]}},
            }},
        }))
        .unwrap();
        let tables = PublishedTable::all_in("study", &Terms::default(), [&document]);
        let columns = json!([{"name": "id", "type": "integer"}]);
        let grants =
            [grant("ada", "patients", "csv", &Value::Null), grant("birch", "patients", "table.parquet", &columns)];
        let times = GrantTimes([(("ada".into(), "patients".into()), 7)].into());
        assert_eq!(
            json!(combine(&grants, tables.iter().zip([TableState::Paused]), &times)),
            json!([
                {
                    "owner": "birch", "name": "patients", "kind": "importedTable", "size": 2000, "grantedAt": null,
                    "columns": columns,
                },
                {
                    "owner": "ada", "name": "wards", "kind": "queryTable", "state": "paused", "size": 2000,
                    "grantedAt": 7, "columns": [{"name": "email", "type": "person"}, {"name": "ward", "type": "text"}],
                },
            ])
        );
    }
}
