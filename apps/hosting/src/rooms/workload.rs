//! The workload of `cgs room run`: its command, its environment, and how it is stopped.

use std::{
    env,
    ffi::{OsStr, OsString},
    io::{self, IsTerminal as _},
    net::{SocketAddr, TcpListener},
    num::NonZeroU16,
    os::unix::process::CommandExt as _,
    path::{self, Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use client::Service;
use protocol::jobs::ScriptKind;
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tasks::{
    agreement::purpose::Purpose,
    error::{Result, TaskError, argument, bail, usage},
    jobs::{Engine, Lock, runner},
    new_file::make_directory,
    program::{self, Program},
    python::PythonWorkload,
    queries::engine::QUERY_ENGINE,
};

use super::WORK_DIR_VARIABLE;
use crate::{
    ActiveProfile,
    rooms::{
        on_demand::Installer,
        signals::Signals,
        work_directory::{self, WorkDirectory},
    },
};

/// Time allowed for the workload to exit after a signal, which is also the default in Kubernetes.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);

/// Interval at which a built-in workload's directory is checked for its deletion.
const DELETION_INTERVAL: Duration = Duration::from_secs(1);

/// The environment that a job runner with default options installs when a job under a contract for jobs needs it.
const ON_DEMAND: &str = "standard";

/// The default port on which the runners of a Spark job connect to each other.
const GROUP_PORT: u16 = 8302;

/// Prefixes of the environment variables that a workload does not inherit. They select the operator's profile and keys,
/// configure the sidecar, or sign in to a cloud or a vault with the identity of the operator or the machine.
const WITHHELD_PREFIXES: [&str; 20] = [
    "CGS_",
    "ccrgov",
    "attestationReport",
    "TRUSTAUTHORITY_",
    "AWS_",
    "MINIO_",
    "MC_HOST_",
    "AZURE_",
    "AZCOPY_",
    "ARM_",
    "IDENTITY_",
    "IMDS_",
    "MSI_",
    "GOOGLE_",
    "CLOUDSDK_",
    "VAULT_",
    "BAO_",
    "RCLONE_",
    "KUBECONFIG",
    "SSH_AUTH_SOCK",
];

/// Options that select the workload.
#[derive(Debug, Clone, clap::Args)]
#[command(group = clap::ArgGroup::new("workload").args(["answers", "jobs", "program"]))]
pub struct WorkloadArgs {
    /// Run the built-in query engine, as under a contract for queries
    #[arg(long)]
    answers: bool,
    /// Run the built-in job runner, as under a contract for jobs
    #[arg(long)]
    jobs: bool,
    /// Libraries of the job runner: `sql`, `standard`, `ml`, `spark` or a hash-pinned lock file [default: `standard`,
    /// or `spark` with --group-address. Under a contract for jobs, `standard` is installed when a job first needs it]
    #[arg(long, value_name = "NAME|FILE", conflicts_with_all = ["answers", "program"])]
    environment: Option<PathBuf>,
    /// Also run Spark jobs, and listen for the other runners at this address. The default port is 8302, and port 0
    /// selects a free port
    #[arg(long, value_name = "IP[:PORT]", value_parser = parse_group_address, conflicts_with_all = ["answers", "program"])]
    group_address: Option<SocketAddr>,
    /// Number of Spark tasks that this runner executes at a time [default: the number of cores]
    #[arg(long, value_name = "N", requires = "group_address", conflicts_with_all = ["answers", "program"])]
    cores: Option<NonZeroU16>,
    /// Directory for the encrypted outputs of jobs that were proposed with `--store host` [default: upload them to
    /// the service's machine, if it keeps files]
    #[arg(long, value_name = "DIR", conflicts_with_all = ["answers", "program"])]
    output_dir: Option<PathBuf>,
    /// Directory for unencrypted rows that do not fit into memory. Use an encrypted disk [default: a private directory
    /// in /dev/shm]
    #[arg(long, value_name = "DIR")]
    work_dir: Option<PathBuf>,
    /// Pass this environment variable to the workload although it can hold a credential; can be repeated
    #[arg(long, value_name = "NAME")]
    keep_env: Vec<OsString>,
    /// Workload command to run, followed by its arguments
    #[arg(last = true, value_name = "PROGRAM")]
    program: Vec<OsString>,
}

impl WorkloadArgs {
    /// Returns whether the options leave the choice of the workload to the contract.
    pub fn is_implied(&self) -> bool {
        !self.answers && !self.jobs && self.program.is_empty()
    }

    /// Returns these options with the workload that the contract's purpose implies, unless they select one.
    pub async fn for_contract(&self, contract: &str, service: &Service) -> Result<Self> {
        if !self.is_implied() {
            return Ok(self.clone());
        }
        let is_for_runner = self.environment.is_some() || self.group_address.is_some() || self.output_dir.is_some();
        match Purpose::read(service, contract).await? {
            Some(Purpose::Jobs) => Ok(Self { jobs: true, ..self.clone() }),
            Some(Purpose::Queries) if !is_for_runner => Ok(Self { answers: true, ..self.clone() }),
            Some(Purpose::Queries) => {
                Err(argument!("these options apply to the job runner, but {contract} is for queries"))
            }
            None => Err(argument!(
                "{contract} does not say whether it is for jobs or for queries. Pass --answers, --jobs or -- PROGRAM"
            )),
        }
    }

    /// Gives a job runner this directory for its outputs, unless the options specify one.
    pub fn with_default_output_dir(mut self, directory: Option<PathBuf>) -> Self {
        self.output_dir = self.output_dir.or(directory.filter(|_| self.jobs));
        self
    }

    /// Returns the libraries that the runner starts with, which need to suffice only for SQL.
    fn lock(&self, purpose: Option<Purpose>) -> Result<Lock> {
        let engine = match self.group_address {
            Some(_) => Engine::Spark { workers: 1 },
            None => Engine::DuckDb,
        };
        engine.select_lock_for(self.environment.as_deref(), ScriptKind::Sql, purpose).map_err(TaskError::Argument)
    }
}

/// A workload that is ready to start.
#[derive(derive_more::Debug)]
#[debug("Workload")]
pub struct Workload {
    kind: WorkloadKind,
    directory: WorkDirectory,
    /// Variables that the workload inherits despite [`WITHHELD_PREFIXES`].
    kept: Vec<OsString>,
    data_dir: Option<PathBuf>,
}

enum WorkloadKind {
    Command(Vec<OsString>),
    BuiltIn {
        workload: PythonWorkload,
        arguments: Vec<OsString>,
        /// The libraries that are installed when the job runner asks for them.
        on_demand: Option<Lock>,
    },
}

impl Workload {
    /// Finds the command, or installs and tests the built-in workload. This precedes the checks, which can use up key
    /// releases.
    pub async fn prepare(
        args: &WorkloadArgs,
        contract: &str,
        data_dir: Option<&Path>,
        service: &Service,
        profile: &ActiveProfile<'_>,
    ) -> Result<Self> {
        let layout = match (args.jobs, args.answers) {
            (true, _) => work_directory::JOBS,
            (_, true) => work_directory::QUERIES,
            _ => work_directory::PROGRAM,
        };
        let url = profile.profiles.load(&profile.name)?.url;
        let directory = WorkDirectory::open(args.work_dir.as_deref(), &format!("{url} {contract}"), layout)?;
        let kind = if args.answers || args.jobs {
            WorkloadKind::built_in(args, contract, &directory, service, profile).await?
        } else {
            program::require_runnable(&args.program)?;
            work_directory::create(&directory.rows())?;
            WorkloadKind::Command(args.program.clone())
        };
        Ok(Self { kind, directory, kept: args.keep_env.clone(), data_dir: data_dir.map(path::absolute).transpose()? })
    }

    /// Returns the workload's name for the ledger. It omits the directory and the arguments, which can be confidential.
    pub fn public_name(&self) -> String {
        match &self.kind {
            WorkloadKind::Command(words) => {
                let name = words.first().and_then(|program| Path::new(program).file_name());
                name.unwrap_or_default().to_string_lossy().into_owned()
            }
            WorkloadKind::BuiltIn { workload, .. } => workload.package.title.to_owned(),
        }
    }

    /// Runs the workload until it exits. The first signal asks it to stop, and the second signal kills it.
    pub async fn run(&self, port: u16, mut signals: Signals, profile: &ActiveProfile<'_>) -> Result {
        let is_built_in = matches!(self.kind, WorkloadKind::BuiltIn { .. });
        // Only the foreground process group can read from a terminal. Any other workload gets its own group, so that
        // signals also reach the processes that it starts.
        let shares_terminal = !is_built_in && io::stdin().is_terminal();
        let (name, mut command) = self.command(port)?;
        if !shares_terminal {
            command.process_group(0);
        }
        let installer = match &self.kind {
            WorkloadKind::BuiltIn { on_demand: Some(lock), .. } => Some(Installer::connect(lock, &mut command)?),
            _ => None,
        };
        let install = async {
            if let Some(installer) = installer {
                installer.serve(profile.reporter).await;
            }
            std::future::pending().await
        };
        let mut program = Program::spawn(name, command)?;
        let id = Pid::from_child(&program.child);
        // An error means that the workload has already exited.
        let send = |signal| match shares_terminal {
            true => kill_process(id, signal).unwrap_or_default(),
            false => kill_process_group(id, signal).unwrap_or_default(),
        };
        let mut is_stopping = false;
        let stop = async {
            let deleted = async {
                while !(is_built_in && self.directory.is_deleted()) {
                    tokio::time::sleep(DELETION_INTERVAL).await;
                }
            };
            let signal = tokio::select! {
                signal = signals.next() => signal,
                () = deleted => Signal::TERM,
            };
            is_stopping = true;
            match signal {
                // A built-in workload finishes its current question only after SIGTERM, and needs its children for that.
                _ if is_built_in => kill_process(id, Signal::TERM).unwrap_or_default(),
                // The terminal has delivered Ctrl-C to the workload too.
                Signal::INT if shares_terminal => {}
                signal => send(signal),
            }
            profile.reporter.note(format!(
                "waiting up to {} seconds for the workload to stop. Press Ctrl-C to kill it",
                STOP_TIMEOUT.as_secs()
            ));
            let _ = tokio::time::timeout(STOP_TIMEOUT, signals.next()).await;
            send(Signal::KILL);
            std::future::pending().await
        };
        let status = tokio::select! {
            status = program.wait() => status?,
            never = stop => never,
            never = install => never,
        };
        if is_built_in {
            if self.directory.is_deleted() {
                bail!("the work directory {} was deleted. Start the clean room again", self.directory.path.display());
            }
            if is_stopping {
                return Ok(());
            }
        }
        program.outcome(status)
    }

    /// Returns the workload's name for messages, and its command.
    fn command(&self, port: u16) -> Result<(String, Command)> {
        let (name, mut command) = match &self.kind {
            WorkloadKind::Command(words) => (program::require_runnable(words)?, program::command(words)),
            WorkloadKind::BuiltIn { workload, arguments, .. } => {
                let mut command = workload.command();
                command.args(arguments).current_dir(&self.directory.path).stdin(Stdio::null());
                (workload.package.title.to_owned(), command)
            }
        };
        for (name, _) in env::vars_os().filter(|(name, _)| is_withheld(name) && !self.kept.contains(name)) {
            command.env_remove(name);
        }
        command.env("GOVERNANCE_PORT", port.to_string()).env(WORK_DIR_VARIABLE, self.directory.rows());
        command.envs(self.data_dir.iter().map(|directory| ("CGS_DATA_DIR", directory)));
        Ok((name, command))
    }
}

impl WorkloadKind {
    async fn built_in(
        args: &WorkloadArgs,
        contract: &str,
        directory: &WorkDirectory,
        service: &Service,
        profile: &ActiveProfile<'_>,
    ) -> Result<Self> {
        let purpose = match args.jobs && args.environment.is_none() {
            // The checks explain why a contract cannot be read, and `standard` suits any contract.
            true => Purpose::read(service, contract).await.unwrap_or_default(),
            false => None,
        };
        let environment = args.lock(purpose)?;
        args.group_address.map(check_group_address).transpose()?;
        let sources = directory.sources();
        let mut arguments: Vec<OsString> = Vec::new();
        if let Some(address) = args.group_address {
            runner::require_java(&sources).await?;
            arguments.push(format!("--group-address={address}").into());
            arguments.extend(args.cores.map(|cores| format!("--cores={cores}").into()));
        }
        if let Some(output_dir) = args.output_dir.as_deref().map(path::absolute).transpose()? {
            make_directory(&output_dir)?;
            arguments.extend(["--output-dir".into(), output_dir.into()]);
        }
        let on_demand = Lock::named(ON_DEMAND).filter(|_| purpose == Some(Purpose::Jobs));
        if on_demand.is_some() {
            let file = runner::default_lock_file(&sources, ON_DEMAND);
            arguments.extend(["--on-demand".into(), file.into()]);
        }
        let workload = match args.jobs {
            true => runner::install(&environment, &sources, profile.reporter).await?,
            false => QUERY_ENGINE.install(&sources, profile.reporter).await?,
        };
        if args.jobs {
            runner::require_sandbox(&workload, &directory.path).await?;
        }
        Ok(Self::BuiltIn { workload, arguments, on_demand })
    }
}

fn parse_group_address(text: &str) -> Result<SocketAddr, &'static str> {
    let address = text.parse().or_else(|_| text.parse().map(|ip| SocketAddr::new(ip, GROUP_PORT)));
    address.map_err(|_| "expected an IP address with an optional port, such as 10.0.0.5:8302")
}

/// Binds the address briefly, so that a mistake costs neither a download nor a key release.
fn check_group_address(address: SocketAddr) -> Result {
    if address.ip().is_unspecified() {
        return Err(argument!(
            "--group-address: other runners cannot connect to {address}. Use one of this machine's own addresses"
        ));
    }
    TcpListener::bind(address).map(drop).map_err(|why| {
        usage!("cannot listen on {address}: {why}. --group-address needs an address of this machine and a free port")
    })
}

fn is_withheld(name: &OsStr) -> bool {
    let has_prefix = |prefix: &&str| name.as_encoded_bytes().starts_with(prefix.as_bytes());
    WITHHELD_PREFIXES.iter().any(has_prefix)
}
