//! Says who countersigns a contract, whether or not its terms require that.

use client::{Names, Service, countersigning::CountersignerStatus};
use protocol::terms::Terms;

use crate::{Phrase, voting::check::unless_refused};

const IS_PARTY: &str = " countersigns, so clean rooms and results wait for its machine";
const IS_NO_PARTY: &str = " countersigns but is not a party. Clean rooms and results wait for its machine until it leaves the \
    contract, which ends the use of its data";

/// Describes each countersigner that a contract with these terms has or would inherit, and each one that has left.
pub async fn fetch_countersigners(
    service: &Service,
    contract: &str,
    terms: &Terms,
    names: &Names,
) -> client::Result<Vec<Phrase>> {
    let (chains, departed) = tokio::join!(service.countersigners(), service.departed_countersigners(contract));
    let mut chains = unless_refused(chains)?.unwrap_or_default();
    let departed = unless_refused(departed)?.unwrap_or_default();
    let departed = departed
        .iter()
        .map(|id| Phrase::default().name(names.of(id)).text(" has left for good, so its data cannot be used"));
    chains.retain(|chain| chain.contracts().any(|id| id == contract || Some(id) == terms.replaces.as_ref()));
    let describe = |CountersignerStatus { member_id, .. }: &CountersignerStatus| {
        let is_party = terms.has_party(member_id).unwrap_or(names.get(member_id).is_some());
        Phrase::default().name(names.of(member_id)).text(if is_party { IS_PARTY } else { IS_NO_PARTY })
    };
    Ok(chains.iter().flat_map(|chain| &chain.countersigners).map(describe).chain(departed).collect())
}
