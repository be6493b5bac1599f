mod handles;
mod profile;
mod version;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use http::Method;
use kv::TxId;
use ledger::receipt::{self, Components, Receipt, ReceiptError};
use locks::Mutex;
use protocol::nodes::NodeStatus;
use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    Action, Answer, Body, ClientError, Connection, Profiles, Result,
    connection::{LagBackoff, MAX_ADDRESSES, MAX_LAG},
    custody::GateContext,
    endpoint::{authority, base_url},
    known_service::KnownService,
    pin::{Fork, Pin, PinFile},
    recovery::Predecessor,
    rollback_file::RollbackFile,
    types::Recovered,
};
use handles::Safeguards;

/// Maximum number of attempts at a GET request while the service responds that the result is still pending (status
/// 202).
const MAX_ATTEMPTS: u32 = 8;
const MAX_RETRY_AFTER_SECONDS: u64 = 3;
pub(crate) const NODES_PATH: &str = "/node/network/nodes";
/// Status of a transaction that is not in the ledger and never will be.
const TX_STATUS_INVALID: &str = "Invalid";

/// Determines how the pinned receipt is handled when a service is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PinPolicy {
    /// Reject a service whose ledger does not extend the pinned history.
    Enforce,
    /// Discard the pinned receipt, for a service that was deliberately restored from a backup. After a recovery or a
    /// witnessed restart, the member's data is then [withheld](Service::report_rollback) until the member confirms its
    /// consents.
    Forget,
}

/// A client for one service, with a typed method for each endpoint.
///
/// Any request can fail with a [`ClientError`]. A method documents only the errors that are specific to it.
///
/// A clone is another handle to the same connection and profile, with the same safeguards.
#[derive(Debug, Clone)]
pub struct Service {
    connection: Connection,
    stored: Option<Arc<StoredProfile>>,
    recovered: Vec<Recovered>,
    /// The original service that this service is a recovered copy of. Set only while the members are still carrying out
    /// the recovery.
    predecessor: Option<Predecessor>,
    /// The file in which the profile records an accepted rollback. `None` if there is no profile.
    rollback_file: Option<RollbackFile>,
    /// Whether the service is known to be open rather than recovering. This never has to be reset, because the next
    /// recovery changes the service certificate.
    is_open: Arc<AtomicBool>,
    max_lag: Duration,
    /// The `remove_…` actions of the accepted proposals that have been examined, by proposal ID. They never change.
    examined_proposals: Arc<Mutex<BTreeMap<String, Vec<Action>>>>,
    /// The withdrawals that another profile of the caller has countersigned, newest first.
    countersigned_withdrawals: Arc<Mutex<Vec<crate::AccessWithdrawal>>>,
    gate: GateContext,
    safeguards: Safeguards,
}

/// The on-disk state of the profile from which a service was opened.
#[derive(Debug)]
struct StoredProfile {
    profiles: Profiles,
    name: String,
    pin: PinFile,
    known: KnownService,
}

impl Service {
    /// Creates a service client that has no stored pinned receipt.
    pub fn without_pin(connection: Connection) -> Self {
        Self {
            connection,
            stored: None,
            recovered: Vec::new(),
            predecessor: None,
            rollback_file: None,
            is_open: Arc::default(),
            max_lag: MAX_LAG,
            examined_proposals: Arc::default(),
            countersigned_withdrawals: Arc::default(),
            gate: GateContext::default(),
            safeguards: Safeguards::default(),
        }
    }

    pub(crate) fn with_gate_context(self, gate: GateContext) -> Self {
        Self { gate, ..self }
    }

    pub(crate) fn gate_context(&self) -> &GateContext {
        &self.gate
    }

    pub(crate) fn examined_proposals(&self) -> &Mutex<BTreeMap<String, Vec<Action>>> {
        &self.examined_proposals
    }

