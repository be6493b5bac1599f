//! Dispatches requests: finds the route, authenticates the caller and runs the handler.

mod withdrawal;

use std::{
    sync::{Arc, OnceLock},
    time::Instant,
};

use application::{AttestedContext, history::HistoryEndpoint, personal_data::PersonalData};
use bytes::Bytes;
use governance::{api_version, envelope, is_for_members_only, resume};
use handler::{ApiError, Caller, Input, Output, Query, Result};
use http::{HeaderMap, Method, Uri, header};
use kv::{State, Tx, TxId};
use protocol::{codes, handover::has_handed_over};
use replication::CommittedState;
use tokio::sync::{mpsc, watch};

use super::{
    actor::Actor,
    context::{ApiReply, HandlerResult},
    history::Subscriber,
};
use crate::{
    NodeService,
    api::{
        authn::{self, AuthnPolicy, RequestCredentials},
        context::NodeContext,
        node::{
            self, FileEndpoint, JoinEndpoint,
            file_store::{self, FileStore},
        },
        openapi,
        routes::{
            self, AnonymousAccess, ApiRoute, AttestedHandler, Guarantee, OperatorAccess, RouteHandler, RouteMatch,
            RouteMethod, RouteTable, SignedBody, TxHandler, WaitingRequest, key_broker,
        },
    },
    clock::{now, now_millis},
    cluster::forward::{self, ForwardOutcome, Forwarder},
    execute::{admission, counters::RefusalReason, handover, signed},
    server::http::{
        ErrorForm, HttpHandler, HttpInterface, HttpRequest, HttpResponse, error_response, respond, respond_within,
        stream,
    },
};

/// Routes the requests that arrive on any of a node's HTTP interfaces to their handlers.
pub struct Dispatcher {
    context: NodeContext,
    table: RouteTable,
    forwarder: OnceLock<Forwarder>,
    /// The internal interface to which requests forwarded by other nodes are attributed.
    forwarded: Arc<HttpInterface>,
}

impl Dispatcher {
    /// Creates the dispatcher for `service`. `interfaces` lists the HTTP interfaces that will send it requests.
    pub fn new(service: NodeService, interfaces: Vec<Arc<HttpInterface>>) -> Arc<Self> {
        Arc::new(Self {
            context: NodeContext::new(service, interfaces, || openapi::documents(&route_table())),
            table: route_table(),
            forwarder: OnceLock::new(),
            forwarded: forward::interface(),
        })
    }

    /// Enables forwarding. While another node is the primary, requests that this node cannot handle are sent there.
    pub(crate) fn set_forwarder(&self, forwarder: Forwarder) {
        // The forwarder is set only once per node, so any later call is ignored.
        let _ = self.forwarder.set(forwarder);
    }

    /// Serves the file store's routes from `store`, and starts sweeping it.
    pub(crate) fn attach_file_store(self: Arc<Self>, store: Arc<dyn FileStore>) {
        let store = self.context.file_store.get_or_init(|| store).clone();
        tokio::spawn(async move {
            supervisor::restart_on_panic("file store", || file_store::sweep(&self.context, &store)).await;
        });
    }

    pub(crate) fn interfaces(&self) -> &[Arc<HttpInterface>] {
        &self.context.interfaces
    }

    pub(crate) fn service(&self) -> &NodeService {
        &self.context.service
    }

    pub(crate) fn forwarded_interface(&self) -> &Arc<HttpInterface> {
        &self.forwarded
    }

    /// Handles a request forwarded by another node. Returns `None`, with no side effects, if this node is not the
    /// primary.
    pub(crate) async fn handle_forwarded(&self, request: HttpRequest) -> Option<HttpResponse> {
        self.forwarder.get().filter(|forwarder| forwarder.is_primary())?;
        let interface = request.peer.interface.clone();
        let form = self.error_form(&request.uri, &request.headers);
        match self.dispatch(request).await {
            Err(error) if error.code == codes::PRIMARY_NOT_FOUND => None,
            outcome => Some(self.finish(&interface, form, outcome)),
        }
    }

