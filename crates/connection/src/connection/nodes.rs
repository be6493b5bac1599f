//! Node URLs and the order in which they are tried.
//!
//! A connection starts with the URLs that its caller supplies. It then learns the URLs that the service publishes, so
//! that it keeps working after all the original nodes have been replaced. A URL never confers trust: every node must
//! pass the same verification.

use std::sync::{Arc, OnceLock, atomic::Ordering::Relaxed};

use parking_lot::Mutex;

use super::{Connection, MAX_ADDRESSES};
use crate::{
    Result,
    endpoint::{Endpoint, base_url},
};

/// Maximum number of URLs that a connection can learn. A replacement node at the same URL does not use another slot.
const MAX_LEARNED: usize = 128;

/// Index of the first learned endpoint. Lower indices belong to the URLs that the caller supplied.
const FIRST_LEARNED: usize = MAX_ADDRESSES;

/// The node URLs that the service has published. Shared between connections that are linked by
/// [`Connection::continuing`].
pub(super) type PublishedUrls = Mutex<NodeAddresses>;

#[derive(Debug, Default, Clone)]
pub(super) struct NodeAddresses {
    /// URLs of the current nodes.
    present: Vec<String>,
    /// URLs of nodes that have left the cluster.
    left: Vec<String>,
}

impl NodeAddresses {
    fn replace(&mut self, present: Vec<String>) {
        let earlier = std::mem::replace(&mut self.present, present);
        let known = earlier.into_iter().chain(std::mem::take(&mut self.left));
        let has_left = |url: &String| !self.present.contains(url);
        self.left = known.filter(has_left).take(MAX_ADDRESSES).collect();
    }
}

/// Endpoints for published URLs that the caller did not supply. Each endpoint keeps its slot, even after its node has
/// left the cluster.
#[derive(Debug, Clone)]
pub(super) struct LearnedEndpoints(Arc<[OnceLock<Arc<Endpoint>>]>);

impl Default for LearnedEndpoints {
    fn default() -> Self {
        Self((0..MAX_LEARNED).map(|_| OnceLock::new()).collect())
    }
}

impl LearnedEndpoints {
    fn get(&self, position: usize) -> Option<&Arc<Endpoint>> {
        self.0.get(position)?.get()
    }

    /// Returns the slot for a URL, creating an endpoint if necessary. Returns `None` if all slots are taken or the URL
    /// is unusable.
    fn get_or_insert(&self, url: &str, create: impl Fn() -> Result<Arc<Endpoint>>) -> Option<usize> {
        for (position, place) in self.0.iter().enumerate() {
            let endpoint = match place.get() {
                Some(known) => known,
                None => {
                    let created =
                        create().inspect_err(|why| tracing::debug!(url, %why, "ignoring an unusable address")).ok()?;
                    // A concurrent request may have filled this slot with a different URL, so the endpoint's URL is
                    // compared below.
                    place.get_or_init(|| created)
                }
            };
            if endpoint.url() == url {
                return Some(position);
            }
        }
        tracing::debug!(
            url,
            "ignoring the address, because this connection has already discovered {MAX_LEARNED} others"
        );
        None
    }
}

impl Connection {
    /// Returns the current node's URL, without a trailing slash.
    pub fn url(&self) -> &str {
        self.endpoint(self.current_index()).url()
    }

    /// Returns all node URLs: the URL passed to [`Self::new`], the other supplied URLs, and any that the service has
    /// published since.
    pub fn urls(&self) -> impl Iterator<Item = &str> {
        self.indices().into_iter().map(|index| self.endpoint(index).url())
    }

    /// Returns the node URLs that the service most recently published, or an empty list if they are unknown.
    pub fn published(&self) -> Vec<String> {
        self.published.lock().present.clone()
    }

    /// Adds node URLs that a previous connection [learned](Self::published). The URLs may be out of date.
    #[must_use]
    pub fn with_published<T: AsRef<str>>(self, addresses: impl IntoIterator<Item = T>) -> Self {
        self.update_published_urls(addresses);
        self
    }

    /// Updates the set of current node URLs. Nodes that have left the cluster are tried only if no other node responds.
    pub(crate) fn update_published_urls<T: AsRef<str>>(&self, addresses: impl IntoIterator<Item = T>) {
        let addresses = addresses.into_iter().filter_map(|url| base_url(url.as_ref()).ok());
        let has_left = {
            let mut nodes = self.published.lock();
            nodes.replace(addresses.take(MAX_ADDRESSES).collect());
            nodes.left.iter().any(|url| url == self.url())
        };
        if has_left {
            self.use_next_node();
        }
    }

    /// Returns whether this connection has run out of slots for learned URLs. A new connection starts with empty slots.
    pub(crate) fn is_full(&self) -> bool {
        self.learned.get(MAX_LEARNED - 1).is_some()
    }

    /// Returns the indices of the endpoints in use.
    fn indices(&self) -> Vec<usize> {
        let given = 0..=self.others.len();
        let is_given = |url: &String| given.clone().any(|index| self.endpoint(index).url() == url);
        let present = self.published.lock().present.clone();
        let further = present.iter().filter(|url| !is_given(url));
        let learned = further.filter_map(|url| self.learned.get_or_insert(url, || self.failover_endpoint(url)));
        given.clone().chain(learned.map(|position| FIRST_LEARNED + position)).collect()
    }

