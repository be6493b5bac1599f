//! The route table, which lists every endpoint's method, path, authentication policies, handler and schemas.
//!
//! Path matching, 404 and 405 responses, the `allow` header and the OpenAPI documents are all derived from this table.

mod app;
mod deprecated;
mod file_store;
mod gov;
pub(crate) mod key_broker;
mod matching;
mod operation;
mod runs;
pub(crate) mod statements;
mod terms;

use std::{future::Future, pin::Pin, sync::LazyLock};

use application::{
    AttestedContext, AttestedResult,
    history::{HistoryEndpoint, LedgerHandler},
};
use governance::api_version::ApiVersion;
use handler::{Caller, CallerPolicy, Input, Output, Request, ResponseSchema, Result};
use http::Method;
use kv::Tx;
use schemars::JsonSchema;
use serde::de::DeserializeOwned;

use super::{
    actor::Actor,
    authn::AuthnPolicy,
    context::{ApiReply, HandlerResult, NodeContext},
    node::{FileEndpoint, JoinEndpoint, ReceiptFormat},
};
use crate::{
    config::OperatorFeature,
    execute::signed,
    server::{http::HttpInterface, tls::ClientCertificate},
};
pub(super) use app::AUTHENTICATED;
pub use matching::{Resource, RouteMatch, RouteTable};
pub use operation::{BodySchema, Operation};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteMethod {
    Delete,
    Get,
    /// Used only by routes whose `HEAD` response differs from their `GET` response.
    Head,
    Post,
    Put,
}

