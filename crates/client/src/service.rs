mod profile;

use std::{
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use http::Method;
use kv::TxId;
use ledger::receipt::{self, Components, Receipt, ReceiptError};
use serde::{Deserialize, de::DeserializeOwned};

use crate::{
    Answer, Body, ClientError, Connection, Profiles, Result,
    connection::{Lag, MAX_ADDRESSES, MAX_LAG},
    endpoint::{authority, base_url},
    known_service::KnownService,
    pin::{Fork, Pin, PinFile},
    recovery::Predecessor,
    rollback_file::RollbackFile,
    types::Recovered,
};

/// Attempts to get a response other than 202.
const MAX_ATTEMPTS: u32 = 8;
const MAX_RETRY_AFTER_SECONDS: u64 = 3;
const NODES: &str = "/node/network/nodes";
/// Status of a transaction that is not in the ledger and never will be.
const INVALID: &str = "Invalid";

/// Handling of the stored pin when a service is opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PinPolicy {
    /// Reject a service that does not continue the pinned history.
    Enforce,
    /// Remove the pin, for a service that was restored from a backup on purpose. After a recovery or a witnessed restart, the member's
    /// data is then [held back](Service::report_rollback) until the member confirms its consents.
    Forget,
}

/// A service, with a typed method for each endpoint.
#[derive(Debug)]
pub struct Service {
    connection: Connection,
    stored: Option<StoredProfile>,
    recovered: Vec<Recovered>,
    /// The service that this one replaces, while its members recover it.
    predecessor: Option<Predecessor>,
    /// Where the profile notes an accepted rollback; `None` without a profile.
    rollback_file: Option<RollbackFile>,
    /// Whether the service is known not to wait for its members after a recovery. The next recovery gives it another certificate, so it
    /// stays like that.
    is_open: AtomicBool,
    max_lag: Duration,
}

/// The files of an open profile.
#[derive(Debug)]
struct StoredProfile {
    profiles: Profiles,
    name: String,
    pin: PinFile,
    known: KnownService,
}

impl Service {
    /// Creates a service without a stored pin.
    #[must_use]
    pub fn without_pin(connection: Connection) -> Self {
        Self {
            connection,
            stored: None,
            recovered: Vec::new(),
            predecessor: None,
            rollback_file: None,
            is_open: AtomicBool::new(false),
            max_lag: MAX_LAG,
        }
    }

    /// Reads a value that was stored with the profile; `None` if there is none, or no profile.
    pub(crate) fn recall<T: DeserializeOwned>(&self, file: &str) -> Result<Option<T>> {
        self.stored
            .as_ref()
            .map_or(Ok(None), |stored| stored.profiles.recall(&stored.name, file))
    }

    /// Records the recoveries that led to this service.
    pub(crate) fn after(self, recovered: Vec<Recovered>) -> Self {
        Self { recovered, ..self }
    }

    /// Sets the service that this one replaces.
    pub(crate) fn replacing(self, predecessor: Option<Predecessor>) -> Self {
        Self { predecessor, ..self }
    }

    /// Sets the file in which the profile notes an accepted rollback.
    pub(crate) fn with_rollback_file(self, file: RollbackFile) -> Self {
        Self {
            rollback_file: Some(file),
            ..self
        }
    }

    pub(crate) fn rollback_file(&self) -> Option<&RollbackFile> {
        self.rollback_file.as_ref()
    }

