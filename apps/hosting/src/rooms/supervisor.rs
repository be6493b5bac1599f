//! Runs one `cgs room run` for each contract that this machine hosts, and restarts it after a failure (D187).

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{self, PathBuf},
    process::Command,
    time::Duration,
};

use client::{ContractState, LiveService, PinPolicy, ProfileSource, Service};
use crypto::{Zeroizing, shell_path};
use futures_util::future::join_all;
use itertools::Itertools as _;
use process::{logging, signals::stop_requested};
use tasks::{
    agreement::{purpose::Purpose, versions::has_voted_for},
    error::{Result, TaskError, bail, usage},
    format_now,
    hint::Hint,
    new_file,
    program::{self, THIS_PROGRAM},
    short,
    voting::check::unless_refused,
};
use text_diff::one_line;
use tokio::signal::unix::{self, SignalKind};

use super::{
    hosted::{HostedRooms, STATE_FILE},
    operator_key::OperatorKey,
};
use crate::{
    ActiveProfile, background::Background, child_process::Process, local_service::log_tail,
    rooms::work_directory::sweep,
};

/// Time in which a clean room stops its workload, and records the end of its execution.
pub const ROOM_STOP_TIMEOUT: Duration = Duration::from_secs(50);

/// Interval at which the supervisor looks for exits and new contracts.
const INTERVAL: Duration = Duration::from_secs(2);

/// Number of intervals after which all contracts are examined again, because a policy or an expiry can change.
const SKIPPED_INTERVALS: u32 = 30;

const FIRST_DELAY_SECONDS: i64 = 5;

/// The longest delay of a restart. A clean room that has run for this long has recovered.
const MAX_DELAY_SECONDS: i64 = 300;

/// Number of lines at the end of a log that are kept as the clean room's error.
const ERROR_LINES: usize = 4;

/// The options that every clean room gets.
#[derive(Debug)]
pub struct RoomOptions {
    pub data_dir: Option<PathBuf>,
    pub work_dir: Option<PathBuf>,
    /// Returns the passphrase that the member has typed, because a clean room cannot ask for it.
    pub passphrase: fn() -> Option<Zeroizing<String>>,
}

impl RoomOptions {
    /// Returns the options as shell text, each after a space.
    fn as_shell_text(&self) -> Result<String> {
        let mut text = String::new();
        for (option, directory) in [("--data-dir", &self.data_dir), ("--work-dir", &self.work_dir)] {
            if let Some(directory) = directory {
                text += &format!(" {option} {}", shell_path(&path::absolute(directory)?));
            }
        }
        Ok(text)
    }

    /// Passes these options and the profile to a command of cgs that runs without a terminal. The command gets the
    /// subdirectory `name` of the work directory.
    pub fn pass_to(&self, command: &mut Command, name: &str, profile: &ActiveProfile<'_>) -> Result {
        let work_dir = self.work_dir.as_ref().map(|directory| directory.join(name));
        for (option, directory) in [("--data-dir", &self.data_dir), ("--work-dir", &work_dir)] {
            if let Some(directory) = directory {
                command.arg(option).arg(path::absolute(directory)?);
            }
        }
        command.env("CGS_PROFILE", &profile.name).env("CGS_PROFILE_DIR", profile.profiles.directory());
        if let Some(passphrase) = (self.passphrase)() {
            command.env(client::PASSPHRASE, passphrase.as_str());
        }
        // Each sidecar needs its own port, and relative paths in the environment must keep their meaning.
        command.env_remove("GOVERNANCE_PORT").current_dir(".");
        Ok(())
    }
}

#[derive(derive_more::Debug)]
#[debug("Supervisor")]
pub struct Supervisor<'a> {
    args: &'a RoomOptions,
    background: &'a Background,
    profile: &'a ActiveProfile<'a>,
    state: HostedRooms,
    processes: BTreeMap<String, Process>,
}