impl RouteMethod {
    /// Converts an HTTP method, or returns `None` if no route can use it.
    pub fn from_http(method: &Method) -> Option<Self> {
        Some(match *method {
            Method::DELETE => Self::Delete,
            Method::GET => Self::Get,
            Method::HEAD => Self::Head,
            Method::POST => Self::Post,
            Method::PUT => Self::Put,
            _ => return None,
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Delete => "DELETE",
            Self::Get => "GET",
            Self::Head => "HEAD",
            Self::Post => "POST",
            Self::Put => "PUT",
        }
    }
}

/// A handler that runs in a transaction.
pub type TxHandler = &'static (dyn Fn(&mut Tx, &Caller, &Input) -> Result<Output> + Send + Sync);

/// A handler that runs in a transaction and responds with a `T`.
pub type TypedTxHandler<T> = fn(&mut Tx, &Caller, &Input) -> Result<Output<T>>;

/// A handler that runs in a transaction, takes a request body of type `B` and responds with a `T`.
pub type TypedBodyHandler<B, T> = fn(&mut Tx, &Caller, Request<'_, B>) -> Result<Output<T>>;

/// A handler that runs in a transaction and has access to verified evidence, generated keys and the current time.
pub type AttestedHandler =
    &'static (dyn Fn(&mut Tx, &Caller, &Input, &mut AttestedContext) -> AttestedResult + Send + Sync);

/// An [`AttestedHandler`] that takes a request body of type `B` and responds with a `T`.
pub type TypedAttestedHandler<B, T> = fn(&mut Tx, &Caller, Request<'_, B>, &mut AttestedContext) -> AttestedResult<T>;

/// A handler that responds from the node's state.
pub type NodeHandler = &'static (dyn Fn(&NodeContext, &Input) -> HandlerResult + Send + Sync);

/// A [`NodeHandler`] that responds with a `T`.
pub(crate) type TypedNodeHandler<T> = fn(&NodeContext, &Input) -> HandlerResult<T>;

/// An asynchronous handler that responds from the node's state, and may wait for a commit, the disk or another thread.
pub type WaitingHandler = for<'a> fn(WaitingRequest<'a>) -> HandlerFuture<'a>;

/// The future returned by a [`WaitingHandler`].
pub type HandlerFuture<'a> = Pin<Box<dyn Future<Output = HandlerResult> + Send + 'a>>;

/// The arguments passed to a [`WaitingHandler`].
pub struct WaitingRequest<'a> {
    pub context: &'a NodeContext,
    pub caller: Caller,
    pub certificate: Option<&'a ClientCertificate>,
    /// The path and query parameters.
    pub input: &'a Input,
    pub method: &'a Method,
    pub interface: &'a HttpInterface,
}

/// A route's handler. The variant determines how the dispatcher runs it.
#[derive(Clone, Copy)]
pub enum RouteHandler {
    /// Reads the committed state.
    Read(TxHandler),
    /// Writes in a transaction.
    Write(TxHandler),
    /// Verifies evidence or generates keys, writes, and releases the result once the transaction is committed.
    Attested(AttestedHandler),
    /// Handles a governance request signed by a member.
    Signed(signed::Kind, SignedBody),
    /// Responds from the node's state.
    Node(NodeHandler),
    /// Responds from the node's state asynchronously.
    Waiting(WaitingHandler),
    /// Reads a receipt from the ledger.
    Receipt(ReceiptFormat),
    /// Reads the write history of one key from the ledger.
    History(&'static HistoryEndpoint),
    /// Reads arbitrary committed transactions from the ledger.
    Ledger(LedgerHandler),
    /// Reads a value that the committed state only locates in the ledger. Waits while the ledger is being indexed.
    Archived(LedgerHandler),
    /// Serves ledger files, or redirects to them.
    File(FileEndpoint),
    /// Handles a request from a node that is joining the service.
    Join(JoinEndpoint),
    /// Streams the writes to one key as server-sent events.
    Stream(&'static HistoryEndpoint),
}

impl RouteHandler {
    const fn guarantee(&self) -> Guarantee {
        match self {
            Self::Write(_) | Self::Signed(..) | Self::Join(_) => Guarantee::Committed,
            Self::Attested(_) => Guarantee::ReleaseCommitted,
            Self::Read(_) | Self::Archived(_) => Guarantee::LastState,
            Self::Node(_) | Self::Waiting(_) => Guarantee::NodeState,
            Self::File(_) => Guarantee::CompleteFiles,
            Self::Stream(_) => Guarantee::Stream,
            Self::Receipt(_) | Self::History(_) | Self::Ledger(_) => Guarantee::Ledger,
        }
    }
}

/// The body format of a signed request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignedBody {
    /// A bare COSE_Sign1 message.
    Message,
    /// A JSON object containing the COSE_Sign1 message and the personal data that the proposal refers to by digest.
    WithPersonalData,
}

/// The consistency and durability guarantee that a route's response provides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guarantee {
    /// The request's writes are committed before the response is sent.
    Committed,
    /// Both the request's writes and the key release record are committed before the response is sent.
    ReleaseCommitted,
    /// The response reflects the latest committed state.
    LastState,
    /// The response shows the effect that a proposal would have on the latest committed state.
    Preview,
    /// The response reflects this node's current state.
    NodeState,
    /// A snapshot has been requested, but is written after the response is sent.
    SnapshotRequested,
    /// The response contains committed transactions from the ledger, which may need to be indexed first.
    Ledger,
    /// The response contains only complete ledger or snapshot files.
    CompleteFiles,
    /// The response reflects this node's file store, and is authorised by the latest committed state.
    FileStore,
    /// The response streams writes as they are committed.
    Stream,
}

impl Guarantee {
    /// Returns the description of the guarantee that appears in the OpenAPI documents.
    pub fn text(self) -> &'static str {
        match self {
            Self::Committed => "The response is sent once the writes are durable, committed and signed.",
            Self::ReleaseCommitted => {
                "The response is sent once the writes and the key release record are durable, committed and signed."
            }
            Self::LastState => {
                "Reads the latest state committed on this node, which x-ms-ccf-transaction-id identifies. This state \
                 includes every write that the node has acknowledged. To include a transaction that you have seen on \
                 another node, send its ID in the x-cgs-seen header."
            }
            Self::Preview => {
                "Evaluates the proposal against the latest state committed on this node, without writing anything."
            }
            Self::NodeState => "Returns the current state of this node.",
            Self::SnapshotRequested => "The response is sent before the snapshot is written.",
            Self::Ledger => "Reads committed transactions from the ledger.",
            Self::CompleteFiles => "Only complete snapshots and committed transactions are returned.",
            Self::FileStore => "Uses this node's file store, which is neither replicated nor part of the ledger.",
            Self::Stream => "Streams committed writes as server-sent events, using sequence numbers as event IDs.",
        }
    }
}

// Route access control.

/// The callers that a route serves after a restart, until the members confirm the restart (D31).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServedAfterRestart {
    /// All callers are served. Used for reads, governance and node state.
    Everyone,
    /// Only authenticated callers are served. Used for reads that members and users share with clean rooms, which send
    /// no credentials.
    Authenticated,
    /// No callers are served. Used for application writes, and for anything that releases secrets or information to
    /// clean rooms.
    Nobody,
}

