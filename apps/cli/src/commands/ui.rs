//! `cgs ui`: opens the web UI in a browser.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use ::agent::{Agent, AgentError, Settings, login_link};
use client::{ClientError, Profiles};
use process::{environment::variable, logging};
use serde_json::json;
use tasks::error::{Result, TaskError, usage};
use tokio::net::TcpListener;

use crate::{
    commands::agent::{agent_directory, agent_error, until_stopped},
    context::Context,
};

/// Start of the port range for the web UI, which spans `PORT_COUNT` ports. Browsers allow every port in this range, and
/// operating systems use higher ports for outgoing connections.
const FIRST_PORT: u16 = 20_000;
const PORT_COUNT: u16 = 10_000;
/// Maximum time to wait for a starting member agent to provide its URL.
const START_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval between checks on the process whose exit stops the web UI.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// Open the web UI to review, vote and sign in your browser
///
/// Serves the web UI for the selected profile until you press Ctrl-C. If a member agent is already
/// running for the profile, its web UI is opened instead. If you have no profile yet, or pass --new,
/// the web UI helps you create a key and accept an invitation.
///
/// The printed link works once, in one browser, so other users on this machine cannot sign as you. Run
/// `cgs ui` again to get a new link. If cgs runs on a remote machine, forward the port and open the
/// link in your local browser.
///
///   cgs ui
///   cgs ui --profile ada --no-browser
///   cgs ui --new birch                             # join another service
///   ssh -L 20817:127.0.0.1:20817 ada.example       # use the port from the printed link
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct UiArgs {
    /// Print the link without opening a browser
    #[arg(long)]
    no_browser: bool,
    /// Set up a new member and create a profile with this name
    #[arg(long, value_name = "NAME")]
    new: Option<String>,
    /// Local port for the web UI [default: a fixed port for each profile, if it is available]
    #[arg(long, value_name = "PORT")]
    port: Option<u16>,
    /// Also accept browsers whose operating system user cannot be identified, such as Windows browsers on WSL
    #[arg(long)]
    any_user: bool,
    /// Print nothing, and exit when the process with this ID exits
    #[arg(long, value_name = "PID", hide = true)]
    stop_with: Option<u32>,
}

pub(crate) async fn run(args: &UiArgs, context: &Context) -> Result {
    let profiles = context.profiles()?;
    let profile = match args.new.as_deref().or(context.chosen_profile()).filter(|name| !name.is_empty()) {
        Some(name) => Some(name.to_owned()),
        None => profiles.current()?,
    };
    let directory = agent_directory(profiles, profile.as_deref());
    let settings = args.settings(profiles, profile.as_deref(), &directory)?;
    if let Some(address) = login_link(&directory).await? {
        return args.announce_url(&address, profile.as_deref(), false, context);
    }
    // Log only warnings unless `CGS_LOG` asks for more, so that the URL stays visible in the terminal. The agent's
    // warning about a locked key is suppressed, because the web UI prompts for the passphrase.
    let warnings = logging::from_environment_or("warn,agent::agent=error");
    logging::start(logging::LogFormat::Text, warnings);
    let agent = match Agent::open(settings).await {
        // The agent directory is in use, because another `cgs ui` started first or a member agent is still starting.
        // Wait for that process to provide its URL.
        Err(why @ AgentError::InUse { .. }) => {
            return match wait_for_ui_url(&directory).await {
                Some(address) => args.announce_url(&address, profile.as_deref(), false, context),
                None => Err(agent_error(why)),
            };
        }
        agent => agent.map_err(agent_error)?,
    };
    if agent.locked_key().is_some() && !context.output.is_json() {
        context.note("Your key is locked. Enter its passphrase in the web UI.");
    }
    let listener = args.listen(&directory).await?;
    let serving = until_stopped(listener, agent, None);
    let telling = async {
        if let Some(other) = args.stop_with {
            wait_for_exit(other).await;
            return Ok(());
        }
        let address = wait_for_ui_url(&directory).await.ok_or_else(|| {
            usage!("cannot open the web UI, because its control socket could not be created in {}", directory.display())
        })?;
        args.announce_url(&address, profile.as_deref(), true, context)?;
        let chosen = || profile.clone().or_else(|| profiles.current().ok()?);
        crate::support::countersigning::outlast_server(chosen, context).await
    };
    tokio::select! {
        served = serving => served,
        ended = telling => ended,
    }
}

