//! The versions of a contract, through which a data set's grant is inherited.

use client::Service;

use super::{agent_notes, journal};
use crate::{
    data::{
        owner::Owner,
        secret::{last_change, successor},
        tables::replaced_contracts,
    },
    error::{Result, usage},
};

/// Fails if a contract has a successor, under which its data is then managed.
pub fn refuse_replaced(contract: &str, replaced_by: Option<String>) -> Result {
    replaced_by
        .map_or(Ok(()), |next| Err(usage!("{contract} has been replaced, so manage its data under {next} instead")))
}

/// A contract, followed by the contracts whose grants it has inherited.
pub(super) struct Lineage(Vec<String>);

impl Lineage {
    pub(super) async fn read(contract: &str, service: &Service) -> Result<Self> {
        let replaced = replaced_contracts(service, contract).await?;
        Ok(Self([vec![contract.to_owned()], replaced].concat()))
    }

    /// Like [`Self::read`], but fails if the contract has been replaced itself.
    pub(super) async fn read_current(contract: &str, service: &Service) -> Result<Self> {
        let (found, next, lineage) =
            tokio::join!(service.contract(contract), successor(contract, service), Self::read(contract, service));
        found?;
        refuse_replaced(contract, next?)?;
        lineage
    }

    pub(super) fn contracts(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Returns the contracts under which the profile has recorded objects for a data set, latest first.
    pub(super) fn holders(&self, name: &str, owner: &Owner<'_>) -> Result<Vec<&str>> {
        let mut holders = Vec::new();
        for contract in self.contracts() {
            agent_notes::migrate(contract, name, owner)?;
            if journal::has_objects(contract, name, owner)? {
                holders.push(contract);
            }
        }
        Ok(holders)
    }

    /// Returns the transaction that wrote the secret which the contract's clean rooms receive.
    pub(super) async fn last_change(&self, secret_id: &str, service: &Service) -> Result<Option<String>> {
        for contract in self.contracts() {
            if let Some(transaction) = last_change(contract, secret_id, service).await? {
                return Ok(Some(transaction));
            }
        }
        Ok(None)
    }
}
