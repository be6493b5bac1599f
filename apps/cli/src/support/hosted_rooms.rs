//! The state of the clean rooms that `cgs room start` runs, which their supervisor keeps in a file (D187).

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File, TryLockError},
    path::PathBuf,
};

use hosting::background::Background;
use serde::{Deserialize, Serialize};
use tasks::{error::Result, format_timestamp};

use crate::{
    context::Context,
    output::{one_line, quoted},
};

/// The supervisor's file with the [`HostedRooms`].
pub(crate) const STATE_FILE: &str = "state.json";

/// The clean rooms that one profile hosts on this machine.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HostedRooms {
    /// Whether the supervisor is running.
    pub(crate) running: bool,
    /// The options of `cgs room start`, each after a space. Without them, a restart could put rows on another disk.
    pub(crate) options: String,
    /// The directory from `--work-dir`, which must be swept after a crash.
    pub(crate) work_dir: Option<PathBuf>,
    /// Why the supervisor could not look for contracts, or start a clean room.
    pub(crate) error: Option<String>,
    pub(crate) rooms: BTreeMap<String, HostedRoom>,
    /// The accepted contracts that the supervisor does not run.
    pub(crate) skipped: BTreeSet<String>,
    /// The skipped contracts whose policy admits this machine without the member's vote.
    #[serde(default)]
    pub(crate) unvoted: BTreeSet<String>,
}

/// One contract's clean room. Times are Unix times.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HostedRoom {
    pub(crate) started_at: i64,
    /// When the clean room starts again, or `None` while it is running.
    pub(crate) retry_at: Option<i64>,
    /// Number of exits since the clean room last ran steadily.
    pub(crate) failures: u32,
    /// The last lines of the log at the last of these exits.
    pub(crate) last_error: Option<String>,
    pub(crate) log: PathBuf,
}

/// Returns the profile's supervisor. It holds a lock on its PID file for as long as it runs.
pub(crate) fn supervisor(context: &Context) -> Result<Background> {
    Ok(Background {
        directory: context.profiles()?.directory().join(".rooms").join(context.profile()?),
        name: "supervisor",
        is_own: |supervisor, _| {
            let file = File::open(supervisor.pid_file());
            file.is_ok_and(|file| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock)))
        },
    })
}

impl HostedRooms {
    /// Returns `None` unless the supervisor is running, or has left clean rooms without `cgs room stop`.
    pub(crate) fn read(context: &Context) -> Option<Self> {
        let supervisor = supervisor(context).ok()?;
        let running = supervisor.running().is_some();
        let saved = Self::saved(&supervisor)?;
        match running {
            true => Some(Self { running, ..saved }),
            false => (!saved.rooms.is_empty()).then(|| Self { options: saved.options, ..Self::default() }),
        }
    }

    /// Returns the state that the supervisor wrote last.
    pub(crate) fn saved(supervisor: &Background) -> Option<Self> {
        serde_json::from_slice(&fs::read(supervisor.directory.join(STATE_FILE)).ok()?).ok()
    }

    pub(crate) fn is_running(&self, contract: &str) -> bool {
        self.rooms.get(contract).is_some_and(|room| room.retry_at.is_none())
    }

    /// Returns whether the host has nothing to repair.
    pub(crate) fn is_healthy(&self) -> bool {
        self.running && self.error.is_none() && self.rooms.values().all(|room| room.retry_at.is_none())
    }

    /// Describes each clean room, or `only` that of one contract.
    pub(crate) fn text(&self, only: Option<&str>, context: &Context) -> String {
        if !self.running {
            let command = context.command(&format!("room start{}", self.options));
            return format!("your turn: start this machine's clean rooms again\n  {command}\n");
        }
        let error = self.error.iter().map(|why| format!("this machine cannot start clean rooms: {}\n", one_line(why)));
        let is_shown = |contract: &str| only.is_none_or(|only| only == contract);
        let rooms = self.rooms.iter().filter(|(contract, _)| is_shown(contract));
        let unvoted = self.unvoted.iter().filter(|contract| is_shown(contract)).map(|contract| {
            format!("clean room {}: not running, because you have not voted for its policy\n", one_line(contract))
        });
        error.chain(rooms.map(|(contract, room)| room.text(contract))).chain(unvoted).collect()
    }
}

impl HostedRoom {
    fn text(&self, contract: &str) -> String {
        let state = match self.retry_at {
            Some(time) => format!("has failed, and starts again at {}", format_timestamp(time)),
            None => format!("running since {}", format_timestamp(self.started_at)),
        };
        let mut text = format!("clean room {}: {state}\n", one_line(contract));
        if let Some(error) = &self.last_error {
            text += &format!("  last error (log: {}):\n{}", self.log.display(), quoted(error));
        }
        text
    }
}
