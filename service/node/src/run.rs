//! Runs a node from startup to shutdown.

pub(crate) mod admin;
mod assemble;
mod certificate_renewal;
mod jwt_refresh;
mod key_replacement;
mod listeners;
pub(crate) mod metrics;

use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use bytes::Bytes;
use node_transport::{PendingResponse, Refusal};
use rustls::ServerConfig;
use tokio::{
    net::TcpListener,
    signal::unix::{Signal, SignalKind, signal},
    sync::watch,
    task::{JoinHandle, JoinSet},
};

use crate::{
    FileStore, NodeError, NodeService, Result,
    api::dispatcher::Dispatcher,
    clock,
    cluster::{
        clocks::ClockMonitor,
        forward::{self, Forwarder},
        links::{ForwardedRequestHandler, Forwarding, Links, Socket},
        membership, primary,
    },
    config::{AppProtocol, Authority, CommandKind, Config, RpcInterface},
    info::NodeInfo,
    readiness,
    server::{
        http::{self, Endpoint, HttpInterface},
        tls,
    },
    startup::{check::StartEffect, files},
};
use admin::Overview;
use assemble::ReadyService;
use certificate_renewal::{CertificateRenewer, Progress};
use metrics::Metrics;

/// Time allowed for open sessions to finish when the node stops.
const SHUTDOWN_GRACE: Duration = Duration::from_secs(5);
/// Time allowed for startup to complete if the node is asked to stop while starting.
const START_GRACE: Duration = Duration::from_secs(5);

/// Runs a node until it receives SIGTERM or Ctrl-C, or can no longer write to its ledger. `program` is the path of this
/// binary, whose `script-host` subcommand runs the governance scripts. `file_store` serves the configuration's `file_store`.
///
/// # Errors
/// Returns a [`NodeError`] whose message tells the operator what to do. No acknowledged write is lost.
pub fn run(config: Config, program: PathBuf, file_store: Option<Arc<dyn FileStore>>) -> Result {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    if config.worker_threads > 0 {
        builder.worker_threads(config.worker_threads);
    }
    let runtime = builder.enable_all().build().map_err(NodeError::Runtime)?;
    runtime.block_on(run_async(config, program, file_store))
}

/// Performs the same configuration checks as [`run`], without changing anything. No socket is opened and no evidence is
/// requested.
///
/// # Errors
/// Returns the same errors as [`run`].
pub fn check(config: Config, program: PathBuf) -> Result<StartEffect> {
    assemble::check(&Arc::new(config), program)
}