    /// Fetches the signing keys of the given token issuers on behalf of another node, and returns the ID of the last
    /// committed transaction. Returns `None` if this node is not the primary.
    pub(crate) async fn fetch_issuer_keys_for_peer(&self, issuers: &[String]) -> Option<TxId> {
        self.forwarder.get().filter(|forwarder| forwarder.is_primary())?;
        let service = &self.context.service;
        service.wanted_keys().request_and_wait(issuers).await;
        Some(service.committed().state.tx_id())
    }

    /// Closes all event streams once `stopping` becomes `true`.
    pub(crate) fn close_streams_on_shutdown(&self, stopping: watch::Receiver<bool>) {
        self.context.streams.close_on_shutdown(stopping);
    }

    /// Converts the result of dispatching a request into an HTTP response. `form` is the format in which an error is
    /// rendered.
    fn finish(&self, interface: &HttpInterface, form: ErrorForm, outcome: Result<DispatchOutcome>) -> HttpResponse {
        let outcome = outcome.and_then(|dispatched| match dispatched {
            DispatchOutcome::Reply(reply, writes) => self.respond(interface, reply, writes),
            DispatchOutcome::Response(response) => Ok(response),
            DispatchOutcome::Stream(events) => Ok(stream(events)),
        });
        let mut response = outcome.unwrap_or_else(|error| error_response(interface, &error, form));
        node::custody::add_head(&self.context, response.headers_mut());
        response
    }

    /// Dispatches a request on a node that is part of a cluster. Requests that need the primary are sent to the current
    /// primary, even if the primary changes in the meantime.
    async fn dispatch_in_cluster(&self, forwarder: &Forwarder, request: HttpRequest) -> Result<DispatchOutcome> {
        if has_handed_over(&self.context.service.committed().state) {
            // The state is final, so no primary is needed.
            return self.dispatch(request).await;
        }
        let (actor, path) = Actor::split_path(request.uri.path());
        let found = self.table.find(actor, RouteMethod::from_http(&request.method), path);
        let route = match found {
            RouteMatch::Route(route, _) if route.needs_primary() => route,
            found => {
                let needs_latest =
                    matches!(found, RouteMatch::Route(route, _) if reads_application_state(actor, route));
                forwarder.catch_up(&request.headers, needs_latest).await?;
                return self.dispatch(request).await;
            }
        };
        self.check_operator_access(route, &request.peer.interface)?;
        let mut search = forwarder.search();
        loop {
            let may_redirect = !key_broker::is_key_broker(route.path);
            if let ForwardOutcome::Answered(response) = forwarder.forward(&request, may_redirect, &mut search).await? {
                return Ok(DispatchOutcome::Response(response));
            }
            match self.dispatch(request.clone()).await {
                Err(error) if error.code == codes::PRIMARY_NOT_FOUND => search.wait_before_retry(error).await?,
                outcome => return outcome,
            }
        }
    }

    async fn dispatch(&self, request: HttpRequest) -> Result<DispatchOutcome> {
        let (actor, path) = Actor::split_path(request.uri.path());
        let committed = self.context.service.committed();
        let found = self.table.find(actor, RouteMethod::from_http(&request.method), path);
        if has_handed_over(&committed.state) && !is_for_successor(&found) {
            return Err(handover::handed_over(&committed.state));
        }
        let served = matches!(&found, RouteMatch::Route(route, _) if route.served_while_closed);
        if actor == Actor::App && !served && !self.context.is_open(&committed.state) {
            return Err(ApiError::not_found(codes::FRONTEND_NOT_OPEN, "Frontend is not open."));
        }
        match found {
            RouteMatch::Nothing => Err(unknown_path(path)),
            RouteMatch::OtherMethods(resource) if request.method == Method::OPTIONS => {
                let output = Output::no_content().with_header("allow", resource.allow.as_str());
                Ok(DispatchOutcome::Reply(ApiReply { output, tx_id: None }, false))
            }
            RouteMatch::OtherMethods(resource) => Err(method_not_allowed(path, &resource.allow)),
            RouteMatch::Route(route, params) => {
                self.check_operator_access(route, &request.peer.interface)?;
                node::custody::check_expected_head(&self.context, &committed.state, &request.headers)?;
                let committed = self.refresh_issuer_keys(route, &request.headers, committed).await;
                let credentials =
                    RequestCredentials { certificate: request.peer.certificate.as_ref(), headers: &request.headers };
                if route.is_closed_by_members_only() && is_outsider(&credentials, &committed.state) {
                    return Err(sign_in_needed());
                }
                if let RouteHandler::Stream(history) = route.handler {
                    return self.open_stream(route, history, params, request).map(DispatchOutcome::Stream);
                }
                if let RouteHandler::File(endpoint) = route.handler {
                    let response = Box::pin(self.serve_file(route, endpoint, params, &committed, request)).await?;
                    return Ok(DispatchOutcome::Response(response));
                }
                let seen = committed.state.tx_id();
                let reply = self.call(route, params, committed, request).await?;
                Ok(DispatchOutcome::Reply(with_default_tx_id(reply, actor, seen), route.writes()))
            }
        }
    }