/// The access that a route gives under members-only governance (D51) to a caller that has not signed in as a member or
/// registered user.
#[derive(Clone, Copy, Default)]
pub enum AnonymousAccess {
    /// Anonymous callers are rejected.
    #[default]
    Private,
    /// Anonymous callers are admitted because the handler verifies a proof in the request: attestation evidence, a
    /// signature or a node's key.
    WithProof,
    /// Anonymous callers receive the full response, because clients need it to find, assess or verify the service.
    Public,
    /// Anonymous callers are served by this alternative handler, which omits anything that verification does not need.
    Reduced(NodeHandler),
}

/// How the operator features enabled on an interface affect access to a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperatorAccess {
    /// Operator features have no effect on the route.
    Fixed,
    /// Enabling this feature opens the route to all callers.
    OpenedBy(OperatorFeature),
    /// The route exists only on interfaces that enable this feature.
    Requires(OperatorFeature),
}

#[derive(Clone)]
pub struct ApiRoute {
    /// The actors (path prefixes such as `/app`) under which the route is served.
    pub actors: &'static [Actor],
    pub verb: RouteMethod,
    /// The path after the actor prefix. A `{name}` placeholder matches the rest of its segment, up to any literal text
    /// that follows it.
    pub path: &'static str,
    /// The authentication policies, in the order in which they are tried; empty for anonymous access.
    pub policies: &'static [AuthnPolicy],
    /// The access that anonymous callers have under members-only governance, provided that `policies` admits them at
    /// all.
    pub anonymous: AnonymousAccess,
    /// The callers served until the members confirm a restart. Only routes with a write handler can enforce a
    /// restriction.
    pub after_restart: ServedAfterRestart,
    pub operator_access: OperatorAccess,
    /// The oldest governance API version that includes this route, or `None` for unversioned APIs.
    pub since: Option<ApiVersion>,
    /// Whether the route is served before the service is open.
    pub served_while_closed: bool,
    /// Whether an `accept` header that excludes JSON is refused with 406.
    pub json: bool,
    /// Whether the handler must read the primary's state instead of the state of the node that received the request.
    pub on_primary: bool,
    /// Whether the route's write handler withdraws access, so that neither other writes nor an unconfirmed restart
    /// may keep it out.
    pub withdraws: bool,
    pub guarantee: Guarantee,
    /// A one-sentence summary of the route for the OpenAPI documents.
    pub summary: &'static str,
    /// The request and response schemas.
    pub operation: Operation,
    pub handler: RouteHandler,
}

impl ApiRoute {
    const fn new(actors: &'static [Actor], verb: RouteMethod, path: &'static str, handler: RouteHandler) -> Self {
        Self {
            actors,
            verb,
            path,
            policies: &[],
            anonymous: AnonymousAccess::Private,
            after_restart: ServedAfterRestart::Everyone,
            operator_access: OperatorAccess::Fixed,
            since: None,
            served_while_closed: false,
            json: false,
            on_primary: false,
            withdraws: false,
            guarantee: handler.guarantee(),
            summary: "",
            operation: Operation::EMPTY,
            handler,
        }
    }

    /// Creates a route whose response schema is derived from the handler's return type.
    fn with_typed_response<T: ResponseSchema>(
        actors: &'static [Actor],
        verb: RouteMethod,
        path: &'static str,
        kind: fn(TxHandler) -> RouteHandler,
        handler: impl Fn(&mut Tx, &Caller, &Input) -> Result<Output<T>> + Send + Sync + 'static,
    ) -> Self {
        // Leaking the handler is fine, because the route table lives as long as the process.
        let handler = Box::leak(Box::new(move |tx: &mut Tx, caller: &Caller, input: &Input| {
            handler(tx, caller, input).map(Output::untyped)
        }));
        Self::new(actors, verb, path, kind(handler)).responds::<T>()
    }

