//! A small closed-loop HTTPS load generator.
//!
//! It opens a fixed number of connections, optionally with a TLS client certificate, and keeps exactly one request in
//! flight on each for a fixed time. It then prints the request rate, the latency percentiles and the number of non-2xx
//! responses.
//!
//! In the URL, headers and body, `{n}` is replaced by a counter that is unique within the run, and `{r}` by a run ID,
//! so that successive runs do not collide.
//!
//! With `--commit-path '/node/tx?transaction_id={tx}'`, each request is followed by polling that path on the same
//! connection until the body contains `--commit-marker`. The time from sending the request until then is reported as a
//! second latency distribution. `{tx}` is taken from the response header given by `--commit-header`.

mod args;
mod report;
mod tls;

use args::Args;
use bytes::Bytes;
use clap::Parser;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{CONTENT_LENGTH, HOST};
use hyper::http::response::Parts;
use hyper::{Method, Request};
use hyper_util::rt::TokioIo;
use report::Sample;
use std::process::ExitCode;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

type BoxError = Box<dyn std::error::Error + Send + Sync>;
type Sender = SendRequest<Full<Bytes>>;

fn main() -> ExitCode {
    let args = Args::parse();
    let mut builder = if args.threads.get() > 1 {
        let mut b = tokio::runtime::Builder::new_multi_thread();
        b.worker_threads(args.threads.get());
        b
    } else {
        tokio::runtime::Builder::new_current_thread()
    };
    let runtime = builder.enable_all().build().expect("cannot start runtime");
    if let Err(error) = runtime.block_on(run(Arc::new(args))) {
        eprintln!("loadgen: {error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

async fn run(args: Arc<Args>) -> Result<(), BoxError> {
    let tls = args.target.tls.then(|| tls::connector(&args)).transpose()?;
    let counter = Arc::new(AtomicU64::new(args.first));

    // Establish all connections before starting the clock.
    let mut connections = Vec::new();
    let mut handshakes = Vec::new();
    for _ in 0..args.connections.get() {
        let started = Instant::now();
        connections.push(connect(&args, tls.as_ref()).await?);
        handshakes.push(started.elapsed());
    }

    let start = Instant::now();
    let measure_from = start + args.warmup;
    let deadline = measure_from + args.seconds;
    let mut workers = Vec::new();
    for connection in connections {
        workers.push(tokio::spawn(worker(
            args.clone(),
            tls.clone(),
            counter.clone(),
            connection,
            measure_from,
            deadline,
        )));
    }
    let mut total = report::Totals::default();
    for worker in workers {
        total.merge(worker.await?);
    }
    // Compute the length of the measurement period, which is shorter than requested if the request limit ended the run
    // early.
    let measured = Instant::now().min(deadline).saturating_duration_since(measure_from);
    report::print(&args, measured, total, &mut handshakes);
    Ok(())
}

async fn connect(args: &Args, tls: Option<&tls::Connector>) -> Result<Sender, BoxError> {
    let tcp = TcpStream::connect((args.target.host.as_str(), args.target.port)).await?;
    tcp.set_nodelay(true)?;
    match tls {
        Some(tls) => handshake(tls.connect(tcp).await?).await,
        None => handshake(tcp).await,
    }
}

async fn handshake<S>(stream: S) -> Result<Sender, BoxError>
where
    S: tokio::io::AsyncRead + tokio::io::AsyncWrite + Unpin + Send + 'static,
{
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    // This task drives the HTTP connection, and exits when `sender` is dropped.
    tokio::spawn(connection);
    Ok(sender)
}

async fn worker(
    args: Arc<Args>,
    tls: Option<tls::Connector>,
    counter: Arc<AtomicU64>,
    connection: Sender,
    measure_from: Instant,
    deadline: Instant,
) -> report::Totals {
    let mut totals = report::Totals::default();
    let mut connection = Some(connection);
    let issued = |n: u64| args.requests == 0 || n < args.first + args.requests;
    loop {
        let sent = Instant::now();
        if sent >= deadline {
            return totals;
        }
        let n = counter.fetch_add(1, Ordering::Relaxed);
        if !issued(n) {
            return totals;
        }
        let outcome: Result<Sample, BoxError> = async {
            let mut sender = match connection.take() {
                Some(sender) if !sender.is_closed() => sender,
                _ => {
                    totals.reconnects += 1;
                    connect(&args, tls.as_ref()).await?
                }
            };
            let sample = exchange(&args, &mut sender, n, sent).await?;
            connection = (!args.no_keepalive).then_some(sender);
            Ok(sample)
        }
        .await;
        let counted = sent >= measure_from;
        match outcome {
            Ok(sample) if counted => totals.add(sample, Instant::now() < deadline),
            Ok(_) => {}
            Err(error) => {
                if counted {
                    totals.add_error(error.to_string());
                }
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }
    }
}

/// Sends request number `n` and reads the full response. If commit polling is enabled, also waits until the reported
/// transaction is committed.
async fn exchange(args: &Args, connection: &mut Sender, n: u64, sent: Instant) -> Result<Sample, BoxError> {
    let body = Bytes::from(args.fill(args.body(), n));
    let mut request = Request::builder().method(&args.method).uri(args.fill(&args.target.path, n));
    request = request.header(HOST, &args.target.authority);
    if !body.is_empty() || args.method != Method::GET {
        request = request.header(CONTENT_LENGTH, body.len());
    }
    for (name, value) in &args.headers {
        request = request.header(name, args.fill(value, n));
    }
    let (head, answer) = send(connection, request.body(Full::new(body))?).await?;
    let latency = sent.elapsed();

    let mut commit = None;
    if let (Some(path), true) = (&args.commit_path, head.status.is_success()) {
        let tx = head.headers.get(&args.commit_header).ok_or("the response has no transaction ID header")?;
        let poll = Request::get(path.replace("{tx}", tx.to_str()?)).header(HOST, &args.target.authority);
        let poll = poll.body(Full::default())?;
        while !String::from_utf8_lossy(&send(connection, poll.clone()).await?.1).contains(&args.commit_marker) {
            tokio::time::sleep(Duration::from_millis(args.commit_poll_ms)).await;
        }
        commit = Some(sent.elapsed());
    }
    let excerpt = (!head.status.is_success()).then(|| String::from_utf8_lossy(&answer[..answer.len().min(300)]).into());
    Ok(Sample { status: head.status.as_u16(), latency, commit, bytes: answer.len() as u64, excerpt })
}

async fn send(connection: &mut Sender, request: Request<Full<Bytes>>) -> hyper::Result<(Parts, Bytes)> {
    connection.ready().await?;
    let (head, body) = connection.send_request(request).await?.into_parts();
    Ok((head, body.collect().await?.to_bytes()))
}
