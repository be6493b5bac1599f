use client::{Action, ServiceStatus};
use hosting::nodes::validity::ValidityArgs;
use serde_json::json;
use tasks::{
    error::{Result, usage},
    hint::Hint,
    members::directory,
};

use crate::{
    context::{Context, Session},
    support::{
        gate::AcceptArgs,
        voting::{self, ProposeOptions},
    },
};

/// Propose changing a service setting
///
///   cgs service set recovery-threshold 2 --vote
///   cgs service set certificate-validity --days 365 --vote
#[derive(Debug, clap::Subcommand)]
#[command(verbatim_doc_comment)]
pub(crate) enum ServiceSettingCommand {
    /// Set the number of recovery shares required to recover the service
    ///
    /// If the service is open, this also issues new shares.
    ///
    ///   cgs service set recovery-threshold 2 --vote
    #[command(verbatim_doc_comment)]
    RecoveryThreshold {
        /// The number of shares, from 1 to 254
        #[arg(value_parser = clap::value_parser!(u8).range(1..=254))]
        shares: u8,
        #[command(flatten)]
        proposing: ProposeOptions,
        #[command(flatten)]
        accept: AcceptArgs,
    },
    /// Renew the service certificate with a new validity period
    ///
    ///   cgs service set certificate-validity --days 365 --vote
    #[command(verbatim_doc_comment)]
    CertificateValidity {
        #[command(flatten)]
        validity: ValidityArgs,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    /// Renew one or all node certificates with a new validity period
    ///
    ///   cgs service set node-certificate-validity --days 90 --vote
    #[command(verbatim_doc_comment)]
    NodeCertificateValidity {
        #[command(flatten)]
        validity: ValidityArgs,
        /// The node's ID or ID prefix [default: all nodes]
        #[arg(long, value_name = "ID")]
        node: Option<String>,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    /// Set how many recent proposals are checked to detect replays
    ///
    ///   cgs service set recent-proposals 200 --vote
    #[command(verbatim_doc_comment)]
    RecentProposals {
        /// The number of proposals, from 1 to 10000
        #[arg(value_parser = clap::value_parser!(u16).range(1..=10_000))]
        count: u16,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    ScriptLimits(ScriptLimits),
}

/// Set the resource limits for governance scripts
///
///   cgs service set script-limits --heap-bytes 104857600 --stack-bytes 1048576 --time-ms 1000
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ScriptLimits {
    /// The maximum heap size in bytes
    #[arg(long)]
    heap_bytes: u64,
    /// The maximum stack size in bytes
    #[arg(long)]
    stack_bytes: u64,
    /// The maximum CPU time per script in milliseconds
    #[arg(long)]
    time_ms: u64,
    #[command(flatten)]
    proposing: ProposeOptions,
}

pub(crate) async fn run(setting: &ServiceSettingCommand, context: &Context) -> Result {
    context
        .online(async |session| {
            let mut nodes = Vec::new();
            match setting {
                ServiceSettingCommand::RecoveryThreshold { shares, .. } => {
                    check_threshold(u64::from(*shares), session).await?
                }
                ServiceSettingCommand::NodeCertificateValidity { node: Some(_), .. } => nodes = session.nodes().await?,
                _ => {}
            }
            let find = |who: &str| {
                let ids = nodes.iter().map(|node| node.id.as_str());
                directory::find_id("node", Hint::ListNodes, ids, who).map(str::to_owned)
            };
            let (action, proposing) = setting.action(find)?;
            if matches!(setting, ServiceSettingCommand::CertificateValidity { .. }) {
                context.remark(&format!(
                    "note: {}. To print that certificate, run `cgs service pod-authority`",
                    tasks::PODS_AFTER_RENEWAL
                ));
            }
            let actions = [action];
            match setting {
                ServiceSettingCommand::RecoveryThreshold { accept, .. } => {
                    voting::propose_accepting(session, context, &actions, proposing, accept).await
                }
                _ => voting::propose(session, context, &actions, proposing).await,
            }
        })
        .await
}

/// Rejects a recovery threshold that exceeds the number of share holders, which the service would reject only after the
/// vote.
async fn check_threshold(shares: u64, session: &Session) -> Result {
    let members = session.members().await?;
    let holders: Vec<&str> = members
        .iter()
        .filter(|member| member.holds_share())
        .map(|member| member.name().unwrap_or(&member.id))
        .collect();
    if holders.len() as u64 >= shares || session.network().await?.service_status != ServiceStatus::Open {
        return Ok(());
    }
    Err(usage!(
        "nothing was proposed, because a threshold of {shares} exceeds the number of active members who hold a \
         recovery share ({}: {}). A member needs a recovery key to receive a share. See `cgs member keygen --help`",
        holders.len(),
        holders.join(", ")
    ))
}

impl ServiceSettingCommand {
    /// Returns the proposal action for this setting. `find` resolves a node argument to a node ID.
    fn action(&self, find: impl Fn(&str) -> Result<String>) -> Result<(Action, ProposeOptions)> {
        let (action, proposing) = match self {
            Self::RecoveryThreshold { shares, proposing, .. } => {
                (Action::set_recovery_threshold((*shares).into()), proposing)
            }
            Self::CertificateValidity { validity, proposing } => {
                (Action::set_service_certificate_validity(validity.period()?), proposing)
            }
            Self::NodeCertificateValidity { validity, node: None, proposing } => {
                (Action::set_all_nodes_certificate_validity(validity.period()?), proposing)
            }
            Self::NodeCertificateValidity { validity, node: Some(node), proposing } => {
                (Action::set_node_certificate_validity(&find(node)?, validity.period()?), proposing)
            }
            Self::RecentProposals { count, proposing } => {
                let arguments = json!({ "recent_cose_proposals_window_size": count });
                (Action::new("set_service_configuration", arguments), proposing)
            }
            Self::ScriptLimits(limits) => {
                let arguments = json!({
                    "max_heap_bytes": limits.heap_bytes,
                    "max_stack_bytes": limits.stack_bytes,
                    "max_execution_time_ms": limits.time_ms,
                });
                (Action::new("set_js_runtime_options", arguments), &limits.proposing)
            }
        };
        Ok((action, *proposing))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_validity_applies_to_one_or_all_nodes() {
        let action = |node: Option<&str>| {
            let setting = ServiceSettingCommand::NodeCertificateValidity {
                validity: ValidityArgs::default(),
                node: node.map(str::to_owned),
                proposing: ProposeOptions::default(),
            };
            setting.action(|who| Ok(who.to_owned())).unwrap().0
        };
        let one = action(Some("ab"));
        assert_eq!((one.name.as_str(), &one.args.unwrap()["node_id"]), ("set_node_certificate_validity", &json!("ab")));
        assert_eq!(action(None).name, "set_all_nodes_certificate_validity");
    }
}