    /// Checks, before a member signs a proposal or ballot, that this is no second service beside the one that it replaces.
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
        Predecessor::of(self.connection(), profiles).await
    }

    /// Sets the longest time for which nodes may not know a transaction that the service has shown before; three seconds by
    /// default. After it, the transaction counts as lost.
    #[must_use]
    pub fn with_max_lag(self, max_lag: Duration) -> Self {
        Self { max_lag, ..self }
    }

    /// Starts to wait for a node that does not know a transaction yet.
    pub(crate) fn lag(&self) -> Lag {
        Lag::new(self.max_lag)
    }

    /// Returns the connection.
    #[must_use]
    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Returns the recoveries that [`Self::open`] has followed, the earliest first. The profile has the new certificate
    /// now, so the next call does not return them again.
    #[must_use]
    pub fn recovered(&self) -> &[Recovered] {
        &self.recovered
    }

    /// Checks that the service still shows the pinned receipt. A node that does not know the transaction yet is asked
    /// again [for a while](Self::with_max_lag), and the other nodes after it.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if it does not; [`ClientError::NotYet`] while the service rebuilds its index (D22).
    pub async fn check_pin(&self, pin: &Pin) -> Result<()> {
        let tx_id = pin.tx_id().unwrap_or_default();
        self.connection.expect(tx_id);
        let receipt = self.fetch_known_receipt(tx_id).await?;
        pin.compare(&receipt).map_err(|fork| ClientError::Forked { fork })?;
        self.verify_receipt(tx_id, &receipt)
    }

    /// Checks that the service still shows the stored pin, if there is one. Call it before you send something that only this
    /// service may get: a copy with an older disk can answer with transaction ids that look right.
    ///
    /// # Errors
    /// As [`Self::check_pin`].
    pub async fn check_stored_pin(&self) -> Result<()> {
        let kept = self
            .stored
            .as_ref()
            .map(|stored| stored.pin.read())
            .transpose()?
            .flatten();
        match kept {
            Some(pin) => self.check_pin(&pin).await,
            None => Ok(()),
        }
    }

    /// Checks that the service still has every transaction in its responses: the last one of each view since the last
    /// check. Call it before you rely on a response if the connection [is doubtful](Connection::is_doubtful).
    ///
    /// # Errors
    /// [`ClientError::Forked`] if a transaction is missing.
    pub async fn check_seen(&self) -> Result<()> {
        let seen = self.connection.rollback_detector().all();
        let mut lag = self.lag();
        for tx_id in seen.iter().copied() {
            loop {
                match self.transaction_status(tx_id).await? {
                    status if status == "Committed" => break,
                    status if status != INVALID && lag.wait(&self.connection).await => {}
                    code => return Err(self.missing(tx_id, code).await),
                }
            }
        }
        self.connection.rollback_detector().confirm(&seen);
        Ok(())
    }

    /// Returns the stored pins, from the earliest to the present one.
    pub(crate) fn pins(&self) -> Result<Vec<Pin>> {
        self.stored.as_ref().map_or(Ok(Vec::new()), |stored| stored.pin.all())
    }

    /// Forgets the pins before the present one, after the caller has confirmed that the service has them.
    pub(crate) fn forget_earlier_pins(&self) -> Result<()> {
        self.stored
            .as_ref()
            .map_or(Ok(()), |stored| stored.pin.forget_earlier())
    }

    /// Returns the open profile; `None` for a service without one.
    pub(crate) fn profile(&self) -> Option<(&Profiles, &str)> {
        self.stored
            .as_ref()
            .map(|stored| (&stored.profiles, stored.name.as_str()))
    }

    /// Returns the receipt of a committed transaction, verified against the service certificate.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if the service no longer has a transaction of an earlier response,
    /// [`ClientError::Refused`] for an unknown transaction, [`ClientError::Receipt`] and [`ClientError::OtherReceipt`]
    /// for an invalid receipt.
    pub async fn receipt(&self, tx_id: TxId) -> Result<Receipt> {
        if self.connection.highest_seen() == Some(tx_id) {
            return self.shown_receipt(tx_id).await;
        }
        let receipt = self.fetch_receipt(tx_id).await?;
        self.verify_receipt(tx_id, &receipt)?;
        Ok(receipt)
    }

    /// Returns the verified receipt of a transaction that an earlier response has named.
    pub(crate) async fn shown_receipt(&self, tx_id: TxId) -> Result<Receipt> {
        let receipt = self.fetch_known_receipt(tx_id).await?;
        self.verify_receipt(tx_id, &receipt)?;
        Ok(receipt)
    }

    /// Returns the receipt of a committed transaction as a COSE message (CCF profile of COSE receipts), verified
    /// against the service certificate.
    ///
    /// # Errors
    /// [`ClientError::Refused`], [`ClientError::Receipt`] or [`ClientError::OtherReceipt`].
    pub async fn cose_receipt(&self, tx_id: TxId) -> Result<Vec<u8>> {
        let path = format!("/node/receipt/cose?transaction_id={tx_id}");
        let answer = self
            .get_when_available(&path, &format!("the receipt for {tx_id}"))
            .await?;
        let verified = receipt::verify_cose_receipt(&answer.body, self.connection.service()).map_err(|why| {
            ClientError::Receipt {
                tx_id,
                source: ReceiptError::Cose(why),
            }
        })?;
        if verified.tx_id != tx_id {
            return Err(ClientError::OtherReceipt {
                tx_id,
                got: verified.tx_id,
            });
        }
        Ok(answer.body.to_vec())
    }

    /// Returns the ledger entry of a verified receipt. The caller must be a member.
    ///
    /// # Errors
    /// [`ClientError::Refused`], also for a transaction with private writes; [`ClientError::Receipt`] if the entry
    /// does not match the receipt.
    pub async fn entry(&self, of: &Components) -> Result<Vec<u8>> {
        let malformed = |why| ClientError::malformed("the receipt", why);
        let tx_id = of.tx_id().map_err(malformed)?;
        let path = format!("/app/receipt/entry?transaction_id={tx_id}");
        let answer = self
            .get_when_available(&path, &format!("the ledger entry for {tx_id}"))
            .await?;
        let other = |why: ledger::LedgerError| ReceiptError::Content(why.to_string());
        of.read_entry(&answer.body).map_err(|why| ClientError::Receipt {
            tx_id,
            source: other(why),
        })?;
        Ok(answer.body.to_vec())
    }

    /// Returns the receipt of a transaction that an earlier response has named.
    async fn fetch_known_receipt(&self, tx_id: TxId) -> Result<Receipt> {
        self.get_known(tx_id, &receipt_path(tx_id)).await?.json("the receipt")
    }

    /// Sends a GET request whose answer has the receipt of a transaction that an earlier response has named. A node that does
    /// not know it yet lags. If all of them do for too long, or if the transaction is invalid, the service was rolled back.
    pub(crate) async fn get_known(&self, tx_id: TxId, path: &str) -> Result<Answer> {
        let mut lag = self.lag();
        loop {
            match self.get_when_available(path, &format!("the receipt for {tx_id}")).await {
                Err(ClientError::Refused { status: 404, code, .. }) => {
                    if code != "TransactionPendingOrUnknown" || !lag.wait(&self.connection).await {
                        return Err(self.missing(tx_id, code).await);
                    }
                }
                answer => return answer,
            }
        }
    }

    /// Returns the error for a transaction that the service does not have. While a service is being recovered, it shows
    /// no receipts of earlier transactions.
    async fn missing(&self, tx_id: TxId, code: String) -> ClientError {
        match self.network().await {
            Ok(network) if network.is_recovering() => ClientError::Recovering {
                url: self.connection.url().to_owned(),
                status: network.service_status,
            },
            _ => ClientError::Forked {
                fork: Fork::Missing { tx_id, code },
            },
        }
    }

    async fn fetch_receipt(&self, tx_id: TxId) -> Result<Receipt> {
        self.get_when_available(&receipt_path(tx_id), &format!("the receipt for {tx_id}"))
            .await?
            .json("the receipt")
    }

    pub(crate) fn verify_receipt(&self, tx_id: TxId, receipt: &Receipt) -> Result<()> {
        let verified = receipt::verify(receipt, self.connection.service())
            .map_err(|source| ClientError::Receipt { tx_id, source })?;
        match verified.tx_id {
            Some(got) if got != tx_id => Err(ClientError::OtherReceipt { tx_id, got }),
            _ => Ok(()),
        }
    }

    /// Sends a GET request, and repeats it while the response is not there yet: the status is 202 or, of the transparency ledger,
    /// 302.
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

