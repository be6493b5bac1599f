//! The tables that an analysis can read.

use std::collections::{BTreeMap, BTreeSet};

use client::Service;
use protocol::terms::BudgetUnit;
use tabular::Table;

use crate::{
    data::{
        key_shapes::SharedShapes,
        tables::{PublishedTable, TableState, TableVersion, read_terms},
    },
    queries::privacy,
};

/// A table whose description its data owner has accepted.
#[derive(Debug, Clone, PartialEq)]
pub struct DescribedTable {
    /// The table's name, as used in analyses.
    pub name: String,
    /// ID of the document that contains `table`.
    pub document: String,
    /// Member ID of the data owner that accepted the description.
    pub owner: String,
    /// When the description was accepted, in Unix seconds, or `None` if that is unknown.
    pub time: Option<i64>,
    pub state: TableState,
    /// The newest description, unless [`as_pinned`] has selected another.
    pub table: Table,
    /// All descriptions, oldest first.
    pub versions: Vec<TableVersion>,
}

/// A contract's tables, for the author of a new analysis.
#[derive(Debug, Clone)]
pub struct AvailableTables {
    pub all: Vec<DescribedTable>,
    /// Names of the contract's budgets that are measured in rho.
    pub rho_budgets: BTreeSet<String>,
    pub shapes: SharedShapes,
}

impl From<&PublishedTable> for DescribedTable {
    /// Selects the newest description, without looking up its time or its state.
    fn from(table: &PublishedTable) -> Self {
        Self {
            name: table.name.clone(),
            document: table.newest().document.clone(),
            owner: table.owner.clone(),
            time: None,
            state: TableState::Available,
            table: table.newest().table.clone(),
            versions: table.versions().cloned().collect(),
        }
    }
}

impl DescribedTable {
    /// Returns the name and the description.
    pub fn entry(&self) -> (&String, &Table) {
        (&self.name, &self.table)
    }

    /// Returns whether one analysis can read both tables.
    pub fn can_join(&self, other: &Self) -> bool {
        self.table.person.key().joins(&other.table.person.key())
    }
}

impl AvailableTables {
    /// Fetches a contract's tables.
    pub async fn read(service: &Service, contract: &str) -> client::Result<Self> {
        let terms = read_terms(service, contract).await?;
        let published = PublishedTable::read_all(service, contract, &terms).await?;
        Self::new(service, contract, published.iter().map(DescribedTable::from).collect()).await
    }

    /// Like [`Self::read`], for a caller that has already fetched the descriptions.
    pub async fn new(service: &Service, contract: &str, all: Vec<DescribedTable>) -> client::Result<Self> {
        let (budgets, shapes) = tokio::join!(service.budgets(contract), SharedShapes::read(service, contract));
        let mut budgets = crate::if_found(budgets)?.unwrap_or_default();
        budgets.retain(|budget| privacy::unit_of(budget) == Some(BudgetUnit::Rho));
        Ok(Self { all, rho_budgets: budgets.into_iter().map(|budget| budget.name).collect(), shapes: shapes? })
    }

    pub fn find(&self, name: &str) -> Option<&DescribedTable> {
        self.all.iter().find(|table| table.name == name)
    }
}

/// Returns the tables as an analysis with these pins reads them. A table without a pin has its first description, and a
/// table whose pin matches none of its descriptions is left out.
pub fn as_pinned(mut tables: Vec<DescribedTable>, pins: &BTreeMap<String, String>) -> Vec<DescribedTable> {
    tables.retain_mut(|table| {
        let pin = pins.get(&table.name);
        let version = table.versions.iter().find(|version| pin.is_none_or(|pin| *pin == version.digest));
        if let Some(version) = version {
            table.table = version.table.clone();
            table.document.clone_from(&version.document);
        }
        version.is_some() || pin.is_none()
    });
    tables
}

/// Returns the `tables` field with which a new analysis reads the newest descriptions of the tables in `names`. A table
/// that has only its first description needs no pin.
pub(super) fn pins<'a>(
    tables: &[DescribedTable],
    names: impl IntoIterator<Item = &'a str>,
) -> BTreeMap<String, String> {
    let names: BTreeSet<&str> = names.into_iter().collect();
    let read = tables.iter().filter(|table| names.contains(table.name.as_str()));
    read.filter_map(|table| Some((table.name.clone(), table.versions.get(1..)?.last()?.digest.clone()))).collect()
}