    pub(crate) fn countersigned_withdrawals(&self) -> std::sync::MutexGuard<'_, Vec<crate::AccessWithdrawal>> {
        self.countersigned_withdrawals.lock()
    }

    /// Reads a value stored in the profile. Returns `None` if there is no such value or no profile.
    pub(crate) fn recall<T: DeserializeOwned>(&self, file: &str) -> Result<Option<T>> {
        self.stored.as_ref().map_or(Ok(None), |stored| stored.profiles.recall(&stored.name, file))
    }

    /// Records the recoveries that led to this service.
    pub(crate) fn with_recoveries(self, recovered: Vec<Recovered>) -> Self {
        Self { recovered, ..self }
    }

    /// Sets the original service that this recovered service replaces.
    pub(crate) fn with_predecessor(self, predecessor: Option<Predecessor>) -> Self {
        Self { predecessor, ..self }
    }

    pub(crate) fn with_rollback_file(self, file: RollbackFile) -> Self {
        Self { rollback_file: Some(file), ..self }
    }

    pub(crate) fn rollback_file(&self) -> Option<&RollbackFile> {
        self.rollback_file.as_ref()
    }

    /// Checks that this service is not a recovered copy of a service that is still running. Called before a member
    /// signs a proposal or ballot.
    ///
    /// # Errors
    /// [`ClientError::ServiceLives`]
    pub(crate) async fn check_predecessor(&self) -> Result<()> {
        if let Some(predecessor) = &self.predecessor {
            return predecessor.check_ended().await;
        }
        let Some(stored) = self.stored.as_ref().filter(|_| !self.is_open.load(Relaxed)) else {
            return Ok(());
        };
        if let Some(predecessor) = self.find_predecessor(&stored.profiles).await? {
            return predecessor.check_ended().await;
        }
        self.is_open.store(true, Relaxed);
        Ok(())
    }

    /// Returns the service that this one claims to replace, or `None` unless its members are recovering it.
    pub(crate) async fn find_predecessor(&self, profiles: &Profiles) -> Result<Option<Predecessor>> {
        if !self.network().await?.is_recovering() {
            return Ok(None);
        }
        Predecessor::for_recovering_service(self.connection(), profiles).await
    }

    /// Sets how long to wait for lagging nodes to report a transaction that the service has already shown. After that
    /// time, the transaction is considered lost. The default is three seconds.
    #[must_use]
    pub fn with_max_lag(self, max_lag: Duration) -> Self {
        Self { max_lag, ..self }
    }

    /// Inherits the transactions that an earlier connection has seen, so that [`Self::check_seen`] covers them.
    #[must_use]
    pub fn continuing(self, earlier: &Self) -> Self {
        Self { connection: self.connection.continuing(&earlier.connection), ..self }
    }

    /// Starts a backoff for waiting on a node that does not have a transaction yet.
    pub(crate) fn lag(&self) -> LagBackoff {
        LagBackoff::new(self.max_lag)
    }

    /// Returns the underlying connection.
    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Returns the recoveries that [`Self::open`] followed, oldest first. The profile now has the new certificate, so
    /// the next `open` does not report them again.
    pub fn recovered(&self) -> &[Recovered] {
        &self.recovered
    }

    /// Checks that the service can still produce the pinned receipt. A node that does not have the transaction yet is
    /// retried [for a limited time](Self::with_max_lag), and then the other nodes are tried.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if the service cannot produce the receipt, or [`ClientError::NotYet`] while it is
    /// rebuilding its index (D22).
    pub async fn check_pin(&self, pin: &Pin) -> Result<()> {
        let tx_id = pin.tx_id().unwrap_or_default();
        self.connection.require_at_least(tx_id);
        let receipt = self.fetch_known_receipt(tx_id).await?;
        pin.compare(&receipt).map_err(|fork| ClientError::Forked { fork })?;
        self.verify_receipt(tx_id, &receipt)
    }

    /// Checks the profile's pinned receipt, if there is one. Call this before sending anything that only the genuine
    /// service should receive, because a copy restored from an older disk can respond with plausible transaction IDs.
    ///
    /// # Errors
    /// See [`Self::check_pin`].
    pub async fn check_stored_pin(&self) -> Result<()> {
        let kept = self.stored.as_ref().map(|stored| stored.pin.read()).transpose()?.flatten();
        match kept {
            Some(pin) => self.check_pin(&pin).await,
            None => Ok(()),
        }
    }

    /// Checks that the service still has every transaction seen in its responses, by checking the last transaction of
    /// each Raft view since the previous check. Call this before relying on a response if the connection [suspects a
    /// rollback](Connection::is_doubtful).
    ///
    /// # Errors
    /// [`ClientError::Forked`] if a transaction is missing.
    pub async fn check_seen(&self) -> Result<()> {
        let seen = self.connection.rollback_detector().highest_per_view();
        let mut lag = self.lag();
        for tx_id in seen.iter().copied() {
            loop {
                match self.transaction_status(tx_id).await? {
                    status if status == "Committed" => break,
                    status if status != TX_STATUS_INVALID && lag.wait(&self.connection).await => {}
                    code => return Err(self.missing_tx_error(tx_id, code).await),
                }
            }
        }
        self.connection.rollback_detector().confirm(&seen);
        Ok(())
    }

    /// Returns the profile's pinned receipts, oldest first.
    pub(crate) fn pins(&self) -> Result<Vec<Pin>> {
        self.stored.as_ref().map_or(Ok(Vec::new()), |stored| stored.pin.all())
    }

    /// Discards all of the profile's pinned receipts except the latest. Call this only after checking that the
    /// service's ledger contains their transactions.
    pub(crate) fn forget_earlier_pins(&self) -> Result<()> {
        self.stored.as_ref().map_or(Ok(()), |stored| stored.pin.forget_earlier())
    }

    /// Returns the profile store and profile name, or `None` if the service was not opened from a profile.
    pub(crate) fn profile(&self) -> Option<(&Profiles, &str)> {
        self.stored.as_ref().map(|stored| (&stored.profiles, stored.name.as_str()))
    }

    /// Returns a committed transaction's receipt, verified against the service certificate.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if the service has lost a transaction from a previous response, [`ClientError::Refused`]
    /// if the transaction is unknown, or [`ClientError::Receipt`] or [`ClientError::OtherReceipt`] if the receipt is
    /// invalid.
    pub async fn receipt(&self, tx_id: TxId) -> Result<Receipt> {
        if self.connection.highest_seen() == Some(tx_id) {
            return self.known_receipt(tx_id).await;
        }
        let receipt = self.fetch_receipt(tx_id).await?;
        self.verify_receipt(tx_id, &receipt)?;
        Ok(receipt)
    }

    /// Returns the verified receipt for a transaction that appeared in a previous response.
    pub(crate) async fn known_receipt(&self, tx_id: TxId) -> Result<Receipt> {
        let receipt = self.fetch_known_receipt(tx_id).await?;
        self.verify_receipt(tx_id, &receipt)?;
        Ok(receipt)
    }

    /// Returns a committed transaction's receipt as a COSE message (CCF profile of COSE receipts), verified against the
    /// service certificate.
    ///
    /// # Errors
    /// [`ClientError::Refused`], [`ClientError::Receipt`] or [`ClientError::OtherReceipt`].
    pub async fn cose_receipt(&self, tx_id: TxId) -> Result<Vec<u8>> {
        let path = format!("/node/receipt/cose?transaction_id={tx_id}");
        let answer = self.get_when_available(&path, &format!("the receipt for {tx_id}")).await?;
        let verified = receipt::verify_cose_receipt(&answer.body, self.connection.service())
            .map_err(|why| ClientError::Receipt { tx_id, source: ReceiptError::Cose(why) })?;
        if verified.tx_id != tx_id {
            return Err(ClientError::OtherReceipt { tx_id, got: verified.tx_id });
        }
        Ok(answer.body.to_vec())
    }

    /// Returns the ledger entry for a verified receipt. The caller must be a member.
    ///
    /// # Errors
    /// [`ClientError::Refused`], including for a transaction with private writes, or [`ClientError::Receipt`] if the
    /// entry does not match the receipt.
    pub async fn entry(&self, of: &Components) -> Result<Vec<u8>> {
        let malformed = |why| ClientError::malformed("the receipt", why);
        let tx_id = of.tx_id().map_err(malformed)?;
        let path = format!("/app/receipt/entry?transaction_id={tx_id}");
        let answer = self.get_when_available(&path, &format!("the ledger entry for {tx_id}")).await?;
        let other = |why: ledger::LedgerError| ReceiptError::Content(why.to_string());
        of.read_entry(&answer.body).map_err(|why| ClientError::Receipt { tx_id, source: other(why) })?;
        Ok(answer.body.to_vec())
    }

    /// Fetches, without verifying, the receipt for a transaction that appeared in a previous response.
    async fn fetch_known_receipt(&self, tx_id: TxId) -> Result<Receipt> {
        self.get_for_known_tx(tx_id, &receipt_path(tx_id)).await?.json("the receipt")
    }

    /// Sends a GET request whose response includes the receipt for a previously seen transaction. A node that does not
    /// have the transaction is assumed to be lagging. If all nodes lag for too long, or the transaction is invalid, the
    /// service was rolled back.
    pub(crate) async fn get_for_known_tx(&self, tx_id: TxId, path: &str) -> Result<Answer> {
        let mut lag = self.lag();
        loop {
            match self.get_when_available(path, &format!("the receipt for {tx_id}")).await {
                Err(ClientError::Refused { status: 404, code, .. }) => {
                    if code != "TransactionPendingOrUnknown" || !lag.wait(&self.connection).await {
                        return Err(self.missing_tx_error(tx_id, code).await);
                    }
                }
                answer => return answer,
            }
        }
    }

    /// Builds the error for a transaction that the service does not have. A recovering service serves no receipts for
    /// previous transactions, so that case is not reported as a fork.
    async fn missing_tx_error(&self, tx_id: TxId, code: String) -> ClientError {
        match self.network().await {
            Ok(network) if network.is_recovering() => {
                ClientError::Recovering { url: self.connection.url().to_owned(), status: network.service_status }
            }
            _ => ClientError::Forked { fork: Fork::Missing { tx_id, code } },
        }
    }

    async fn fetch_receipt(&self, tx_id: TxId) -> Result<Receipt> {
        self.get_when_available(&receipt_path(tx_id), &format!("the receipt for {tx_id}")).await?.json("the receipt")
    }

    pub(crate) fn verify_receipt(&self, tx_id: TxId, receipt: &Receipt) -> Result<()> {
        let verified = receipt::verify(receipt, self.connection.service())
            .map_err(|source| ClientError::Receipt { tx_id, source })?;
        match verified.tx_id {
            Some(got) if got != tx_id => Err(ClientError::OtherReceipt { tx_id, got }),
            _ => Ok(()),
        }
    }

    /// Sends a GET request and retries while the result is pending, as indicated by status 202 or, from the
    /// transparency ledger, 302.
    pub(crate) async fn get_when_available(&self, path: &str, what: &str) -> Result<Answer> {
        for _ in 0..MAX_ATTEMPTS {
            let answer = self.connection.send(Method::GET, path, Body::Empty).await?.success()?;
            if ![202, 302].contains(&answer.status) {
                return Ok(answer);
            }
            let seconds = answer.retry_after.unwrap_or(1).min(MAX_RETRY_AFTER_SECONDS);
            tokio::time::sleep(Duration::from_secs(seconds)).await;
        }
        Err(ClientError::NotYet { what: what.to_owned() })
    }
}

