//! The route table: method, path, authentication policies, handler and schemas of every endpoint.
//!
//! Path matching, 404 and 405 responses, the `allow` header and the OpenAPI descriptions are derived from it.

mod app;
mod deprecated;
mod gov;
pub(crate) mod key_broker;
mod matching;
mod questions;
pub(crate) mod statements;
mod terms;

use std::{future::Future, pin::Pin, sync::LazyLock};

use application::{
    AttestedContext, AttestedResult,
    history::{HistoryEndpoint, LedgerHandler},
};
use governance::api_version::ApiVersion;
use handler::{Caller, CallerPolicy, Described, Input, Output, Request, Result};
use http::Method;
use kv::Tx;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::DeserializeOwned;

use super::{
    actor::Actor,
    authn::AuthnPolicy,
    context::{ApiReply, HandlerResult, NodeContext},
    node::{FileEndpoint, JoinEndpoint, ReceiptFormat},
};
use crate::{config::OperatorFeature, execute::signed, server::http::HttpInterface};
pub(super) use app::AUTHENTICATED;
pub use matching::{Resource, RouteMatch, RouteTable};

/// The HTTP methods of the route table.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RouteMethod {
    /// `DELETE`
    Delete,
    /// `GET`
    Get,
    /// `HEAD`, where its answer differs from that to `GET`.
    Head,
    /// `POST`
    Post,
    /// `PUT`
    Put,
}

impl RouteMethod {
    /// Returns the verb of a method; `None` if no route can have it.
    #[must_use]
    pub fn of(method: &Method) -> Option<Self> {
        Some(match *method {
            Method::DELETE => Self::Delete,
            Method::GET => Self::Get,
            Method::HEAD => Self::Head,
            Method::POST => Self::Post,
            Method::PUT => Self::Put,
            _ => return None,
        })
    }

