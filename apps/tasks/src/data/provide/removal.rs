//! Withdraws a data set or a table from a contract.

use client::{AccessWithdrawal, ClientError, Profiles, Service};
use futures_util::future::BoxFuture;
use owner_services::EarlierVersions;
use protocol::results::Dependent;

use super::{
    journal::{Journal, destroy_salts, destroy_salts_in},
    lineage::Lineage,
    provided,
};
use crate::{
    agreement::versions::Versions,
    data::{
        guarantee,
        owner::Owner,
        services::forget_location,
        table::own_table,
        tables::{self, data_name, inherited_table},
    },
    error::{Result, TaskError, usage},
    hint::Hint,
};

/// The objects that a removal has deleted.
#[derive(Debug, Clone, Copy, Default)]
pub struct Deleted {
    pub count: usize,
    pub earlier_versions: EarlierVersions,
}

impl Deleted {
    /// Returns what the owner must be told if the objects can still be restored.
    pub fn warning(self) -> Option<String> {
        let keeps = match self.earlier_versions {
            EarlierVersions::NotReported => return None,
            EarlierVersions::Possible => "may keep",
            EarlierVersions::Kept => "keeps",
        };
        Some(format!(
            "Your store {keeps} earlier versions of the encrypted files, through versioning or soft delete. They can \
             be restored until they expire, or until you delete them with your storage provider's tools."
        ))
    }

    pub(super) fn include(&mut self, other: Self) {
        self.count += other.count;
        self.earlier_versions = self.earlier_versions.max(other.earlier_versions);
    }
}

/// The steps that remove the owner's data set or table.
pub struct Removal<'a> {
    /// The latest version of the contract.
    pub contract: String,
    /// Whether the data is a table for queries.
    pub is_table: bool,
    pub withdrawals: Vec<AccessWithdrawal>,
    name: &'a str,
    /// The name of the secret that holds the data's key.
    pub key: String,
    lineage: Lineage,
    owner: &'a Owner<'a>,
}

impl<'a> Removal<'a> {
    /// Finds the data `name` in the latest version of the contract, without changing anything.
    pub fn plan(contract: &'a str, name: &'a str, owner: &'a Owner<'a>) -> BoxFuture<'a, Result<Self>> {
        Box::pin(async move {
            let versions = Versions::read(owner.service, contract).await?;
            let contract = versions.latest();
            let lineage = Lineage::read_current(contract, owner.service).await?;
            let table = table_withdrawals(contract, name, owner.service).await?;
            let is_table = table.is_some();
            let (key, mut withdrawals) = table.unwrap_or_else(|| (name.to_owned(), Vec::new()));
            if !lineage.holders(name, owner)?.is_empty() || (!is_table && is_locked_here(contract, name, owner).await?)
            {
                withdrawals.push(AccessWithdrawal::secret(contract, name));
                withdrawals.dedup();
            }
            if withdrawals.is_empty() {
                let names: Vec<String> = provided(contract, owner).await?.into_iter().map(|data| data.name).collect();
                let others = match names.as_slice() {
                    [] => "which has no data sets there".to_owned(),
                    _ => format!("whose data sets there are {names:?}"),
                };
                let error = usage!("you have not provided {name:?} to {contract} from this profile, {others}");
                return Err(error.then(Hint::DeleteSecret));
            }
            Ok(Self { contract: contract.to_owned(), is_table, withdrawals, name, key, lineage, owner })
        })
    }

    /// Withholds the data until the owner [removes](Self::run) or [keeps](Self::keep) it, and returns what the removal
    /// would close.
    pub async fn pause(&self) -> Result<Vec<Dependent>> {
        Ok(self.owner.service.pause_secret(&self.contract, &self.key).await?)
    }

    /// Lifts the pause. The owner's withdrawals of consent stay in force.
    pub async fn keep(&self) -> Result {
        Ok(self.owner.service.resume_secret(&self.contract, &self.key).await?)
    }

    /// Sends the withdrawals, and then deletes every object that this profile has provided under the name.
    pub fn run(&self) -> BoxFuture<'_, Result<Deleted>> {
        Box::pin(async move {
            let Self { name, owner, .. } = *self;
            if let Some(directory) = owner.records() {
                let contracts: Vec<String> = self.lineage.contracts().map(str::to_owned).collect();
                // The deletion below repeats this, and reports a failure.
                let _ = destroy_salts_in(&directory, &contracts, Some(name));
            }
            // The profile may not know yet that the latest version continues the one under which it has locked the data.
            let destroyed =
                self.withdrawals.iter().filter_map(AccessWithdrawal::deleted_secret).try_for_each(|(_, key)| {
                    self.lineage.contracts().try_for_each(|contract| owner.service.destroy_lock_key(contract, key))
                });
            // The withdrawals come first, so that they wait neither for the store nor for an upload.
            owner.service.withdraw_access(&self.withdrawals).await.and(destroyed)?;
            let deleted = delete_objects(&self.lineage, name, self.is_table, owner).await?;
            guarantee::report_withdrawals(&self.contract, &self.withdrawals, owner.service, owner.reporter).await;
            Ok(deleted)
        })
    }
}