async fn run_async(mut config: Config, program: PathBuf, file_store: Option<Arc<dyn FileStore>>) -> Result {
    application::runs::register_indexes();
    governance::proposals::INDEX.register();
    for warning in &config.warnings {
        tracing::warn!("{warning}");
    }
    let mut signals = Signals::listen()?;
    listeners::raise_file_limit(&config.network)?;
    let (stop, stopping) = watch::channel(false);
    let mut serving = JoinSet::new();
    let overview = Overview::for_startup();
    let opened = tokio::select! {
        opened = open_sockets(&mut config, &mut serving, &overview, &stopping) => opened?,
        () = signals.received() => {
            tracing::info!("stopped before this node had bound its addresses");
            return Ok(());
        }
    };
    let Sockets { clients: listeners, nodes } = opened;
    let links = nodes.map(|socket| Links::from_socket(socket, stopping.clone())).unwrap_or_default();
    let config = Arc::new(config);
    // A joining node may wait for days, so it disconnects waiting clients and stops immediately on a signal. Any other
    // node leaves clients waiting to be served, unless it has to wait for other nodes, and gets a grace period to
    // complete its startup after a signal.
    let joins = matches!(config.command.kind, CommandKind::Join(_));
    let ready = tokio::select! {
        ready = assemble::prepare(config.clone(), program, links.clone()) => ready?,
        () = close_while_waiting(&listeners, &links, joins) => return Ok(()),
        () = signals.startup_aborted(if joins { Duration::ZERO } else { START_GRACE }) => {
            tracing::info!("stopped before this node accepted any requests");
            return Ok(());
        }
    };
    let service = &ready.service;
    let interfaces: Vec<_> =
        config.network.rpc_interfaces.iter().map(|interface| Arc::new(HttpInterface::new(interface))).collect();
    let metrics = Metrics::new(service.clone(), service.counters(), interfaces.clone(), clock::now);
    overview.store(Overview::for_service(service.clone(), metrics));
    let dispatcher = Dispatcher::new(service.clone(), interfaces);
    if let Some(store) = file_store {
        dispatcher.clone().attach_file_store(store);
    }
    serve(&mut serving, &config, &ready, &links, &dispatcher, listeners, &stopping)?;
    let mut membership = start_background_work(&mut serving, service, &config, &stopping);
    write_addresses(&config)?;
    for interface in &config.network.rpc_interfaces {
        // External scripts wait for the word "serving", so no earlier log line may contain it.
        tracing::info!(interface = interface.name, address = interface.address.bind, "serving");
    }
    readiness::announce("serving requests");
    let replica = service.replica().clone();
    let mut is_retired = false;
    let mut ended = tokio::select! {
        () = signals.stop_requested(&config, service.node()) => Ok(()),
        ended = replica.stopped() => {
            is_retired = membership::is_retired(service);
            ended
        }
        Ok(true) = &mut membership => {
            is_retired = true;
            Ok(())
        }
    };
    if ended.is_ok() && !is_retired {
        tokio::select! {
            () = membership::finish_leaving(service) => {}
            () = signals.received() => {}
            stopped = replica.stopped() => ended = stopped,
        }
        is_retired = membership::is_retired(service);
    }
    if is_retired {
        tracing::info!("this node is retired and has left the service; its directories are no longer needed");
    }
    tracing::info!("stopping");
    readiness::announce_stop();
    if ended.is_ok() {
        primary::hand_over(&replica).await;
    }
    stop.send_replace(true);
    let finish = async { while serving.join_next().await.is_some() {} };
    if tokio::time::timeout(SHUTDOWN_GRACE, finish).await.is_err() {
        tracing::warn!("closing sessions that did not finish in time");
    }
    let stopped = ended.and(replica.stop().await);
    if is_retired { Ok(()) } else { stopped.map_err(NodeError::Stopped) }
}

/// Closes incoming client connections while startup is waiting for other nodes. Never returns.
async fn close_while_waiting(listeners: &[TcpListener], links: &Links, joins: bool) {
    if !joins {
        links.wait_for_others().await;
    }
    listeners::close_connections(listeners).await;
}

struct Sockets {
    clients: Vec<TcpListener>,
    /// The node-to-node listener, or `None` if other nodes cannot reach this node.
    nodes: Option<Socket>,
}

/// Opens all listening sockets and starts serving the admin listener.
async fn open_sockets(
    config: &mut Config,
    serving: &mut JoinSet<()>,
    overview: &Arc<ArcSwap<Overview>>,
    stopping: &watch::Receiver<bool>,
) -> Result<Sockets> {
    let mut refused = None;
    match listeners::for_admin(config).await {
        Ok(Some(listener)) => {
            let overview = overview.clone();
            let stopping = stopping.clone();
            serving.spawn(async move {
                supervisor::restart_on_panic("admin listener", || admin::serve(&listener, &overview, stopping.clone()))
                    .await;
            });
        }
        Ok(None) => {}
        Err(why) => refused = Some(why),
    }
    let clients = listeners::for_clients(config).await?;
    // Report a failure to bind the admin listener only after binding the client addresses. If this same node is already
    // running, both fail, and the error for the client address is more informative.
    refused.map_or(Ok(()), Err)?;
    Ok(Sockets { clients, nodes: listeners::for_nodes(config).await? })
}

/// Interval at which the primary checks for proposals whose waiting period has ended.
const DECISION_INTERVAL: Duration = Duration::from_secs(60);

