//! Compares a ledger copy with the running service. Uses only requests that need no credentials.

use std::{collections::BTreeSet, time::Duration};

use client::{ClientError, Connection, Service, TxId};
use crypto::{Certificate, cose::Sign1};
use futures_util::future::join_all;
use kv::UNIT_KEY;
use ledger::{signature::NodeSignature, tables};
use protocol::api::CommitResponse;
use tokio::time::timeout;

use super::{remains::RecoverableState, renewed_keys};

/// Time allowed for each step of the comparison. A node may itself wait up to four seconds for a primary.
const STEP_TIMEOUT: Duration = Duration::from_secs(8);

/// How a ledger copy relates to the running service. `last` is the last transaction that a node has committed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Comparison {
    /// The service's ledger begins with the copy, and has `missing` more transactions.
    Contained { last: TxId, missing: u64, first_missing: Option<MissingTransaction> },
    /// The service's ledger does not contain the copy's last transaction.
    Diverged { last: TxId },
    /// No node responded as this service, or the responses do not show the service's current state.
    Unknown { last: Option<TxId> },
}

/// A transaction that the service has and the copy lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MissingTransaction {
    pub id: TxId,
    /// Time of the signature that covers the transaction, in Unix seconds.
    pub signed_at: Option<i64>,
}

impl Comparison {
    pub fn service_has(self) -> Option<TxId> {
        match self {
            Self::Contained { last, .. } | Self::Diverged { last } => Some(last),
            Self::Unknown { last } => last,
        }
    }

    pub fn first_missing(self) -> Option<MissingTransaction> {
        match self {
            Self::Contained { first_missing, .. } => first_missing,
            Self::Diverged { .. } | Self::Unknown { .. } => None,
        }
    }
}

/// Compares the copy with the most up-to-date node, and returns the members that have renewed their keys since the copy
/// was taken, if that is known. Asks `profile_url` as well as the copy's nodes, which may all have been replaced.
pub async fn compare(copy: &RecoverableState, profile_url: Option<String>) -> (Comparison, Option<Vec<String>>) {
    let addresses = node::published_addresses(&copy.state);
    let listed = addresses.iter().map(|address| format!("https://{address}"));
    let urls: BTreeSet<String> = listed.chain(profile_url).collect();
    let probes = urls.iter().map(|url| LiveNode::probe(url, &copy.service));
    let nodes = join_all(probes).await.into_iter().flatten();
    let Some(node) = nodes.max_by_key(|node| (node.is_confirmed, node.last)) else {
        return (Comparison::Unknown { last: None }, None);
    };
    let last = node.last;
    let comparison = match timeout(STEP_TIMEOUT, node.contains(copy)).await.ok().flatten() {
        Some(false) => Comparison::Diverged { last },
        Some(true) if node.is_confirmed => Comparison::Contained {
            last,
            missing: last.seqno.saturating_sub(copy.last.seqno),
            first_missing: node.transaction_after(copy.last).await,
        },
        _ => Comparison::Unknown { last: Some(last) },
    };
    let Comparison::Contained { .. } = comparison else {
        return (comparison, None);
    };
    let renewed = timeout(STEP_TIMEOUT, renewed_keys::renewed_since(&copy.state, &node.service)).await;
    (comparison, renewed.ok().flatten())
}

/// A node that responds with a certificate from the copy's service.
struct LiveNode {
    service: Service,
    /// Whether the node reaches a primary with a quorum. Otherwise, the service may have later transactions.
    is_confirmed: bool,
    last: TxId,
    /// The first transaction of each view.
    views: Vec<TxId>,
}

impl LiveNode {
    async fn probe(url: &str, certificate: &Certificate) -> Option<Self> {
        let connection = Connection::new(url, certificate.clone(), None).ok()?;
        let service = Service::without_pin(connection);
        let ask = async {
            // Ask in this order, so that the node has every transaction that was committed when the primary responded.
            let is_confirmed = service.reaches_primary().await?;
            let response = service.connection().get("/node/commit?view_history=true").await?;
            Ok::<_, ClientError>((is_confirmed, response.json::<CommitResponse>("/node/commit")?))
        };
        let (is_confirmed, commit) = timeout(STEP_TIMEOUT, ask).await.ok()?.ok()?;
        Some(Self {
            service,
            is_confirmed,
            last: commit.transaction_id.parse().ok()?,
            views: commit.view_history.iter().flatten().filter_map(|id| id.parse().ok()).collect(),
        })
    }

    /// Returns whether the service's ledger begins with the copy, or `None` if this node cannot tell.
    async fn contains(&self, copy: &RecoverableState) -> Option<bool> {
        if self.last.seqno < copy.last.seqno {
            // An unconfirmed node may only be lagging.
            return self.is_confirmed.then_some(false);
        }
        if self.id_at(copy.last.seqno)? != copy.last {
            return Some(false);
        }
        // Equal IDs prove nothing, because every restart from the same disk reuses the same IDs. The receipt of a
        // signature transaction contains the signed Merkle root, which covers the whole history.
        let signature = copy.state.get(tables::SIGNATURES, &UNIT_KEY)?;
        let root = NodeSignature::from_json(&signature.value).ok()?.root;
        let receipt = self.service.receipt(copy.last).await.ok()?;
        Some(receipt.leaf == Some(root))
    }

    /// Returns the ID of the committed transaction with this seqno, if there is one.
    fn id_at(&self, seqno: u64) -> Option<TxId> {
        let first = self.views.iter().rfind(|first| first.seqno <= seqno)?;
        (seqno <= self.last.seqno).then_some(TxId::new(first.view, seqno))
    }

    async fn transaction_after(&self, previous: TxId) -> Option<MissingTransaction> {
        let id = self.id_at(previous.seqno + 1)?;
        let receipt = timeout(STEP_TIMEOUT, self.service.cose_receipt(id)).await;
        let receipt = receipt.ok().and_then(Result::ok);
        let signed_at = receipt.and_then(|receipt| Sign1::from_bytes(&receipt).ok()?.issued_at());
        Some(MissingTransaction { id, signed_at })
    }
}