/// Waits for a starting member agent to provide its web UI URL. Returns `None` on timeout.
pub(crate) async fn wait_for_ui_url(directory: &Path) -> Option<String> {
    let asking = async {
        loop {
            if let Ok(Some(address)) = login_link(directory).await {
                return address;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    tokio::time::timeout(START_TIMEOUT, asking).await.ok()
}

/// Returns an error for an unknown profile name, listing the available profiles in case of a typo.
fn unknown_profile_error(profiles: &Profiles, name: &str) -> Result<TaskError> {
    let others = match profiles.names()?.as_slice() {
        [] => "no profiles exist yet".to_owned(),
        names => format!("available profiles: {}", names.join(", ")),
    };
    let directory = profiles.directory().display();
    Ok(usage!("profile {name:?} was not found in {directory} ({others}). To start as a new member, pass --new NAME"))
}

impl UiArgs {
    fn settings(&self, profiles: &Profiles, profile: Option<&str>, directory: &Path) -> Result<Settings> {
        let mut settings = Settings::new(directory.to_path_buf()).for_pages_only();
        if self.any_user {
            settings = settings.for_any_user();
        }
        let Some(name) = profile else {
            return Ok(settings.for_newcomer(profiles.clone(), None));
        };
        match profiles.load(name) {
            Ok(_) if self.new.is_some() => {
                Err(usage!("profile {name:?} already exists. Choose a different name for --new"))
            }
            Ok(_) => Ok(settings.for_profile(profiles.clone(), name.to_owned())),
            Err(ClientError::NoProfile { .. }) if self.new.is_some() => {
                Ok(settings.for_newcomer(profiles.clone(), Some(name.to_owned())))
            }
            Err(ClientError::NoProfile { .. }) => Err(unknown_profile_error(profiles, name)?),
            Err(why) => Err(why.into()),
        }
    }

    async fn listen(&self, directory: &Path) -> Result<TcpListener> {
        let at = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        if let Some(port) = self.port {
            let taken = |why| usage!("cannot listen on port {port}: {why}. Choose a different --port");
            return TcpListener::bind(at(port)).await.map_err(taken);
        }
        // Prefer the port that is derived from the agent directory's path. It is the same on every run, so links and
        // bookmarks keep working.
        match TcpListener::bind(at(stable_port(directory))).await {
            Err(_) => Ok(TcpListener::bind(at(0)).await?),
            listener => Ok(listener?),
        }
    }

    /// Opens the web UI in the browser where possible, and prints its URL.
    fn announce_url(&self, address: &str, profile: Option<&str>, is_serving: bool, context: &Context) -> Result {
        let is_open = !self.no_browser && !context.output.is_json() && open_browser(address);
        let value = json!({ "url": address, "profile": profile, "serving": is_serving });
        context.show(&value, || {
            let whose = profile.map_or_else(|| "The web UI".into(), |name| format!("The web UI for {name}"));
            let state = if is_open {
                "is open in your browser, using this single-use link"
            } else {
                "is ready. This link works once, in one browser"
            };
            format!("{whose} {state}:\n\n  {address}\n")
        })?;
        if is_serving && !context.output.is_json() {
            context.note("Press Ctrl-C to stop the web UI. Anything that you have signed remains valid.");
        }
        Ok(())
    }
}

/// Waits for a process to exit. A zombie process counts as exited, since its parent may never reap it.
async fn wait_for_exit(process: u32) {
    let is_running = || {
        let status = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
        status.rsplit_once(") ").is_some_and(|(_, state)| !state.starts_with('Z'))
    };
    while is_running() {
        tokio::time::sleep(WATCH_INTERVAL).await;
    }
}

/// Derives a port from a directory's path. The port is stable for a given directory, and collisions are rare.
fn stable_port(directory: &Path) -> u16 {
    let absolute = std::path::absolute(directory).unwrap_or_else(|_| PathBuf::from(directory));
    let [one, other, ..] = crypto::sha256(absolute.as_os_str().as_encoded_bytes());
    FIRST_PORT + u16::from_be_bytes([one, other]) % PORT_COUNT
}

/// Opens a URL in the desktop's browser. Returns `false` if no browser could be opened.
fn open_browser(address: &str) -> bool {
    let opener = match cfg!(target_os = "macos") {
        true => "open",
        false if variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY")).is_some() => "xdg-open",
        false => return false,
    };
    let mut opener = tasks::program::tool(opener);
    let opened = opener.arg(address).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
    opened.is_ok_and(|status| status.success())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_is_stable_per_directory() {
        let port = stable_port(Path::new("/profiles/ada/agent"));
        assert!((FIRST_PORT..FIRST_PORT + PORT_COUNT).contains(&port));
        assert_eq!(port, stable_port(Path::new("/profiles/ada/agent")));
        assert_ne!(port, stable_port(Path::new("/profiles/birch/agent")));
    }
}