/// Interval at which the primary records its running time, while any waiting period depends on it.
const RUNNING_TIME_INTERVAL: Duration = Duration::from_secs(3600);

/// Starts the node's background tasks. Returns the handle of the membership task, which finishes with `true` once this
/// node is retired.
fn start_background_work(
    serving: &mut JoinSet<()>,
    service: &NodeService,
    config: &Config,
    stopping: &watch::Receiver<bool>,
) -> JoinHandle<bool> {
    let refreshed = service.clone();
    let refresh_interval = config.jwt_key_refresh_interval;
    let stops = stopping.clone();
    serving.spawn(async move {
        let refresh = || jwt_refresh::run(refreshed.clone(), refresh_interval, stops.clone());
        supervisor::restart_on_panic("refresh of token issuers' keys", refresh).await;
    });
    key_replacement::spawn(service.clone());
    let resolving = service.clone();
    tokio::spawn(async move {
        let decide = || async {
            let mut counted = Instant::now();
            loop {
                resolving.resolve_open_again().await;
                tokio::time::sleep(DECISION_INTERVAL).await;
                if counted.elapsed() >= RUNNING_TIME_INTERVAL {
                    resolving.add_running_time(counted.elapsed()).await;
                    counted = Instant::now();
                }
            }
        };
        let resolve = || primary::run(&resolving, decide);
        supervisor::restart_on_panic("decisions of open proposals", resolve).await;
    });
    let followed = service.clone();
    let stops = stopping.clone();
    tokio::spawn(async move {
        supervisor::restart_on_panic("membership of the group", || membership::run(followed.clone(), stops.clone()))
            .await
    })
}

/// The signal handlers, which are registered when the process starts.
struct Signals {
    terminate: Signal,
    interrupt: Signal,
    /// Whether a signal arrived during startup.
    came_early: bool,
}

impl Signals {
    fn listen() -> Result<Self> {
        let listen = |kind| signal(kind).map_err(NodeError::Runtime);
        let mut hangup = listen(SignalKind::hangup())?;
        // Ignore SIGHUP. Log rotation sends it to all services, and by default it would terminate the process.
        tokio::spawn(async move {
            while hangup.recv().await.is_some() {
                tracing::info!("ignoring SIGHUP; the configuration is only read at startup");
            }
        });
        Ok(Self {
            terminate: listen(SignalKind::terminate())?,
            interrupt: listen(SignalKind::interrupt())?,
            came_early: false,
        })
    }

    /// Waits for SIGTERM or SIGINT.
    async fn received(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }

    /// Waits until startup must be aborted. That happens `grace` after a stop signal arrives, which gives startup time
    /// to complete.
    async fn startup_aborted(&mut self, grace: Duration) {
        self.received().await;
        self.came_early = true;
        tokio::time::sleep(grace).await;
    }

