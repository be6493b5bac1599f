//! `cgs room run`: runs the sidecar and a workload for an accepted contract.
//!
//! The sidecar runs in this process, so that the checks and the workload use the same clean room key. The service
//! recognises a repeated request for a secret by that key, and counts the request only once.

use std::{
    net::{Ipv4Addr, SocketAddr},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use cgs_sidecar::{EvidenceArgs, LocalApi, LocalApiArgs};
use client::{ClientError, PinPolicy, ProfileWatch, Profiles, Service, pin::Pin};
use crypto::shell_word;
use hosting::{
    ActiveProfile,
    rooms::{
        exchange::Exchange,
        execution::Execution,
        operator_key::OperatorKey,
        signals::Signals,
        work_directory,
        workload::{Workload, WorkloadArgs},
    },
};
use process::{
    environment::unless_empty,
    logging::{self, LogFormat},
};
use sidecar::{CleanRoom, Link, Trust};
use tasks::error::{Exit, Result};
use tokio::sync::oneshot;

use super::checks::Checks;
use crate::{
    context::{Context, Session},
    output::one_line,
    support::{hosted_rooms, sidecar::sidecar_error},
};

/// Interval at which the pinned receipt is saved while the workload runs, in case this process is killed.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);

/// Interval at which a built-in workload's contract is checked for a replacement.
const REPLACEMENT_INTERVAL: Duration = Duration::from_secs(5);

/// The sidecar shares the terminal with the workload, so by default it logs only what needs attention.
const LOG_FILTER: &str = "warn";

/// Run a clean room for an accepted contract on this machine
///
/// With only a contract, it runs the job runner or the query engine, as the contract says, on the
/// encrypted files in the current directory. It uses the key from `cgs contract propose --host-here` if
/// the contract admits only trusted hosts, obtains no key until a job or query needs it, and stops when
/// the contract is replaced. A running clean room accepts each upgrade, recovery and rollback that the
/// profile accepts. To keep such clean rooms running in the background, use `cgs room start`.
///
///   cgs room run study
///
/// On a trusted host, it also fetches the files that owners deliver through the service's machine, and
/// tells the parties which other files it lacks.
///
/// Starts the sidecar, and then the built-in query engine, the built-in job runner or your own
/// command. The command finds the sidecar's port in GOVERNANCE_PORT, and a private directory for
/// unencrypted rows in CGS_WORK_DIR. cgs returns the command's exit code. The profile specifies the
/// service and keeps the pinned receipt between runs.
///
/// Before it starts the workload, cgs checks that this machine's evidence meets the attestation policy,
/// that all parties consent, and that every granted data set can be opened. It lists everything that is
/// missing, together with who can fix it, and exits with code 13. Otherwise, it records the execution
/// in the ledger, where `cgs event list` shows it.
///
///   cgs room run trial -- python3 train.py
///   cgs room run study --answers --data-dir tables
///   cgs room run study --jobs --data-dir data
///
/// A Spark job with N workers needs N + 1 runners that can reach each other, and Java 17 or 21. Run
/// this command once for each runner. Runners on the same machine need different ports.
///
///   cgs room run study --jobs --group-address 10.0.0.5:8302 --data-dir data
///
/// On a machine without a TEE, the parties must first vote to trust its operator:
///
///   cgs room run study --answers --trusted-host-key operator.key
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment, override_usage = "cgs room run [OPTIONS] <CONTRACT> [-- <PROGRAM>...]")]
pub(crate) struct RunArgs {
    /// ID of an accepted contract
    contract: String,
    #[command(flatten)]
    workload: WorkloadArgs,
    /// Start without checking this data set, for example because it is unavailable or not needed; can be repeated
    #[arg(long, value_name = "OWNER/NAME")]
    skip_check: Vec<String>,
    /// How long the checks wait for owners' key services and storage that are unavailable
    #[arg(long, value_name = "SECONDS", default_value_t = 60)]
    wait: u16,
    /// Port for the sidecar API [default: a free port]
    #[arg(long, env = unless_empty("GOVERNANCE_PORT"), value_name = "PORT")]
    port: Option<u16>,
    #[command(flatten, next_help_heading = "Data and token files")]
    api: LocalApiArgs,
    #[command(flatten, next_help_heading = "Evidence")]
    evidence: EvidenceArgs,
}

