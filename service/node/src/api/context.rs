//! The context of handlers that read the state of the node.

use std::sync::{
    Arc, LazyLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use governance::service::{self, ServiceStatus};
use handler::{ApiError, Output, Result, Untyped};
use kv::{State, Tx, TxId, UNIT_KEY};
use ledger::tables;
use serde::Serialize;

use super::{actor::Actor, history::Streams, node::Downloads, proposal_list::ProposalListCache};
use crate::{NodeService, config::OperatorFeature, execute::executor::TransactionOutput, server::http::HttpInterface};

/// The service, its interfaces, and caches of the API.
pub struct NodeContext {
    /// The service.
    pub(crate) service: NodeService,
    /// The interfaces with their counters.
    pub(crate) interfaces: Vec<Arc<HttpInterface>>,
    /// The cached list of all proposals.
    pub(crate) proposals: ProposalListCache,
    /// The open event streams.
    pub(crate) streams: Streams,
    /// The downloads of ledger files.
    pub(crate) downloads: Downloads,
    documents: LazyLock<[String; 3]>,
    /// The seqno of the record with status Open; 0 until then.
    open_since: AtomicU64,
}

impl NodeContext {
    /// `documents` returns the OpenAPI documents, in the order of [`Actor::ALL`]. It is called for the first reader.
    pub(crate) fn new(
        service: NodeService,
        interfaces: Vec<Arc<HttpInterface>>,
        documents: fn() -> [String; 3],
    ) -> Self {
        Self {
            service,
            interfaces,
            proposals: ProposalListCache::default(),
            streams: Streams::default(),
            downloads: Downloads::default(),
            documents: LazyLock::new(documents),
            open_since: AtomicU64::new(0),
        }
    }

    /// Returns the OpenAPI document of an actor.
    pub(crate) fn document(&self, actor: Actor) -> &str {
        let [app, gov, node] = &*self.documents;
        match actor {
            Actor::App => app,
            Actor::Gov => gov,
            Actor::Node => node,
        }
    }

    /// Begins a transaction on the committed state, for reading.
    pub(crate) fn committed_tx(&self) -> Tx {
        Tx::new(self.service.state())
    }

    /// Returns whether the configuration of an interface opens endpoints to callers who are no members.
    pub(crate) fn enables(&self, interface: &str, feature: OperatorFeature) -> bool {
        let interfaces = &self.service.node().config.network.rpc_interfaces;
        let own = interfaces.iter().find(|own| own.name == interface);
        own.is_some_and(|own| own.operator_features.contains(&feature))
    }

    /// Returns whether the service is open. The record is parsed again only after a change.
    pub(crate) fn is_open(&self, state: &State) -> bool {
        let Some(record) = state.get(tables::SERVICE_INFO, &UNIT_KEY) else {
            return false;
        };
        if self.open_since.load(Relaxed) == record.written.seqno {
            return true;
        }
        let open = matches!(service::status(&mut Tx::new(state.clone())), Ok(ServiceStatus::Open));
        if open {
            self.open_since.store(record.written.seqno, Relaxed);
        }
        open
    }
}

// Responses.

/// A response, and the transaction that `x-ms-ccf-transaction-id` names.
#[derive(Debug)]
pub struct ApiReply<T = Untyped> {
    /// The response.
    pub output: Output<T>,
    /// The transaction that was written, or whose state was read; `None` omits the header.
    pub tx_id: Option<TxId>,
}

impl<T> ApiReply<T> {
    /// Returns the same reply without the type of its body.
    pub(crate) fn untyped(self) -> ApiReply {
        ApiReply {
            output: self.output.untyped(),
            tx_id: self.tx_id,
        }
    }
}

impl From<TransactionOutput> for ApiReply {
    fn from(answer: TransactionOutput) -> Self {
        Self {
            output: answer.output,
            tx_id: Some(answer.tx_id),
        }
    }
}

/// The outcome of a handler.
pub(crate) type HandlerResult<T = Untyped> = Result<ApiReply<T>>;

/// Replies without naming a transaction.
pub(crate) fn without_tx_id<T>(output: Output<T>) -> HandlerResult<T> {
    Ok(ApiReply { output, tx_id: None })
}

/// Replies, naming the transaction whose state `tx` read.
pub(crate) fn with_tx_id<T>(output: Output<T>, tx: &Tx) -> HandlerResult<T> {
    Ok(ApiReply {
        output,
        tx_id: Some(tx.base().tx_id()),
    })
}

/// A JSON response whose members keep their order.
pub(crate) fn json<T: Serialize>(value: &T) -> Output<T> {
    // All names are strings, so this cannot fail.
    Output::with_json(serde_json::to_string(value).unwrap_or_default())
}

/// 404 `ResourceNotFound`
pub(crate) fn not_found(text: impl Into<String>) -> ApiError {
    ApiError::not_found("ResourceNotFound", text)
}
