//! The state of the clean rooms that `cgs room start` runs, which their supervisor keeps in a file (D187).

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, TryLockError},
    path::PathBuf,
};

use serde::{Deserialize, Serialize};

use crate::{ActiveProfile, background::Background};

/// The supervisor's file with the [`HostedRooms`].
pub const STATE_FILE: &str = "state.json";

/// The clean rooms that one profile hosts on this machine.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HostedRooms {
    /// Whether the supervisor is running.
    pub running: bool,
    /// The options of `cgs room start`, each after a space. Without them, a restart could put rows on another disk.
    pub options: String,
    /// The directory from `--work-dir`, which must be swept after a crash.
    pub work_dir: Option<PathBuf>,
    /// Why the supervisor could not look for contracts, or start a clean room.
    pub error: Option<String>,
    pub rooms: BTreeMap<String, HostedRoom>,
    /// The accepted contracts that the supervisor does not run.
    pub skipped: BTreeSet<String>,
    /// The skipped contracts whose policy admits this machine without the member's vote.
    #[serde(default)]
    pub unvoted: BTreeSet<String>,
}

/// One contract's clean room. Times are Unix times.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct HostedRoom {
    pub started_at: i64,
    /// When the clean room starts again, or `None` while it is running.
    pub retry_at: Option<i64>,
    /// Number of exits since the clean room last ran steadily.
    pub failures: u32,
    /// The last lines of the log at the last of these exits.
    pub last_error: Option<String>,
    pub log: PathBuf,
}

/// Returns the profile's supervisor. It holds a lock on its PID file for as long as it runs.
pub fn supervisor(profile: &ActiveProfile<'_>) -> Background {
    Background {
        directory: profile.profiles.directory().join(".rooms").join(&profile.name),
        name: "supervisor",
        is_own: |supervisor, _| {
            let file = File::open(supervisor.pid_file());
            file.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
        },
    }
}

impl HostedRooms {
    /// Returns `None` unless the supervisor is running, or has left clean rooms without `cgs room stop`.
    pub fn read(profile: &ActiveProfile<'_>) -> Option<Self> {
        let supervisor = supervisor(profile);
        let running = supervisor.running().is_some();
        let saved = Self::saved(&supervisor)?;
        match running {
            true => Some(Self { running, ..saved }),
            false => (!saved.rooms.is_empty()).then(|| Self { options: saved.options, ..Self::default() }),
        }
    }

    /// Returns the state that the supervisor wrote last.
    pub fn saved(supervisor: &Background) -> Option<Self> {
        serde_json::from_slice(&fs::read(supervisor.directory.join(STATE_FILE)).ok()?).ok()
    }

    pub fn is_running(&self, contract: &str) -> bool {
        self.rooms.get(contract).is_some_and(|room| room.retry_at.is_none())
    }

    /// Returns whether the host has nothing to repair.
    pub fn is_healthy(&self) -> bool {
        self.running && self.error.is_none() && self.rooms.values().all(|room| room.retry_at.is_none())
    }
}
