//! `cgs sidecar`: the local API for applications in a clean room.

mod credentials;
pub mod error;
mod local_api;
mod machine;
mod settings;
pub mod statement;

use std::{
    io::ErrorKind,
    net::{IpAddr, SocketAddr},
    thread,
    time::Duration,
};

use clap::Arg;
use connection::{ClientError, pin::Pin};
use process::{
    logging,
    output::Printer,
    signals::{serve_until_stopped, stop_requested},
};
use rustix::process::{Signal, set_parent_process_death_signal};
use serde_json::{Value, json};
use sidecar::CleanRoom;
use strict_input::visible::one_line;
use tokio::sync::oneshot;

use crate::error::{CommandError, Result, usage};
pub use credentials::EvidenceArgs;
pub use local_api::{LocalApi, LocalApiArgs};
use settings::PinHandover;

pub const PORT: u16 = 8300;

/// Time limit for pinning the final receipt at shutdown, in case the service is unresponsive. This is longer than the
/// service's nodes are allowed to lag.
const PIN_TIMEOUT: Duration = Duration::from_secs(4);
/// Time limit for printing the pinned receipt at shutdown, in case standard output is blocked.
const PRINT_TIMEOUT: Duration = Duration::from_secs(2);

/// Serve secrets, tokens, certificates and audit events to a clean room's workloads
///
/// The sidecar runs alongside a workload and listens on a local port. It sends attestation evidence to
/// the service and forwards the released secrets, tokens and certificates to the workload. In a TEE,
/// it serves every program that can reach the port. Elsewhere, it serves only the user who started it.
///
/// Configure the sidecar with flags or with the same environment variables as Azure's ccr-governance
/// sidecar. Evidence comes from the hardware or, for testing, from a file that contains both the
/// evidence and its private key. The port opens as soon as evidence is available and the service
/// responds.
///
///   cgs sidecar --endpoint https://10.0.0.5:8080 --service-cert service_cert.pem \
///       --contract trial --attestation-report attestation.json > pin.json
///   curl -X POST 127.0.0.1:8300/consentcheck/execution
///   curl -X POST 127.0.0.1:8300/secrets/SECRET_ID
///
/// Cloud providers authenticate a clean room by its ID token. Their SDKs can read the token from a file
/// or request it from the local port. See "Run a clean room" in the manual.
///
///   cgs sidecar ... --token-file /run/tokens/aws=sts.amazonaws.com
///
/// The sidecar can also decrypt and stream data of any size that a member has granted to the contract:
///
///   cgs sidecar ... --data-dir /mnt/data
///   cgs sidecar ... --data-url https://storage.example/claims
///   curl --fail 127.0.0.1:8300/data/hospital/patients | tar -x -C /run
///
/// On exit, the sidecar prints a pinned receipt for the latest transaction it has seen. Pass the
/// receipt to the next clean room with --pin pin.json, so that its sidecar rejects a service that has
/// been rolled back.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, mut_args(unless_empty))]
pub struct SidecarArgs {
    /// Port for the local API to listen on
    #[arg(long, env = "GOVERNANCE_PORT", default_value_t = PORT)]
    port: u16,
    /// Address for the local API to listen on. In a TEE or with --any-user, any other address exposes the API to other
    /// machines
    #[arg(long, default_value = "127.0.0.1", value_name = "IP")]
    address: IpAddr,
    #[command(flatten)]
    settings: settings::Settings,
    #[command(flatten)]
    api: LocalApiArgs,
    /// Exit when the parent process exits
    #[arg(long, hide = true)]
    stop_with_parent: bool,
}

/// Treats an argument's environment variable as unset if it is empty, because container templates set unused variables
/// to the empty string.
fn unless_empty(argument: Arg) -> Arg {
    let value = argument.get_env().and_then(std::env::var_os);
    if value.is_some_and(|value| value.is_empty()) { argument.env(None::<&str>) } else { argument }
}