    /// The name of the method.
    #[must_use]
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

/// Handles a request in a transaction.
pub type TxHandler = &'static (dyn Fn(&mut Tx, &Caller, &Input) -> Result<Output> + Send + Sync);

/// Handles a request in a transaction, and answers with a `T`.
pub type AnswersWith<T> = fn(&mut Tx, &Caller, &Input) -> Result<Output<T>>;

/// Handles a request with the body `B` in a transaction, and answers with a `T`.
pub type Takes<B, T> = fn(&mut Tx, &Caller, Request<'_, B>) -> Result<Output<T>>;

/// Handles a request in a transaction, with verified evidence, generated keys and the time.
pub type AttestedHandler =
    &'static (dyn Fn(&mut Tx, &Caller, &Input, &mut AttestedContext) -> AttestedResult + Send + Sync);

/// As [`Takes`], for an [`AttestedHandler`].
pub type AttestedTakes<B, T> = fn(&mut Tx, &Caller, Request<'_, B>, &mut AttestedContext) -> AttestedResult<T>;

/// Answers from the state of the node.
pub type NodeHandler = &'static (dyn Fn(&NodeContext, &Input) -> HandlerResult + Send + Sync);

/// As [`AnswersWith`], for a [`NodeHandler`].
pub(crate) type NodeAnswers<T> = fn(&NodeContext, &Input) -> HandlerResult<T>;

/// Answers from the state of the node, after waiting for a commit, the disk or another thread.
pub type WaitingHandler = for<'a> fn(WaitingRequest<'a>) -> Answering<'a>;

/// The response of a [`WaitingHandler`], once it is there.
pub type Answering<'a> = Pin<Box<dyn Future<Output = HandlerResult> + Send + 'a>>;

/// A request to a [`WaitingHandler`].
pub struct WaitingRequest<'a> {
    /// The node that answers.
    pub context: &'a NodeContext,
    /// The authenticated caller.
    pub caller: Caller,
    /// Path parameters and query.
    pub input: &'a Input,
    /// The method.
    pub method: &'a Method,
    /// The interface on which the request has arrived.
    pub interface: &'a HttpInterface,
}

/// The handler of a route, by how it is run.
#[derive(Clone, Copy)]
pub enum RouteHandler {
    /// Reads the committed state.
    Read(TxHandler),
    /// Writes in a transaction.
    Write(TxHandler),
    /// Verifies evidence or generates keys, writes, and releases the result once the transaction is committed.
    Attested(AttestedHandler),
    /// Takes a request that a member has signed.
    Signed(signed::Kind, SignedBody),
    /// Answers from the state of the node.
    Node(NodeHandler),
    /// As `Node`, and may wait.
    Waiting(WaitingHandler),
    /// Reads a receipt from the ledger.
    Receipt(ReceiptFormat),
    /// Reads earlier writes of one key from the ledger.
    History(&'static HistoryEndpoint),
    /// Reads any committed transactions from the ledger.
    Ledger(LedgerHandler),
    /// Serves ledger files, or redirects to them.
    File(FileEndpoint),
    /// Takes a node into the service.
    Join(JoinEndpoint),
    /// Streams the writes of one key as server-sent events.
    Stream(&'static HistoryEndpoint),
}

impl RouteHandler {
    const fn guarantee(&self) -> Guarantee {
        match self {
            Self::Write(_) | Self::Signed(..) | Self::Join(_) => Guarantee::Committed,
            Self::Attested(_) => Guarantee::ReleaseCommitted,
            Self::Read(_) => Guarantee::LastState,
            Self::Node(_) | Self::Waiting(_) => Guarantee::NodeState,
            Self::File(_) => Guarantee::CompleteFiles,
            Self::Stream(_) => Guarantee::Stream,
            Self::Receipt(_) | Self::History(_) | Self::Ledger(_) => Guarantee::Ledger,
        }
    }
}

/// The body of a signed request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SignedBody {
    /// The COSE_Sign1 message.
    Message,
    /// JSON with the message, and with the personal values that the proposal has digests of.
    WithPersonalData,
}

/// What a response guarantees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Guarantee {
    /// The writes are committed.
    Committed,
    /// The writes are committed, and so is the record of the release.
    ReleaseCommitted,
    /// It has the last committed state.
    LastState,
    /// It has the effect that a proposal would have on the last committed state.
    Preview,
    /// It has the state of the node.
    NodeState,
    /// A snapshot will be written.
    SnapshotRequested,
    /// It has committed transactions from the ledger, which may have to be indexed first.
    Ledger,
    /// It has complete files.
    CompleteFiles,
    /// It has committed writes, as they happen.
    Stream,
}

impl Guarantee {
    /// Returns the guarantee in words.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Self::Committed => "The response is sent once the writes are durable, committed and signed.",
            Self::ReleaseCommitted => {
                "The response is sent once the writes and the key release record are durable, committed and signed."
            }
            Self::LastState => {
                "Reads the latest state committed on this node, which x-ms-ccf-transaction-id identifies. This state \
                 includes every write that the node has acknowledged."
            }
            Self::Preview => {
                "Evaluates the proposal against the latest state committed on this node, without writing anything."
            }
            Self::NodeState => "Returns the current state of this node.",
            Self::SnapshotRequested => "The response is sent before the snapshot is written.",
            Self::Ledger => "Reads committed transactions from the ledger.",
            Self::CompleteFiles => "Only complete snapshots and committed transactions are returned.",
            Self::Stream => "Streams committed writes as server-sent events, using sequence numbers as event IDs.",
        }
    }
}

// Who may call a route.

/// Callers that a route serves after a restart, until the members have confirmed it (D31).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServedAfterRestart {
    /// For reads, governance and the state of the node.
    Everyone,
    /// For reads of members and users that also report to clean rooms, which have no credentials.
    Authenticated,
    /// For changes by the application, and for all that clean rooms get or are told.
    Nobody,
}

/// What a route offers under members-only governance (D51) to a caller that has not signed in as a member or registered user.
#[derive(Clone, Copy, Default)]
pub enum AnonymousAccess {
    /// Nothing.
    #[default]
    Private,
    /// The handler verifies a proof in the request: attestation evidence, a signature or the key of a node.
    WithProof,
    /// The whole response, which clients need to find, assess or verify the service.
    Public,
    /// The response of this handler, which omits what verification does not need.
    Reduced(NodeHandler),
}

/// Effect that the features in the configuration of an interface have on its callers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OperatorAccess {
    /// None.
    Fixed,
    /// With this feature, the route is open to everyone.
    OpenedBy(OperatorFeature),
    /// Without this feature, the interface does not have the route.
    Requires(OperatorFeature),
}

