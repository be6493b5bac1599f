//! `cgs option`: options that members enable and disable by vote.

use client::{Action, Status, Switch};
use tasks::{
    consortium::text::CONTRACT_OPTIONS,
    error::{Result, TaskError},
};

use crate::{
    context::{Context, Session},
    hints::with_advice,
    output::short,
    support::{
        gate::AcceptArgs,
        voting::{self, ProposeOptions},
    },
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum OptionCommand {
    /// Show whether an option is enabled
    ///
    ///   cgs option show logging --contract trial
    ///   cgs option show autoapprove-cleanroompolicy-proposal
    #[command(verbatim_doc_comment)]
    Show(OptionArgs),
    /// Propose enabling an option
    ///
    /// The contract options `logging` and `telemetry` control whether a contract's clean rooms can send
    /// logs and telemetry to their operator. To start or stop key releases for a contract, use `cgs
    /// consent`.
    ///
    /// The following service options let a member with the `contractOperator` or `cgsOperator` role,
    /// depending on the option, approve a proposal without a vote:
    /// autoapprove-{constitution,jsapp,deploymentspec,deploymentinfo,cleanroompolicy}-proposal. The service
    /// option members-only-governance hides members, proposals and contracts from unauthenticated callers.
    ///
    /// A vote for autoapprove-constitution-proposal needs --accept custom-rules.
    ///
    ///   cgs option enable logging --contract trial --vote
    ///   cgs option enable autoapprove-cleanroompolicy-proposal --vote
    #[command(verbatim_doc_comment)]
    Enable {
        #[command(flatten)]
        change: OptionChange,
        #[command(flatten)]
        accept: AcceptArgs,
    },
    /// Propose disabling an option
    ///
    /// A single member can disable a contract's logging or telemetry without a vote.
    ///
    ///   cgs option disable telemetry --contract trial
    #[command(verbatim_doc_comment)]
    Disable(OptionChange),
}

/// Selects an option.
#[derive(Debug, clap::Args)]
pub(crate) struct OptionArgs {
    /// Option name
    option: String,
    /// Contract that the option applies to; omit this for a service option
    #[arg(long, value_name = "ID")]
    contract: Option<String>,
}

/// Selects an option for a proposal.
#[derive(Debug, clap::Args)]
pub(crate) struct OptionChange {
    #[command(flatten)]
    one: OptionArgs,
    #[command(flatten)]
    proposing: ProposeOptions,
}

pub(crate) async fn run(verb: &OptionCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            OptionCommand::Show(one) => show(one, session, context).await,
            OptionCommand::Enable { change, accept } => {
                accept
                    .deposit(session, context, async |session| set(change, Switch::Enabled, session, context).await)
                    .await
            }
            OptionCommand::Disable(change) => set(change, Switch::Disabled, session, context).await,
        })
        .await
}

impl OptionArgs {
    /// Validates the option locally, so that the error can list the valid choices. The service's own error is less
    /// specific.
    fn check(&self) -> Result {
        let option = self.option.as_str();
        let why = match (&self.contract, CONTRACT_OPTIONS.contains(&option)) {
            _ if option == "execution" => {
                "execution is controlled by consent, not by an option. See `cgs consent --help`".to_owned()
            }
            (None, true) => format!("{option} is a contract option, so --contract is required"),
            (Some(_), false) => format!(
                "unknown contract option {option:?}; the available options are {}",
                CONTRACT_OPTIONS.join(" and ")
            ),
            _ => return Ok(()),
        };
        Err(TaskError::Argument(why))
    }
}

async fn show(one: &OptionArgs, session: &Session, context: &Context) -> Result {
    one.check()?;
    let status = match &one.contract {
        Some(contract) => session.contract_option(contract, &one.option).await?,
        None => session.service_option(&one.option).await?,
    };
    context.show(&status, || context.complete(&text(&one.option, &status)))
}

async fn set(change: &OptionChange, to: Switch, session: &Session, context: &Context) -> Result {
    let OptionArgs { option, contract } = &change.one;
    change.one.check()?;
    let action = match contract {
        Some(contract) => {
            session.require_accepted(contract).await?;
            Action::set_contract_runtime_options(contract, option, to == Switch::Enabled)
        }
        None => Action::set_cgs_runtime_options(option, to == Switch::Enabled),
    };
    voting::propose(session, context, &[action], change.proposing).await
}

fn text(option: &str, status: &Status) -> String {
    let mut text = format!("{option} is {}", status.status);
    if let Some(reason) = &status.reason {
        text += &format!(": {}", with_advice(&reason.code, &reason.message));
    }
    for id in &status.proposal_ids {
        text += &format!("\nproposed: cgs proposal show {}", short(id));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contract_and_service_options_are_distinguished() {
        let check = |option: &str, contract: Option<&str>| {
            let one = OptionArgs { option: option.into(), contract: contract.map(str::to_owned) };
            one.check().map_err(|why| why.to_string())
        };
        assert_eq!(check("logging", Some("trial")), Ok(()));
        assert_eq!(check("autoapprove-jsapp-proposal", None), Ok(()));
        assert!(check("logging", None).unwrap_err().contains("--contract"));
        assert!(check("execution", Some("trial")).unwrap_err().contains("cgs consent"));
        assert!(check("autoapprove-jsapp-proposal", Some("trial")).unwrap_err().contains("logging and telemetry"));
    }
}
