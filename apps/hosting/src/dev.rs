//! A simulation of everything that a clean room's workload needs, on a single machine.

mod consortium;
mod data;
mod jobs;
mod options;
mod processes;
mod room;
mod sample;
mod spark;

use std::{
    ffi::OsString,
    path::{Path, PathBuf},
};

use client::Profiles;
use tasks::{
    data::secret::SecretArgument,
    error::{Result, argument},
    program::Program,
    python::PythonWorkload,
    queries::SampleQuery,
    reporter::Reporter,
};

use crate::local_service::WorkingDirectory;
use consortium::DevConsortium;
pub use options::OwnedArgument;
use processes::Processes;
pub use sample::TITLE as SAMPLE_TITLE;
use spark::SparkPool;

/// ID of the contract that the simulated clean room runs under.
pub const CONTRACT: &str = "trial";
/// The party to create if the options specify none.
const DEFAULT_PARTY: &str = "ada";

/// What the parties provide, and what the clean room runs.
#[derive(Debug)]
#[allow(clippy::struct_excessive_bools, reason = "each is a choice of its own")]
pub struct DevOptions {
    pub data: Vec<OwnedArgument<PathBuf>>,
    /// Whether a directory is provided as separate files.
    pub parts: bool,
    pub secret: Vec<OwnedArgument<SecretArgument>>,
    pub budget: Vec<String>,
    /// Whether the clean room runs the query engine.
    pub answers: bool,
    /// Whether the clean room runs the job runner.
    pub jobs: bool,
    /// The job runner's libraries.
    pub environment: Option<PathBuf>,
    pub allow_private_outputs: bool,
}

impl DevOptions {
    /// Returns the party that can receive private outputs. It must review last, which only one party can do.
    fn private_recipient(&self) -> Option<&str> {
        let mut owners = self.data.iter().map(|data| data.owner.as_str());
        let first = owners.next().filter(|_| self.allow_private_outputs)?;
        owners.find(|owner| *owner != first)
    }
}

/// A simulation. It must be [stopped](Self::stop), also after a failure.
#[derive(derive_more::Debug)]
#[debug("DevEnvironment")]
pub struct DevEnvironment {
    options: DevOptions,
    /// The parties' names, which are also those of their profiles.
    pub parties: Vec<String>,
    processes: Processes,
    spark: Option<SparkPool>,
}

/// What a simulation has started.
#[derive(derive_more::Debug)]
#[debug("Started")]
pub struct Started {
    consortium: DevConsortium,
    pub query_engine: Option<PythonWorkload>,
    pub sample: Option<SampleQuery>,
}

impl Started {
    pub fn profiles(&self) -> &Profiles {
        &self.consortium.profiles
    }
}

impl DevEnvironment {
    /// Checks the options, and creates the working directory. Without `directory`, that is a temporary one.
    pub fn plan(options: DevOptions, directory: Option<&Path>) -> Result<Self> {
        let mut parties = options::parties(&options.data, &options.secret, DEFAULT_PARTY)?;
        if options.answers {
            parties = room::with_default_parties(parties);
        }
        if options.allow_private_outputs && options.private_recipient().is_none() {
            return Err(argument!("--allow-private-outputs needs --data from two owners"));
        }
        let processes = Processes::new(WorkingDirectory::new(directory, "cgs-dev-")?);
        Ok(Self { options, parties, processes, spark: None })
    }

    /// Starts the service and the clean rooms. The sidecar of the contract [`CONTRACT`] listens on `port`.
    pub async fn start(&mut self, port: u16, reporter: &Reporter) -> Result<Started> {
        Box::pin(self.processes.start((&self.options, &self.parties), port, &mut self.spark, reporter)).await
    }

    pub fn start_program(&mut self, words: &[OsString], variables: &[(&'static str, String)]) -> Result {
        self.processes.program = Some(Program::start(words, variables)?);
        Ok(())
    }

    /// Starts Spark's runners when a job needs them, and returns once the program or any other process exits.
    pub async fn serve(&mut self, started: &Started, reporter: &Reporter) -> Result {
        let starting_spark = async {
            match &mut self.spark {
                Some(spark) => Box::pin(spark.serve(started.consortium.first()?, CONTRACT, reporter)).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            failed = starting_spark => failed,
            ended = self.processes.wait_for_exit() => ended,
        }
    }

    pub async fn stop(mut self) {
        self.processes.stop(self.spark).await;
    }

    /// Returns the directory of encrypted data, which the clean room reads and the web UI writes to.
    pub fn data_directory(&self) -> PathBuf {
        self.processes.data_directory()
    }

    /// Returns the directory of the job runner's `host` output store.
    pub fn output_directory(&self) -> PathBuf {
        self.processes.output_directory()
    }
}
