//! Determines which members must approve the proposals on a page. The rule itself is in [`protocol::Matter`]; this
//! module ensures that each contract's terms are fetched only once.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use client::{Action, Member, Service};
use locks::Mutex;
use protocol::{Matter, Parties};
use tokio::sync::OnceCell;

/// The members and contract parties for all proposals on a page. Each contract's parties are fetched once, on first
/// use.
pub(crate) struct Electorate<'a> {
    service: &'a Service,
    members: &'a [Member],
    parties: Mutex<HashMap<String, Arc<OnceCell<Parties>>>>,
}

impl<'a> Electorate<'a> {
    pub(crate) fn new(service: &'a Service, members: &'a [Member]) -> Self {
        Self { service, members, parties: Mutex::default() }
    }

    pub(crate) fn service(&self) -> &'a Service {
        self.service
    }

    /// Returns an accepted contract's parties, including any extensions, or `None` if all members decide.
    pub(crate) async fn parties_of(&self, contract: &str) -> client::Result<Parties> {
        let read = || self.service.parties_in_force(contract);
        self.entry(contract).get_or_try_init(read).await.cloned()
    }

    fn entry(&self, contract: &str) -> Arc<OnceCell<Parties>> {
        let mut parties = self.parties.lock();
        parties.entry(contract.to_owned()).or_default().clone()
    }
}

/// Returns the sorted IDs of the members that must approve `actions`.
pub(crate) async fn required_approvers(actions: &[Action], electorate: &Electorate<'_>) -> client::Result<Vec<String>> {
    let proposal = Matter::new(actions);
    let mut in_force = BTreeMap::new();
    for contract in proposal.contracts() {
        in_force.insert(contract.to_owned(), electorate.parties_of(contract).await?);
    }
    let deciders = proposal.deciders(&in_force);
    let consortium = electorate.members.iter().filter(|member| member.decides());
    let all = deciders.among(consortium.map(|member| member.id.as_str()));
    Ok(all.into_iter().collect())
}
