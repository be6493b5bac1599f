//! Recalls what an owner has left out of a data set (D208).

use std::io;

use client::ContractState;
use protocol::terms::Terms;
use tabular::typed::Exclusions;

use super::{journal, lineage::Lineage};
use crate::{
    TextKind,
    data::{
        owner::Owner,
        table::{CheckedTable, described_headers, own_table, undescribed_columns},
    },
    error::{Result, usage},
    if_found,
};

/// The exclusions that apply to a data set's next version.
#[derive(Debug)]
pub struct KnownExclusions {
    /// Everything that either the service or this machine remembers, because either can be out of date.
    pub all: Exclusions,
    /// The contract that this one will replace once it is accepted.
    pub(super) amended: Option<String>,
    /// The service's record, or `None` if the service is too old to keep one.
    stored: Option<Exclusions>,
}

impl KnownExclusions {
    pub async fn read(contract: &str, name: &str, owner: &Owner<'_>) -> Result<Self> {
        let service = owner.service;
        let (found, lineage, stored) = tokio::join!(
            service.contract(contract),
            Lineage::read(contract, service),
            service.exclusions(contract, name)
        );
        let mut lineages = vec![lineage?];
        let mut stored = if_found(stored)?;
        let mut amended = None;
        // An amendment inherits nothing until it is accepted, but its data can be provided before that.
        if found?.state != ContractState::Accepted
            && let Some(terms) = TextKind::Contract.read(service, contract).await?.terms
            && let Some(replaced) = Terms::from_json_lossy(&terms).replaces
        {
            lineages.push(Lineage::read(&replaced, service).await?);
            if stored == Some(None) {
                stored = Some(service.exclusions(&replaced, name).await?);
            }
            amended = Some(replaced);
        }
        let stored =
            stored.map(|text| text.map_or_else(|| Ok(Exclusions::default()), |text| serde_json::from_str(&text)));
        let stored = stored.transpose();
        let stored = stored.map_err(|why| usage!("this cgs version cannot read what you left out of {name}: {why}"))?;
        let mut all = stored.clone().unwrap_or_default();
        let contracts = lineages.iter().flat_map(|lineage| lineage.contracts());
        all.extend(journal::exclusions(contracts, name, owner)?);
        Ok(Self { all, amended, stored })
    }

    /// Refuses a new table for queries that could contain what an import has left out. Descriptions cannot drop rows, and
    /// need their person column.
    pub(super) async fn check_new_table(
        &self,
        table: &CheckedTable,
        contract: &str,
        name: &str,
        owner: &Owner<'_>,
    ) -> Result {
        if !self.all.has_columns() || own_table(contract, name, owner.service).await?.is_some() {
            return Ok(());
        }
        let description = table.description();
        let person = description.person.header();
        let mut headers = undescribed_columns(description, table.original()).await?;
        headers.extend(described_headers(description).map(str::to_owned));
        let left_out = match (self.all.row_filter(), self.all.missing_from(&headers)) {
            (Some(column), _) => format!("rows by the column {column:?}"),
            _ if self.all.removes(person) => format!("the column {person:?}"),
            (_, Some(column)) => format!("the column {column:?}, which may have been renamed"),
            _ => return Ok(()),
        };
        Err(usage!(
            "nothing was provided, because earlier versions of {name} left out {left_out}. Make sure that the file has \
             only what you want to provide, and give the table for queries another name"
        ))
    }

    /// Returns the text that a grant must carry for the service to keep `next`, unless it already does or cannot.
    pub(super) fn update_to(&self, next: &Exclusions) -> Result<Option<String>> {
        let text = self.stored.as_ref().filter(|stored| *stored != next).map(|_| serde_json::to_string(next));
        Ok(text.transpose().map_err(io::Error::other)?)
    }
}