// Node URL discovery.

/// Maximum time to wait for each node during background node discovery.
pub(crate) const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Deserialize)]
pub(crate) struct NetworkNodes {
    nodes: Vec<NetworkNode>,
}

#[derive(Deserialize)]
struct NetworkNode {
    status: String,
    #[serde(default)]
    rpc_interfaces: BTreeMap<String, NodeInterface>,
}

#[derive(Deserialize)]
struct NodeInterface {
    #[serde(default)]
    published_address: String,
}

impl Service {
    /// Returns the URLs of all trusted nodes (`GET /node/network/nodes`) on the interface through which this client
    /// connected, and adds them to the connection. The list is empty if the client uses neither a published address
    /// nor a DNS name for the whole cluster, for example behind a forwarded port.
    pub async fn addresses(&self) -> Result<Vec<String>> {
        let answer = self.connection().get(NODES_PATH).await?;
        Ok(self.learn_addresses(&answer.json(NODES_PATH)?))
    }

    /// Refreshes the node URLs like [`Self::addresses`], but with a short timeout. A slow node is skipped, and later
    /// requests avoid it too.
    pub(crate) async fn refresh_node_urls(&self) -> Result<()> {
        let answer = self.connection().get_within(NODES_PATH, DISCOVERY_TIMEOUT).await?;
        self.learn_addresses(&answer.json(NODES_PATH)?);
        Ok(())
    }