/// Destroys a profile's salt and lock keys for the data `name`. Call this before [`Removal::plan`], whose requests the host
/// can stall.
pub fn destroy_keys(profiles: &Profiles, profile: &str, contract: &str, name: &str) -> Result {
    let salts = destroy_salts(profiles, profile, contract, Some(name));
    if profiles.countersigned_contracts(profile)?.iter().any(|id| id == contract) {
        profiles.keep_withdrawal(profile, None, &AccessWithdrawal::secret(contract, name))?;
    }
    salts
}

/// Returns whether the owner has a secret `name` under a contract that this profile countersigns. A successor has no record
/// of the data that it has inherited, and an unasked removal has already destroyed the lock key.
async fn is_locked_here(contract: &str, name: &str, owner: &Owner<'_>) -> Result<bool> {
    match owner.secret_id(name) {
        Some(id) if owner.service.countersigns(contract)? => Ok(owner.service.secrets(contract).await?.contains(&id)),
        _ => Ok(false),
    }
}

/// Deletes the objects of a table whose withdrawal the caller has sent itself, in every version of the contract.
/// Nothing is deleted if a colleague has restored the table in the meantime.
pub fn delete_withdrawn<'a>(contract: &'a str, name: &'a str, owner: &'a Owner<'a>) -> BoxFuture<'a, Result<Deleted>> {
    Box::pin(async move {
        let service = owner.service;
        let id = owner.secret_id(name).ok_or(ClientError::NoIdentity)?;
        let versions = Versions::read(service, contract).await?;
        let contract = versions.latest();
        if service.secrets(contract).await?.contains(&id) {
            return Ok(Deleted::default());
        }
        delete_objects(&Lineage::read(contract, service).await?, name, true, owner).await
    })
}

async fn delete_objects(lineage: &Lineage, name: &str, is_table: bool, owner: &Owner<'_>) -> Result<Deleted> {
    let mut total = Deleted::default();
    for holder in lineage.holders(name, owner)? {
        let deleted = async { Journal::open(holder, name, owner)?.delete_all().await }.await;
        total.include(deleted.map_err(|why| {
            let advice = "Remove the data again to delete them";
            TaskError::done(format!("the grant is deleted, but some encrypted files remain: {why}\n{advice}"), &why)
        })?);
    }
    // The file of a table that the owner has encrypted itself is still where the grant said.
    for contract in lineage.contracts().filter(|_| !is_table || total.count > 0) {
        forget_location(contract, name, owner)?;
    }
    Ok(total)
}

/// Returns the name of the key of the caller's table `name`, and the requests that withdraw the table.
async fn table_withdrawals(
    contract: &str,
    name: &str,
    service: &Service,
) -> Result<Option<(String, Vec<AccessWithdrawal>)>> {
    let me = service.connection().identity()?.id();
    if let Some(table) = own_table(contract, name, service).await? {
        let key = data_name(&table.first.table);
        return Ok(Some((key.to_owned(), tables::withdrawals(contract, name, key).into())));
    }
    // The contract inherits the key even if the table is never carried over.
    Ok(inherited_table(service, contract, name, me).await?.map(|table| {
        let key = data_name(&table.first.table);
        (key.to_owned(), vec![AccessWithdrawal::secret(contract, key)])
    }))
}
