//! The background process that countersigns for a profile with locked data, so that its owner need not keep an agent
//! running (D244). It opens no port.

mod autostart;

use std::{
    env,
    fs::{File, TryLockError},
    io::{self, Write as _},
    os::unix::process::CommandExt as _,
    path::{self, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use client::{ClientError, LiveService, PinPolicy, ProfileSource, countersigning::Rounds};
use crypto::Zeroizing;
use process::{logging, signals::stop_requested};
use tasks::{
    error::{Result, TaskError},
    new_file::make_directory,
    program::this_program,
};

use crate::{ActiveProfile, background::Background, child_process::Process};

/// The environment variable that, set to `off`, keeps commands from starting the process.
pub const SWITCH: &str = "CGS_COUNTERSIGNER";

/// How long a pending withdrawal is left to the program that has made it.
const RESEND_DELAY: Duration = Duration::from_secs(5);

/// Returns the profile's countersigner. It holds a lock on its directory for as long as it runs.
pub fn background(profile: &ActiveProfile<'_>) -> Background {
    Background {
        directory: profile.profiles.directory().join(".countersigners").join(&profile.name),
        name: "countersigner",
        is_own: |background, _| is_running(background),
    }
}

fn is_running(background: &Background) -> bool {
    let directory = File::open(&background.directory);
    directory.is_ok_and(|directory| matches!(directory.try_lock_shared(), Err(TryLockError::WouldBlock)))
}

fn arguments(profile: &ActiveProfile<'_>) -> Result<Vec<PathBuf>> {
    let directory = path::absolute(profile.profiles.directory())?;
    let words = ["--profile", &profile.name, "consent", "countersign"].map(PathBuf::from);
    Ok([&["--profile-dir".into(), directory][..], &words].concat())
}

/// Starts the process if the profile countersigns, unless it is running. `passphrase` is the one that the member has
/// typed, which the process reads from its standard input.
pub fn ensure(profile: &ActiveProfile<'_>, passphrase: Option<Zeroizing<String>>) -> Result {
    let background = background(profile);
    let is_off = env::var_os(SWITCH).is_some_and(|value| value == "off");
    if is_off || !is_needed(profile) || is_running(&background) {
        return Ok(());
    }
    make_directory(&background.directory)?;
    let mut command = this_program();
    // Relative paths in the environment must keep their meaning.
    command.args(arguments(profile)?).current_dir(".");
    Process::start_with_input(command, as_input(&passphrase.unwrap_or_default())?, &background.log(), None)?.detach();
    autostart::install(&background.directory, &arguments(profile)?)
}

/// Passes a passphrase in a pipe, because any process of the user could read the environment.
fn as_input(passphrase: &str) -> io::Result<Stdio> {
    let (input, mut writer) = io::pipe()?;
    writer.write_all(passphrase.as_bytes())?;
    Ok(input.into())
}

/// Keeps the process from sending pending withdrawals while the result exists, because a command can still find that its
/// own are invalid.
pub fn hold_withdrawals(profile: &ActiveProfile<'_>) -> Option<File> {
    File::create(resending_lock(profile)).ok().filter(|file| file.try_lock_shared().is_ok())
}

fn resending_lock(profile: &ActiveProfile<'_>) -> PathBuf {
    background(profile).directory.join("resending.lock")
}

fn is_needed(profile: &ActiveProfile<'_>) -> bool {
    profile.profiles.load(&profile.name).is_ok()
        && profile.profiles.countersigned_contracts(&profile.name).is_ok_and(|contracts| !contracts.is_empty())
}

/// Countersigns, and sends pending withdrawals, until the profile has nothing left to countersign, its key cannot be opened,
/// or a signal arrives. Returns at once if another process does so.
pub async fn run(profile: &ActiveProfile<'_>, passphrase: fn() -> Option<Zeroizing<String>>) -> Result {
    logging::detach();
    let background = background(profile);
    make_directory(&background.directory)?;
    let exclusive = File::open(&background.directory)?;
    // A command that looks for this process holds the lock for a moment.
    if exclusive.try_lock().is_err() {
        tokio::time::sleep(crate::background::POLL_INTERVAL).await;
        if exclusive.try_lock().is_err() {
            return Ok(());
        }
    }
    background.record(std::process::id())?;
    tokio::select! {
        stopped = stop_requested() => return Ok(stopped?),
        ended = countersign(profile, passphrase) => ended?,
    }
    autostart::remove(&background.directory)
}

async fn countersign(profile: &ActiveProfile<'_>, passphrase: fn() -> Option<Zeroizing<String>>) -> Result {
    let program = env::current_exe()?;
    let connect = || LiveService::new(ProfileSource::new(profile.profiles, &profile.name, PinPolicy::Enforce));
    let mut live = connect();
    let mut rounds = Rounds::default();
    let mut pending_since = None;
    while is_needed(profile) {
        // An upgrade has replaced the program's file.
        if program.exists() && env::current_exe().is_ok_and(|running| running != program) {
            let input = passphrase().map_or(Ok(Stdio::inherit()), |typed| as_input(&typed))?;
            return Err(TaskError::file(&program)(
                Command::new(&program).args(arguments(profile)?).stdin(input).exec(),
            ));
        }
        let is_pending = profile.profiles.pending_withdrawals(&profile.name).is_ok_and(|all| !all.is_empty());
        pending_since = is_pending.then(|| pending_since.unwrap_or_else(Instant::now));
        let round = async {
            let service = live.service().await?;
            // The profile signs for no copy that lacks its withdrawal, so its other data would wait too.
            if pending_since.is_some_and(|since| since.elapsed() >= RESEND_DELAY)
                && let Ok(turn) = File::create(resending_lock(profile))
                && turn.try_lock().is_ok()
            {
                // The round that follows reports a service that cannot be reached.
                drop(service.resend_withdrawals_in_background().await);
            }
            service.countersign(rounds.after).await
        };
        let outcome = Box::pin(round).await;
        match outcome {
            Err(why @ (ClientError::Passphrase { .. } | ClientError::Content { .. })) => return Err(why.into()),
            Err(_) => live = connect(),
            Ok(_) => {}
        }
        rounds.finish(outcome.map_err(|why| why.to_string())).await;
    }
    Ok(())
}
