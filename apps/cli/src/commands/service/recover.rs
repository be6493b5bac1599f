//! `cgs service recover`: guides an operator through recovering a service from a copy of its ledger.

use std::path::{Path, PathBuf};

use crypto::shell_path;
use hosting::recovery::{
    ledger_copy::CONFIG_FILE,
    node_setup::{self, NodeSetup, PreparedNode, SetupRequest},
    reopening::Recovery,
};
use serde_json::json;
use tasks::error::{Exit, Result, TaskError};

use crate::{commands::ledger::ExpectedService, context::Context, output::Table, support::gate::StandingRisks};

/// Recover a service after its machines are lost or a node cannot unseal its keys
///
/// A node that has only stopped or rebooted needs no recovery. Restart it, for example with
/// `cgs service start`.
///
/// You can run this command again at any point. It detects how far the recovery has progressed and
/// tells you the next step.
///
/// First, run it on the new node's machine. Pass a ledger backup, or a copy of the old disk's ledger,
/// with --from. The command verifies the ledger, shows the last recoverable transaction, and writes the
/// node configuration. If a node cannot unseal its keys, its ledger is already in DIR. If most nodes
/// are lost, stop a surviving node and pass its directory with --from, so that the recovery includes
/// everything in that node's log. A new configuration keeps the DNS names and IP addresses from the
/// previous nodes' certificates, so clients can continue to use the same URL.
///
/// Before it writes anything, the command runs the checks that the node runs at startup. It exits with
/// code 14 if the copy is damaged or incomplete, and with code 13 if the ledger is valid but cannot be
/// recovered, for example because CCF wrote it. On a machine without a profile, pass --service-cert.
///
/// The generated configuration is valid for one recovery only, so rebooting the node does not trigger a
/// second recovery. The recovery cannot start while any other node of the service still responds.
///
/// Once the node is running, run the command again with the profile of an operator or another member.
/// It proposes opening the service under its new identity, and shows which members still need to run
/// `cgs member recover`.
///
///   cgs service recover my-service --from /backups/cgs --address 10.0.0.6:8080
///   cgs service recover --url https://10.0.0.6:8080
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ServiceRecoverArgs {
    /// The service directory on this machine
    #[arg(value_name = "DIR")]
    dir: Option<PathBuf>,
    /// A ledger backup, or the directory of a stopped node
    #[arg(long, value_name = "DIR", requires = "dir")]
    from: Option<PathBuf>,
    /// The address for the new node to listen on, as HOST:PORT [default: 127.0.0.1:8080]
    #[arg(long, requires = "dir", value_parser = hosting::address::parse_address)]
    address: Option<String>,
    /// The certificate that must be the ledger's latest service certificate [default: the certificate in your profile]
    #[arg(long, value_name = "PEM", requires = "dir")]
    service_cert: Option<PathBuf>,
    /// The service's new URL, which is saved to your profile
    #[arg(long, conflicts_with = "dir")]
    url: Option<String>,
    /// Exit with code 6 instead of waiting for the service to open
    #[arg(long)]
    no_wait: bool,
    #[command(flatten)]
    risks: StandingRisks,
}

pub(super) async fn run(args: &ServiceRecoverArgs, context: &Context) -> Result {
    let Some(directory) = &args.dir else {
        return open(args, args.url.as_deref(), context).await;
    };
    let prepared = match NodeSetup::find(directory)? {
        Some(found) if found.is_running() => return with_node(args, &found, context).await,
        found => found,
    };
    prepare(args, directory, prepared, context)
}

/// Continues the recovery once the local node is running. If this machine has no profile, prints the next steps
/// instead.
async fn with_node(args: &ServiceRecoverArgs, found: &NodeSetup, context: &Context) -> Result {
    let url = found.url();
    if context.profile().is_ok() {
        return open(args, Some(&url), context).await;
    }
    let value = json!({ "url": url, "next": "open" });
    context.show(&value, || {
        format!(
            "the node is running\nnext, on the machine with your profile: cgs service recover --url {url}\nthen each \
             member runs: cgs member recover --url {url}"
        )
    })
}

/// Proposes opening the recovered service, and waits until it is open.
async fn open(args: &ServiceRecoverArgs, url: Option<&str>, context: &Context) -> Result {
    let profile = context.active_profile()?;
    let state = Recovery::connect(profile.clone(), url, &args.risks.accept).await?.reopen(!args.no_wait).await?;
    context.show(&state.value(), || {
        let next = if state.is_open() { format!("\nnext: {}", context.command("service info")) } else { String::new() };
        context.word(&state.text(&profile)) + &next
    })?;
    if state.is_open() { Ok(()) } else { Err(TaskError::Verdict(Exit::NotYet)) }
}

fn prepare(args: &ServiceRecoverArgs, directory: &Path, found: Option<NodeSetup>, context: &Context) -> Result {
    let expected = ExpectedService::read(args.service_cert.as_deref(), context)?;
    let request = SetupRequest {
        from: args.from.as_deref(),
        address: args.address.as_deref(),
        expected: expected.as_ref().map(ExpectedService::parts),
    };
    let PreparedNode { remains, url, is_new, host_name_warning } =
        node_setup::prepare(request, directory, found, context.reporter())?;
    let file = directory.join(CONFIG_FILE);
    let value = json!({ "directory": directory, "remains": remains.value(), "url": url, "next": "start" });
    context.show(&value, || {
        let mut table = Table::pairs();
        for (label, fact) in remains.facts() {
            table.pair(label, fact);
        }
        let what = if is_new { "(created)" } else { "(configured for recovery)" };
        table.pair("node", format!("{} {what}", file.display()));
        format!(
            "{table}\nnext, on this machine: cd {} && cgs node --config {CONFIG_FILE}\nthen, on the machine with \
             your profile: cgs service recover --url {url}\n",
            shell_path(directory)
        )
    })?;
    if !is_new && args.from.is_none() {
        context.note(format!(
            "note: if this node has only stopped, it needs no recovery. Set command.type in {} back to Start or Join, \
             and restart it, for example with `cgs service start`",
            file.display()
        ));
    }
    context.note_each(host_name_warning);
    Ok(())
}
