//! `cgs dev`: runs everything that a clean room workload needs on a single machine.

mod instructions;
mod job_steps;

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    sync::Arc,
};

use ::agent::{Agent, Settings};
use client::Profiles;
use futures_util::future::select_all;
use hosting::{
    address,
    dev::{CONTRACT, DevEnvironment, DevOptions, OwnedArgument},
    local_api,
};
use process::signals::stop_requested;
use tasks::{
    data::secret::SecretArgument,
    error::{Result, usage},
};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
};
use web_ui::{QueryDryRun, SimulatedParty, Simulation};

use crate::{
    commands::agent::{agent_directory, agent_error, serve_with_test_runs},
    context::Context,
};
use instructions::{Instructions, JobSetup, WARNING};

/// Default port of `cgs agent serve`. Client programs try this port first, just as they try the default port of
/// `cgs sidecar`.
const AGENT_PORT: u16 = 8290;
/// Run a workload locally in a simulated clean room
///
/// Starts a local service with an accepted contract, and a sidecar that uses simulated evidence. The
/// sidecar API is the same as in a real clean room, so your workload needs no changes when you deploy
/// it. Use --data and --secret to provide the parties' inputs. The service and sidecar listen only on
/// 127.0.0.1, and their files are removed on exit.
///
/// The simulated clean room provides no protection. Use it for testing, never with confidential data.
///
///   cgs dev
///   cgs dev --data ada/patients=patients.csv --secret birch/password=hunter2
///   cgs dev --data ada/patients=patients.csv --budget "privacy of patients: 2"
///
/// If you pass a command after `--`, cgs picks free ports, runs the command and returns its exit code:
///
///   cgs dev --data ada/patients=patients.csv -- python3 train.py
///
/// To try queries without writing a workload, use --answers. It adds the contract `sample`,
/// which has synthetic tables and an approved analysis, and prints a link to the first query. The
/// contract `trial` starts empty, for your own tables. This requires Python 3.10 or later. DuckDB and
/// OpenDP are installed automatically if they are missing.
///
///   cgs dev --answers
///
/// To try jobs, use --jobs. It starts the job runner for the contract `trial`, in which every party
/// then reviews and receives each result. This requires Python 3.11 or later and bubblewrap. The
/// libraries for scripts are installed automatically if they are missing. When a Spark job first runs,
/// cgs also installs Spark and starts enough runners for it, which requires Java 17 or 21. Data that
/// is a table is imported, as `cgs data provide --table` does.
///
///   cgs dev --jobs --data ada/patients=patients.csv --data birch/claims=claims.csv
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct DevArgs {
    /// File or directory that a party provides, which the workload opens as OWNER/NAME; can be repeated
    #[arg(long, value_name = "OWNER/NAME=PATH")]
    data: Vec<OwnedArgument<PathBuf>>,
    /// Provide each directory in --data as separate files, which Spark needs, instead of as a tar archive
    #[arg(long, requires = "data")]
    parts: bool,
    /// Secret that a party provides; can be repeated
    #[arg(long, value_name = "OWNER/NAME=VALUE")]
    secret: Vec<OwnedArgument<SecretArgument>>,
    /// Budget for the workload, in the same format as for `cgs contract create`; can be repeated
    #[arg(long, value_name = "BUDGET")]
    budget: Vec<String>,
    /// Run the built-in query engine instead of your own workload
    #[arg(long)]
    answers: bool,
    /// Run the built-in job runner instead of your own workload
    #[arg(long, conflicts_with_all = ["answers", "budget"])]
    jobs: bool,
    /// Libraries of the job runner: `sql`, `standard`, `ml`, `spark` or a hash-pinned lock file. Spark jobs use
    /// `spark` unless this environment contains pyspark [default: standard]
    #[arg(long, value_name = "NAME|FILE", requires = "jobs", conflicts_with = "answers")]
    environment: Option<PathBuf>,
    /// Allow jobs with an output that only one party can read. That party is the second owner in --data, who then
    /// reviews each output after the others
    #[arg(long, requires = "jobs", conflicts_with = "answers")]
    allow_private_outputs: bool,
    /// Port for the sidecar API [default: 8300, or a free port when running a command]
    #[arg(long, env = "GOVERNANCE_PORT", value_name = "PORT")]
    port: Option<u16>,
    /// Keep all files in this directory, which must be empty or not yet exist
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Workload command to run, followed by its arguments
    #[arg(last = true, value_name = "PROGRAM")]
    program: Vec<std::ffi::OsString>,
}