impl<'a> Supervisor<'a> {
    /// Runs the clean rooms until a signal arrives.
    pub async fn run(args: &'a RoomOptions, background: &'a Background, profile: &'a ActiveProfile<'a>) -> Result {
        logging::detach();
        let exclusive = File::open(&background.directory)?;
        if exclusive.try_lock().is_err() {
            return Err(usage!("this profile's clean rooms are already started").then(Hint::StopRooms));
        }
        // Other commands trust the state and signal the recorded process as soon as the PID file is locked.
        let retries = unix::signal(SignalKind::user_defined1())?;
        sweep(HostedRooms::saved(background).and_then(|previous| previous.work_dir).as_deref());
        let _ = fs::remove_file(background.directory.join(STATE_FILE));
        background.record(std::process::id())?;
        let alive = File::open(background.pid_file())?;
        alive.lock()?;
        let work_dir = args.work_dir.as_deref().map(path::absolute).transpose()?;
        let state = HostedRooms { options: args.as_shell_text()?, work_dir, ..HostedRooms::default() };
        let mut supervisor = Self { args, background, profile, state, processes: BTreeMap::new() };
        let outcome = tokio::select! {
            stopped = stop_requested() => stopped.map_err(TaskError::from),
            failed = supervisor.supervise(retries) => failed,
        };
        join_all(supervisor.processes.values_mut().map(|process| process.stop_within(ROOM_STOP_TIMEOUT))).await;
        sweep(args.work_dir.as_deref());
        outcome
    }

    /// Returns only if the supervisor cannot continue. Each of the `retries` ends all delays.
    async fn supervise(&mut self, mut retries: unix::Signal) -> Result {
        let source = ProfileSource::new(self.profile.profiles, &self.profile.name, PinPolicy::Enforce);
        let live = LiveService::new(source);
        let mut saved = None;
        for interval in (0..SKIPPED_INTERVALS).cycle() {
            if !self.background.pid_file().exists() {
                break;
            }
            if interval == 0 {
                self.state.skipped.clear();
            }
            self.note_exits()?;
            sweep(self.args.work_dir.as_deref());
            let error = Box::pin(self.start_rooms(&live, interval == 0)).await.err().map(|why| why.to_string());
            if let Some(why) = error.as_ref().filter(|_| error != self.state.error) {
                self.log(&format!("cannot start clean rooms: {why}"));
            }
            self.state.error = error;
            if saved.as_ref() != Some(&self.state) {
                let file = self.background.directory.join(STATE_FILE);
                // A full disk must not stop the clean rooms, so the next interval tries again.
                let written = new_file::replace(&file, &serde_json::to_vec(&self.state).map_err(io::Error::from)?);
                saved = written.ok().map(|()| self.state.clone());
            }
            if tokio::time::timeout(INTERVAL, retries.recv()).await.is_ok() {
                self.state.skipped.clear();
                self.state.rooms.values_mut().for_each(|room| room.retry_at = room.retry_at.map(|_| client::now()));
            }
        }
        bail!(
            "{} was deleted, so nothing could find the clean rooms to stop them",
            self.background.pid_file().display()
        )
    }

    fn note_exits(&mut self) -> Result {
        let now = client::now();
        for (contract, room) in &mut self.state.rooms {
            let Some(process) = self.processes.get_mut(contract) else { continue };
            if now - room.started_at > MAX_DELAY_SECONDS {
                (room.failures, room.last_error) = (0, None);
            }
            if let Some(status) = process.exit_status()? {
                self.processes.remove(contract);
                room.retry_at = Some(now + delay_seconds(room.failures));
                room.failures += 1;
                let last_lines = log_tail(&room.log).lines().tail(ERROR_LINES).join("\n");
                room.last_error = Some(format!("{last_lines}\n{status}"));
            }
        }
        Ok(())
    }

