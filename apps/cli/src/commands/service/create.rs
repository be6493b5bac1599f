//! `cgs service create`: takes a founder from nothing to an open service.

use std::path::PathBuf;

use client::{Profile, custody::Concern};
use crypto::shell_path;
use hosting::{
    address::parse_address,
    local_service::wait_until_open,
    nodes::{
        first_node,
        init::{FounderName, NewNode, SERVICE_CERT_FILE, ServiceKind},
        settings::NodeSettings,
    },
};
use serde_json::json;
use tasks::{
    error::{Result, TaskError},
    members::admission::registered_code,
};

use super::{lifecycle::DIRECTORY_FILE, open, verify};
use crate::{
    commands::{
        login::{self, LoginArgs},
        member::{
            activate,
            newcomer::{Newcomer, parse_name, require_trusted_host},
            rehearse,
        },
        node::init::BOUND_KEY_NOTE,
    },
    context::{Context, Results},
    output::Table,
    support::{
        expected_programs::{ExpectedPrograms, ProgramArgs},
        gate::StandingRisks,
    },
};

/// Create a service, with you as its first member
///
/// This command creates your keys, configures a node and starts it in the background. It then saves a
/// profile, verifies and opens the service, and creates your spare key. The private keys stay in
/// the .keys folder of your profile directory. If the command is interrupted, run it again.
///
///   cgs service create --name helio --address 10.0.0.5:8080 --accept virtual-platform
///
/// For a node in a TEE, identify its program with --image or --expect-host-data. The command then stops
/// after it has written the node's directory. Start the node from that directory, and run the same
/// command again. On a machine below the firmware baseline, the node exits and names the missing fixes,
/// unless you pass --accept forgeable-evidence.
///
///   cgs service create --name helio --address 0.0.0.0:8080 --published-address 10.0.0.5:8080 \
///       --image node-0.4.0-amd64.guest.json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ServiceCreateArgs {
    /// The directory for the node's configuration, ledger and log
    #[arg(default_value = "service")]
    dir: PathBuf,
    /// Your name as a member
    #[arg(long)]
    name: String,
    /// The address for the node to listen on, as HOST:PORT
    #[arg(long, value_parser = parse_address)]
    address: String,
    /// The address that members use to reach this particular node, as HOST:PORT [default: --address]
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    published_address: Option<String>,
    #[command(flatten)]
    settings: NodeSettings,
    /// Encrypt your private keys with a passphrase
    #[arg(long)]
    passphrase: bool,
    #[command(flatten)]
    programs: ProgramArgs,
    #[command(flatten)]
    risks: StandingRisks,
}

