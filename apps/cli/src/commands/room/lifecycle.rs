//! `cgs room start` and `cgs room stop`, which start and stop the supervisor of this machine's clean rooms.

use std::{
    fs,
    path::PathBuf,
    time::{Duration, Instant},
};

use hosting::{
    background::POLL_INTERVAL,
    local_service::log_tail,
    rooms::{
        hosted::{self, HostedRooms, STATE_FILE},
        supervisor::{ROOM_STOP_TIMEOUT, RoomOptions, Supervisor},
        work_directory,
    },
};
use rustix::process::Signal;
use serde_json::json;
use tasks::{
    error::{Result, argument, bail},
    new_file::make_directory,
    program::this_program,
};

use crate::{context::Context, passphrase, support::hosted_rooms};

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
    work_dir: Option<PathBuf>,
    /// Stay in the foreground until Ctrl-C or SIGTERM, for a service manager
    #[arg(long)]
    foreground: bool,
}

pub(super) async fn start(args: &StartArgs, context: &Context) -> Result {
    if let Some(directory) = args.data_dir.as_ref().filter(|directory| !directory.is_dir()) {
        return Err(argument!("--data-dir: {} is not a directory", directory.display()));
    }
    if context.profiles()?.load(&context.profile()?)?.member_key_file.is_none() {
        bail!("this profile has no member key, so it has voted for no contract. Use `cgs room run CONTRACT`");
    }
    args.work_dir.as_deref().map(work_directory::create).transpose()?;
    let profile = &context.active_profile()?;
    let options = RoomOptions {
        data_dir: args.data_dir.clone(),
        work_dir: args.work_dir.clone(),
        passphrase: passphrase::typed_passphrase,
    };
    let supervisor = hosted::supervisor(profile);
    make_directory(&supervisor.directory)?;
    if args.foreground {
        return Box::pin(Supervisor::run(&options, &supervisor, profile)).await;
    }
    if supervisor.signal(Signal::USR1)? {
        return context.show(&json!({ "started": false, "hostedRooms": hosted_rooms::read(context) }), || {
            context.complete(
                "the clean rooms are already started, and keep their options. Any that has failed starts again \
                 now\nnext: cgs status",
            )
        });
    }
    // Connecting asks for the key's passphrase, and reports a problem with the profile while somebody is watching.
    context.online(async |_| Ok(())).await?;
    let mut command = this_program();
    options.pass_to(command.args(["room", "start", "--foreground"]), "", profile)?;
    let mut process = supervisor.spawn(command)?;
    let deadline = Instant::now() + START_TIMEOUT;
    let hosted = loop {
        let hosted = hosted_rooms::read(context).filter(|hosted| hosted.running);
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
        let rooms = hosted.as_ref().map(|hosted| hosted_rooms::text(hosted, None, context));
        let rooms = rooms.map(|text| if text.is_empty() { NONE_HOSTED.to_owned() } else { text });
        format!("{}next: {}", rooms.unwrap_or_default(), context.command("status"))
    })
}

pub(super) async fn stop(context: &Context) -> Result {
    let profile = &context.active_profile()?;
    let supervisor = hosted::supervisor(profile);
    let was_running = supervisor.stop(ROOM_STOP_TIMEOUT + Duration::from_secs(10)).await?;
    work_directory::sweep(HostedRooms::saved(&supervisor).and_then(|saved| saved.work_dir).as_deref());
    // Without this file, `cgs status` no longer asks for a restart. It is missing if nothing was started.
    let _ = fs::remove_file(supervisor.directory.join(STATE_FILE));
    context.show(&json!({ "stopped": was_running }), || match was_running {
        true => "stopped the clean rooms".to_owned(),
        false => format!("no clean room from `cgs room start` is running for the profile {}", profile.name),
    })
}
