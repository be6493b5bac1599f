//! Starts, watches and stops the processes of a simulation.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use client::{Events, Profiles, Range, Service};
use futures_util::future::join_all;
use tasks::{
    error::{Result, TaskError},
    jobs::{Lock, runner},
    members::new_keys,
    new_file::make_directory,
    program::Program,
    python::PythonWorkload,
    queries::{SampleQuery, engine::QUERY_ENGINE},
    reporter::Reporter,
};

use super::{
    CONTRACT, DevOptions, Started,
    consortium::{DevConsortium, DevContract, DevWorkload, Party},
    data,
    room::{self, RunningWorkload},
    sample::{self, EncryptedTable},
    spark::SparkPool,
};
use crate::{
    address, child_process,
    local_service::{self, Founder, LocalNode, Sidecar, SidecarSetup, WorkingDirectory},
};

const POLL_INTERVAL: Duration = Duration::from_millis(5);
const ANNOUNCEMENT_INTERVAL: Duration = Duration::from_millis(100);
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(300);

/// The working directory and child processes of a simulation.
pub(super) struct Processes {
    place: WorkingDirectory,
    node: Option<LocalNode>,
    sidecars: Vec<Sidecar>,
    /// The query engine or job runner of each contract.
    workloads: Vec<RunningWorkload>,
    pub(super) program: Option<Program>,
}

/// A contract's simulated clean room.
struct RoomSetup {
    contract: &'static str,
    /// The directory that contains the working directories of the sidecar and the built-in workload.
    directory: PathBuf,
    /// The port of the sidecar API.
    port: u16,
}

impl Processes {
    pub(super) fn new(place: WorkingDirectory) -> Self {
        Self { place, node: None, sidecars: Vec::new(), workloads: Vec::new(), program: None }
    }

    /// Starts the service and the clean rooms. The sidecar of the contract [`CONTRACT`] listens on `port`.
    pub(super) async fn start(
        &mut self,
        (args, parties): (&DevOptions, &[String]),
        port: u16,
        spark: &mut Option<SparkPool>,
        reporter: &Reporter,
    ) -> Result<Started> {
        let sources = self.place.path.join("python");
        let answers = match args.answers {
            true => Some(QUERY_ENGINE.install(&sources, reporter).await?),
            false => None,
        };
        let runner = match args.jobs {
            true => {
                let lock = Lock::select(args.environment.as_deref()).map_err(TaskError::Argument)?;
                *spark = Some(SparkPool::new(&lock, self.place.path.join("spark"), self.output_directory(), port)?);
                Some(runner::install(&lock, &sources, reporter).await?)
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
        Ok(Started { consortium: service, query_engine: answers, sample })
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
    async fn start_service(&mut self, parties: &[String], args: &DevOptions) -> Result<DevConsortium> {
        let keys = self.place.path.join("keys");
        let mut files = Vec::new();
        for (number, party) in parties.iter().enumerate() {
            // Only the first party gets an encryption key for a recovery share. One share is enough, and this key is
            // the slowest to generate.
            files.push(new_keys::for_simulation(party, &keys, number == 0)?);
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
    async fn provision_data(&self, args: &DevOptions, agreed: &DevConsortium) -> Result {
        for given in &args.data {
            data::provide(given, args, &self.place.path, &self.data_directory())?;
        }
        for secret in &args.secret {
            let service = agreed.service_for(&secret.owner)?;
            service.put_secret(CONTRACT, &secret.name, &secret.value.0).await?;
        }
        Ok(())
    }

    pub(super) fn data_directory(&self) -> PathBuf {
        self.place.path.join("data")
    }

    pub(super) fn output_directory(&self) -> PathBuf {
        self.place.path.join("outputs")
    }

    /// Waits for the workload to exit. Fails if the node, the sidecar or a built-in workload exits first.
    pub(super) async fn wait_for_exit(&mut self) -> Result {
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

    pub(super) async fn stop(&mut self, spark: Option<SparkPool>) {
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
