//! Caches the names and states of all contracts between page requests, because listing thousands of contracts is slow.

use std::{collections::BTreeMap, sync::Arc};

use client::{ContractState, Service, TxId};
use parking_lot::Mutex;

use crate::state::Site;

/// With at least this many contracts, a stale cached list is served while it is refreshed in the background.
const BACKGROUND_REFRESH_THRESHOLD: usize = 1000;

pub(super) type Contracts = BTreeMap<String, ContractState>;

#[derive(Debug, Clone, Default)]
pub(super) struct ContractListCache(Arc<Mutex<ContractListState>>);

#[derive(Debug, Default)]
struct ContractListState {
    kept: Option<CachedContracts>,
    is_reading: bool,
}

#[derive(Debug, Clone)]
struct CachedContracts {
    url: String,
    /// The latest transaction seen before the list was fetched. The list is current until a later transaction is seen.
    at: Option<TxId>,
    contracts: Arc<Contracts>,
}

/// The names and states of all contracts, possibly from the cache.
pub(super) struct ListedContracts {
    pub(super) contracts: Arc<Contracts>,
    /// Whether the service state has changed since the list was cached, and a refresh is under way.
    pub(super) is_old: bool,
}

impl ContractListCache {
    /// Marks a refresh as running. Returns true if none was running, in which case the caller must perform it.
    fn try_begin_refresh(&self) -> bool {
        !std::mem::replace(&mut self.0.lock().is_reading, true)
    }
}

/// Returns all contracts, using the cached list where possible.
pub(super) async fn list_contracts(
    index: &ContractListCache,
    site: &Site,
    service: &Service,
) -> client::Result<ListedContracts> {
    let url = service.connection().url();
    let now = service.connection().highest_seen();
    let kept = index.0.lock().kept.clone().filter(|kept| kept.url == url);
    let Some(kept) = kept.filter(|kept| kept.at == now || kept.contracts.len() >= BACKGROUND_REFRESH_THRESHOLD) else {
        return Ok(ListedContracts { contracts: refresh_list(index, service).await?, is_old: false });
    };
    let is_old = kept.at != now;
    if is_old && index.try_begin_refresh() {
        let site = site.clone();
        let index = index.clone();
        tokio::spawn(async move {
            let reading = async {
                if let Ok(session) = site.session().await
                    && let Err(why) = refresh_list(&index, session.service()).await
                {
                    tracing::warn!(%why, "failed to refresh the contract list");
                }
            };
            // Catch panics so that `is_reading` is always cleared. Otherwise no later request could refresh the
            // contract list.
            let _ = supervisor::catch_panic(reading).await;
            index.0.lock().is_reading = false;
        });
    }
    Ok(ListedContracts { contracts: kept.contracts, is_old })
}

async fn refresh_list(index: &ContractListCache, service: &Service) -> client::Result<Arc<Contracts>> {
    let url = service.connection().url().to_owned();
    let at = service.connection().highest_seen();
    let of = async |state: ContractState| service.contracts(Some(state)).await.map(|ids| (state, ids));
    let (drafts, proposed, accepted) =
        tokio::join!(of(ContractState::Draft), of(ContractState::Proposed), of(ContractState::Accepted));
    // The three lists are fetched separately, so a contract whose state changes meanwhile can appear in two of them.
    // Collecting them in this order keeps the more advanced state.
    let all = [drafts?, proposed?, accepted?];
    let contracts = all.into_iter().flat_map(|(state, ids)| ids.into_iter().map(move |id| (id, state))).collect();
    let contracts = Arc::new(contracts);
    index.0.lock().kept = Some(CachedContracts { url, at, contracts: Arc::clone(&contracts) });
    Ok(contracts)
}