// The addresses of the nodes.

/// Longest time for which one node is waited for when its client only looks for new addresses.
const LOOK_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Deserialize)]
struct Nodes {
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    status: String,
    #[serde(default)]
    rpc_interfaces: std::collections::BTreeMap<String, Interface>,
}

#[derive(Deserialize)]
struct Interface {
    #[serde(default)]
    published_address: String,
}

impl Service {
    /// Returns the addresses of all trusted nodes (`GET /node/network/nodes`), at the interface where this client has
    /// reached one of them. Later requests of this client use them too. Empty if the nodes publish other addresses than the one
    /// that this client uses, for example if it goes through a forwarded port.
    ///
    /// # Errors
    /// As [`Self::network`].
    pub async fn addresses(&self) -> Result<Vec<String>> {
        let answer = self.connection().get(NODES).await?;
        Ok(self.learn_addresses(&answer.json(NODES)?))
    }

    /// Learns the addresses as [`Self::addresses`]. A node that does not answer soon is passed over, also by later requests.
    ///
    /// # Errors
    /// As [`Self::network`].
    pub(crate) async fn look_for_nodes(&self) -> Result<()> {
        let answer = self.connection().get_within(NODES, LOOK_TIMEOUT).await?;
        self.learn_addresses(&answer.json(NODES)?);
        Ok(())
    }

    fn learn_addresses(&self, nodes: &Nodes) -> Vec<String> {
        let known: Vec<String> = self.connection().urls().map(authority).collect();
        let addresses = nodes.at(&known);
        if !addresses.is_empty() {
            self.connection().learn(&addresses);
        }
        addresses
    }
}

impl Nodes {
    fn at(&self, known: &[String]) -> Vec<String> {
        let trusted = || self.nodes.iter().filter(|node| node.status == "Trusted");
        let mut interfaces = trusted().flat_map(|node| &node.rpc_interfaces);
        let Some((name, _)) = interfaces.find(|(_, interface)| known.contains(&interface.published_address)) else {
            return Vec::new();
        };
        let addresses = trusted().filter_map(|node| node.rpc_interfaces.get(name));
        let urls = addresses.filter_map(|interface| base_url(&interface.published_address).ok());
        urls.take(MAX_ADDRESSES).collect()
    }
}

fn receipt_path(tx_id: TxId) -> String {
    format!("/node/receipt?transaction_id={tx_id}")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_addresses_are_those_of_the_interface_in_use() {
        let node = |status: &str, host: &str| {
            let address = |port: u16| json!({ "published_address": format!("{host}:{port}") });
            json!({ "status": status, "rpc_interfaces": { "inner": address(1), "outer": address(443) } })
        };
        let nodes = json!({ "nodes": [node("Trusted", "a"), node("Retired", "b"), node("Trusted", "c")] });
        let nodes: Nodes = serde_json::from_value(nodes).unwrap();
        assert_eq!(nodes.at(&[authority("https://c")]), ["https://a:443", "https://c:443"]);
        assert_eq!(nodes.at(&[authority("https://a:1")]), ["https://a:1", "https://c:1"]);
        assert!(
            nodes
                .at(&[authority("https://forwarded:1"), authority("https://b")])
                .is_empty()
        );
        assert_eq!(authority("https://[::1]"), "[::1]:443");
    }
}
