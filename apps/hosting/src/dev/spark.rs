//! The Spark runners of `cgs dev --jobs`, which are installed and started only when a run needs them.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use client::{RunStatus, Service};
use hyper::Method;
use protocol::jobs::{Job, SPARK_LANGUAGE};
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError, bail},
    jobs::{JobVersion, Lock, RUNNERS_STARTING, RUNNERS_UNAVAILABLE, environment_label, runner},
    python::PythonWorkload,
    reporter::Reporter,
};

use super::room::RunningWorkload;
use crate::local_api;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which an obstacle, such as a missing Java runtime, is checked again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How often the installation or the runners can fail before a run gets no further runners.
const MAX_FAILURES: u32 = 3;

/// Runners that share one sidecar and one environment. The pool grows to the largest group that a run has needed.
pub(super) struct SparkPool {
    lock: Lock,
    directory: PathBuf,
    /// The directory of the `host` output store.
    outputs: PathBuf,
    sidecar_port: u16,
    installed: Option<PythonWorkload>,
    /// Keyed by the number of the runner's directory. A replacement takes over that directory, and with it the lease.
    runners: BTreeMap<u32, RunningWorkload>,
}

/// An open run of any job.
struct OpenRun {
    id: String,
    job: Job,
    failures: u32,
    next_check: Instant,
    last_report: Option<String>,
}

impl SparkPool {
    /// Creates an empty pool, whose environment is `chosen` if that contains Spark.
    pub(super) fn new(chosen: &Lock, directory: PathBuf, outputs: PathBuf, sidecar_port: u16) -> Result<Self> {
        let lock = match runner::has_spark(chosen) {
            true => chosen.clone(),
            false => Lock::select(Some(Path::new("spark"))).map_err(TaskError::Argument)?,
        };
        Ok(Self { lock, directory, outputs, sidecar_port, installed: None, runners: BTreeMap::new() })
    }

    /// Announces the pool's environment, so that authors are not told to ask an operator for runners.
    pub(super) async fn announce(&self) -> Result {
        let announcement = json!({
            "ready": "jobs", "version": env!("CARGO_PKG_VERSION"), "languages": [SPARK_LANGUAGE],
            "environment": self.lock.environment(),
        });
        self.record("jobs", &announcement).await
    }

