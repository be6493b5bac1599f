//! `cgs dev`: runs everything that a clean room workload needs on a single machine.

mod consortium;
mod data;
mod instructions;
mod jobs;
mod options;
mod room;
mod sample;
mod spark;

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use ::agent::{Agent, Settings};
use client::{Events, Profiles, Range, Service};
use futures_util::future::{join_all, select_all};
use hosting::{
    address, child_process, local_api,
    local_service::{self, Founder, LocalNode, Sidecar, SidecarSetup, WorkingDirectory},
};
use process::signals::stop_requested;
use tasks::{
    error::{Result, TaskError, argument, usage},
    jobs::{Lock, runner},
    new_file::make_directory,
    program::Program,
    python::PythonWorkload,
    queries::engine::QUERY_ENGINE,
};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
};
use web_ui::{QueryDryRun, SampleQuery, SimulatedParty, Simulation};

use crate::{
    commands::{
        agent::{agent_directory, agent_error, serve_with_test_runs},
        member::generate_files,
    },
    context::Context,
};
use consortium::{DevConsortium, DevContract, DevWorkload, Party};
use instructions::{Instructions, JobSetup, WARNING};
use options::OwnedArgument;
use room::RunningWorkload;
use sample::EncryptedTable;
use spark::SparkPool;

/// ID of the contract that the simulated clean room runs under.
const CONTRACT: &str = "trial";
/// The party to create if the command line specifies none.
const DEFAULT_PARTY: &str = "ada";
/// Default port of `cgs agent serve`. Client programs try this port first, just as they try the default port of
/// `cgs sidecar`.
const AGENT_PORT: u16 = 8290;
const CERTIFICATE_VALIDITY_DAYS: u32 = 30;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_millis(100);
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(300);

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
    secret: Vec<OwnedArgument<super::secret::SecretArgument>>,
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

impl DevArgs {
    /// Returns the party that can receive private outputs. It must review last, which only one party can do.
    fn private_recipient(&self) -> Option<&str> {
        let mut owners = self.data.iter().map(|data| data.owner.as_str());
        let first = owners.next().filter(|_| self.allow_private_outputs)?;
        owners.find(|owner| *owner != first)
    }
}

pub(crate) async fn run(args: &DevArgs, context: &Context) -> Result {
    let mut parties = options::parties(&args.data, &args.secret, DEFAULT_PARTY)?;
    if args.answers {
        parties = room::with_default_parties(parties);
    }
    if args.allow_private_outputs && args.private_recipient().is_none() {
        return Err(argument!("--allow-private-outputs needs --data from two owners"));
    }
    let mut machine = DevEnvironment {
        place: WorkingDirectory::new(args.dir.as_deref(), "cgs-dev-")?,
        node: None,
        sidecars: Vec::new(),
        workloads: Vec::new(),
        program: None,
    };
    let mut spark = None;
    // SIGHUP arrives when the terminal is closed.
    let mut hangup = signal(SignalKind::hangup())?;
    let ended = tokio::select! {
        ended = machine.serve(args, &parties, &mut spark, context) => ended,
        stopped = stop_requested() => stopped.map_err(Into::into),
        _ = hangup.recv() => Ok(()),
    };
    machine.stop(spark).await;
    ended
}

/// The working directory and child processes of a `cgs dev` run.
struct DevEnvironment {
    place: WorkingDirectory,
    node: Option<LocalNode>,
    sidecars: Vec<Sidecar>,
    /// The query engine or job runner of each contract.
    workloads: Vec<RunningWorkload>,
    program: Option<Program>,
}

/// A contract's simulated clean room.
struct RoomSetup {
    contract: &'static str,
    /// The directory that contains the working directories of the sidecar and the built-in workload.
    directory: PathBuf,
    /// The port of the sidecar API.
    port: u16,
}

struct BoundAgent {
    party: String,
    address: SocketAddr,
    listener: TcpListener,
    agent: Agent,
}