    fn learn_addresses(&self, nodes: &NetworkNodes) -> Vec<String> {
        let known: Vec<String> = self.connection().urls().map(authority).collect();
        let addresses = nodes.urls_on_interface(&known);
        if !addresses.is_empty() {
            self.connection().update_published_urls(&addresses);
        }
        addresses
    }
}

impl NetworkNodes {
    /// Returns the URLs of the trusted nodes' first interfaces, which this client may be unable to reach.
    pub(crate) fn own_urls(&self) -> Vec<String> {
        let trusted = self.nodes.iter().filter(|node| node.status == NodeStatus::Trusted.name());
        let urls = trusted.filter_map(|node| base_url(&node.rpc_interfaces.values().next()?.published_address).ok());
        urls.take(MAX_ADDRESSES).collect()
    }

    fn urls_on_interface(&self, known: &[String]) -> Vec<String> {
        let trusted = || self.nodes.iter().filter(|node| node.status == NodeStatus::Trusted.name());
        // The only address that this client knows may belong to a node that has just been removed.
        let retired = self.nodes.iter().filter(|node| node.status == NodeStatus::Retired.name());
        let mut interfaces = trusted().chain(retired).flat_map(|node| &node.rpc_interfaces);
        let exact = interfaces.find(|(_, interface)| known.contains(&interface.published_address));
        let shared = || interface_behind_name(trusted(), known.first()?);
        let Some(name) = exact.map(|(name, _)| name).or_else(shared) else {
            return Vec::new();
        };
        let addresses = trusted().filter_map(|node| node.rpc_interfaces.get(name));
        let urls = addresses.filter_map(|interface| base_url(&interface.published_address).ok());
        urls.take(MAX_ADDRESSES).collect()
    }
}