pub(super) async fn run(args: &RunArgs, context: &Context) -> Result {
    let format = match context.output.is_json() {
        true => LogFormat::Json,
        false => LogFormat::Text,
    };
    logging::start(format, logging::from_environment_or(LOG_FILTER));
    work_directory::sweep(None);
    let profile = &context.active_profile()?;
    let own_key = OperatorKey::find(profile)?;
    // Without a key of the profile's, nothing depends on the service, so a mistake is reported before it is contacted.
    let credentials = own_key.is_none().then(|| args.evidence.credentials()).transpose().map_err(sidecar_error)?;
    let mut api_args = args.api.clone();
    if args.workload.is_implied() {
        api_args.data_dir.get_or_insert_with(|| ".".into());
    }
    let mut room = None;
    let checked = context.online(async |session| {
        let mut operator_key = args.evidence.trusted_host_key.clone();
        let credentials = match (credentials, &own_key) {
            (Some(credentials), _) => credentials,
            (None, Some(key)) if key.is_needed(&args.contract, session).await? => args
                .evidence
                .credentials_or_trusted_host(operator_key.get_or_insert_with(|| key.file.clone()))
                .map_err(sidecar_error)?,
            (None, _) => args.evidence.credentials().map_err(sidecar_error)?,
        };
        let selected = args.workload.for_contract(&args.contract, session).await?;

        let mut exchange = Exchange::open(&args.contract, operator_key, session, profile).await;
        let selected = selected.with_default_output_dir(exchange.files.as_ref().map(|files| files.output_directory()));
        // Handle signals only from here on, so that Ctrl-C still ends the prompt for the member's passphrase. An
        // installation replaces the default handlers, so a signal just after it would otherwise be lost.
        let mut signals = Signals::install()?;
        let preparing = Workload::prepare(&selected, &args.contract, api_args.data_dir.as_deref(), session, profile);
        let workload = signals.unless_interrupted(Box::pin(preparing)).await?;
        let room = room.insert(CleanRoom::new(link(session, context)?, credentials).of_contract(&args.contract)?);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, args.port.unwrap_or_default()));
        let mut api = LocalApi::reserve(&api_args, room, address).map_err(sidecar_error)?;
        exchange.attach(&mut api);
        let ready = async {
            if let Some(files) = exchange.files.as_ref().filter(|_| !args.workload.is_implied()) {
                // The checks explain a file that could not be fetched.
                let _ = Box::pin(files.synchronise(session)).await;
            }
            let checks = Checks {
                contract: &args.contract,
                skipped: &args.skip_check,
                opens_data: !args.workload.is_implied(),
                wait: Duration::from_secs(args.wait.into()),
                places: api.places(),
                room,
                session,
            };
            checks.run(context).await?;
            api.write_first_tokens().await;
            Execution::record_start(room, &workload.public_name(), context.reporter()).await
        };
        let execution = signals.unless_interrupted(Box::pin(ready)).await?;
        Ok((workload, api, signals, execution, exchange, session.service.clone()))
    });
    let checked = checked.await;
    let Some(room) = room else {
        return checked.map(drop);
    };
    let mut pin =
        PinStore { profiles: context.profiles()?, profile: context.profile()?, saved: room.last_pin(), context };
    let outcome = match checked {
        Ok((workload, api, signals, execution, exchange, service)) => {
            let stop = signals.stop.clone();
            let exchanging = exchange.run((args.contract.as_str(), api_args.data_dir), service.clone(), &room, profile);
            let replaced = async {
                if args.workload.is_implied() {
                    wait_for_replacement(&args.contract, service, context).await;
                    stop.notify_one();
                }
            };
            let watching = async {
                tokio::join!(Box::pin(exchanging), replaced);
                std::future::pending().await
            };
            let outcome = tokio::select! {
                outcome = serve(api, &workload, signals, (&room, &mut pin), profile) => outcome,
                never = watching => never,
            };
            execution.record_end(&room, &outcome, context.reporter()).await;
            outcome
        }
        Err(why) => Err(why),
    };
    // A failed check can also have recorded key releases.
    let (latest, failure) = cgs_sidecar::final_pin(&room).await;
    pin.save(latest);
    if let Some(why) = failure {
        let why = sidecar_error(why);
        if outcome.is_ok() && why.exit() == Exit::Forked {
            return Err(why);
        }
        context.note(format!("warning: could not update the pinned receipt: {why}"));
    }
    outcome
}

