//! Withdraws a data set or a table from a contract.

use client::{AccessWithdrawal, Service};
use futures_util::future::BoxFuture;
use toolkit::error::{CliError, Result, usage};
use workflows::tables::{self, PublishedTable, data_name, inherited_table};

use super::{journal::Journal, lineage::Lineage, provided};
use crate::data::{owner::Owner, services::forget_location};

/// The steps that remove the owner's data set or table.
pub struct Removal<'a> {
    /// Whether the data is a published table, whose encrypted files remain.
    pub is_table: bool,
    pub withdrawals: Vec<AccessWithdrawal>,
    name: &'a str,
    lineage: Lineage,
    owner: &'a Owner<'a>,
}

impl<'a> Removal<'a> {
    /// Finds the data `name`, without changing anything.
    pub fn plan(contract: &'a str, name: &'a str, owner: &'a Owner<'a>) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let lineage = Lineage::read_current(contract, owner.service).await?;
            let mut withdrawals = table_withdrawals(contract, name, owner.service).await?;
            let is_table = !withdrawals.is_empty();
            if !lineage.holders(name, owner)?.is_empty() {
                withdrawals.push(AccessWithdrawal::secret(contract, name));
                withdrawals.dedup();
            }
            if withdrawals.is_empty() {
                let names: Vec<String> = provided(contract, owner)
                    .await?
                    .into_iter()
                    .map(|data| data.name)
                    .collect();
                return Err(usage!(
                    "you have not provided {name:?} to {contract} from this profile, whose data sets there are \
                     {names:?}. To delete any other grant, use `cgs secret delete`"
                ));
            }
            Ok(Self {
                is_table,
                withdrawals,
                name,
                lineage,
                owner,
            })
        })
    }

    /// Sends the withdrawals, and then deletes every object that this profile has provided under the name. Returns the
    /// number of objects.
    pub fn run(&self) -> BoxFuture<'_, Result<usize>> {
        Box::pin(async move {
            let Self { name, owner, .. } = *self;
            // The withdrawals come first, so that they wait neither for the store nor for an upload.
            owner.service.withdraw_access(&self.withdrawals).await?;
            let mut count = 0;
            for holder in self.lineage.holders(name, owner)? {
                let deleted = async { Journal::open(holder, name, owner)?.delete_all().await }.await;
                count += deleted.map_err(|why| {
                    let advice = "Remove the data again to delete them";
                    CliError::done(
                        format!("the grant is deleted, but some encrypted files remain: {why}\n{advice}"),
                        &why,
                    )
                })?;
            }
            for contract in self.lineage.contracts().filter(|_| !self.is_table || count > 0) {
                forget_location(contract, name, owner)?;
            }
            Ok(count)
        })
    }
}

/// Returns nothing unless the caller owns a table called `name`.
async fn table_withdrawals(contract: &str, name: &str, service: &Service) -> Result<Vec<AccessWithdrawal>> {
    let me = service.connection().identity()?.id();
    let published = PublishedTable::read(service, contract, name).await?;
    if let Some(table) = published.filter(|table| table.is_signed_by(me)) {
        return Ok(tables::withdrawals(contract, name, data_name(&table.first.table)).into());
    }
    // The contract inherits the key even if the table is never carried over.
    let inherited = inherited_table(service, contract, name, me).await?;
    Ok(Vec::from_iter(inherited.map(|table| {
        AccessWithdrawal::secret(contract, data_name(&table.first.table))
    })))
}
