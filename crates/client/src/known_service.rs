//! Cached information about a profile's service: its node URLs, and the members that can vouch for a recovered
//! successor.

use connection::{MAX_ADDRESSES, endpoint::authority};
use serde::{Deserialize, Serialize};

use crate::{ClientError, Result, Witnesses, pin::Pin};

/// Cached information about a profile's service, refreshed whenever the pinned receipt advances.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct KnownService {
    /// ID of the service key. The cached information is ignored if it is for a different service.
    pub(crate) service_key: String,
    /// URLs of all nodes.
    #[serde(default)]
    pub(crate) addresses: Vec<String>,
    /// URLs that the profile used before its URL was changed. They are used only to check, during a recovery, whether
    /// the original service is still running there.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) left: Vec<String>,
    /// URL of the node that responded most recently, unless it is the profile's own URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) preferred: Option<String>,
    /// The members that can vouch that a recovered service is the successor to this service.
    pub(crate) witnesses: Option<Witnesses>,
    /// The pinned receipt from the time when `witnesses` was stored, if the member discarded it to accept a rollback.
    /// It still shows whether a ledger's member list is more recent than `witnesses`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) discarded_pin: Option<Box<Pin>>,
}

impl KnownService {
    pub(crate) fn new(service_key: String) -> Self {
        Self { service_key, ..Self::default() }
    }

    /// Returns the updated cache after the profile's URL was changed from `url`. That URL and the published node URLs
    /// all become former URLs (`left`), because they may belong to a service that a recovery has replaced.
    pub(crate) fn after_move(self, url: &str) -> Self {
        let mut left = vec![url.to_owned()];
        for known in self.addresses.into_iter().chain(self.left) {
            if left.len() < MAX_ADDRESSES && !left.contains(&known) {
                left.push(known);
            }
        }
        Self { addresses: Vec::new(), left, preferred: None, ..self }
    }

    /// Merges in freshly fetched information, keeping the cached value for anything that could not be fetched. A busy
    /// service is not an error. `url` is the profile's URL.
    pub(crate) fn with_refreshed(
        self,
        url: &str,
        addresses: Result<Vec<String>>,
        witnesses: Result<Witnesses>,
        preferred: Option<&str>,
    ) -> Self {
        let note = |why: ClientError| tracing::debug!(%why, "keeping the cached service details");
        let published = addresses.map_err(note).ok().filter(|found| !found.is_empty());
        // Forget the URLs that the profile used previously, once the service has published its complete node list. If
        // the profile's URL is not in that list, the former URLs may be the only other way to reach the service.
        let is_direct = published.iter().flatten().any(|node| authority(node) == authority(url));
        let left = if is_direct { Vec::new() } else { self.left };
        Self {
            addresses: published.unwrap_or(self.addresses),
            left,
            preferred: preferred.map(str::to_owned),
            discarded_pin: self.discarded_pin.filter(|_| witnesses.is_err()),
            witnesses: witnesses.map_err(note).ok().or(self.witnesses),
            ..self
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_urls_are_kept_while_the_profile_uses_a_load_balancer() {
        for (url, kept) in [("https://a.example", 0), ("https://all.example", 1)] {
            let known = KnownService::new(String::new()).after_move("https://gateway.example");
            let published = vec!["https://a.example:443".into(), "https://b.example:443".into()];
            let witnesses = Err(ClientError::malformed("the members", "none"));
            assert_eq!(known.with_refreshed(url, Ok(published), witnesses, None).left.len(), kept);
        }
    }
}
