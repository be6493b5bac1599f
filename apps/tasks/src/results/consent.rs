//! Whether the parties' consent lets a result be opened, by the rule of `application::results::retention` (D139).

use client::{CleanRoomResult, ResultState, Service, Switch};
use protocol::terms::Terms;

use crate::{
    agreement::{terms::in_force, versions::Versions},
    batches::fetch_all,
};

/// Reads a result, and omits its description while the service would refuse to open it. The service itself omits that
/// only under a countersigned contract, or while the result's own data lacks consent.
pub async fn read_for_opening(contract: &str, id: &str, service: &Service) -> client::Result<CleanRoomResult> {
    let (mut result, has_consent) = tokio::try_join!(service.result(contract, id), has_consent(contract, service))?;
    if !has_consent && result.description.is_some() {
        let is_kept = result.state == ResultState::Approved && Box::pin(is_retained(contract, service)).await?;
        result.description.take_if(|_| !is_kept);
    }
    Ok(result)
}

async fn has_consent(contract: &str, service: &Service) -> client::Result<bool> {
    Ok(service.contract_consent(contract).await?.status.status == Switch::Enabled)
}

/// Returns whether a contract has been replaced, and its approved results can still be opened.
async fn is_retained(contract: &str, service: &Service) -> client::Result<bool> {
    let versions = Versions::read(service, contract).await?;
    let reading = fetch_all(versions.all().iter().map(|id| service.contract_terms(id)).collect());
    let (statuses, has_consent) = tokio::try_join!(reading, has_consent(versions.latest(), service))?;
    let terms: Vec<_> = statuses.iter().map(in_force).collect();
    Ok(has_consent && keeps_results(&terms, client::now()))
}

/// Returns whether the terms of a contract and its successors, oldest first, keep the contract's approved results.
fn keeps_results(terms: &[Terms], now: i64) -> bool {
    let [original, successors @ ..] = terms else { return false };
    !successors.is_empty()
        && original.valid_until.is_none_or(|end| end.0 > now)
        && successors.iter().all(|successor| successor.keeps_parties_of(original))
}

#[cfg(test)]
mod tests {
    use protocol::terms::{Moment, Terms};

    use super::keeps_results;

    #[test]
    fn d139_results_outlast_a_replacement_only_with_every_party_and_until_their_own_end() {
        let terms = |parties: &[&str]| Terms {
            parties: Some(parties.iter().map(|party| (*party).to_owned()).collect()),
            valid_until: Some(Moment(100)),
            ..Terms::default()
        };
        let both = || terms(&["ada", "birch"]);
        assert!(keeps_results(&[both(), terms(&["ada", "birch", "cedar"])], 99));
        assert!(!keeps_results(&[both(), both()], 100));
        assert!(!keeps_results(&[both(), terms(&["ada"]), both()], 99));
        assert!(!keeps_results(&[both()], 99));
    }
}