    /// Waits until a signal requires the process to stop.
    async fn stop_requested(&mut self, config: &Config, node: &NodeInfo) {
        if self.came_early {
            return;
        }
        let terminated = async {
            if config.ignore_first_sigterm {
                self.terminate.recv().await;
                node.stop_notice.store(true, Relaxed);
                tracing::warn!("received SIGTERM and announced shutdown; a second SIGTERM will stop this node");
            }
            self.terminate.recv().await;
        };
        tokio::select! {
            () = terminated => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// Starts serving all interfaces, and starts renewing the certificates that they present.
fn serve(
    serving: &mut JoinSet<()>,
    config: &Arc<Config>,
    ready: &ReadyService,
    links: &Links,
    dispatcher: &Arc<Dispatcher>,
    listeners: Vec<TcpListener>,
    stopping: &watch::Receiver<bool>,
) -> Result {
    let keys = &ready.identity;
    let endorsed = tls::CertificateResolver::empty();
    let own = tls::CertificateResolver::empty();
    endorsed.replace(&keys.node_certificate, &keys.node_key)?;
    own.replace(&keys.self_signed, &keys.node_key)?;
    let clocks = ClockMonitor {
        links: links.clone(),
        executor: ready.service.executor().clone(),
        node_id: ready.service.node().node_id.clone(),
    };
    let mut renewer = CertificateRenewer {
        executor: ready.service.executor().clone(),
        node: ready.service.node().clone(),
        identity: keys.clone(),
        config: config.clone(),
        names: ready.names.clone(),
        signing_certificate: ready.signing_certificate.clone(),
        endorsed: endorsed.clone(),
        own: own.clone(),
        clocks: clocks.clone(),
        progress: Progress::default(),
    };
    // Load the certificates from the ledger before serving, because Confidential Containers pods need the extra
    // certificate that follows the node certificate in the TLS chain.
    renewer.apply_ledger();
    dispatcher.close_streams_on_shutdown(stopping.clone());
    dispatcher.set_forwarder(Forwarder::new(links.clone(), ready.service.replica().clone()));
    links.serve_requests(dispatcher);
    let interfaces = dispatcher.interfaces();
    for ((interface, shared), listener) in config.network.rpc_interfaces.iter().zip(interfaces).zip(listeners) {
        let endpoint = Endpoint {
            interface: shared.clone(),
            listener,
            tls: server_tls(interface, &endorsed, &own)?,
            idle_timeout: config.idle_connection_timeout,
        };
        serving.spawn(http::serve(endpoint, dispatcher.clone(), stopping.clone()));
    }
    let (service, links) = (ready.service.clone(), links.clone());
    tokio::spawn(async move {
        let probe = || service.node().reachability.run(&links, service.replica());
        supervisor::restart_on_panic("probes of the primary", probe).await;
    });
    let stops = stopping.clone();
    serving.spawn(async move {
        supervisor::restart_on_panic("comparison of clocks", || clocks.clone().run(stops.clone())).await;
    });
    let stopping = stopping.clone();
    serving.spawn(async move {
        supervisor::restart_on_panic("renewal of certificates", || renewer.clone().run(stopping.clone(), clock::now))
            .await;
    });
    Ok(())
}

fn server_tls(
    interface: &RpcInterface,
    endorsed: &Arc<tls::CertificateResolver>,
    own: &Arc<tls::CertificateResolver>,
) -> Result<Option<Arc<ServerConfig>>> {
    let protocols: &[&[u8]] = match interface.protocol {
        AppProtocol::Http1 => &[b"h2", b"http/1.1"],
        AppProtocol::Http2 => &[b"h2"],
    };
    let identity = match interface.authority {
        Authority::Service => endorsed,
        Authority::Node => own,
        Authority::Unsecured => return Ok(None),
    };
    Ok(Some(tls::server_config(identity.clone(), protocols)?))
}

fn write_addresses(config: &Config) -> Result {
    let Some(file) = &config.output_files.rpc_addresses_file else {
        return Ok(());
    };
    let interfaces = config.network.rpc_interfaces.iter();
    let addresses: BTreeMap<_, _> = interfaces.map(|interface| (&interface.name, &interface.address.bind)).collect();
    files::write("output_files.rpc_addresses_file", file, serde_json::json!(addresses).to_string())
}

impl ForwardedRequestHandler for Dispatcher {
    fn answer(&self, request: Bytes) -> PendingResponse<'_> {
        let interface = self.forwarded_interface().clone();
        Box::pin(forward::serve_forwarded(request, interface, |request| self.handle_forwarded(request)))
    }

    fn fetch_keys(&self, issuers: Bytes) -> PendingResponse<'_> {
        Box::pin(async move {
            let issuers: Vec<String> = serde_json::from_slice(&issuers).map_err(|why| Refusal::new(why.to_string()))?;
            let last = self.fetch_issuer_keys_for_peer(&issuers).await;
            let last = last.ok_or_else(|| Refusal::new("this node is not the primary"))?;
            Ok(last.to_string().into())
        })
    }

    fn forwarding(&self) -> Forwarding {
        primary::forwarding(self.service())
    }
}