    /// Creates a route whose request and response schemas are derived from the handler's signature.
    fn with_typed_body<B: DeserializeOwned + JsonSchema + 'static, T: ResponseSchema>(
        actors: &'static [Actor],
        verb: RouteMethod,
        path: &'static str,
        kind: fn(TxHandler) -> RouteHandler,
        handler: TypedBodyHandler<B, T>,
    ) -> Self {
        let handler = move |tx: &mut Tx, caller: &Caller, input: &Input| handler(tx, caller, input.into());
        Self::with_typed_response(actors, verb, path, kind, handler).accepts::<B>()
    }

    /// Creates a `GET` route that reads the node's state. The response schema is derived from the handler's return
    /// type.
    fn for_node_state<T: ResponseSchema>(
        actors: &'static [Actor],
        path: &'static str,
        handler: TypedNodeHandler<T>,
    ) -> Self {
        let handler = Box::leak(Box::new(move |context: &NodeContext, input: &Input| {
            handler(context, input).map(ApiReply::untyped)
        }));
        Self::new(actors, RouteMethod::Get, path, RouteHandler::Node(handler)).responds::<T>()
    }

    const fn auth(mut self, policies: &'static [AuthnPolicy]) -> Self {
        self.policies = policies;
        self
    }

    /// Makes the route available to all callers, even under members-only governance.
    const fn public(mut self) -> Self {
        self.anonymous = AnonymousAccess::Public;
        self
    }

    /// Sets an alternative handler for anonymous callers under members-only governance.
    const fn public_part(mut self, handler: NodeHandler) -> Self {
        self.anonymous = AnonymousAccess::Reduced(handler);
        self
    }

    /// Declares that the handler verifies a proof in the request, so that callers need not sign in.
    const fn with_proof(mut self) -> Self {
        self.anonymous = AnonymousAccess::WithProof;
        self
    }

    const fn after_restart(mut self, served: ServedAfterRestart) -> Self {
        self.after_restart = served;
        self
    }

    const fn operator_access(mut self, access: OperatorAccess) -> Self {
        self.operator_access = access;
        self
    }

    const fn since(mut self, version: ApiVersion) -> Self {
        self.since = Some(version);
        self
    }

    const fn served_while_closed(mut self) -> Self {
        self.served_while_closed = true;
        self
    }

    const fn json(mut self) -> Self {
        self.json = true;
        self
    }

    const fn summary(mut self, summary: &'static str) -> Self {
        self.summary = summary;
        self
    }

    /// Requires the route to be served from the primary's state.
    const fn on_primary(mut self) -> Self {
        self.on_primary = true;
        self
    }

    /// Declares that the route withdraws access that the caller has granted.
    const fn withdraws(mut self) -> Self {
        self.withdraws = true;
        self
    }

    /// Overrides the guarantee implied by the kind of handler.
    const fn guarantee(mut self, guarantee: Guarantee) -> Self {
        self.guarantee = guarantee;
        self
    }

    /// Returns whether members-only governance rejects anonymous callers that the route's own policies would admit.
    #[must_use]
    pub fn is_closed_by_members_only(&self) -> bool {
        let admits_anonymous = self.policies.is_empty() || self.policies.contains(&AuthnPolicy::NoAuth);
        admits_anonymous && matches!(self.anonymous, AnonymousAccess::Private)
    }

    /// Returns whether `caller` is rejected until the members confirm a restart (D31).
    #[must_use]
    pub fn requires_restart_confirmation(&self, caller: &Caller) -> bool {
        match self.after_restart {
            ServedAfterRestart::Everyone => false,
            ServedAfterRestart::Authenticated => caller.policy == CallerPolicy::NoAuth,
            ServedAfterRestart::Nobody => true,
        }
    }

    /// Returns whether the route modifies state. Only the primary can handle such a request, and its response is sent
    /// even if the response memory is exhausted.
    pub fn writes(&self) -> bool {
        matches!(self.guarantee, Guarantee::Committed | Guarantee::ReleaseCommitted | Guarantee::SnapshotRequested)
    }

    /// Returns whether only the primary can handle the route. Only the primary can write, and only the primary knows
    /// which nonces it has issued.
    pub fn needs_primary(&self) -> bool {
        self.on_primary || self.writes()
    }
}

pub fn all() -> impl Iterator<Item = &'static ApiRoute> {
    static ALIASES: LazyLock<Vec<ApiRoute>> = LazyLock::new(deprecated::routes);
    [
        app::ROUTES.as_slice(),
        terms::ROUTES.as_slice(),
        terms::TEXT_ROUTES.as_slice(),
        runs::ROUTES.as_slice(),
        file_store::ROUTES.as_slice(),
        key_broker::ROUTES.as_slice(),
        statements::ROUTES.as_slice(),
        ALIASES.as_slice(),
        gov::ROUTES.as_slice(),
        gov::NODE_ROUTES.as_slice(),
        gov::COMMON_ROUTES.as_slice(),
    ]
    .into_iter()
    .flatten()
}

#[cfg(test)]
mod tests;
