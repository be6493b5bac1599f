//! A test node on a simulated disk that loses unsynced data, and a record of what its clients have seen.

use std::{
    path::{Path, PathBuf},
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use disk::SimDisk;
use kv::Tx;
use replication::Background;

use super::*;

/// The node's ledger directory on the simulated disk. The first start must create its parent directory, which also
/// contains the state directory `STATE`.
pub(super) const LEDGER: &str = "/srv/cgs/ledger";
pub(super) const STATE: &str = "/srv/cgs/ledger.state";

const MAP: &str = "public:test.values";

/// The configuration of a test node that runs on a simulated disk.
pub(super) struct Node {
    config: Arc<Config>,
    /// The SEV-SNP guest in which the node runs, if any.
    pub(super) guest: Option<attestation::Guest>,
    /// Holds the node's output files, which are on the real disk.
    _place: Fixture,
}

/// The responses that clients have received. Clone it to explore alternative sequences of events.
#[derive(Clone, Default)]
pub(super) struct Clients {
    service: Option<PublicKey>,
    answered: Vec<(String, TxId)>,
}

/// A test write: the key to write, and a function that can modify the transaction to request a snapshot or the end of a
/// ledger chunk after it.
pub(super) type Write = (&'static str, fn(PendingTransaction) -> PendingTransaction);

#[derive(Debug)]
pub(super) enum SimulatedProcessFailure {
    /// Startup was rejected, or the process stopped.
    Stopped(String),
    /// The process kept running although an acknowledged write was missing.
    Lost(String),
}

fn stopped(why: impl ToString) -> SimulatedProcessFailure {
    SimulatedProcessFailure::Stopped(why.to_string())
}

impl Node {
    pub(super) fn new() -> Self {
        Self::with_command("Start")
    }

    /// Creates a node with the given `command.type`.
    pub(super) fn with_command(command: &str) -> Self {
        let mut fixture = Fixture::new();
        fixture.config["command"]["type"] = json!(command);
        fixture.config["ledger"] = json!({ "directory": LEDGER });
        fixture.config["node_state"] = json!({ "directory": STATE });
        fixture.config["snapshots"] = json!({ "directory": "/srv/cgs/snapshots" });
        // Write the service certificate to `/dev/null`. A certificate file on the real disk would look like a trace of
        // a previous service when a test uses another simulated disk.
        fixture.config["command"]["service_certificate_file"] = json!("/dev/null");
        let config = Arc::new(Config::parse(&fixture.config.to_string()).unwrap());
        Self { config, guest: None, _place: fixture }
    }

    /// Runs one node process, which starts, performs `writes` and stops.
    pub(super) fn run_process(
        &self,
        disk: &SimDisk,
        clients: &mut Clients,
        writes: &[Write],
    ) -> Result<(), SimulatedProcessFailure> {
        runtime().block_on(async {
            let started = self.write(disk, clients, writes).await?;
            started.replica.stop().await.map_err(SimulatedProcessFailure::Stopped)
        })
    }

    /// Creates a service and opens it, so that it can be recovered.
    pub(super) fn open(&self, disk: &SimDisk, clients: &mut Clients) {
        runtime().block_on(async {
            let started = self.write(disk, clients, &[]).await.unwrap();
            open_service(&started).await;
            started.replica.stop().await.unwrap();
        });
    }

    /// Runs one node process whose `writes` end a ledger chunk, and stops it once the Raft log has been truncated.
    pub(super) fn run_until_log_is_truncated(&self, disk: &SimDisk, clients: &mut Clients, writes: &[Write]) {
        runtime().block_on(async {
            let started = self.write(disk, clients, writes).await.unwrap();
            let raft = started.replica.raft().wait(Some(Duration::from_secs(10)));
            let is_cut = raft.metrics(|now| now.purged.is_some() && now.purged == now.last_applied, "the log is cut");
            is_cut.await.unwrap();
            started.replica.stop().await.unwrap();
        });
    }

    async fn write(
        &self,
        disk: &SimDisk,
        clients: &mut Clients,
        writes: &[Write],
    ) -> Result<StartedNode, SimulatedProcessFailure> {
        let disk = Arc::new(disk.clone());
        let machine =
            Machine { disk, segment_bytes: 16 << 10, background: Background::Inline, guest: self.guest.clone() };
        let digest = tokio::task::spawn_blocking(String::new);
        let started =
            start(machine, &self.config, &|_| Ok(()), digest, Links::default(), NOW).await.map_err(stopped)?;
        clients.check(&started).map_err(SimulatedProcessFailure::Lost)?;
        for (key, kind) in writes {
            let mut tx = Tx::new(started.replica.state());
            tx.put(MAP, *key, *key);
            let answer = started.replica.submit(kind(PendingTransaction::new(tx, [0; 32]))).await;
            clients.answered.push(((*key).to_owned(), answer.map_err(stopped)?));
        }
        Ok(started)
    }
}

fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

impl Clients {
    /// Forgets the known service key, so that the next service is accepted, as clients do after a recovery.
    pub(super) fn forget_service(&mut self) {
        self.service = None;
    }

    /// Checks that the service has the key that the clients know, and contains every acknowledged write.
    fn check(&mut self, started: &StartedNode) -> Result<(), String> {
        let key = started.identity.service_key.public();
        if self.service.get_or_insert_with(|| key.clone()) != key {
            return Err("another service is in the fixture of this one".into());
        }
        let committed = started.replica.committed();
        let is_there =
            |key: &str, written| committed.state.get(MAP, key.as_bytes()).is_some_and(|found| found.written == written);
        match self.answered.iter().find(|(key, written)| !is_there(key, *written)) {
            Some((key, written)) => Err(format!("{key} was answered with {written} and is lost")),
            None => Ok(()),
        }
    }
}

pub(super) fn files(disk: &dyn Disk, directory: &Path) -> Vec<PathBuf> {
    let paths = disk.list(directory).unwrap().into_iter().map(|name| directory.join(name));
    paths.flat_map(|path| if disk.list(&path).is_ok() { files(disk, &path) } else { vec![path] }).collect()
}

/// Returns the step size with which an exhaustive test samples its cases. That is `many` by default, or 1 (every case)
/// if `EVERY_PLACE=1`, which `cargo xtask seeds` sets.
pub(crate) fn one_in(many: usize) -> usize {
    if std::env::var_os("EVERY_PLACE").is_some() { 1 } else { many }
}

/// Runs `work` for every item in parallel on all CPUs, and returns the results in arbitrary order.
pub(super) fn for_all<T: Sync, R: Send>(all: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let results = Mutex::new(Vec::new());
    let threads = std::thread::available_parallelism().map_or(2, usize::from);
    std::thread::scope(|scope| {
        for _ in 0..threads {
            scope.spawn(|| {
                while let Some(one) = all.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let result = work(one);
                    results.lock().unwrap().push(result);
                }
            });
        }
    });
    results.into_inner().unwrap()
}
