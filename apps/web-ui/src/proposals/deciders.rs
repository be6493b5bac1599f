//! Who must agree to the proposals of a page. The rule is that of [`protocol::Matter`]; here each contract's terms are read once.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use client::{Action, Member, Service};
use protocol::{Matter, Parties};
use supervisor::Mutex;
use tokio::sync::OnceCell;

/// The members and the parties of contracts, for all proposals of a page. Parties are requested once, when a proposal needs them.
pub(crate) struct Electorate<'a> {
    service: &'a Service,
    members: &'a [Member],
    parties: Mutex<HashMap<String, Arc<OnceCell<Parties>>>>,
}

impl<'a> Electorate<'a> {
    pub(crate) fn of(service: &'a Service, members: &'a [Member]) -> Self {
        Self {
            service,
            members,
            parties: Mutex::default(),
        }
    }

    /// Returns the service that has them.
    pub(crate) fn service(&self) -> &'a Service {
        self.service
    }

    /// Returns the parties of an accepted contract, as extended; `None` if all members decide.
    ///
    /// # Errors
    /// Those of the service.
    pub(crate) async fn parties_of(&self, contract: &str) -> client::Result<Parties> {
        let read = || self.service.parties_in_force(contract);
        self.entry(contract).get_or_try_init(read).await.cloned()
    }

    fn entry(&self, contract: &str) -> Arc<OnceCell<Parties>> {
        let mut parties = self.parties.lock();
        parties.entry(contract.to_owned()).or_default().clone()
    }
}

/// Returns the ids of the members who must agree to actions, in their order.
///
/// # Errors
/// Those of the service.
pub(crate) async fn of(actions: &[Action], electorate: &Electorate<'_>) -> client::Result<Vec<String>> {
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
