//! `cgs agent`, which holds a member's or user's key and serves the cgs-client REST API to their programs.

mod portal;
mod setup;

use std::{
    net::{IpAddr, Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use ::agent::{Agent, DockerAddress, DockerApi, Reminders, Settings};
use clap::Subcommand;
use process::{logging, signals::serve_until_stopped};
use tasks::{
    error::{Result, bail, usage},
    files,
};
use tokio::net::TcpListener;
use web_ui::QueryDryRun;

use crate::context::Context;
pub(crate) use setup::{agent_directory, agent_error};

#[derive(Debug, Subcommand)]
pub(crate) enum AgentCommand {
    Serve(Box<AgentArgs>),
    Init(portal::InitArgs),
    Check(portal::CheckArgs),
    VerifyLog(portal::VerifyArgs),
}

/// Run a member agent that signs for `az cleanroom governance` and other programs
///
/// The agent serves the REST API of cgs-client, which the Azure CLI relies on, and signs on behalf of
/// one member or user. Without --profile, the agent takes its identity from the first configuration
/// request that it receives (`az cleanroom governance client deploy` or `POST /configure`). The
/// identity persists across restarts, and its key is stored encrypted.
///
///   cgs agent serve --profile ada
///   cgs agent serve --docker-api unix:///tmp/cgs-agent.sock
///   export DOCKER_HOST=unix:///tmp/cgs-agent.sock      # in the terminal where you run az
///   az cleanroom governance proposal list
///   cgs agent serve --config portal.json               # run a portal
///
/// Your own local programs do not need a token. Requests from websites, other users and other machines
/// are rejected. To admit other users, use --token-file. For other machines, also use --address.
///
/// The agent also monitors the service. It reports rollbacks, and can notify people of new inbox items
/// with --webhook or --reminders. See "Member agent" in the manual.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct AgentArgs {
    /// Run a portal with this configuration file (create one with `cgs agent init`)
    #[arg(long, value_name = "FILE", conflicts_with_all = ["address", "docker_api", "token_file", "directory"])]
    config: Option<PathBuf>,
    /// Address to serve the API on
    #[arg(long, default_value = "127.0.0.1:8290", value_name = "HOST:PORT", value_parser = parse_address)]
    address: SocketAddr,
    /// Also serve the Docker Engine API that az uses to find its client, at unix:///PATH or tcp://127.0.0.1:PORT
    #[arg(long, value_name = "ADDRESS")]
    docker_api: Option<DockerAddress>,
    /// Send new inbox items and other notifications to this webhook URL, such as a chat integration
    #[arg(long, env = "CGS_AGENT_WEBHOOK", value_name = "URL", hide_env_values = true)]
    webhook: Option<String>,
    /// Send email or webhook reminders about pending items and their deadlines, as configured in this JSON file
    #[arg(long, value_name = "FILE", conflicts_with = "config")]
    reminders: Option<PathBuf>,
    /// Interval between checks of the service, in seconds
    #[arg(long, default_value_t = 60, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(1..=86_400))]
    watch_interval: u64,
    /// File containing the token that other users and other machines must present
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Require the token from local programs too (az cannot send a token)
    #[arg(long, requires = "token_file")]
    require_token: bool,
    /// Let callers name a discovery endpoint instead of the service certificate. A host can then substitute its own
    /// service at the first connection
    #[arg(long, conflicts_with = "config")]
    allow_discovery: bool,
    /// Directory in which the agent stores its identity and pinned receipts [default: next to the profiles]
    #[arg(long, value_name = "DIR")]
    directory: Option<PathBuf>,
    /// Token endpoint for users who authenticate in LocalIdp mode
    #[arg(long, env = "LOCAL_IDP_ENDPOINT", value_name = "URL")]
    local_idp: Option<String>,
    /// Directory containing the cached Microsoft sign-in, for users who authenticate in MsLogin mode
    #[arg(long, env = "MSAL_TOKEN_CACHE_DIR", value_name = "DIR")]
    token_cache: Option<PathBuf>,
}

pub(crate) async fn run(verb: &AgentCommand, context: &Context) -> Result {
    match verb {
        AgentCommand::Serve(args) => match &args.config {
            Some(file) => portal::serve(file, context, |settings| args.with_watch_options(settings)).await,
            None => serve(args, context).await,
        },
        AgentCommand::Init(args) => portal::init(args, context),
        AgentCommand::Check(args) => portal::check(args, context).await,
        AgentCommand::VerifyLog(args) => portal::verify(args, context),
    }
}

async fn serve(args: &AgentArgs, context: &Context) -> Result {
    let settings = args.settings(context)?;
    logging::start_for_server(context.output.is_json())?;
    let agent = Agent::open(settings).await.map_err(agent_error)?;
    let listener = TcpListener::bind(args.address).await.map_err(|why| {
        usage!(
            "cannot listen on {}: {why}. Check whether another agent is running, or choose a different --address",
            args.address
        )
    })?;
    let address = listener.local_addr()?;
    let docker =
        match &args.docker_api {
            Some(wanted) => Some(DockerApi::bind(wanted, address.port()).await.map_err(|why| {
                usage!("cannot listen on {wanted}: {why}. Choose a different address for --docker-api")
            })?),
            None => None,
        };
    tracing::info!("the agent is at http://{address}");
    if let Some(docker) = &docker {
        tracing::info!("to use `az cleanroom governance`, run: export DOCKER_HOST={}", docker.docker_host()?);
    }
    if !agent.is_configured() {
        tracing::info!(
            "the agent has no identity yet. Set one with POST /configure or `az cleanroom governance client deploy`"
        );
    }
    tracing::info!("the web UI is available at http://{address}/ui");
    let chosen = || context.chosen_profile().filter(|name| !name.is_empty()).map(str::to_owned);
    tokio::select! {
        served = until_stopped(listener, agent, docker) => served,
        failed = crate::support::countersigning::outlast_server(chosen, context) => failed,
    }
}

/// Serves until a signal arrives, then drains in-flight requests unless a second signal arrives.
pub(crate) async fn until_stopped(listener: TcpListener, agent: Agent, docker: Option<DockerApi>) -> Result {
    serve_with_test_runs(listener, agent, docker, QueryDryRun::default(), None).await
}

/// Like [`until_stopped`], but with the given program for test-running analyses, and optionally as part of a local
/// simulation.
pub(crate) async fn serve_with_test_runs(
    listener: TcpListener,
    agent: Agent,
    docker: Option<DockerApi>,
    trials: QueryDryRun,
    simulation: Option<std::sync::Arc<web_ui::Simulation>>,
) -> Result {
    let tools = web_ui::Tools {
        auditor: Some(std::sync::Arc::new(web_ui::Auditor::new(cgs_node::script_hosts()))),
        founder: Some(std::sync::Arc::new(web_ui::Founder)),
        trial: Some(std::sync::Arc::new(trials)),
        simulation,
    };
    let pages = web_ui::pages_with(agent.clone(), tools)?;
    serve_until_stopped(|stop| async move {
        let docker = async {
            match docker {
                Some(docker) => docker.serve(stop.clone().requested()).await,
                None => Ok(()),
            }
        };
        let agent = ::agent::serve(listener, agent, pages, stop.clone().requested());
        tokio::try_join!(agent, docker)?;
        Ok(())
    })
    .await
}

impl AgentArgs {
    /// Applies the watch interval and webhook options to `settings`.
    fn with_watch_options(&self, settings: Settings) -> Settings {
        let settings = settings.with_watch_interval(Duration::from_secs(self.watch_interval));
        match non_empty(self.webhook.as_ref()) {
            Some(url) => settings.with_webhook(url.clone()),
            None => settings,
        }
    }

    fn settings(&self, context: &Context) -> Result<Settings> {
        let profiles = context.profiles()?;
        let profile = context.chosen_profile().filter(|name| !name.is_empty());
        let directory = self.directory.clone().unwrap_or_else(|| agent_directory(profiles, profile));
        let mut settings = self.with_watch_options(Settings::new(directory));
        settings = match profile {
            Some(name) => settings.for_profile(profiles.clone(), name.to_owned()),
            None => settings.for_newcomer(profiles.clone(), None),
        };
        if self.allow_discovery {
            settings = settings.allowing_discovery();
        }
        if let Some(file) = &self.reminders {
            settings = settings.with_reminders(Reminders::read(file).map_err(agent_error)?);
        }
        if let Some(url) = non_empty(self.local_idp.as_ref()) {
            settings = settings.with_local_idp(url.clone());
        }
        if let Some(directory) = self.token_cache.clone().filter(|path| !path.as_os_str().is_empty()) {
            settings = settings.with_token_cache(directory);
        }
        match &self.token_file {
            Some(file) => settings = settings.with_token(files::text(file)?.trim()).map_err(agent_error)?,
            None if !self.address.ip().is_loopback() => {
                bail!(
                    "{} is reachable from other machines, so the agent would sign for anyone who connects. Require a \
                     token with --token-file FILE (generate one with `openssl rand -hex 32`)",
                    self.address
                );
            }
            None => {}
        }
        Ok(if self.require_token { settings.requiring_token_of_all() } else { settings })
    }
}

fn non_empty(text: Option<&String>) -> Option<&String> {
    text.filter(|text| !text.is_empty())
}

/// Parses a socket address, treating `localhost` as 127.0.0.1.
fn parse_address(text: &str) -> Result<SocketAddr, String> {
    let port = text.strip_prefix("localhost:").and_then(|port| port.parse().ok());
    let local = port.map(|port| SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), port));
    let address = local.or_else(|| text.parse().ok());
    address.ok_or_else(|| "expected an IP address and port, such as 127.0.0.1:8290".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listen_address_requires_ip_and_port() {
        assert_eq!(parse_address("localhost:1"), Ok(SocketAddr::from(([127, 0, 0, 1], 1))));
        assert_eq!(parse_address("0.0.0.0:80"), Ok(SocketAddr::from(([0, 0, 0, 0], 80))));
        for bad in ["localhost", "8290", "agent.example:8290", "127.0.0.1:70000"] {
            assert!(parse_address(bad).is_err(), "{bad}");
        }
    }
}