/// Waits until the contract has been replaced, and says how to continue. The workload itself reports an outage.
async fn wait_for_replacement(contract: &str, mut service: Arc<Service>, context: &Context) {
    loop {
        tokio::time::sleep(REPLACEMENT_INTERVAL).await;
        let terms = service.contract_terms(contract).await;
        if terms.as_ref().is_err_and(|why| !matches!(why, ClientError::Refused { .. }))
            && let Ok(profile) = context.active_profile()
            && let Ok(reopened) = Box::pin(Service::open(profile.profiles, &profile.name, PinPolicy::Enforce)).await
        {
            // The service may have a new key or address.
            service = Arc::new(reopened);
        }
        if let Some(next) = terms.ok().and_then(|terms| terms.replaced_by) {
            let step = if hosted_rooms::read(context).is_some_and(|all| all.running && !all.skipped.contains(&next)) {
                format!(" by {next}")
            } else {
                format!(". To continue, run: {}", context.command(&format!("room run {}", shell_word(&next))))
            };
            return context.note(one_line(&format!("{contract} has been replaced{step}")));
        }
    }
}

/// Returns the clean room's connection to the profile's service. The connection carries no member or user credentials.
fn link(session: &Session, context: &Context) -> Result<Link> {
    let connection = session.connection();
    let others: Vec<String> = connection.urls().map(str::to_owned).collect();
    let trust = Trust::Certificate(connection.service().clone());
    let pin = context.profiles()?.pin(&session.profile)?;
    let watch = ProfileWatch::new(context.profiles()?, &session.profile)?;
    let link = Link::new(connection.url(), trust, pin)?.also_at(&others)?.following(watch);
    Ok(match connection.required() {
        Some(policy) => link.requiring(policy.clone()),
        None => link,
    })
}

/// Serves the local API for as long as the workload runs, including the time that the workload needs to stop.
async fn serve(
    api: LocalApi,
    workload: &Workload,
    signals: Signals,
    (room, pin): (&CleanRoom, &mut PinStore<'_>),
    profile: &ActiveProfile<'_>,
) -> Result {
    let address = api.address();
    let (stop, stopped) = oneshot::channel::<()>();
    let mut serving = pin!(api.listen(async { stopped.await.unwrap_or_default() }).map_err(sidecar_error)?);
    let saving = async {
        loop {
            tokio::time::sleep(SAVE_INTERVAL).await;
            pin.save(room.last_pin());
        }
    };
    let outcome = tokio::select! {
        outcome = workload.run(address.port(), signals, profile) => outcome,
        // The workload receives SIGTERM when this process exits.
        failed = &mut serving => return failed.map_err(sidecar_error),
        () = saving => Ok(()),
    };
    drop(stop);
    let served = serving.await;
    outcome.and(served.map_err(sidecar_error))
}

/// Saves the clean room's pinned receipt in the profile, where the next run and all other commands check it.
struct PinStore<'a> {
    profiles: &'a Profiles,
    profile: String,
    /// The receipt that was last saved or loaded. It is not saved again, because the member may have accepted a
    /// rollback in the meantime.
    saved: Option<Pin>,
    context: &'a Context,
}

impl PinStore<'_> {
    fn save(&mut self, latest: Option<Pin>) {
        let Some(latest) = latest.filter(|latest| self.saved.as_ref() != Some(latest)) else {
            return;
        };
        // A profile that has followed a handover has a later receipt, and could no longer verify this one.
        if self.profiles.pin(&self.profile).is_ok_and(|kept| kept.is_some_and(|kept| kept.tx_id() >= latest.tx_id())) {
            self.saved = Some(latest);
            return;
        }
        match self.profiles.advance_pin(&self.profile, &latest) {
            Ok(()) => self.saved = Some(latest),
            Err(why) => self.context.note(format!(
                "warning: could not save the pinned receipt in the profile {}, so the next run cannot detect a \
                 rollback of this run's transactions: {why}",
                self.profile
            )),
        }
    }
}
