//! `cgs agent serve --config`, which runs the team portal for a member's staff.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use ::agent::{Agent, AgentError, Settings, busy_profile};
use portal::{Config, EXAMPLE, Portal, PortalError, verify_audit_log};
use process::{logging, signals::serve_until_stopped};
use serde_json::json;
use tasks::{
    error::{Result, TaskError, bail, usage},
    files,
    new_file::refuse_existing,
};
use web_ui::FormPermission;

use super::setup::{agent_directory, agent_error};
use crate::context::Context;

/// Create a portal configuration for `cgs agent serve --config`
///
/// A portal serves the web UI to your colleagues over HTTPS. They sign in with your
/// organisation's OpenID Connect provider, and their groups determine who can read, draft and sign.
/// The generated file contains example values, which you must replace. See "Portal with SSO" in the
/// manual.
///
///   cgs agent init portal.json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct InitArgs {
    /// Path of the configuration file to create
    #[arg(value_name = "FILE")]
    config: PathBuf,
}

/// Check a portal configuration without changing anything
///
/// Reads every file that the configuration refers to, tests the identity provider and the client
/// secret, and prints the URLs to register with the provider. Exits with code 1 if the portal would
/// fail to start, or if the provider rejects the secret.
///
///   cgs agent check portal.json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CheckArgs {
    /// Configuration file to check
    #[arg(value_name = "FILE")]
    config: PathBuf,
    /// Do not contact the identity provider
    #[arg(long)]
    offline: bool,
}

/// Verify a portal's audit log offline
///
/// Checks that every entry is signed and chained to the previous entry. To detect a truncated log,
/// compare it with an older copy. The last digest in the older copy must appear at the same line number
/// in the current log.
///
///   cgs agent verify-log record.jsonl
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct VerifyArgs {
    /// Audit log, taken from the portal's directory or downloaded from its web UI
    #[arg(value_name = "FILE")]
    record: PathBuf,
}

pub(super) fn init(args: &InitArgs, context: &Context) -> Result {
    refuse_existing(&args.config)?;
    files::save(&args.config, EXAMPLE)?;
    let file = args.config.display();
    context.show(&json!({ "file": args.config }), || {
        format!("created {file}\nnext: replace the example values, then run cgs agent check {file}")
    })
}

pub(super) async fn check(args: &CheckArgs, context: &Context) -> Result {
    let file = &args.config;
    let config = Config::read(file).map_err(usage_error)?;
    let profile = context.profiles()?.load(&config.profile);
    profile.map_err(|why| in_file(file, &format!("profile: {why}")))?;
    let found = portal::check(&config, !args.offline).await;
    let mut found = found.map_err(|why| config_error(file, why))?;
    found.extend(config.reminders.test(args.offline).await.map_err(agent_error)?);
    context.show(&json!({ "valid": true, "found": found }), || {
        format!("{}\nnext: cgs agent serve --config {}", found.join("\n"), args.config.display())
    })
}

pub(super) fn verify(args: &VerifyArgs, context: &Context) -> Result {
    let verified = verify_audit_log(&args.record).map_err(|why| match why {
        why @ PortalError::Record { .. } => TaskError::NotAsExpected(why.to_string()),
        why => usage_error(why),
    })?;
    let value = json!({
        "entries": verified.entries,
        "from": verified.from,
        "until": verified.until,
        "members": verified.members,
        "digest": verified.digest,
    });
    context.show(&value, || {
        format!(
            "verified {} signed entries from {} to {}\nsigned by the portal of {}\nlast digest {}",
            verified.entries,
            verified.from,
            verified.until,
            verified.members.join(", "),
            verified.digest
        )
    })
}

/// Runs the team portal until a signal arrives. `settings` applies the command-line options that also affect a portal.
pub(super) async fn serve(file: &Path, context: &Context, settings: impl FnOnce(Settings) -> Settings) -> Result {
    let config = Config::read(file).map_err(usage_error)?;
    if context.chosen_profile().is_some_and(|name| name != config.profile) {
        bail!("{} already specifies the profile {:?}. Remove --profile", file.display(), config.profile);
    }
    logging::start_for_server(context.output.is_json())?;
    let profiles = context.profiles()?;
    let own = Settings::new(agent_directory(profiles, Some(&config.profile)));
    let own = own
        .with_reminders(config.reminders.clone())
        .with_page(format!("{}/ui", config.public_url.trim_end_matches('/')));
    let mut own = settings(own.for_profile(profiles.clone(), config.profile.clone()));
    if config.two_people.contains(&FormPermission::Confirmations) {
        // Confirmations need two people's approval, so the agent must sign nothing automatically.
        own = own.for_pages_only().without_automatic_confirmation();
    }
    let profile = config.profile.clone();
    // The `cgs ui` process through which the member joined may still be using this profile. Its agent has a different
    // directory from the portal's, so check that directory too.
    if busy_profile(&agent_directory(profiles, None)).is_some_and(|busy| busy == profile) {
        return Err(in_file(
            file,
            &format!(
                "profile: {profile} is still in use by the `cgs ui` process that was used to join. Stop that process \
                 first"
            ),
        ));
    }
    let agent = Agent::open(own).await.map_err(|why| match why {
        AgentError::InUse { .. } => in_file(
            file,
            &format!(
                "profile: {profile} is in use by another portal, an agent or `cgs ui`. Stop that process, or create \
             a separate profile for the portal with `cgs login`"
            ),
        ),
        why => agent_error(why),
    })?;
    let tools = web_ui::Tools {
        auditor: Some(Arc::new(web_ui::Auditor::new(cgs_node::script_hosts()))),
        founder: None,
        trial: Some(Arc::new(web_ui::QueryDryRun::default())),
        simulation: None,
    };
    let address = config.public_url.clone();
    let listener = portal::listen(&config).await;
    let listener = listener.map_err(|why| config_error(file, why))?;
    let portal = Portal::open(config, agent, tools).await;
    let portal = portal.map_err(|why| config_error(file, why))?;
    tracing::info!("the portal is available at {address}");
    serve_until_stopped(|stop| async { portal::serve(listener, portal, stop.requested()).await.map_err(usage_error) })
        .await
}

fn usage_error(why: PortalError) -> TaskError {
    usage!("{why}")
}

/// Converts a portal error into a CLI error, adding the file name if a setting is at fault.
fn config_error(file: &Path, why: PortalError) -> TaskError {
    match why {
        PortalError::Setting(why) => in_file(file, &why),
        why => usage_error(why),
    }
}

fn in_file(file: &Path, why: &str) -> TaskError {
    usage!("{}: {why}", file.display())
}
