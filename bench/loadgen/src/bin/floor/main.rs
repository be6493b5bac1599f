//! `floor`, a minimal baseline server built on the same stack as cgs.
//!
//! It does only the unavoidable work for a request: TLS with an optional client certificate, HTTP, a fixed JSON
//! response and, for `PUT`, one group commit to a file. A service on the same stack cannot be faster, so benchmark
//! results are best reported as a fraction of this baseline, measured in the same run.
//!
//! `GET` and `POST` on any path return the JSON response, and `PUT` on any path accepts a body. Other methods receive
//! 405.

mod args;
mod durable;
mod tls;

use args::Args;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, State};
use axum::http::{header::CONTENT_TYPE, StatusCode};
use axum::response::IntoResponse;
use axum::routing::get;
use axum::Router;
use axum_server::accept::NoDelayAcceptor;
use axum_server::tls_rustls::{RustlsAcceptor, RustlsConfig};
use clap::Parser;
use durable::Log;
use std::future::Future;
use std::net::TcpListener;
use std::time::Duration;
use tokio::signal::unix::{signal, SignalKind};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Maximum size of a `PUT` body, in bytes. Larger bodies are rejected with 413.
const BODY_LIMIT: usize = 1024 * 1024;
/// Time allowed for in-flight requests to finish at shutdown.
const STOP_WAIT: Duration = Duration::from_secs(1);

fn main() {
    if let Err(error) = run(&Args::parse()) {
        eprintln!("floor: {error}");
        std::process::exit(1);
    }
}

fn run(args: &Args) -> Result<(), BoxError> {
    // Validate the TLS settings and bind the port first, so that a failure leaves no log file behind.
    let tls = tls::config(&args.cert, &args.key)?;
    let listener = TcpListener::bind(args.address).map_err(|e| format!("{}: {e}", args.address))?;
    let (log, writer) = args.durable.as_deref().map(Log::create).transpose()?.unzip();
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(args.threads.get()).enable_all().build()?;
    println!("floor: https://{} {args}", listener.local_addr()?);
    let app = router(args.answer(), log);
    let served = runtime.block_on(serve(listener, RustlsConfig::from_config(tls), app));
    // Dropping the runtime closes all connections, which in turn closes the writer thread's queue.
    drop(runtime);
    if let Some(writer) = writer {
        writer.join().map_err(|_| "the writer thread panicked")?;
    }
    Ok(served?)
}

/// Serves requests until the process receives Ctrl-C or SIGTERM.
async fn serve(listener: TcpListener, tls: RustlsConfig, app: Router) -> std::io::Result<()> {
    let handle = axum_server::Handle::new();
    let stopped = stop_signal()?;
    let stopper = handle.clone();
    tokio::spawn(async move {
        stopped.await;
        stopper.graceful_shutdown(Some(STOP_WAIT));
    });
    axum_server::from_tcp(listener)?
        .acceptor(RustlsAcceptor::new(tls).acceptor(NoDelayAcceptor::new()))
        .handle(handle)
        .serve(app.into_make_service())
        .await
}

/// Returns a future that completes on SIGINT or SIGTERM. The handlers are installed immediately, not when the future is
/// first polled.
fn stop_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    })
}

#[derive(Clone)]
struct Floor {
    answer: Bytes,
    log: Option<Log>,
}

fn router(answer: Bytes, log: Option<Log>) -> Router {
    Router::new()
        .fallback(get(read).post(read).put(write))
        .layer(DefaultBodyLimit::max(BODY_LIMIT))
        .with_state(Floor { answer, log })
}

/// Handles `GET` and `POST`. The request body is read in full, as a real service would read it.
async fn read(State(floor): State<Floor>, _body: Bytes) -> impl IntoResponse {
    ([(CONTENT_TYPE, "application/json")], floor.answer)
}

async fn write(State(floor): State<Floor>, body: Bytes) -> StatusCode {
    match &floor.log {
        Some(log) if !log.append(body).await => StatusCode::INTERNAL_SERVER_ERROR,
        _ => StatusCode::OK,
    }
}