impl DevEnvironment {
    /// Starts all components, and returns once one of them or the workload exits.
    async fn serve(
        &mut self,
        args: &DevArgs,
        parties: &[String],
        spark: &mut Option<SparkPool>,
        context: &Context,
    ) -> Result {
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
        let sources = self.place.path.join("python");
        let answers = match args.answers {
            true => Some(QUERY_ENGINE.install(&sources, context.reporter()).await?),
            false => None,
        };
        let runner = match args.jobs {
            true => {
                let lock = Lock::select(args.environment.as_deref()).map_err(TaskError::Argument)?;
                *spark = Some(SparkPool::new(&lock, self.place.path.join("spark"), self.output_directory(), port)?);
                Some(runner::install(&lock, &sources, context.reporter()).await?)
            }
            false => None,
        };
        let data = self.data_directory();
        make_directory(&data)?;
        let (tables, service) =
            tokio::join!(encrypt_sample(args.answers.then_some(parties), &data), self.start_service(parties, args));
        let service = service?;
        self.provision_data(args, &service).await?;
        let trial = RoomSetup { contract: CONTRACT, directory: self.place.path.clone(), port };
        self.start_room(&trial, &data, answers.as_ref()).await?;
        if let Some((runner, spark)) = runner.as_ref().zip(spark.as_ref()) {
            spark.announce().await?;
            self.start_runner(runner, &trial)?;
            self.wait_for_announcement(service.first()?).await?;
        }
        let sample = match &answers {
            Some(engine) => self.start_sample(&service, &tables?, engine).await?,
            None => None,
        };
        let agents = self.open_agents(&service, is_for_program).await?;
        if is_for_program {
            context.note(WARNING);
            self.program = Some(Program::start(&args.program, &self.environment_variables(port, &agents))?);
        } else {
            self.print_instructions(args, port, &agents, sample.as_ref(), context)?;
        }
        let parties = agents.iter().map(|bound| SimulatedParty {
            name: bound.party.clone(),
            origin: format!("http://{}", bound.address),
            agent: bound.agent.clone(),
        });
        let simulation = Arc::new(Simulation { parties: parties.collect(), sample });
        let serving = agents.into_iter().map(|listening| {
            let trials = answers.clone().map_or_else(QueryDryRun::default, QueryDryRun::from_engine);
            let simulation = Some(Arc::clone(&simulation));
            Box::pin(serve_with_test_runs(listening.listener, listening.agent, None, trials, simulation))
        });
        let starting_spark = async {
            match spark {
                Some(spark) => Box::pin(spark.serve(service.first()?, CONTRACT, context.reporter())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            failed = starting_spark => failed,
            (served, ..) = select_all(serving) => served,
            ended = self.wait_for_exit() => ended,
        }
    }

    /// Starts a sidecar that reads encrypted files from `data`, and the query engine if there is one.
    async fn start_room(&mut self, room: &RoomSetup, data: &Path, engine: Option<&PythonWorkload>) -> Result {
        if let Some(node) = &self.node {
            let setup = SidecarSetup {
                directory: &room.directory.join("clean-room"),
                node,
                contract: room.contract,
                port: room.port,
                evidence: local_service::EVIDENCE,
            };
            let sidecar = Sidecar::start(setup, &["--data-dir", local_service::utf8(data)?]).await?;
            self.sidecars.push(sidecar);
        }
        if let Some(engine) = engine {
            let running = RunningWorkload::start(engine, &[], &room.directory, room.port)?;
            self.workloads.push(running);
        }
        Ok(())
    }

    fn start_runner(&mut self, runner: &PythonWorkload, room: &RoomSetup) -> Result {
        let outputs = self.output_directory();
        make_directory(&outputs)?;
        let arguments = [Path::new("--output-dir"), &outputs];
        let running = RunningWorkload::start(runner, &arguments, &room.directory, room.port)?;
        self.workloads.push(running);
        Ok(())
    }

    /// Waits until the job runner has announced its environment, which becomes the default for new jobs. The first
    /// announcement is the Spark pool's.
    async fn wait_for_announcement(&mut self, service: &Service) -> Result {
        let announced = async {
            let which = Events { id: Some("jobs"), scope: None };
            while service.events(CONTRACT, which, Range::default())?.all().await?.len() < 2 {
                self.workloads.iter_mut().try_for_each(RunningWorkload::require_running)?;
                tokio::time::sleep(ANNOUNCEMENT_INTERVAL).await;
            }
            Ok(())
        };
        let waited = tokio::time::timeout(ANNOUNCEMENT_TIMEOUT, announced).await;
        waited.map_err(|_| TaskError::Node("the job runner did not become ready".into()))?
    }

    /// Starts the clean room of the contract `sample`, while the first two parties publish its tables.
    async fn start_sample(
        &mut self,
        agreed: &DevConsortium,
        tables: &[EncryptedTable],
        engine: &PythonWorkload,
    ) -> Result<Option<SampleQuery>> {
        let [hospital, insurer, ..] = agreed.parties.as_slice() else {
            return Ok(None);
        };
        let room = RoomSetup {
            contract: sample::CONTRACT,
            directory: self.place.path.join(sample::CONTRACT),
            port: address::free_port()?,
        };
        let data = self.data_directory();
        let ((), analysis) =
            tokio::try_join!(self.start_room(&room, &data, Some(engine)), sample::agree(hospital, insurer, tables))?;
        Ok(Some(analysis))
    }

    /// Starts a node with the parties as founding members, and has them accept the contracts.
    async fn start_service(&mut self, parties: &[String], args: &DevArgs) -> Result<DevConsortium> {
        let keys = self.place.path.join("keys");
        let mut files = Vec::new();
        for (number, party) in parties.iter().enumerate() {
            // Only the first party gets an encryption key for a recovery share. One share is enough, and this key is
            // the slowest to generate.
            files.push(generate_files(party, &keys, number == 0, CERTIFICATE_VALIDITY_DAYS)?);
        }
        let founders: Vec<Founder<'_>> =
            parties.iter().zip(&files).map(|(name, files)| Founder { name, files }).collect();
        let node = LocalNode::start_new_service(
            self.place.path.join("node"),
            &founders,
            &child_process::NODE_ARGS,
            false,
            |_| {},
        )?;
        let node = self.node.insert(node);
        let url = node.url();
        let certificate = match node.wait_until_ready().await {
            Ok(certificate) => certificate,
            Err(why) => return Err(self.with_node_log(&why)),
        };
        let profiles = Profiles::in_directory(self.place.path.join("profiles"));
        let mut joined = Vec::new();
        for Founder { name, files } in founders {
            let service = local_service::log_in(name, files, (&url, &certificate), &profiles).await?;
            local_service::activate(&service).await?;
            joined.push(Party { name: name.to_owned(), id: files.id.clone(), service });
        }
        let agreed = DevConsortium { parties: joined, profiles };
        agreed.open(&certificate).await?;
        let budgets = match args.answers {
            true => room::with_default_budget(&args.budget),
            false => args.budget.clone(),
        };
        let sample_budgets = [sample::BUDGET.to_owned()];
        let workload = match (args.answers, args.jobs) {
            (true, _) => DevWorkload::QueryEngine,
            (_, true) => match args.private_recipient() {
                Some(recipient) => DevWorkload::PrivateJobs { recipient },
                None => DevWorkload::JobRunner,
            },
            _ => DevWorkload::Own,
        };
        let contract = |id, budgets| DevContract { id, budgets, workload };
        let mut contracts = vec![contract(CONTRACT, budgets.as_slice())];
        contracts.extend(args.answers.then(|| contract(sample::CONTRACT, sample_budgets.as_slice())));
        agreed.agree(&contracts, CONTRACT).await?;
        agreed.accept_risks().await?;
        Ok(agreed)
    }

    /// Has each owner provide its data and store its secrets.
    async fn provision_data(&self, args: &DevArgs, agreed: &DevConsortium) -> Result {
        for given in &args.data {
            data::provide(given, args, &self.place.path, &self.data_directory())?;
        }
        for secret in &args.secret {
            let service = agreed.service_for(&secret.owner)?;
            service.put_secret(CONTRACT, &secret.name, &secret.value.0).await?;
        }
        Ok(())
    }

    /// Opens a member agent for each party, on consecutive ports from the default port if they are free.
    async fn open_agents(&self, agreed: &DevConsortium, is_for_program: bool) -> Result<Vec<BoundAgent>> {
        let mut agents = Vec::new();
        for (party, usual) in agreed.parties.iter().zip(AGENT_PORT..) {
            let name = &party.name;
            let directory = agent_directory(&agreed.profiles, Some(name));
            let settings = Settings::new(directory)
                .for_profile(agreed.profiles.clone(), name.clone())
                .with_data_store(self.data_directory());
            let agent = Agent::open(settings).await.map_err(agent_error)?;
            let listener = match listen(if is_for_program { 0 } else { usual }).await {
                Ok(listener) => listener,
                Err(_) => listen(0).await?,
            };
            agents.push(BoundAgent { party: name.clone(), address: listener.local_addr()?, listener, agent });
        }
        Ok(agents)
    }

    /// Returns the directory of encrypted data, which the clean room reads and the web UI writes to.
    fn data_directory(&self) -> PathBuf {
        self.place.path.join("data")
    }

    /// Returns the directory of the job runner's `host` output store.
    fn output_directory(&self) -> PathBuf {
        self.place.path.join("outputs")
    }

    fn print_instructions(
        &self,
        args: &DevArgs,
        port: u16,
        agents: &[BoundAgent],
        sample: Option<&SampleQuery>,
        context: &Context,
    ) -> Result {
        let outputs = self.output_directory();
        let instructions = Instructions {
            contract: CONTRACT,
            port,
            agents: agents.iter().map(|bound| (bound.party.as_str(), bound.address)).collect(),
            profiles: &self.place.path.join("profiles"),
            data: &self.data_directory(),
            sample,
            jobs: args.jobs.then_some(JobSetup { inputs: &args.data, outputs: &outputs }),
        };
        instructions.print(context)
    }

    /// Returns the environment variables that a workload uses to find the sidecar, profiles, data and member agent.
    fn environment_variables(&self, port: u16, agents: &[BoundAgent]) -> Vec<(&'static str, String)> {
        let profiles = self.place.path.join("profiles").display().to_string();
        let mut settings = vec![
            ("GOVERNANCE_PORT", port.to_string()),
            ("CGS_PROFILE_DIR", profiles),
            ("CGS_DATA_DIR", self.data_directory().display().to_string()),
        ];
        settings.extend(agents.first().map(|agent| ("CGS_AGENT_URL", format!("http://{}", agent.address))));
        settings
    }

    /// Waits for the workload to exit. Fails if the node, the sidecar or a built-in workload exits first.
    async fn wait_for_exit(&mut self) -> Result {
        loop {
            if let Some(program) = &mut self.program
                && let Some(status) = program.child.try_wait()?
            {
                return program.outcome(status);
            }
            for workload in &mut self.workloads {
                workload.require_running()?;
            }
            let node = self.node.as_mut().map(|node| ("the node", &mut node.process));
            let sidecars = self.sidecars.iter_mut().map(|sidecar| ("the sidecar", &mut sidecar.process));
            for (what, process) in node.into_iter().chain(sidecars) {
                if let Some(status) = process.exit_status()? {
                    return Err(self.with_node_log(&TaskError::Node(format!("{what} exited unexpectedly ({status})"))));
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Adds the last lines of the node's log to an error.
    fn with_node_log(&self, error: &TaskError) -> TaskError {
        let log = self.node.as_ref().map(LocalNode::log_tail).unwrap_or_default();
        TaskError::Node(format!("{error}\nlast lines of the node log:\n{log}"))
    }

    async fn stop(&mut self, spark: Option<SparkPool>) {
        if let Some(program) = self.program.take() {
            program.stop().await;
        }
        self.workloads.extend(spark.into_iter().flat_map(SparkPool::into_runners));
        join_all(self.workloads.iter_mut().map(|workload| workload.process.stop())).await;
        join_all(self.sidecars.iter_mut().map(|sidecar| sidecar.process.stop())).await;
        if let Some(node) = &mut self.node {
            node.process.stop().await;
        }
    }
}

/// Encrypts the sample tables of the first two parties on another thread, so that the service can start meanwhile.
async fn encrypt_sample(parties: Option<&[String]>, data: &Path) -> Result<Vec<EncryptedTable>> {
    let Some([hospital, insurer, ..]) = parties else {
        return Ok(Vec::new());
    };
    let hospital = hospital.clone();
    let insurer = insurer.clone();
    let data = data.to_owned();
    let encrypting = tokio::task::spawn_blocking(move || sample::encrypt_tables(&hospital, &insurer, &data));
    encrypting.await.map_err(std::io::Error::other)?
}

async fn listen(port: u16) -> std::io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await
}