/// One row of the route table.
#[derive(Clone)]
pub struct ApiRoute {
    /// The actors under which the path is served.
    pub actors: &'static [Actor],
    /// The method.
    pub verb: RouteMethod,
    /// The path after the actor. `{name}` matches the rest of a segment, up to the text that follows it.
    pub path: &'static str,
    /// The authentication policies, in the order in which they are tried; empty for anonymous access.
    pub policies: &'static [AuthnPolicy],
    /// What callers get without signing in under members-only governance, if `policies` admit them at all.
    pub anonymous: AnonymousAccess,
    /// Whom it serves until the members have confirmed a restart. Only handlers that write can refuse others.
    pub after_restart: ServedAfterRestart,
    /// How the configuration of the interface changes who may call.
    pub operator_access: OperatorAccess,
    /// The oldest version of the governance API with this route; `None` for unversioned APIs.
    pub since: Option<ApiVersion>,
    /// Whether the route is served before the service is open.
    pub served_while_closed: bool,
    /// Whether an `accept` header that excludes JSON is refused with 406.
    pub json: bool,
    /// Whether the handler reads the state of the primary, not that of the node that is asked.
    pub on_primary: bool,
    /// What a response guarantees.
    pub guarantee: Guarantee,
    /// The purpose, in one sentence.
    pub summary: &'static str,
    /// The schemas of requests and responses.
    pub operation: Operation,
    /// The handler.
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
            guarantee: handler.guarantee(),
            summary: "",
            operation: Operation::EMPTY,
            handler,
        }
    }

    /// Returns a route whose response has the type that the handler returns.
    fn answers<T: Described>(
        actors: &'static [Actor],
        verb: RouteMethod,
        path: &'static str,
        kind: fn(TxHandler) -> RouteHandler,
        handler: impl Fn(&mut Tx, &Caller, &Input) -> Result<Output<T>> + Send + Sync + 'static,
    ) -> Self {
        // The table lives as long as the process.
        let handler = Box::leak(Box::new(move |tx: &mut Tx, caller: &Caller, input: &Input| {
            handler(tx, caller, input).map(Output::untyped)
        }));
        let mut route = Self::new(actors, verb, path, kind(handler));
        route.operation.response = Some(BodySchema::Of(T::schema));
        route
    }

    /// Returns a route whose request and response have the types in the signature of the handler.
    fn takes<B: DeserializeOwned + JsonSchema + 'static, T: Described>(
        actors: &'static [Actor],
        verb: RouteMethod,
        path: &'static str,
        kind: fn(TxHandler) -> RouteHandler,
        handler: Takes<B, T>,
    ) -> Self {
        let handler = move |tx: &mut Tx, caller: &Caller, input: &Input| handler(tx, caller, input.into());
        let mut route = Self::answers(actors, verb, path, kind, handler);
        route.operation.request = Some(BodySchema::Of(B::schema));
        route
    }

    /// As [`Self::answers`], for a read of the state of the node.
    fn tells<T: Described>(actors: &'static [Actor], path: &'static str, handler: NodeAnswers<T>) -> Self {
        let handler = Box::leak(Box::new(move |context: &NodeContext, input: &Input| {
            handler(context, input).map(ApiReply::untyped)
        }));
        Self::new(actors, RouteMethod::Get, path, RouteHandler::Node(handler)).responds::<T>()
    }

    const fn auth(mut self, policies: &'static [AuthnPolicy]) -> Self {
        self.policies = policies;
        self
    }

    /// Serves everybody, even under members-only governance.
    const fn public(mut self) -> Self {
        self.anonymous = AnonymousAccess::Public;
        self
    }

    /// Under members-only governance, serves callers that have not signed in with another handler.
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

    /// Query parameters and headers.
    const fn query(mut self, parameters: &'static [&'static str]) -> Self {
        self.operation.parameters = parameters;
        self
    }

    /// A request body with this schema, for handlers without its type.
    const fn request(mut self, schema: &'static str) -> Self {
        self.operation.request = Some(BodySchema::Named(schema));
        self
    }

    /// A request body with the evidence of a clean room, which authenticated callers leave out.
    const fn optional_evidence(mut self) -> Self {
        self.operation.request = Some(BodySchema::Named("Evidence"));
        self.operation.request_is_optional = true;
        self.with_proof()
    }

    /// A release to a clean room: the request has evidence and a key, for which the response is encrypted.
    const fn released(self) -> Self {
        self.request("AttestedRequest").response("Wrapped").with_proof()
    }

    /// A JSON response with this schema, for handlers without its type.
    const fn response(mut self, schema: &'static str) -> Self {
        self.operation.response = Some(BodySchema::Named(schema));
        self
    }

    /// A JSON response of the type `T`, for handlers whose signature has no type for it.
    fn responds<T: Described>(mut self) -> Self {
        self.operation.response = Some(BodySchema::Of(T::schema));
        self
    }

    /// A response that is not JSON.
    const fn content_type(mut self, content_type: &'static str) -> Self {
        self.operation.content_type = Some(content_type);
        self
    }

    /// An empty response with status 204.
    const fn no_content(mut self) -> Self {
        self.operation.status = 204;
        self
    }

    /// A redirect.
    const fn redirect(mut self) -> Self {
        self.operation.status = 308;
        self
    }

    /// A response that exists only after a while: until then, a redirect to it.
    const fn or_redirect(mut self, success: u16, redirect: u16) -> Self {
        self.operation.status = success;
        self.operation.redirect = Some(redirect);
        self
    }

    /// A request body that is a COSE message.
    const fn message(mut self) -> Self {
        self.operation.request = Some(BodySchema::Message);
        self
    }

    /// Status codes of errors beyond those that follow from the kind of route.
    const fn errors(mut self, statuses: &'static [u16]) -> Self {
        self.operation.errors = statuses;
        self
    }

    /// Answers from the state of the primary.
    const fn on_primary(mut self) -> Self {
        self.on_primary = true;
        self
    }

    /// Sets a guarantee that does not follow from the kind of handler.
    const fn guarantee(mut self, guarantee: Guarantee) -> Self {
        self.guarantee = guarantee;
        self
    }

    /// Returns whether members-only governance refuses callers that the route's own policies would admit without signing in.
    #[must_use]
    pub fn is_closed_by_members_only(&self) -> bool {
        let admits_anonymous = self.policies.is_empty() || self.policies.contains(&AuthnPolicy::NoAuth);
        admits_anonymous && matches!(self.anonymous, AnonymousAccess::Private)
    }

    /// Returns whether a request is refused until the members have confirmed a restart (D31).
    #[must_use]
    pub fn awaits_members(&self, caller: &Caller) -> bool {
        match self.after_restart {
            ServedAfterRestart::Everyone => false,
            ServedAfterRestart::Authenticated => caller.policy == CallerPolicy::NoAuth,
            ServedAfterRestart::Nobody => true,
        }
    }

    /// Returns whether a request changes something. Then only the primary can answer, and the response is sent in any case.
    #[must_use]
    pub fn writes(&self) -> bool {
        matches!(
            self.guarantee,
            Guarantee::Committed | Guarantee::ReleaseCommitted | Guarantee::SnapshotRequested
        )
    }

    /// Returns whether only the primary can answer: it writes, and knows the nonces that it has issued.
    #[must_use]
    pub fn needs_primary(&self) -> bool {
        self.on_primary || self.writes()
    }
}

