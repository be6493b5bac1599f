//! A test service with some history, whose keys are then lost.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use disk::{Disk, SimDisk};
use kv::{State, TxId};
use replication::Replica;

use crate::common::{Keys, has, recovery::latest, write};

pub(crate) const CHUNK: u64 = 20_000;
pub(crate) const DIRECTORY: &str = "/node";
pub(crate) const LEDGER: &str = "/node/ledger";

/// An open service on a simulated disk.
pub(crate) struct World {
    pub(crate) disk: SimDisk,
    pub(crate) keys: Keys,
    pub(crate) replica: Replica,
    /// The key and transaction ID of each committed write. Each value equals its key.
    pub(crate) writes: Vec<(String, TxId)>,
}

/// Creates a disk that contains a node's directory.
pub(crate) fn new_disk() -> SimDisk {
    let disk = SimDisk::new();
    disk.create_dir(Path::new(DIRECTORY)).unwrap();
    disk.sync_dir(Path::new("/"), "test").unwrap();
    disk
}

impl World {
    /// Creates, opens and restarts a service, so that it has several chunks, ledger secrets and views. The last chunk
    /// is left open.
    pub(crate) async fn new() -> Self {
        let disk = new_disk();
        let mut keys = Keys::new();
        let replica = keys.start(Arc::new(disk.clone()), DIRECTORY, CHUNK).await.unwrap();
        keys.open_service(&replica).await;
        let mut world = Self { disk, keys, replica, writes: Vec::new() };
        world.fill("first").await;
        world.stop().await;
        world.replica = world.keys.start(world.disk(), DIRECTORY, CHUNK).await.unwrap();
        world.fill("second").await;
        let names = world.disk.list(Path::new(LEDGER)).unwrap();
        assert!(names.len() > 2 && names.iter().any(|name| !name.ends_with(".committed")), "{names:?}");
        world
    }

    async fn fill(&mut self, name: &str) {
        let replica = self.replica.clone();
        for number in 0..7 {
            self.write(&replica, &format!("{name} {number}")).await;
        }
        replica.submit(self.keys.rekey(&replica)).await.unwrap();
        for number in 7..9 {
            self.write(&replica, &format!("{name} {number}")).await;
        }
    }

    /// Writes a public and a private value.
    pub(crate) async fn write(&mut self, replica: &Replica, key: &str) {
        let at = replica.submit(write(replica.committed().state.clone(), key, key.as_bytes())).await.unwrap();
        self.writes.push((key.to_owned(), at));
    }

    /// Stops the service and returns its last state.
    pub(crate) async fn stop(&mut self) -> State {
        self.replica.stop().await.unwrap();
        self.keys.secrets = (*self.replica.secrets()).clone();
        assert!(self.keys.secrets.contains(&latest(&self.keys.secrets)));
        self.replica.committed().state.clone()
    }

    /// Checks that `state` contains every recorded write.
    pub(crate) fn check(&self, state: &State) {
        for (key, at) in &self.writes {
            assert!(has(state, key, key.as_bytes(), *at), "{key}, written by {at}, is lost");
        }
    }

    /// Checks that `state` contains every recorded write up to `last`.
    pub(crate) fn check_up_to(&self, state: &State, last: TxId) {
        for (key, at) in self.writes.iter().filter(|(_, at)| *at <= last) {
            assert!(has(state, key, key.as_bytes(), *at), "{key}, written by {at}, is lost");
        }
    }

    pub(crate) fn disk(&self) -> Arc<SimDisk> {
        Arc::new(self.disk.clone())
    }

    pub(crate) fn disk_copy(&self) -> Arc<SimDisk> {
        Arc::new(self.disk.copy())
    }

    /// Returns a new disk that contains only copies of the chunk files.
    pub(crate) fn ledger_files(&self) -> Arc<SimDisk> {
        let disk = new_disk();
        disk.create_dir(Path::new(LEDGER)).unwrap();
        for name in self.disk.list(Path::new(LEDGER)).unwrap() {
            let path = Path::new(LEDGER).join(name);
            disk.create_new(&path).unwrap().append(&self.disk.read(&path).unwrap()).unwrap();
        }
        Arc::new(disk)
    }

    /// Returns the path of the open chunk file.
    pub(crate) fn open_chunk(&self) -> PathBuf {
        let names = self.disk.list(Path::new(LEDGER)).unwrap();
        Path::new(LEDGER).join(names.iter().find(|name| !name.contains('-')).unwrap())
    }
}
