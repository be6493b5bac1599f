//! Signs a table's description. The description is proposed first, which reserves its name, and accepted only once the key
//! is stored, so that no query finds a table without its key.

use client::Service;
use tabular::Table;

use crate::{
    data::tables::{NewTable, Progress, PublishedTable, data_name, replaced_contracts},
    error::{Result, usage},
    members::directory::MemberDirectory,
};

/// A description that the owner can sign, or has already signed.
#[derive(Debug)]
pub struct Publication {
    new: NewTable,
    progress: Progress,
}

impl Publication {
    /// Finds out what remains to be signed, or returns the sentence that says why the name is taken. Other data with the
    /// table's name is no obstacle if the owner `replaces_data`.
    pub async fn plan(
        contract: &str,
        name: &str,
        table: &Table,
        replaces_data: bool,
        service: &Service,
    ) -> client::Result<Result<Self, String>> {
        if data_name(table) != name {
            return Ok(Err(format!("The description is for the data set {:?}, and not for {name}.", data_name(table))));
        }
        let me = service.connection().identity()?.id();
        let new = NewTable::new(contract, name, me, table).replacing_data(replaces_data);
        Ok(match new.progress(service).await? {
            Progress::Taken(why) => Err(why),
            progress => Ok(Self { new, progress }),
        })
    }

    /// Returns the ID of the description's document.
    pub fn document(&self) -> &str {
        self.progress.document().unwrap_or_default()
    }

    /// Returns whether the description still has to be signed.
    pub fn is_pending(&self) -> bool {
        !matches!(self.progress, Progress::Signed { .. })
    }

    /// Returns the digest that the description will have, unless it is signed.
    pub(in crate::data) fn pending_digest(&self) -> Option<String> {
        self.is_pending().then(|| self.new.digest())
    }

    /// Returns the ID of the proposal to accept, unless the description is signed.
    pub(in crate::data) async fn propose(&self, service: &Service) -> client::Result<Option<String>> {
        self.new.propose(self.progress.clone(), service).await
    }

    pub(in crate::data) async fn accept(&self, proposal: Option<&str>, service: &Service) -> client::Result<()> {
        match proposal {
            Some(proposal) => self.new.accept(proposal, service).await,
            None => Ok(()),
        }
    }
}

/// Returns the table `name` if the caller has signed it.
pub async fn own_table(contract: &str, name: &str, service: &Service) -> client::Result<Option<PublishedTable>> {
    let published = PublishedTable::read(service, contract, name).await?;
    let me = service.connection().identity().ok();
    Ok(published.filter(|table| me.is_some_and(|me| table.is_signed_by(me.id()))))
}

/// Returns the description of the caller's table `name` under a contract or the latest one that it has replaced, even if
/// another party has used the name since.
pub async fn latest_description(contract: &str, name: &str, service: &Service) -> client::Result<Option<Table>> {
    for version in [contract.to_owned()].into_iter().chain(replaced_contracts(service, contract).await?) {
        if let Some(table) = own_table(&version, name, service).await? {
            return Ok(Some(table.newest().table.clone()));
        }
    }
    Ok(None)
}

/// Checks the fields of a handwritten description that cannot be corrected once it is signed. With another owner, clean
/// rooms would look for that owner's data.
pub async fn check_description(table: &Table, contract: &str, service: &Service) -> Result {
    let me = service.connection().identity()?.id();
    let people = MemberDirectory::new(service.members().await?);
    let owner = table.data.split_once('/').map_or("", |(owner, _)| owner);
    if !people.id(owner).is_ok_and(|id| id == me) {
        let own = people.name(me);
        return Err(usage!(
            "table.data: the owner is {owner:?}, but you are {own:?}. Change the value to {own}/{}",
            data_name(table)
        ));
    }
    let budgets = service.budgets(contract).await?;
    if budgets.iter().any(|budget| budget.name == table.budget) {
        return Ok(());
    }
    let names: Vec<String> = budgets.iter().map(|budget| format!("{:?}", budget.name)).collect();
    let known = if names.is_empty() { "none".to_owned() } else { names.join(", ") };
    Err(usage!("table.budget: {contract} has no budget named {:?}. Available budgets: {known}", table.budget))
}