/// Serves the local API until a signal arrives, then prints the pinned receipt.
pub async fn run(args: &SidecarArgs, output: Printer) -> Result {
    if args.stop_with_parent {
        set_parent_process_death_signal(Some(Signal::TERM)).map_err(std::io::Error::from)?;
    }
    logging::start_for_server(output.is_json())?;
    let settings = &args.settings;
    // Bypass any proxy for local addresses, because a proxy cannot reach the agents and forwarders that run next to the
    // sidecar.
    net::proxy::bypass_proxy_for_loopback();
    let room = CleanRoom::new(settings.link()?, settings.credentials()?);
    let room = settings.prefix()?.map_or_else(|| Ok(room.clone()), |prefix| room.at(&prefix))?;
    let mut api = LocalApi::reserve(&args.api, &room, SocketAddr::new(args.address, args.port))?;
    // Start listening only when ready, because the open port is the readiness signal.
    let ready = async {
        room.until_answering().await;
        if let Some(contract) = settings.contract() {
            require_policy(contract, &room).await?;
        }
        api.write_first_tokens().await;
        Ok::<(), CommandError>(())
    };
    tokio::select! {
        ready = ready => {
            ready?;
            serve_until_stopped(|stop| async move { api.listen(stop.requested())?.await }).await?;
        }
        asked = stop_requested() => asked?,
    }
    print_final_pin(&room, output).await
}

/// Returns an error if the service has no attestation policy for the contract, which usually means that the contract ID
/// is misspelt.
async fn require_policy(contract: &str, room: &CleanRoom) -> Result {
    if room.has_policy().await {
        return Ok(());
    }
    let contract = one_line(contract);
    Err(usage!(
        "the service has no contract {contract:?} with an attestation policy. Check the spelling of --contract. If \
         it is correct, the members must first accept a policy"
    ))
}

/// Pins the latest transaction at shutdown. If that fails, for example because the service does not respond in time,
/// returns the previously pinned receipt together with the error.
pub async fn final_pin(room: &CleanRoom) -> (Option<Pin>, Option<CommandError>) {
    let silent = || {
        let why = format!("the latest transactions could not be pinned within {PIN_TIMEOUT:?}");
        ClientError::Unreachable { url: room.link().url().to_owned(), why }
    };
    let pinned = tokio::select! {
        pinned = room.pin() => pinned.map_err(CommandError::from),
        () = tokio::time::sleep(PIN_TIMEOUT) => Err(silent().into()),
        _ = stop_requested() => Err(CommandError::Interrupted),
    };
    match pinned {
        Ok(pin) => (pin, None),
        Err(why) => (room.last_pin(), Some(why)),
    }
}

/// Prints the receipt from [`final_pin`], for the next clean room.
async fn print_final_pin(room: &CleanRoom, output: Printer) -> Result {
    let (pin, failure) = final_pin(room).await;
    if let Some(pin) = pin {
        print(
            output,
            json!(PinHandover { pin, witnesses: room.link().witnesses(), addresses: room.link().addresses() }),
        )
        .await?;
    }
    failure.map_or(Ok(()), Err)
}

/// Prints a value, giving up after a timeout so that a blocked standard output cannot prevent the process from exiting.
async fn print(output: Printer, value: Value) -> Result {
    let (done, printed) = oneshot::channel();
    // Print on a plain thread rather than in a runtime task, because runtime shutdown would wait for a task that is
    // blocked on standard output.
    thread::Builder::new().name("output".into()).spawn(move || done.send(output.row(value)))?;
    match tokio::time::timeout(PRINT_TIMEOUT, printed).await {
        Ok(Ok(Ok(()))) => Ok(()),
        Ok(Ok(Err(why))) if why.kind() != ErrorKind::BrokenPipe => Err(why.into()),
        _ => Err(usage!("could not print the pinned receipt, because standard output is closed or not being read")),
    }
}
