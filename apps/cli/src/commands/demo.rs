//! `cgs demo`: the complete workflow on a real node over TLS.

mod demo_node;
mod narration;

use crypto::shell_path;
use hosting::demo::{self, Environment, MachineKind, Timeline};
#[cfg(feature = "web")]
use hosting::{child_process::Process, local_service::utf8};
use process::signals::stop_requested;
use tasks::{
    error::{Result, TaskError, bail},
    manual,
};

use crate::context::Context;
use narration::Narrator;

#[cfg(feature = "web")]
use crate::commands::{agent::agent_directory, ui::wait_for_ui_url};

/// The arguments and purpose of each command that the demo suggests if it leaves nothing running.
const SUGGESTIONS: &[(&str, &str)] = if cfg!(feature = "web") {
    &[
        ("demo --keep", "Keep the service running and explore it in the web UI"),
        ("demo --verbose", "Show every step of this demo"),
    ]
} else {
    &[
        ("demo --verbose", "Show every step of this demo"),
        ("demo --nodes 3", "Run three nodes and kill one during a vote"),
    ]
};

/// The README and the manual recommend the same step.
const NEXT_STEP: &str =
    "Next, follow \"Run a pilot\" in the manual, which takes three organisations to an SQL job's result.";

/// A build without `web` comes only from a checkout, so its user can run this command.
const INSTALL_FULL: &str = "\
For the pilot, the web UI and simulated clean rooms, install the full cgs from the repository's root:
  cargo install --locked --path crates/cgs";

/// Run a demo in which three organisations agree on a contract and execute it
///
/// Starts a local service with three members, who draft a contract and vote to accept it. A clean room
/// then attests, receives the keys to the encrypted data and trains a model. Two members must approve
/// the result before it is released. When one member withdraws consent, the next key request is
/// refused. Finally, the ledger is verified offline.
///
/// The demo runs without a TEE and takes a few seconds. It
/// removes its files afterwards, unless you pass --dir or --keep.
///
///   cgs demo
///   cgs demo --verbose       # show every step
///   cgs demo --machine tdx   # simulate a clean room on Intel TDX with a GPU
///   cgs demo --nodes 3       # run three nodes and kill one during a vote
///   cgs demo --keep          # leave the service running, with a web UI for each party
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct DemoArgs {
    /// Keep all files in this directory, which must be empty or not yet exist
    #[arg(long, value_name = "DIR")]
    dir: Option<std::path::PathBuf>,
    /// Leave the node running and serve a web UI for each party
    #[arg(long)]
    keep: bool,
    /// Number of nodes to run; with 3 nodes, one is killed during the vote
    #[arg(long, value_name = "NUMBER", default_value = "1", value_parser = ["1", "3"])]
    nodes: String,
    /// Type of machine that the clean room attests as
    #[arg(long, value_enum, default_value_t = MachineKind::Snp, conflicts_with = "keep")]
    machine: MachineKind,
    /// Do not pause between steps
    #[arg(long)]
    fast: bool,
    #[command(flatten)]
    node: demo_node::NodeArgs,
}

pub(crate) async fn run(args: &DemoArgs, context: &Context) -> Result {
    if let Some(file) = &args.node.node {
        return demo_node::run_node(file, &args.node);
    }
    if args.keep && !cfg!(feature = "web") {
        bail!("--keep needs the web UI, which this build does not include.\n{INSTALL_FULL}");
    }
    let narrator = Narrator::start(context, args.fast);
    let print = |line| narrator.print(line);
    let mut environment = Environment::set_up(args.dir.as_deref(), args.keep, args.machine)?;
    let played = tokio::select! {
        played = demo::play(&mut environment, Timeline(&print), args.nodes != "1") => played,
        stopped = stop_requested() => stopped.map_err(TaskError::from).and(Err(TaskError::Interrupted)),
    };
    if played.is_err() || !args.keep {
        environment.stop().await;
    }
    played.map_err(|error| environment.with_node_log(error))?;
    narrator.end()?;
    if args.keep {
        let node = environment.leave_running();
        #[cfg(feature = "web")]
        narrator.print_links(&start_web_uis(&environment, node).await?)?;
        return narrator.print_text(next_steps(&environment, node)?);
    }
    if environment.keeps_files() {
        narrator.print_text(format!("The demo's files are in {}.\n", environment.directory().display()))?;
    }
    narrator.print_text(suggestions())
}

/// Returns the closing message. Its commands start cgs the way this process was started, as cgs may not be on the PATH.
fn suggestions() -> String {
    let program = std::env::args_os().next().unwrap_or_else(|| "cgs".into());
    let cgs = shell_path(program.as_ref());
    let mut lines = vec!["To see more of the demo:".to_owned()];
    for (arguments, purpose) in SUGGESTIONS {
        lines.push(format!("  {cgs} {arguments:16} # {purpose}"));
    }
    lines.push(format!("\n{NEXT_STEP}\n{}", manual::location()));
    if !cfg!(feature = "web") {
        lines.push(INSTALL_FULL.to_owned());
    }
    lines.join("\n")
}

/// Returns suggested commands to try against the running node.
fn next_steps(environment: &Environment, node: u32) -> Result<String> {
    let program = std::env::current_exe().unwrap_or_else(|_| "cgs".into());
    let text = format!(
        include_str!("demo/next.txt"),
        url = environment.node()?.url(),
        pid = node,
        directory = shell_path(environment.directory()),
        cgs = shell_path(&program),
        contract = demo::CONTRACT,
    );
    Ok(text.trim_end().to_owned())
}

/// Starts a web UI for each party that runs until the node exits, and returns each party's name and URL. A web UI that
/// fails to start is omitted; running `cgs ui` shows the reason.
#[cfg(feature = "web")]
async fn start_web_uis(environment: &Environment, node: u32) -> Result<Vec<(&'static str, String)>> {
    let node = node.to_string();
    let profiles = utf8(environment.profiles.directory())?;
    let mut waiting = Vec::new();
    for party in [demo::HELIO, demo::ADA, demo::BIRCH] {
        let mut arguments = vec!["--profile-dir", profiles, "--profile", party.login];
        arguments.extend(["ui", "--no-browser", "--stop-with", &node]);
        let log = environment.directory().join(format!("{}-page.log", party.login));
        waiting.push((party, Process::spawn(&arguments, &log, None, true)?));
    }
    let mut pages = Vec::new();
    for (party, mut process) in waiting {
        if let Some(address) = wait_for_ui_url(&agent_directory(&environment.profiles, Some(party.login))).await {
            process.detach();
            pages.push((party.name, address));
        } else {
            process.stop().await;
        }
    }
    Ok(pages)
}