    /// Returns the state from which to serve the request. If the request's token refers to an unknown key, the issuer
    /// may have rotated its keys, so they are fetched first.
    async fn refresh_issuer_keys(
        &self,
        route: &ApiRoute,
        headers: &HeaderMap,
        committed: Arc<CommittedState>,
    ) -> Arc<CommittedState> {
        if !route.policies.contains(&AuthnPolicy::Jwt) || !headers.contains_key(header::AUTHORIZATION) {
            return committed;
        }
        let issuers = authn::jwt::issuers_of_new_key(headers, &committed.state, now());
        if issuers.is_empty() {
            return committed;
        }
        drop(committed);
        let service = &self.context.service;
        let is_backup = |forwarder: &&Forwarder| forwarder.has_others() && !forwarder.is_primary();
        match self.forwarder.get().filter(is_backup) {
            Some(forwarder) => Box::pin(forwarder.fetch_keys(&issuers)).await,
            None => Box::pin(service.wanted_keys().request_and_wait(&issuers)).await,
        }
        service.committed()
    }

    /// Checks that `interface` enables the operator feature that `route` requires, if any. The node that receives the
    /// request performs this check. The primary skips it for forwarded requests.
    fn check_operator_access(&self, route: &ApiRoute, interface: &Arc<HttpInterface>) -> Result {
        let OperatorAccess::Requires(feature) = route.operator_access else {
            return Ok(());
        };
        if Arc::ptr_eq(interface, &self.forwarded) || self.context.enables(&interface.name, feature) {
            Ok(())
        } else {
            Err(unknown_path(route.path))
        }
    }

    async fn call(
        &self,
        route: &'static ApiRoute,
        mut params: Vec<(&'static str, String)>,
        committed: Arc<CommittedState>,
        request: HttpRequest,
    ) -> HandlerResult {
        let query = query(&request);
        if route.json {
            check_accept(&request)?;
        }
        if let Some(oldest) = route.since {
            api_version::check(&query, oldest)?;
        }
        let committed_id = committed.state.tx_id();
        let now = now_millis();
        params.extend(key_broker::header_parameters(route.path, &request.headers));
        let input = Input { params, query, body: request.body, committed: committed_id, now };
        let credentials =
            RequestCredentials { certificate: request.peer.certificate.as_ref(), headers: &request.headers };
        if let AnonymousAccess::Reduced(handler) = route.anonymous
            && is_outsider(&credentials, &committed.state)
        {
            return handler(&self.context, &input);
        }
        let authenticate = |state: &State| authn::authenticate(route.policies, &credentials, &mut &*state);
        match route.handler {
            RouteHandler::Read(handler) => read(handler, &authenticate(&committed.state)?, &input, &committed),
            RouteHandler::Node(handler) => handler(&self.context, &input),
            RouteHandler::Waiting(handler) => {
                let request = WaitingRequest {
                    context: &self.context,
                    caller: authenticate(&committed.state)?,
                    certificate: credentials.certificate,
                    input: &input,
                    method: &request.method,
                    interface: &request.peer.interface,
                };
                handler(request).await
            }
            // The futures of the asynchronous handlers are boxed, so that they do not enlarge this function's future
            // for plain reads. `committed` is dropped before they run, so that the state snapshot does not have to be
            // freed just before the response is sent.
            RouteHandler::Write(handler) => {
                drop(committed);
                Box::pin(self.write(route, handler, &credentials, &input)).await
            }
            RouteHandler::Attested(handler) => {
                drop(committed);
                Box::pin(self.write_attested(route, handler, &credentials, &input)).await
            }
            RouteHandler::Signed(kind, SignedBody::Message) => {
                let content_type = request.headers.get(header::CONTENT_TYPE);
                let request = signed::GovernanceRequest {
                    kind,
                    input,
                    content_type: content_type.map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned()),
                    personal_data: PersonalData::default(),
                };
                Box::pin(self.handle_signed(request)).await
            }
            RouteHandler::Signed(_, SignedBody::WithPersonalData) => {
                Box::pin(self.handle_signed(signed::GovernanceRequest::with_personal_data(input)?)).await
            }
            RouteHandler::Receipt(format) => {
                authenticate(&committed.state)?;
                Box::pin(node::receipt(&self.context, &input, format)).await
            }
            RouteHandler::Join(endpoint) => {
                let certificate = request.peer.certificate.as_ref();
                Box::pin(node::join(&self.context, endpoint, certificate, &input)).await
            }
            // `dispatch` handles streams and files itself, because their bodies are sent in chunks.
            RouteHandler::Stream(_) | RouteHandler::File(_) => Err(unknown_path(route.path)),
            RouteHandler::History(history) => {
                let caller = authenticate(&committed.state)?;
                Box::pin(node::history(&self.context, history, &caller, input)).await
            }
            RouteHandler::Ledger(handler) => {
                let caller = authenticate(&committed.state)?;
                Box::pin(node::query_ledger(&self.context, handler, &caller, input)).await
            }
            RouteHandler::Archived(handler) => {
                let caller = authenticate(&committed.state)?;
                Box::pin(node::read_archived(&self.context, handler, &caller, input)).await
            }
        }
    }