    /// Starts runners for the contract's Spark runs, until a signal interrupts an installation. Any other failure is
    /// only reported, because an exit of `cgs dev` would delete the approved jobs.
    pub(super) async fn serve(&mut self, service: &Service, contract: &str, reporter: &Reporter) -> Result {
        let mut runs = Vec::new();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            // The caller notices if the node has exited.
            if update_runs(&mut runs, service, contract).await.is_err() {
                continue;
            }
            for run in &mut runs {
                if run.failures >= MAX_FAILURES || Instant::now() < run.next_check {
                    continue;
                }
                let why = match self.provide_runners(run, reporter).await {
                    Ok(()) => continue,
                    Err(TaskError::Interrupted) => return Ok(()),
                    Err(why) => why,
                };
                let message = match run.failures {
                    MAX_FAILURES.. => format!("Cancel the run, and run the job again after fixing this: {why}"),
                    _ => text_diff::sentence(&why.to_string()),
                };
                self.report(run, RUNNERS_UNAVAILABLE, message, reporter).await;
                run.next_check = Instant::now() + RETRY_INTERVAL;
            }
        }
    }

    pub(super) fn into_runners(self) -> impl Iterator<Item = RunningWorkload> {
        self.runners.into_values()
    }

    async fn provide_runners(&mut self, run: &mut OpenRun, reporter: &Reporter) -> Result {
        let Some(size) = run.job.group_size() else {
            return Ok(());
        };
        if run.job.environment.as_ref() != Some(self.lock.environment()) {
            bail!(
                "this simulation runs Spark only in the environment {}. Propose the job with that environment, or \
                 restart the simulation with the job's environment",
                environment_label(self.lock.environment())
            );
        }
        self.remove_exited(reporter).inspect_err(|_| run.failures += 1)?;
        let is_short = self.runners.len() < size as usize;
        if is_short {
            check_memory(size, run.job.limits.memory_mib, machine_memory_mib())?;
            let workload = self.install(run, reporter).await?;
            self.start(&workload, size).inspect_err(|_| run.failures += 1)?;
        }
        // The runners that were started for another run also remove this run's obstacle.
        if is_short || run.last_report.is_some() {
            let message = format!("Starting {size} Spark runners on this machine.");
            self.report(run, RUNNERS_STARTING, message, reporter).await;
        }
        Ok(())
    }

    /// Fails if a runner has exited since the last call.
    fn remove_exited(&mut self, reporter: &Reporter) -> Result {
        let mut exited = None;
        self.runners.retain(|_, runner| {
            let Err(why) = runner.require_running() else {
                return true;
            };
            exited = Some((why, runner.log.clone()));
            false
        });
        let Some((why, log)) = exited else { return Ok(()) };
        reporter.note(why);
        bail!("a Spark runner has exited. The reason is in {}", log.display())
    }

    async fn install(&mut self, run: &mut OpenRun, reporter: &Reporter) -> Result<PythonWorkload> {
        if let Some(workload) = &self.installed {
            return Ok(workload.clone());
        }
        let sources = self.directory.join("python");
        runner::require_java(&sources).await?;
        if !runner::is_installed(&self.lock)? {
            let message =
                "Installing Spark, which can take several minutes. The simulation's terminal shows the progress.";
            self.report(run, RUNNERS_STARTING, message.into(), reporter).await;
        }
        let workload = runner::set_up(&self.lock, &sources, reporter).await;
        Ok(self.installed.insert(workload.inspect_err(|_| run.failures += 1)?).clone())
    }

    fn start(&mut self, workload: &PythonWorkload, size: u32) -> Result {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let workers = size.saturating_sub(1).max(1);
        let cores = format!("--cores={}", cores.div_ceil(workers as usize));
        let options = ["--spark-only", "--group-address=127.0.0.1:0", &cores, "--output-dir"];
        let arguments: Vec<&Path> = options.into_iter().map(Path::new).chain([self.outputs.as_path()]).collect();
        for number in 1..=size {
            if let Entry::Vacant(seat) = self.runners.entry(number) {
                let directory = self.directory.join(number.to_string());
                seat.insert(RunningWorkload::start(workload, &arguments, &directory, self.sidecar_port)?);
            }
        }
        Ok(())
    }

    /// Prints a new message, and records it for those who wait for the run in another terminal or in the web UI.
    async fn report(&self, run: &mut OpenRun, code: &str, message: String, reporter: &Reporter) {
        if run.last_report.as_ref() == Some(&message) {
            return;
        }
        let event = json!({ "run": run.id, "code": code, "message": message });
        // The service refuses events while a party withholds its consent, which the run's state then shows.
        if self.record("jobs-waiting", &event).await.is_ok() {
            reporter.note(format!("run {}: {message}", run.id));
            run.last_report = Some(message);
        }
    }

    async fn record(&self, id: &str, event: &Value) -> Result {
        let address = format!("127.0.0.1:{}", self.sidecar_port);
        let response = local_api::send_request(&address, Method::PUT, &format!("/events?id={id}"), Some(event)).await;
        match response.map_err(TaskError::Node)? {
            response if (200..300).contains(&response.status) => Ok(()),
            response => Err(response.to_error()),
        }
    }
}

/// Removes the runs that have ended, and adds the new runs.
async fn update_runs(runs: &mut Vec<OpenRun>, service: &Service, contract: &str) -> Result {
    let open = service.open_runs(contract).await?;
    runs.retain(|run| open.iter().any(|question| question.id == run.id));
    for RunStatus { id, analysis, .. } in open {
        if runs.iter().all(|run| run.id != id)
            && let Some(version) = JobVersion::fetch(service, contract, &analysis).await?
        {
            runs.push(OpenRun {
                id,
                job: version.definition.job,
                failures: 0,
                next_check: Instant::now(),
                last_report: None,
            });
        }
    }
    Ok(())
}

/// A JVM grows towards its limit whatever the data's size. Scratch space is not counted, as samples need little.
fn check_memory(runners: u32, each_mib: u64, machine_mib: Option<u64>) -> Result {
    let needed = each_mib.saturating_mul(runners.into());
    match machine_mib {
        Some(machine) if machine < needed => bail!(
            "the job needs {needed} MiB of memory ({runners} runners with {each_mib} MiB each), but this machine has \
             {machine} MiB. Cancel the run, and propose the job with fewer --workers or a lower --memory-mib"
        ),
        _ => Ok(()),
    }
}

/// Returns the size of the machine's memory, or the container's limit if that is lower.
fn machine_memory_mib() -> Option<u64> {
    let number = |file: &str, label: &str| -> Option<u64> {
        let text = fs::read_to_string(file).ok()?;
        let value = text.lines().find_map(|line| line.strip_prefix(label))?;
        value.split_whitespace().next()?.parse().ok()
    };
    let machine = number("/proc/meminfo", "MemTotal:").map(|kib| kib >> 10);
    let container = number("/sys/fs/cgroup/memory.max", "").map(|bytes| bytes >> 20);
    machine.into_iter().chain(container).min()
}