/// Returns the interface to which a DNS name for the whole cluster leads, such as a load balancer's name. Several nodes
/// must publish it in the same domain and on the same port, because other addresses may be private to their network.
fn interface_behind_name<'a>(nodes: impl Iterator<Item = &'a NetworkNode>, address: &str) -> Option<&'a String> {
    if address.parse::<std::net::SocketAddr>().is_ok() {
        return None;
    }
    let (_, domain) = address.split_once('.')?;
    let is_sibling = |published: &str| published.split_once('.').is_some_and(|(_, own)| own == domain);
    let names: Vec<&String> = nodes
        .flat_map(|node| &node.rpc_interfaces)
        .filter_map(|(name, interface)| is_sibling(&interface.published_address).then_some(name))
        .collect();
    let (first, others) = names.split_first()?;
    (!others.is_empty() && others.iter().all(|name| name == first)).then_some(first)
}

fn receipt_path(tx_id: TxId) -> String {
    format!("/node/receipt?transaction_id={tx_id}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn node_urls_come_from_interface_in_use() {
        let node = |status: &str, host: &str| {
            let address = |port: u16| json!({ "published_address": format!("{host}:{port}") });
            json!({ "status": status, "rpc_interfaces": { "inner": address(1), "outer": address(443) } })
        };
        let nodes = json!({ "nodes": [node("Trusted", "a"), node("Retired", "b"), node("Trusted", "c")] });
        let nodes: NetworkNodes = serde_json::from_value(nodes).unwrap();
        assert_eq!(nodes.urls_on_interface(&[authority("https://c")]), ["https://a:443", "https://c:443"]);
        assert_eq!(nodes.urls_on_interface(&[authority("https://a:1")]), ["https://a:1", "https://c:1"]);
        assert_eq!(
            nodes.urls_on_interface(&[authority("https://b")]),
            ["https://a:443", "https://c:443"],
            "a removed node leads to the remaining nodes"
        );
        assert!(nodes.urls_on_interface(&[authority("https://forwarded:1")]).is_empty());
        for (used, hosts, found) in [
            ("all.example:1", "a.example b.example", 2),
            ("all.example:2", "a.example b.example", 0),
            ("all.example:1", "a.example", 0),
            ("all.example:1", "a.private.example b.private.example", 0),
            ("all.example:1", "10.0.0.1 10.0.0.2", 0),
            ("localhost:1", "a.example b.example", 0),
            ("127.0.0.1:1", "10.0.0.1 192.0.0.1", 0),
        ] {
            let nodes: Vec<_> = hosts.split(' ').map(|host| node("Trusted", host)).collect();
            let nodes: NetworkNodes = serde_json::from_value(json!({ "nodes": nodes })).unwrap();
            assert_eq!(nodes.urls_on_interface(&[used.into()]).len(), found, "{used} {hosts}");
        }
        assert_eq!(authority("https://[::1]"), "[::1]:443");
    }
}
