//! The context for API handlers that read the node's state.

use std::sync::{
    Arc, LazyLock, OnceLock,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use governance::service;
use handler::{ApiError, Output, Result, UntypedBody};
use kv::{State, Tx, TxId, UNIT_KEY};
use ledger::tables;
use limiter::Limiter;
use protocol::{api::ServiceStatus, codes};
use serde::Serialize;

use super::{
    actor::Actor,
    custody_header::CustodyHeaderCache,
    history::EventStreams,
    node::{
        DownloadLimiter,
        file_store::{FILE_REQUESTS, FileStore},
    },
    proposal_list::ProposalListCache,
};
use crate::{NodeService, config::OperatorFeature, execute::executor::TransactionOutput, server::http::HttpInterface};

/// State shared by the API handlers: the service, its HTTP interfaces and the API's caches.
pub struct NodeContext {
    pub(crate) service: NodeService,
    /// The node's HTTP interfaces, with their counters.
    pub(crate) interfaces: Vec<Arc<HttpInterface>>,
    pub(crate) proposals: ProposalListCache,
    pub(crate) custody_header: CustodyHeaderCache,
    pub(crate) streams: EventStreams,
    /// Ledger file downloads in progress.
    pub(crate) downloads: DownloadLimiter,
    pub(crate) file_store: OnceLock<Arc<dyn FileStore>>,
    pub(crate) file_requests: Limiter,
    documents: LazyLock<[String; 3]>,
    /// Caches the result of `is_open`: the seqno that wrote the `service.info` record last seen with status `Open`, or
    /// 0 if the service has not been seen open.
    open_since: AtomicU64,
}

impl NodeContext {
    /// `documents` builds the OpenAPI documents, in the order of [`Actor::ALL`]. It is called lazily, on first use.
    pub(crate) fn new(
        service: NodeService,
        interfaces: Vec<Arc<HttpInterface>>,
        documents: fn() -> [String; 3],
    ) -> Self {
        Self {
            service,
            interfaces,
            proposals: ProposalListCache::default(),
            custody_header: CustodyHeaderCache::default(),
            streams: EventStreams::default(),
            downloads: DownloadLimiter::default(),
            file_store: OnceLock::new(),
            file_requests: Limiter::new(FILE_REQUESTS),
            documents: LazyLock::new(documents),
            open_since: AtomicU64::new(0),
        }
    }

    pub(crate) fn document(&self, actor: Actor) -> &str {
        let [app, gov, node] = &*self.documents;
        match actor {
            Actor::App => app,
            Actor::Gov => gov,
            Actor::Node => node,
        }
    }

    /// Begins a transaction for reading the committed state.
    pub(crate) fn committed_tx(&self) -> Tx {
        Tx::new(self.service.state())
    }

    /// Returns whether an interface's configuration enables `feature`, which opens that feature's endpoints to callers
    /// that are not members.
    pub(crate) fn enables(&self, interface: &str, feature: OperatorFeature) -> bool {
        let interfaces = &self.service.node().config.network.rpc_interfaces;
        let own = interfaces.iter().find(|own| own.name == interface);
        own.is_some_and(|own| own.operator_features.contains(&feature))
    }

    /// Returns whether the service is open. The service record is parsed again only after it changes.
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

/// A response, together with the transaction ID for its `x-ms-ccf-transaction-id` header.
#[derive(Debug)]
pub struct ApiReply<T = UntypedBody> {
    pub output: Output<T>,
    /// The transaction that the request wrote, or whose state it read. `None` omits the header.
    pub tx_id: Option<TxId>,
}

impl<T> ApiReply<T> {
    /// Erases the reply's body type.
    pub(crate) fn untyped(self) -> ApiReply {
        ApiReply { output: self.output.untyped(), tx_id: self.tx_id }
    }
}

impl From<TransactionOutput> for ApiReply {
    fn from(answer: TransactionOutput) -> Self {
        Self { output: answer.output, tx_id: Some(answer.tx_id) }
    }
}

pub(crate) type HandlerResult<T = UntypedBody> = Result<ApiReply<T>>;

/// Returns a reply without a transaction ID header.
pub(crate) fn without_tx_id<T>(output: Output<T>) -> HandlerResult<T> {
    Ok(ApiReply { output, tx_id: None })
}

/// Returns a reply whose transaction ID header identifies the state that `tx` read.
pub(crate) fn with_tx_id<T>(output: Output<T>, tx: &Tx) -> HandlerResult<T> {
    Ok(ApiReply { output, tx_id: Some(tx.base().tx_id()) })
}

/// Builds a JSON response that preserves the order of object members.
pub(crate) fn json<T: Serialize>(value: &T) -> Output<T> {
    // Serialisation cannot fail, because all map keys are strings.
    Output::with_json(serde_json::to_string(value).unwrap_or_default())
}

pub(crate) fn not_found(text: impl Into<String>) -> ApiError {
    ApiError::not_found(codes::RESOURCE_NOT_FOUND, text)
}