    pub(super) fn index_of(&self, url: &str) -> Option<usize> {
        self.indices().into_iter().find(|index| self.endpoint(*index).url() == url)
    }

    pub(super) fn endpoint(&self, index: usize) -> &Arc<Endpoint> {
        let other = match index.checked_sub(FIRST_LEARNED) {
            Some(position) => self.learned.get(position),
            None => index.checked_sub(1).and_then(|index| self.others.get(index)),
        };
        other.unwrap_or(&self.first)
    }

    pub(super) fn current_index(&self) -> usize {
        self.state.current.load(Relaxed)
    }

    /// Sends subsequent requests to the node at `url` first, provided that the URL is known.
    pub fn prefer(&self, url: &str) {
        if let Some(index) = self.index_of(url) {
            self.record_responder(index);
        }
    }

    pub(super) fn record_responder(&self, index: usize) {
        self.state.current.store(index, Relaxed);
        self.state.answered.store(index, Relaxed);
    }

    /// Returns the URL of the node that responded most recently, unless it is the URL passed to [`Self::new`].
    pub fn preferred(&self) -> Option<&str> {
        Some(self.endpoint(self.state.answered.load(Relaxed)).url()).filter(|url| *url != self.first.url())
    }

    /// Sends subsequent requests to the next node, if there is one. Nodes that failed recently are skipped as long as
    /// others remain.
    pub fn use_next_node(&self) {
        self.discard_shared_reads();
        let current = self.current_index();
        if let Some(next) = self.failover_order().into_iter().find(|index| *index != current) {
            self.state.current.store(next, Relaxed);
        }
    }

    /// Returns the endpoint indices in the order to try them: the current node first, and recently failed nodes last.
    pub(super) fn failover_order(&self) -> Vec<usize> {
        let current = self.current_index();
        let mut turns = self.indices();
        let start = turns.iter().position(|index| *index == current).unwrap_or_default();
        turns.rotate_left(start);
        let nodes = self.published.lock().clone();
        turns.sort_by_cached_key(|index| {
            let endpoint = self.endpoint(*index);
            let is_among = |urls: &[String]| urls.iter().any(|url| url == endpoint.url());
            let is_present = *index == current || is_among(&nodes.present);
            (endpoint.failed_recently() || is_among(&nodes.left), !is_present)
        });
        turns
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connection() -> Connection {
        let key = crypto::SigningKey::generate(crypto::Curve::P384).unwrap();
        let validity = crypto::issue::Validity { from: 1_700_000_000, days: 1 };
        let service = crypto::issue::service_certificate(&key, "CN=s", validity).unwrap();
        Connection::new("a:1", service, None).unwrap()
    }

    fn order(connection: &Connection) -> Vec<&str> {
        let url = |index| connection.endpoint(index).url().trim_start_matches("https://");
        connection.failover_order().into_iter().map(url).collect()
    }

    #[test]
    fn preferred_node_is_last_responder_not_next_in_order() {
        let connection = connection().also_at(["b:1", "c:1"]).unwrap();
        connection.record_responder(2);
        connection.use_next_node();
        assert_eq!((connection.url(), connection.preferred()), ("https://a:1", Some("https://c:1")));
        connection.endpoint(1).record_outcome(false);
        connection.use_next_node();
        assert_eq!(connection.url(), "https://c:1", "an address that has just failed is skipped");
    }

    #[test]
    fn failover_order_is_published_then_supplied_then_departed() {
        let connection = connection().also_at(["name:1"]).unwrap();
        connection.update_published_urls(["a:1", "b:1"]);
        assert_eq!(order(&connection), ["a:1", "b:1", "name:1"]);
        let known = connection.url();
        connection.update_published_urls(["b:1", "c:1"]);
        assert_eq!(
            order(&connection),
            ["b:1", "c:1", "name:1", "a:1"],
            "no request goes to a node that has left while others answer"
        );
        assert_eq!(known, "https://a:1");
        connection.update_published_urls(["c:1", "d:1"]);
        assert_eq!(order(&connection), ["c:1", "d:1", "name:1", "a:1"]);
        connection.update_published_urls(["a:1"]);
        assert_eq!(order(&connection), ["a:1", "name:1"], "a node has come back");
    }

    #[test]
    fn number_of_learned_urls_is_limited() {
        let connection = connection();
        for number in 0..=MAX_LEARNED {
            connection.update_published_urls([format!("node-{number}:1")]);
            connection.failover_order();
        }
        assert!(connection.is_full());
        assert_eq!(order(&connection), ["a:1"]);
        connection.update_published_urls(["node-7:1"]);
        assert_eq!(order(&connection), ["a:1", "node-7:1"], "known ones can still be used");
    }

    #[test]
    fn continued_connections_share_learned_urls() {
        let earlier = connection();
        let later = connection().continuing(&earlier);
        earlier.update_published_urls(["b:1", "c:1"]);
        assert_eq!(later.published(), ["https://b:1", "https://c:1"]);
        assert_eq!(order(&later), ["a:1", "b:1", "c:1"]);
    }
}