/// Returns all routes.
pub fn all() -> impl Iterator<Item = &'static ApiRoute> {
    static ALIASES: LazyLock<Vec<ApiRoute>> = LazyLock::new(deprecated::routes);
    [
        app::ROUTES.as_slice(),
        terms::ROUTES.as_slice(),
        terms::TEXT_ROUTES.as_slice(),
        questions::ROUTES.as_slice(),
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

/// The schema of a JSON body.
#[derive(Debug, Clone, Copy)]
pub enum BodySchema {
    /// Generated from a type in the signature of the handler; `None` if that does not describe the body.
    Of(fn(&mut SchemaGenerator) -> Option<Schema>),
    /// Written by hand, in `openapi/components.json`.
    Named(&'static str),
    /// A COSE_Sign1 message.
    Message,
}

/// Requests and responses of a route, for the OpenAPI description. Parameters are named as in `openapi/components.json`.
#[derive(Debug, Clone, Copy)]
pub struct Operation {
    /// Query parameters and headers.
    pub parameters: &'static [&'static str],
    /// The schema of the request body, if the route reads one.
    pub request: Option<BodySchema>,
    /// Whether authenticated callers may leave out the body.
    pub request_is_optional: bool,
    /// The status code of success.
    pub status: u16,
    /// The status code of a redirect to the response, if that may not be there yet.
    pub redirect: Option<u16>,
    /// The schema of a JSON response.
    pub response: Option<BodySchema>,
    /// The content type of a response that is not JSON.
    pub content_type: Option<&'static str>,
    /// Status codes of errors beyond those that follow from the kind of route.
    pub errors: &'static [u16],
}

impl Operation {
    /// No parameters, no request body, and an empty response with status 200.
    const EMPTY: Self = Self {
        parameters: &[],
        request: None,
        request_is_optional: false,
        status: 200,
        redirect: None,
        response: None,
        content_type: None,
        errors: &[],
    };
}

#[cfg(test)]
mod tests;