    /// Serves a ledger file to members, or to any caller if the interface is configured to allow that.
    async fn serve_file(
        &self,
        route: &'static ApiRoute,
        endpoint: FileEndpoint,
        params: Vec<(&'static str, String)>,
        committed: &CommittedState,
        request: HttpRequest,
    ) -> Result<HttpResponse> {
        let credentials =
            RequestCredentials { certificate: request.peer.certificate.as_ref(), headers: &request.headers };
        let is_public = matches!(
            route.operator_access,
            OperatorAccess::OpenedBy(feature) if self.context.enables(&request.peer.interface.name, feature)
        );
        let policies = if is_public { &[] } else { route.policies };
        let caller = authn::authenticate(policies, &credentials, &mut &committed.state)?;
        let input = Input { params, query: query(&request), committed: committed.state.tx_id(), ..Input::default() };
        node::serve_file(&self.context, endpoint, &caller.id, input, &request).await
    }

    /// Opens an event stream that reports the writes to one key.
    fn open_stream(
        &self,
        route: &'static ApiRoute,
        history: &'static HistoryEndpoint,
        params: Vec<(&'static str, String)>,
        request: HttpRequest,
    ) -> Result<mpsc::Receiver<Bytes>> {
        let input = Input { params, query: query(&request), ..Input::default() };
        let subscriber = Subscriber {
            policies: route.policies,
            certificate: request.peer.certificate.clone(),
            headers: request.headers,
            interface: request.peer.interface.clone(),
        };
        self.context.streams.subscribe(&self.context.service, history, subscriber, input)
    }

    /// Runs a write handler in a transaction.
    ///
    /// The caller is authenticated inside the transaction, so that the transaction is retried if the caller's
    /// certificate is removed concurrently. The check for a restart that members have yet to confirm also runs inside
    /// the transaction. That check is kept out of the handler because audits replay the handler.
    async fn write(
        &self,
        route: &ApiRoute,
        handler: TxHandler,
        credentials: &RequestCredentials<'_>,
        input: &Input,
    ) -> HandlerResult {
        let mut unconfirmed_restart = None;
        let run = |tx: &mut Tx| {
            let caller = authn::authenticate(route.policies, credentials, tx)?;
            if route.withdraws {
                unconfirmed_restart = resume::unconfirmed_nonce(tx, &caller.id)?;
            } else if route.requires_restart_confirmation(&caller) {
                check_restart(tx, &caller, input)?;
            }
            admission::check_public(&input.body)?;
            handler(tx, &caller, input)
        };
        let service = &self.context.service;
        // Only the transaction refuses an unknown caller, because this node's state may be out of date.
        let outcome = if route.withdraws
            && let Ok(caller) = authn::authenticate(route.policies, credentials, &mut &service.state())
        {
            service.withdraw(&caller.id, run).await
        } else {
            service.write(run).await
        };
        match unconfirmed_restart {
            Some(nonce) => withdrawal::pending_reply(outcome, &nonce),
            None => Ok(outcome?.into()),
        }
    }

    /// Like [`Self::write`], but for handlers that need to verify evidence or generate keys.
    async fn write_attested(
        &self,
        route: &ApiRoute,
        handler: AttestedHandler,
        credentials: &RequestCredentials<'_>,
        input: &Input,
    ) -> HandlerResult {
        let run = |tx: &mut Tx, attested: &mut AttestedContext| {
            let caller = authn::authenticate(route.policies, credentials, tx)?;
            if route.requires_restart_confirmation(&caller) {
                check_restart(tx, &caller, input)?;
            }
            node::custody::check_constitution(tx, credentials.headers)?;
            handler(tx, &caller, input, attested)
        };
        let answer = self.context.service.run_attested(run).await?;
        Ok(answer.into())
    }

    /// Builds the HTTP response for `reply`. The response to a write is sent even if unread responses have exhausted
    /// the interface's memory limit, because rejecting the request would not undo the write.
    fn respond(&self, interface: &HttpInterface, reply: ApiReply, writes: bool) -> Result<HttpResponse> {
        let ApiReply { output, tx_id } = reply;
        let tx_id = tx_id.filter(|_| (200..300).contains(&output.status));
        if writes {
            return Ok(respond(output, tx_id));
        }
        let counters = self.context.service.counters();
        respond_within(interface, output, tx_id).inspect_err(|_| counters.record_refusal(RefusalReason::Answer))
    }

    async fn handle_signed(&self, request: signed::GovernanceRequest) -> HandlerResult {
        envelope::check_critical(&request.input.body)?;
        let answer = self.context.service.govern(request).await?;
        Ok(answer.into())
    }
}

/// Refuses a request until the service has resumed, and the caller and the parties of its contract have confirmed that.
fn check_restart(tx: &mut Tx, caller: &Caller, input: &Input) -> Result {
    let has_absent_members = resume::check_caller(tx, &caller.id)?;
    if has_absent_members {
        application::terms::check_parties_present(tx, input.param("contractId"))?;
    }
    Ok(())
}

/// Returns whether a route is one that a node still serves after it has handed over.
fn is_for_successor(found: &RouteMatch<'_>) -> bool {
    let RouteMatch::Route(route, _) = found else {
        return false;
    };
    matches!(route.handler, RouteHandler::Join(JoinEndpoint::Offer | JoinEndpoint::Ledger))
}

fn route_table() -> RouteTable {
    let routes: Vec<_> = routes::all().collect();
    RouteTable::new(routes.into_iter())
}

/// Returns whether a route reads the application's records, which a lagging node must not serve. Public documents,
/// such as token keys, and the `/gov` and `/node` routes stay available without a primary, because relying parties and
/// operators need them during an outage.
fn reads_application_state(actor: Actor, route: &ApiRoute) -> bool {
    use RouteHandler::{Archived, History, Ledger, Read};
    let admits_anonymous = route.policies.is_empty() || route.policies.contains(&AuthnPolicy::NoAuth);
    let is_public = admits_anonymous && !route.is_closed_by_members_only();
    let reads_records = matches!(route.handler, Read(_) | History(_) | Ledger(_) | Archived(_));
    route.guarantee == Guarantee::FileStore || (actor == Actor::App && !is_public && reads_records)
}

/// Returns whether members-only governance is enabled and the caller is neither a member nor a registered user. A valid
/// token is not enough, because a trusted issuer also serves people outside the consortium.
fn is_outsider(credentials: &RequestCredentials<'_>, state: &State) -> bool {
    is_for_members_only(state)
        && authn::authenticate(routes::AUTHENTICATED, credentials, &mut &*state)
            .and_then(|caller| application::authorise(&mut Tx::new(state.clone()), &caller))
            .is_err()
        && !presents_spare_key(credentials, state)
}

/// Returns whether the caller's TLS key is a member's spare key. Its holder can replace that member's certificate at any
/// time, and must first read the member's records.
fn presents_spare_key(credentials: &RequestCredentials<'_>, state: &State) -> bool {
    credentials.certificate.is_some_and(|certificate| {
        governance::member_keys::certifies_spare_key(&mut Tx::new(state.clone()), &certificate.der).unwrap_or(false)
    })
}

/// Returns the 401 `SignInNeeded` error that outsiders receive under members-only governance.
fn sign_in_needed() -> ApiError {
    let message = "This service uses members-only governance. Sign in as a member or registered user, with a client certificate or a token.";
    ApiError::new(401, codes::SIGN_IN_NEEDED, message)
}

enum DispatchOutcome {
    /// A handler's reply, and whether the request may have modified state.
    Reply(ApiReply, bool),
    Response(HttpResponse),
    Stream(mpsc::Receiver<Bytes>),
}

fn query(request: &HttpRequest) -> Query {
    Query::parse(request.uri.query().unwrap_or_default())
}

impl HttpHandler for Dispatcher {
    fn error_form(&self, uri: &Uri, headers: &HeaderMap) -> ErrorForm {
        let (_, path) = Actor::split_path(uri.path());
        if key_broker::is_key_broker(path) {
            return key_broker::ERRORS;
        }
        routes::statements::error_form(path, headers).unwrap_or(ErrorForm::JSON)
    }

    async fn answer(&self, request: HttpRequest) -> HttpResponse {
        let actor = Actor::split_path(request.uri.path()).0;
        let started = Instant::now();
        let interface = request.peer.interface.clone();
        let form = self.error_form(&request.uri, &request.headers);
        let outcome = match self.forwarder.get().filter(|forwarder| forwarder.has_others()) {
            Some(forwarder) => Box::pin(self.dispatch_in_cluster(forwarder, request)).await,
            None => self.dispatch(request).await,
        };
        let response = self.finish(&interface, form, outcome);
        self.context.service.counters().record_request(actor, response.status().as_u16(), started);
        response
    }
}

fn read(handler: TxHandler, caller: &Caller, input: &Input, committed: &CommittedState) -> HandlerResult {
    let mut tx = Tx::new(committed.state.clone());
    // This transaction only reads and is never submitted, so it does not need to track its reads for conflict
    // detection.
    tx.require_exact_base();
    Ok(ApiReply { output: handler(&mut tx, caller, input)?, tx_id: Some(committed.state.tx_id()) })
}

/// Adds the transaction ID `seen` to an `/app` reply that has none. This matches Azure CGS, where every `/app` response
/// carries a transaction ID because the endpoint lookup runs in a transaction.
fn with_default_tx_id(mut reply: ApiReply, actor: Actor, seen: TxId) -> ApiReply {
    if actor == Actor::App && reply.tx_id.is_none() {
        reply.tx_id = Some(seen);
    }
    reply
}

fn check_accept(request: &HttpRequest) -> Result {
    let Some(accept) = request.headers.get(header::ACCEPT) else {
        return Ok(());
    };
    let accept = String::from_utf8_lossy(accept.as_bytes());
    let kind = |media_range: &str| media_range.split(';').next().unwrap_or_default().trim().to_owned();
    let is_json =
        |media_range: &str| matches!(kind(media_range).as_str(), "application/json" | "application/*" | "*/*");
    if accept.split(',').any(is_json) {
        return Ok(());
    }
    let text =
        format!("No supported content type in accept header: {accept}\nOnly application/json is currently supported");
    Err(ApiError::new(406, codes::UNSUPPORTED_CONTENT_TYPE, text))
}

fn unknown_path(path: &str) -> ApiError {
    ApiError::not_found(codes::RESOURCE_NOT_FOUND, format!("Unknown path: {path}."))
}

fn method_not_allowed(path: &str, allow: &str) -> ApiError {
    let text = format!("Allowed methods for '{path}' are: {allow}.");
    ApiError::new(405, codes::UNSUPPORTED_HTTP_VERB, text).with_header("allow", allow)
}

#[cfg(test)]
mod tests;
