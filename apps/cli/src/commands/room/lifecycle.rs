//! `cgs room start` and `cgs room stop`, which start and stop the supervisor of this machine's clean rooms.

use std::{
    fs,
    path::{self, PathBuf},
    process::Command,
    time::{Duration, Instant},
};

use crypto::shell_path;
use hosting::{background::POLL_INTERVAL, local_service::log_tail, rooms::work_directory};
use rustix::process::Signal;
use serde_json::json;
use tasks::{
    error::{Result, argument, bail},
    new_file::make_directory,
    program::this_program,
};

use super::supervisor::{ROOM_STOP_TIMEOUT, Supervisor};
use crate::{
    context::Context,
    passphrase,
    support::hosted_rooms::{self, HostedRooms, STATE_FILE},
};

/// Maximum time for which `cgs room start` waits to list the clean rooms.
const START_TIMEOUT: Duration = Duration::from_secs(30);

const NONE_HOSTED: &str = "this machine hosts no contract yet. A clean room starts once a contract that you proposed \
                           with --host-here is accepted\n";

/// Run all clean rooms that this machine hosts, in the background
///
/// Starts a clean room for each contract for jobs or queries that admits this machine through
/// `cgs contract propose --host-here`, including later contracts and amendments. You must have voted
/// for the contract and for every change to its policy. For any other contract, use `cgs room run`.
///
/// A clean room that fails starts again after a growing delay, or when you repeat this command.
/// `cgs status` shows each clean room's state and last error.
///
///   cgs room start
///   cgs room start --work-dir /mnt/encrypted/rooms
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct StartArgs {
    /// Directory of the encrypted files that owners send you themselves [default: the current directory]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Directory for unencrypted rows that do not fit into memory. Use an encrypted disk [default: a private directory
    /// in /dev/shm]
    #[arg(long, value_name = "DIR")]
    pub(super) work_dir: Option<PathBuf>,
    /// Stay in the foreground until Ctrl-C or SIGTERM, for a service manager
    #[arg(long)]
    foreground: bool,
}

impl StartArgs {
    /// Returns the options as shell text, each after a space.
    pub(super) fn options(&self) -> Result<String> {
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
    pub(super) fn pass_to(&self, command: &mut Command, name: &str, context: &Context) -> Result {
        let work_dir = self.work_dir.as_ref().map(|directory| directory.join(name));
        for (option, directory) in [("--data-dir", &self.data_dir), ("--work-dir", &work_dir)] {
            if let Some(directory) = directory {
                command.arg(option).arg(path::absolute(directory)?);
            }
        }
        command.env("CGS_PROFILE", context.profile()?).env("CGS_PROFILE_DIR", context.profiles()?.directory());
        if let Some(passphrase) = passphrase::typed_passphrase() {
            command.env(client::PASSPHRASE, passphrase.as_str());
        }
        // Each sidecar needs its own port, and relative paths in the environment must keep their meaning.
        command.env_remove("GOVERNANCE_PORT").current_dir(".");
        Ok(())
    }
}

pub(super) async fn start(args: &StartArgs, context: &Context) -> Result {
    if let Some(directory) = args.data_dir.as_ref().filter(|directory| !directory.is_dir()) {
        return Err(argument!("--data-dir: {} is not a directory", directory.display()));
    }
    if context.profiles()?.load(&context.profile()?)?.member_key_file.is_none() {
        bail!("this profile has no member key, so it has voted for no contract. Use `cgs room run CONTRACT`");
    }
    args.work_dir.as_deref().map(work_directory::create).transpose()?;
    let supervisor = hosted_rooms::supervisor(context)?;
    make_directory(&supervisor.directory)?;
    if args.foreground {
        return Box::pin(Supervisor::run(args, &supervisor, context)).await;
    }
    if supervisor.signal(Signal::USR1)? {
        return context.show(&json!({ "started": false, "hostedRooms": HostedRooms::read(context) }), || {
            context.complete(
                "the clean rooms are already started, and keep their options. Any that has failed starts again \
                 now\nnext: cgs status",
            )
        });
    }
    // Connecting asks for the key's passphrase, and reports a problem with the profile while somebody is watching.
    context.online(async |_| Ok(())).await?;
    let mut command = this_program();
    args.pass_to(command.args(["room", "start", "--foreground"]), "", context)?;
    let mut process = supervisor.spawn(command)?;
    let deadline = Instant::now() + START_TIMEOUT;
    let hosted = loop {
        let hosted = HostedRooms::read(context).filter(|hosted| hosted.running);
        if hosted.is_some() || Instant::now() > deadline {
            break hosted;
        }
        if process.exit_status()?.is_some() {
            bail!("the clean rooms did not start. The log ends with:\n{}", log_tail(&supervisor.log()));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    };
    process.detach();
    context.show(&json!({ "started": true, "hostedRooms": hosted }), || {
        let rooms = hosted.as_ref().map(|hosted| hosted.text(None, context));
        let rooms = rooms.map(|text| if text.is_empty() { NONE_HOSTED.to_owned() } else { text });
        format!("{}next: {}", rooms.unwrap_or_default(), context.command("status"))
    })
}

pub(super) async fn stop(context: &Context) -> Result {
    let profile = context.profile()?;
    let supervisor = hosted_rooms::supervisor(context)?;
    let was_running = supervisor.stop(ROOM_STOP_TIMEOUT + Duration::from_secs(10)).await?;
    work_directory::sweep(HostedRooms::saved(&supervisor).and_then(|saved| saved.work_dir).as_deref());
    // Without this file, `cgs status` no longer asks for a restart. It is missing if nothing was started.
    let _ = fs::remove_file(supervisor.directory.join(STATE_FILE));
    context.show(&json!({ "stopped": was_running }), || match was_running {
        true => "stopped the clean rooms".to_owned(),
        false => format!("no clean room from `cgs room start` is running for the profile {profile}"),
    })
}