    /// Starts the clean rooms that are due. If `rechecks`, also stops those whose policy has changed without the
    /// member's vote. A clean room stops by itself when its contract is replaced.
    async fn start_rooms(&mut self, live: &LiveService<ProfileSource>, rechecks: bool) -> Result {
        let service = live.service().await?;
        let contracts = service.contracts(Some(ContractState::Accepted)).await?;
        let key = OperatorKey::find(self.profile)?;
        // A rollback can remove a contract.
        self.state.rooms.retain(|contract, room| room.retry_at.is_none() || contracts.contains(contract));
        let mut outcome = Ok(());
        for contract in contracts {
            if let Some(process) = self.processes.get_mut(&contract).filter(|_| rechecks)
                && matches!(service.has_voted_for_policy(&contract).await, Ok(false))
            {
                process.stop_within(ROOM_STOP_TIMEOUT).await;
                self.processes.remove(&contract);
                self.log(&format!("stopped the clean room for {contract}, whose policy changed without your vote"));
            }
            if self.processes.contains_key(&contract) || self.state.skipped.contains(&contract) {
                continue;
            }
            let is_due = self.state.rooms.get(&contract).is_none_or(|room| room.retry_at <= Some(client::now()));
            // One contract's error must not keep the others from starting.
            self.state.unvoted.remove(&contract);
            match unless_refused(hosting(&contract, key.as_ref(), &service).await) {
                Ok(Some(Hosting::Here)) if is_due => outcome = outcome.and(self.start_room(contract)),
                Ok(Some(Hosting::Here)) => {}
                Ok(hosting) => {
                    self.state.unvoted.extend((hosting == Some(Hosting::UnvotedPolicy)).then(|| contract.clone()));
                    self.state.rooms.remove(&contract);
                    self.state.skipped.insert(contract);
                }
                Err(why) => outcome = Err(usage!("cannot read the contract {contract}: {why}")),
            }
        }
        outcome
    }

    fn start_room(&mut self, contract: String) -> Result {
        let name = file_name(&contract);
        let log = path::absolute(self.background.directory.join(format!("{name}.log")))?;
        // Only two starts keep their logs, so that endless restarts cannot fill the disk.
        let _ = fs::rename(&log, log.with_extension("log.1"));
        let mut command = program::command(&[THIS_PROGRAM, "room", "run", contract.as_str()]);
        self.args.pass_to(&mut command, &name, self.profile)?;
        self.processes.insert(contract.clone(), Process::start(command, &log, None)?);
        self.log(&format!("started the clean room for {contract}. Its log is {}", log.display()));
        let room = self.state.rooms.entry(contract).or_default();
        (room.started_at, room.retry_at, room.log) = (client::now(), None, log);
        Ok(())
    }

    fn log(&self, text: &str) {
        self.profile.reporter.note(format!("{} {}", format_now(), one_line(text)));
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Hosting {
    Here,
    Elsewhere,
    /// The policy admits this machine, but the member has not voted for it.
    UnvotedPolicy,
}

/// Decides whether this machine must run the contract's clean room. Anybody can put the public operator key in a policy,
/// so the member must have voted for both the contract and its policy (D207).
async fn hosting(contract: &str, key: Option<&OperatorKey>, service: &Service) -> client::Result<Hosting> {
    // Such an ID would become an option of `cgs room run`.
    let Some(key) = key.filter(|_| !contract.starts_with('-')) else { return Ok(Hosting::Elsewhere) };
    let status = service.contract_terms(contract).await?;
    let has_ended = status.terms.and_then(|terms| terms.known.valid_until).is_some_and(|end| end.0 <= client::now());
    let is_admitted = status.replaced_by.is_none()
        && !has_ended
        && has_voted_for(service, &service.contract(contract).await?)
        && key.is_needed(contract, service).await?
        && Purpose::read(service, contract).await?.is_some();
    Ok(match is_admitted {
        true if service.has_voted_for_policy(contract).await? => Hosting::Here,
        true => Hosting::UnvotedPolicy,
        false => Hosting::Elsewhere,
    })
}

fn delay_seconds(earlier_failures: u32) -> i64 {
    FIRST_DELAY_SECONDS.saturating_mul(2_i64.saturating_pow(earlier_failures)).min(MAX_DELAY_SECONDS)
}

/// Returns a distinct and harmless file name for a contract, whose ID another member may have chosen.
fn file_name(contract: &str) -> String {
    let readable: String = contract.chars().filter(char::is_ascii_alphanumeric).take(40).collect();
    format!("{readable}_{}", short(&crypto::sha256_hex(contract)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d187_restart_delay_doubles_up_to_five_minutes() {
        assert_eq!([0, 1, 2, 5, 6, u32::MAX].map(delay_seconds), [5, 10, 20, 160, 300, 300]);
    }

    #[test]
    fn d187_contract_id_cannot_select_a_path() {
        let names = ["study-2", "study2", "../study2", "..", "x".repeat(500).as_str()].map(file_name);
        assert!(names.iter().all_unique());
        assert!(names.iter().all(|name| name.len() < 60 && !name.contains(['.', '/'])), "{names:?}");
    }
}