pub(super) async fn run(args: &ServiceCreateArgs, context: &Context) -> Result {
    let name = parse_name(&args.name)?;
    let me = Newcomer::new(&name, context)?;
    let founder = FounderName::parse(&name).map_err(TaskError::usage)?;
    let expected = args.programs.load()?;
    let node = NewNode {
        directory: &args.dir,
        address: &args.address,
        published_address: args.published_address.as_ref().unwrap_or(&args.address),
        require_tee: !expected.trusted.is_empty(),
    };
    let risks = match node.require_tee {
        true => args.risks.clone(),
        false => require_trusted_host(&args.risks, context)?,
    };
    let url = args.settings.url(node.published_address);
    let [own_certificate, _] = me.credentials();
    let is_configured = first_node::is_configured(&node, &founder, &own_certificate)?;
    let has_profile = me.has_profile(|profile: &Profile| is_configured && profile.url == url, context)?;
    let accepts_flaws = (risks.accept.iter()).any(|risk| Concern::ForgeableEvidence.is_covered_by(*risk));
    if !is_configured {
        me.generate_keys(args.passphrase)?;
        let [certificate, recovery_key] = me.public_keys()?;
        node.write_founding(&founder, ServiceKind::Standard, Some([&certificate, &recovery_key]))?;
        args.settings.apply(&args.dir, None)?;
        if node.require_tee {
            first_node::require_baseline(&args.dir, !accepts_flaws)?;
            return ask_to_start(&node, context);
        }
        hosting::file_store::enable(&args.dir)?;
    } else if args.settings.apply(&args.dir, None)? {
        context.note("changed the configuration. If the node is running, restart it");
    }
    if accepts_flaws && first_node::require_baseline(&args.dir, false)? {
        context.note(
            "the configuration now allows a machine below the firmware baseline. If the node has refused its machine, \
             copy node.json to its disk or file share, and start it again",
        );
    }
    if !node.require_tee {
        first_node::start(&node).await?;
    }

    let quiet = context.for_step(&me.profile, Results::Hidden);
    let checks = Box::pin(async {
        let certificate = (!node.require_tee).then(|| args.dir.join(SERVICE_CERT_FILE));
        let login = LoginArgs::for_member(&me.profile, me.credentials(), &url, certificate);
        login::run_with(&login, None, &expected, &quiet).await?;
        verify_own(&me, has_profile, &risks, &expected, context).await
    });
    let hint = |_: &TaskError| {
        let log = if node.require_tee { "If the node has exited, its log says why. " } else { "" };
        context.note(format!("the service is not ready. {log}To continue, run this command again"));
    };
    me.keep_profile_if(checks, context).await.inspect_err(hint)?;
    context.profiles()?.remember(&me.profile, DIRECTORY_FILE, &args.dir.canonicalize()?)?;
    let opening = quiet.online(async |session| {
        activate::complete(&risks, &session.members().await?, session).await?;
        activate::complete_spare_key(session, &quiet).await?;
        open::run(session, &quiet).await?;
        wait_until_open(session, TaskError::Usage).await?;
        rehearse::if_due(session, &quiet).await?;
        Ok(session.connection().service().id())
    });
    let fingerprint = Box::pin(opening).await.inspect_err(hint)?;
    let code = me.code()?.to_string();
    let value = json!({
        "status": "Open", "directory": args.dir, "url": url, "fingerprint": fingerprint, "profile": me.profile,
        "code": code, "keys": me.directory(),
    });
    context.show(&value, || {
        let mut table = Table::pairs();
        let stop = format!(". To stop it: cgs service stop {}", shell_path(&args.dir));
        table.pair("service", format!("{url} is open{}", if node.require_tee { "" } else { &stop }));
        table.pair("fingerprint", &fingerprint);
        table.pair("your code", &code);
        table.pair("private keys", me.directory().display());
        let next = context.follow_up().command_as(&me.profile, "member invite REQUEST...");
        format!("{table}next, once the partners have run `cgs join`: {next}")
    })
}

/// Verifies the service. Attestation does not cover the configuration, so this also checks that the host has neither
/// added founders nor turned off a protection.
async fn verify_own(
    me: &Newcomer,
    has_profile: bool,
    risks: &StandingRisks,
    expected: &ExpectedPrograms,
    context: &Context,
) -> Result {
    let reporting = context.for_step(&me.profile, Results::AsNotes);
    let verifying =
        reporting.online(async |session| verify::accepting(&risks.accept, expected, session, &reporting).await);
    let (assessment, report) = verifying.await?;
    let code = Some(me.code()?);
    let founder = assessment.members.iter().find(|member| registered_code(member) == code);
    let is_own = founder.is_some_and(|founder| assessment.members.len() == 1 || (has_profile && founder.is_active()));
    if is_own && report.custody.is_strict {
        return Ok(());
    }
    Err(TaskError::NotAsExpected(
        "the node runs a service that lacks a protection or has another founder. Start a new node from an unchanged \
         configuration. To use an existing service, see `cgs login --help`"
            .into(),
    ))
}

fn ask_to_start(node: &NewNode<'_>, context: &Context) -> Result {
    context.note(BOUND_KEY_NOTE);
    context.show(&json!({ "status": "Configured", "directory": node.directory }), || {
        format!(
            "wrote the node's configuration to {}, which contains no secrets\nnext: start the node in its TEE, and \
             run this command again. See `cgs deployment guest --help` for KVM, or `cgs deployment node --help` for \
             Azure",
            node.directory.display()
        )
    })
}
