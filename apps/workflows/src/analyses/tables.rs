//! The tables that an analysis can read, and the language in which it must be written.

use std::collections::{BTreeMap, BTreeSet};

use client::Service;
use protocol::terms::BudgetUnit;
use serde::Deserialize;
use tabular::Table;

use crate::{
    answers::Language,
    jobs::runner_events,
    privacy,
    tables::{PublishedTable, TableState, TableVersion, read_terms},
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
    /// The newest language for those budgets that both the service and the contract's query engine support.
    pub rho_language: Language,
    /// Whether the contract's query engine has announced that it is too old for `show` lines.
    pub lacks_show_lines: bool,
}

/// The data of the event that a query engine records when it starts.
#[derive(Deserialize)]
pub(super) struct Announcement {
    languages: Vec<String>,
    #[serde(default)]
    features: Vec<String>,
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
        let (budgets, engine) = tokio::join!(service.budgets(contract), read_engine(service, contract));
        let mut budgets = crate::if_available(budgets)?.unwrap_or_default();
        budgets.retain(|budget| privacy::unit_of(budget) == Some(BudgetUnit::Rho));
        let (rho_language, lacks_show_lines) = engine?;
        Ok(Self {
            all,
            rho_budgets: budgets.into_iter().map(|budget| budget.name).collect(),
            rho_language,
            lacks_show_lines,
        })
    }

    pub fn find(&self, name: &str) -> Option<&DescribedTable> {
        self.all.iter().find(|table| table.name == name)
    }

    /// Returns the query language that a table's privacy budget requires.
    pub fn language(&self, table: &DescribedTable) -> Language {
        if self.rho_budgets.contains(&table.table.budget) { self.rho_language } else { Language::People1 }
    }

    /// Returns the language of an analysis whose first table is the first of `used`.
    pub fn language_for(&self, used: &[&DescribedTable]) -> Language {
        let first = used.first().copied().or(self.all.first());
        first.map_or(Language::People1, |table| self.language(table))
    }

    /// Returns whether one analysis can read both tables.
    pub fn can_join(&self, first: &DescribedTable, other: &DescribedTable) -> bool {
        self.language(first) == self.language(other) && first.table.person.key().joins(&other.table.person.key())
    }

    /// Checks that the contract can have analyses in `people_3`, into which SQL is translated.
    ///
    /// # Errors
    /// Returns a user-facing message with the reason and the alternative.
    pub fn check_sql(&self) -> Result<(), String> {
        if self.all.iter().all(|table| self.language(table) == Language::People1) {
            return Err(
                "SQL requires tables whose privacy budget is measured in rho, and this contract has none. Write \
                        the query in the language people_1."
                    .into(),
            );
        }
        if self.rho_language != Language::People3 {
            return Err(
                "SQL requires the language people_3, which the service or the contract's query engine does not \
                        support yet. Ask their operators to upgrade, or write the query in the language people_2."
                    .into(),
            );
        }
        Ok(())
    }
}

/// Returns whether both the service and the contract's query engine support `people_3`.
pub async fn supports_people_3(service: &Service, contract: &str) -> client::Result<bool> {
    Ok(read_engine(service, contract).await?.0 == Language::People3)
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
/// that has only its first description needs no pin, so that older services accept the analysis.
pub(super) fn pins<'a>(
    tables: &[DescribedTable],
    names: impl IntoIterator<Item = &'a str>,
) -> BTreeMap<String, String> {
    let names: BTreeSet<&str> = names.into_iter().collect();
    let read = tables.iter().filter(|table| names.contains(table.name.as_str()));
    read.filter_map(|table| Some((table.name.clone(), table.versions.get(1..)?.last()?.digest.clone()))).collect()
}

/// Returns the newest language for budgets in rho, and whether the query engine lacks `show` lines.
async fn read_engine(service: &Service, contract: &str) -> client::Result<(Language, bool)> {
    // Job projects and `people_3` require the same format level.
    let (is_upgraded, engines) =
        tokio::join!(service.supports_job_projects(), runner_events::<Announcement>(service, contract, "answers"));
    Ok((rho_language(is_upgraded?, &engines), lacks_show_lines(&engines)))
}

/// An engine that has not started yet will be the current one.
pub(super) fn lacks_show_lines(engines: &[Announcement]) -> bool {
    engines.last().is_some_and(|engine| !engine.features.iter().any(|name| name == "show"))
}

/// The latest announcement decides, because it reflects an upgrade or a downgrade of the engine.
pub(super) fn rho_language(is_service_upgraded: bool, engines: &[Announcement]) -> Language {
    let understands = |engine: &Announcement| engine.languages.iter().any(|name| name == "people_3");
    if is_service_upgraded && engines.last().is_none_or(understands) { Language::People3 } else { Language::People2 }
}
