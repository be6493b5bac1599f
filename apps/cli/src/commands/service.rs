//! `cgs service`: shows and changes the service's state and settings.

mod create;
mod lifecycle;
mod open;
mod pod_authority;
mod recover;
mod rehearse;
pub(crate) mod set;
pub(crate) mod verify;

use client::{Action, Body, ClientError, assessment::expiry};
use crypto::Certificate;
use protocol::JsonFields as _;
use serde_json::{Value, json};
use tasks::error::Result;

use crate::{
    commands::{ledger::backup, member::activate},
    context::{Context, Session},
    output::{Table, date, pluralise, show_file},
    support::{
        restart,
        voting::{self, ProposeOptions},
    },
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ServiceCommand {
    Create(create::ServiceCreateArgs),
    /// Start the node that `cgs service create` has set up on this machine
    ///
    /// The node runs in the background. If the members must confirm the restart, `cgs status` says so.
    ///
    ///   cgs service start
    #[command(verbatim_doc_comment)]
    Start(lifecycle::NodeDirectory),
    /// Stop the node that `cgs service create` or `cgs service start` has started on this machine
    ///
    ///   cgs service stop
    #[command(verbatim_doc_comment)]
    Stop(lifecycle::NodeDirectory),
    Backup(backup::BackupArgs),
    /// Show the service's status, certificates and version
    ///
    ///   cgs service info
    #[command(verbatim_doc_comment)]
    Info,
    Verify(verify::ServiceVerifyArgs),
    /// Print the service certificate that your profile trusts
    ///
    /// Auditors, clean rooms and new nodes need this certificate. The command does not contact the
    /// service, so it also works before a recovery.
    ///
    ///   cgs service certificate > service_cert.pem
    ///
    /// A clean room in a TEE needs a new policy whenever this certificate is replaced, unless its file
    /// also has an anchor. The anchor lists the members that must approve each new key, and is read from
    /// the service.
    ///
    ///   cgs service certificate --anchor --contract study > service_cert.pem
    #[command(verbatim_doc_comment)]
    Certificate {
        /// Add an anchor, with which a clean room follows upgrades and recoveries
        #[arg(long)]
        anchor: bool,
        /// Make this contract's parties the anchor's signers [default: all voting members]
        #[arg(long, value_name = "ID", requires = "anchor")]
        contract: Option<String>,
    },
    /// Propose opening the service, or vote for an existing proposal to open it
    ///
    ///   cgs service open
    #[command(verbatim_doc_comment)]
    Open,
    Acknowledge(activate::AcknowledgeArgs),
    Recover(recover::ServiceRecoverArgs),
    Rehearse(rehearse::ServiceRehearseArgs),
    #[command(subcommand)]
    Set(set::ServiceSettingCommand),
    /// Propose rotating the secret that encrypts future private writes, and issuing new recovery shares
    ///
    /// The service does this automatically whenever the share holders, their recovery keys or the threshold
    /// change. A rekey does not protect earlier writes from anyone who could already decrypt them.
    ///
    ///   cgs service rekey --vote
    #[command(verbatim_doc_comment)]
    Rekey(ProposeOptions),
    /// Propose issuing new recovery shares and invalidating the old ones
    ///
    ///   cgs service refresh-shares --vote
    #[command(verbatim_doc_comment)]
    RefreshShares(ProposeOptions),
    /// Print the CA certificate that pods use to authenticate the service
    ///
    /// Include this certificate in a pod's init data. Unlike the service certificate, it is valid for 20
    /// years and does not change after a renewal or recovery. The service creates it the first time a
    /// member requests it.
    ///
    ///   cgs service pod-authority > pods.pem
    #[command(verbatim_doc_comment)]
    PodAuthority,
    /// Propose a new CA for pods
    ///
    /// The proposal contains the new certificate. Once it is accepted, pods need that certificate in their
    /// init data, and the previous CA is no longer used. Rotate the CA if `cgs status` reports that its key
    /// is stale.
    ///
    ///   cgs service rotate-pod-authority --vote
    #[command(verbatim_doc_comment)]
    RotatePodAuthority(ProposeOptions),
}

pub(crate) async fn run(verb: &ServiceCommand, context: &Context) -> Result {
    match verb {
        ServiceCommand::Create(args) => Box::pin(create::run(args, context)).await,
        ServiceCommand::Start(args) => lifecycle::start(args, context).await,
        ServiceCommand::Stop(args) => lifecycle::stop(args, context).await,
        ServiceCommand::Backup(args) => backup::run(args, context).await,
        ServiceCommand::Info => context.online(async |session| info(session, context).await).await,
        ServiceCommand::Verify(args) => verify::run(args, context).await,
        ServiceCommand::Certificate { anchor: false, .. } => print_certificate(context),
        ServiceCommand::Certificate { contract, .. } => {
            context.online(async |session| print_anchor(contract.as_deref(), session, context).await).await
        }
        ServiceCommand::Open => context.online(async |session| open::run(session, context).await).await,
        ServiceCommand::Acknowledge(args) => activate::acknowledge(args, context).await,
        ServiceCommand::Recover(args) => recover::run(args, context).await,
        ServiceCommand::Rehearse(args) => rehearse::run(args, context).await,
        ServiceCommand::Set(setting) => set::run(setting, context).await,
        ServiceCommand::PodAuthority => context.online(async |session| pod_authority(session, context).await).await,
        ServiceCommand::RotatePodAuthority(proposing) => {
            context.online(async |session| pod_authority::rotate(*proposing, session, context).await).await
        }
        ServiceCommand::Rekey(proposing) => {
            voting::propose_action(context, Action::trigger_ledger_rekey(), *proposing).await
        }
        ServiceCommand::RefreshShares(proposing) => {
            voting::propose_action(context, Action::trigger_recovery_shares_refresh(), *proposing).await
        }
    }
}

fn print_certificate(context: &Context) -> Result {
    let certificate = context.profiles()?.load(&context.profile()?)?.service()?;
    let pem = certificate.to_pem();
    let value = json!({ "certificate": pem, "fingerprint": certificate.id() });
    show_file(context.output, &value, Ok(&pem))
}

async fn print_anchor(contract: Option<&str>, session: &Session, context: &Context) -> Result {
    let anchor = crate::support::anchor::create(contract, session, context).await?;
    let pem = anchor.to_pem();
    let signers: Vec<&String> = anchor.signers().keys().collect();
    let value = json!({ "certificate": pem, "fingerprint": anchor.certificate().id(), "signers": signers });
    show_file(context.output, &value, Ok(&pem))
}

/// Prints the certificate of the CA that pods trust. The CA is created the first time that a member requests it.
async fn pod_authority(session: &Session, context: &Context) -> Result {
    const PATH: &str = "/app/pods/authority";
    let connection = session.connection();
    let found = match connection.get(PATH).await {
        Err(ClientError::Refused { code, .. }) if code == "PodAuthorityMissing" => {
            connection.post(PATH, Body::Empty).await?
        }
        found => found?,
    };
    let authority: Value = found.json("the certificate authority for pods")?;
    let certificate = authority.text("certificate");
    let missing = || "the service did not return a certificate".to_owned();
    show_file(context.output, &authority, certificate.ok_or_else(missing))
}

async fn info(session: &Session, context: &Context) -> Result {
    let service = &session.service;
    let info = service.service_info().await?;
    let node = service.node_state().await?;
    let application = service.application().await?;
    let quote = service.quote().await?;
    let committed = service.commit().await?;
    let people = session.people().await?;
    let resumed = service.resume_status().await?;
    let certificate = Certificate::from_pem(&info.certificate)?;
    let warnings = expiry_warnings(&certificate, service.connection().peer().as_ref());
    let resume = node.resume.as_ref().map_or("unknown", |resume| resume.mode.as_str());
    let value = json!({
        "url": service.connection().url(),
        "service": info,
        "node": node,
        "application": application,
        "platform": quote.format,
        "committed": committed.to_string(),
        "lastResume": resumed,
        "serviceCertificateEnds": date(certificate.not_after()),
        "nodeCertificateEnds": service.connection().peer().map(|peer| date(peer.not_after())),
        "warnings": warnings,
    });
    context.show(&value, || {
        let mut table = Table::pairs();
        table.pair("service", service.connection().url());
        table.pair("status", info.status);
        table.pair("certificate", format!("{}, valid until {}", certificate.id(), date(certificate.not_after())));
        if let Some(peer) = service.connection().peer() {
            table.pair(
                "node",
                format!("{} ({}), certificate valid until {}", node.node_id, node.state, date(peer.not_after())),
            );
        }
        table.pair("platform", format!("{}, resume: {resume}", quote.format));
        if let Some(awaited) =
            resumed.as_ref().and_then(|resumed| restart::describe_pending_confirmations(resumed, &people))
        {
            table.pair("restart", awaited);
        }
        table.pair("application", format!("{} {}, build {}", application.name, application.version, application.build));
        table.pair("committed", committed);
        let active = people.iter().filter(|member| member.is_active()).count();
        table.pair("members", format!("{active} of {} active", people.iter().count()));
        let recoveries = match info.recovery_count {
            0 => String::new(),
            1 => ", recovered or handed over once".to_owned(),
            count => format!(", recovered or handed over {count} times"),
        };
        table.pair(
            "recovery",
            format!("{} needed{recoveries}", pluralise(info.configuration.recovery_threshold, "share")),
        );
        table.to_string()
    })?;
    for warning in &warnings {
        context.remark(&format!("warning: {warning}"));
    }
    Ok(())
}

/// Returns a warning for each certificate that expires soon, with the command that renews it (D38).
fn expiry_warnings(service: &Certificate, node: Option<&Certificate>) -> Vec<String> {
    let now = client::now();
    let warn = |certificate: &Certificate, kind: &str, command: &str| {
        let ends = expiry(certificate, now)?;
        Some(format!("the {kind} certificate {ends}. To propose renewing it, run `cgs service set {command}`"))
    };
    let node = node.and_then(|node| warn(node, "node", "node-certificate-validity"));
    warn(service, "service", "certificate-validity").into_iter().chain(node).collect()
}