struct BoundAgent {
    party: String,
    address: SocketAddr,
    listener: TcpListener,
    agent: Agent,
}

pub(crate) async fn run(args: &DevArgs, context: &Context) -> Result {
    let options = DevOptions {
        data: args.data.clone(),
        parts: args.parts,
        secret: args.secret.clone(),
        budget: args.budget.clone(),
        answers: args.answers,
        jobs: args.jobs,
        environment: args.environment.clone(),
        allow_private_outputs: args.allow_private_outputs,
    };
    let mut machine = DevEnvironment::plan(options, args.dir.as_deref())?;
    // SIGHUP arrives when the terminal is closed.
    let mut hangup = signal(SignalKind::hangup())?;
    let ended = tokio::select! {
        ended = serve(&mut machine, args, context) => ended,
        stopped = stop_requested() => stopped.map_err(Into::into),
        _ = hangup.recv() => Ok(()),
    };
    machine.stop().await;
    ended
}

/// Starts all components, and returns once one of them or the workload exits.
async fn serve(machine: &mut DevEnvironment, args: &DevArgs, context: &Context) -> Result {
    let is_for_program = !args.program.is_empty();
    let port = match args.port {
        Some(port) => port,
        None if is_for_program => address::free_port()?,
        None => local_api::PORT,
    };
    // Bind the sidecar's port briefly, to detect a port conflict before starting the service.
    drop(listen(port).await.map_err(|why| {
        usage!(
            "cannot listen on port {port}: {why}. Check whether another clean room is running, or choose a \
                 different --port"
        )
    })?);
    let started = machine.start(port, context.reporter()).await?;
    let agents = open_agents(machine, started.profiles(), is_for_program).await?;
    let (profiles, data, outputs) =
        (started.profiles().directory(), machine.data_directory(), machine.output_directory());
    if is_for_program {
        context.note(WARNING);
        let mut variables = vec![
            ("GOVERNANCE_PORT", port.to_string()),
            ("CGS_PROFILE_DIR", profiles.display().to_string()),
            ("CGS_DATA_DIR", data.display().to_string()),
        ];
        variables.extend(agents.first().map(|agent| ("CGS_AGENT_URL", format!("http://{}", agent.address))));
        machine.start_program(&args.program, &variables)?;
    } else {
        let instructions = Instructions {
            contract: CONTRACT,
            port,
            agents: agents.iter().map(|bound| (bound.party.as_str(), bound.address)).collect(),
            profiles,
            data: &data,
            sample: started.sample.as_ref(),
            jobs: args.jobs.then_some(JobSetup { inputs: &args.data, outputs: &outputs }),
        };
        instructions.print(context)?;
    }
    let parties = agents.iter().map(|bound| SimulatedParty {
        name: bound.party.clone(),
        origin: format!("http://{}", bound.address),
        agent: bound.agent.clone(),
    });
    let simulation = Arc::new(Simulation { parties: parties.collect(), sample: started.sample.clone() });
    let serving = agents.into_iter().map(|listening| {
        let trials = started.query_engine.clone().map_or_else(QueryDryRun::default, QueryDryRun::from_engine);
        let simulation = Some(Arc::clone(&simulation));
        Box::pin(serve_with_test_runs(listening.listener, listening.agent, None, trials, simulation))
    });
    tokio::select! {
        (served, ..) = select_all(serving) => served,
        ended = machine.serve(&started, context.reporter()) => ended,
    }
}

/// Opens a member agent for each party, on consecutive ports from the default port if they are free.
async fn open_agents(machine: &DevEnvironment, profiles: &Profiles, is_for_program: bool) -> Result<Vec<BoundAgent>> {
    let mut agents = Vec::new();
    for (name, usual) in machine.parties.iter().zip(AGENT_PORT..) {
        let directory = agent_directory(profiles, Some(name));
        let settings = Settings::new(directory)
            .for_profile(profiles.clone(), name.clone())
            .with_data_store(machine.data_directory());
        let agent = Agent::open(settings).await.map_err(agent_error)?;
        let listener = match listen(if is_for_program { 0 } else { usual }).await {
            Ok(listener) => listener,
            Err(_) => listen(0).await?,
        };
        agents.push(BoundAgent { party: name.clone(), address: listener.local_addr()?, listener, agent });
    }
    Ok(agents)
}

async fn listen(port: u16) -> std::io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await
}
