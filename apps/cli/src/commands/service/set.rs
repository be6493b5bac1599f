use client::Action;
use serde_json::{Value, json};
use time::OffsetDateTime;

use crate::{
    context::{Context, Session},
    error::{Result, bail, usage},
    support::{
        files::without_nulls,
        gate::AcceptArgs,
        members,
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

const SECONDS_PER_DAY: i64 = 24 * 3600;

/// A validity period.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub(crate) struct ValidityArgs {
    /// The validity period in days [default: the maximum that the service allows]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    days: Option<u32>,
    /// The first day of validity, as YYYY-MM-DD [default: today]
    #[arg(long, value_name = "DATE", value_parser = parse_date)]
    from: Option<time::Date>,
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
                members::find_id("node", "cgs node list", ids, who).map(str::to_owned)
            };
            let (action, proposing) = setting.action(find)?;
            if matches!(setting, ServiceSettingCommand::CertificateValidity { .. }) {
                context.remark(&format!("note: {}", workflows::PODS_AFTER_RENEWAL));
            }
            let actions = [action];
            let proposing = voting::propose(session, context, &actions, proposing);
            match setting {
                ServiceSettingCommand::RecoveryThreshold { accept, .. } => accept.deposit(context, proposing).await,
                _ => proposing.await,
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
    if holders.len() as u64 >= shares || session.network().await?.service_status != "Open" {
        return Ok(());
    }
    Err(usage!(
        "nothing was proposed, because a threshold of {shares} exceeds the number of active members who hold a \
         recovery share ({}: {}). A member needs an encryption key to receive a share. See `cgs member keygen --help`",
        holders.len(),
        holders.join(", ")
    ))
}

impl ServiceSettingCommand {
    /// Returns the proposal action for this setting. `find` resolves a node argument to a node ID.
    fn action(&self, find: impl Fn(&str) -> Result<String>) -> Result<(Action, ProposeOptions)> {
        let (name, arguments, proposing) = match self {
            Self::RecoveryThreshold { shares, proposing, .. } => (
                "set_recovery_threshold",
                json!({ "recovery_threshold": shares }),
                proposing,
            ),
            Self::CertificateValidity { validity, proposing } => {
                ("set_service_certificate_validity", validity.arguments(None)?, proposing)
            }
            Self::NodeCertificateValidity {
                validity,
                node: None,
                proposing,
            } => (
                "set_all_nodes_certificate_validity",
                validity.arguments(None)?,
                proposing,
            ),
            Self::NodeCertificateValidity {
                validity,
                node: Some(node),
                proposing,
            } => (
                "set_node_certificate_validity",
                validity.arguments(Some(&find(node)?))?,
                proposing,
            ),
            Self::RecentProposals { count, proposing } => {
                let arguments = json!({ "recent_cose_proposals_window_size": count });
                ("set_service_configuration", arguments, proposing)
            }
            Self::ScriptLimits(limits) => {
                let arguments = json!({
                    "max_heap_bytes": limits.heap_bytes,
                    "max_stack_bytes": limits.stack_bytes,
                    "max_execution_time_ms": limits.time_ms,
                });
                ("set_js_runtime_options", arguments, &limits.proposing)
            }
        };
        Ok((Action::new(name, arguments), *proposing))
    }
}

impl ValidityArgs {
    /// Returns the action that trusts `node`, with a certificate for this validity period.
    pub(crate) fn trust_node_action(self, node: &str) -> Result<Action> {
        Ok(Action::new("transition_node_to_trusted", self.arguments(Some(node))?))
    }

    fn arguments(self, node: Option<&str>) -> Result<Value> {
        self.arguments_at(client::now(), node)
    }

    /// Returns the validity arguments for an action, limited to `node` if one is given. The new certificate replaces
    /// the current certificate immediately, so a period that does not include `now` is rejected.
    fn arguments_at(self, now: i64, node: Option<&str>) -> Result<Value> {
        let from = self.from.map(|date| date.midnight().assume_utc());
        let end = from
            .zip(self.days)
            .map(|(from, days)| from.unix_timestamp() + i64::from(days) * SECONDS_PER_DAY);
        if let Some(date) = self
            .from
            .filter(|_| from.is_some_and(|from| from.unix_timestamp() > now))
        {
            bail!(
                "--from {date} is in the future. The new certificate replaces the current one immediately, and \
                 clients would reject it until 00:00 UTC on that date"
            );
        }
        if end.is_some_and(|end| end <= now) {
            bail!("with these values for --from and --days, the certificate would already have expired");
        }
        let from = from.unwrap_or_else(|| backdate(now));
        let arguments = json!({ "valid_from": utc_time(from), "validity_period_days": self.days, "node_id": node });
        Ok(without_nulls(arguments))
    }
}

/// Returns the time five minutes before `now`, so that machines whose clocks are behind accept the certificate.
fn backdate(now: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(now - 300).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

/// Formats a time as X.509 UTCTime, as CCF expects it: YYMMDDHHMMSSZ.
fn utc_time(at: OffsetDateTime) -> String {
    let (year, month, day) = at.to_calendar_date();
    let (hour, minute, second) = at.to_hms();
    format!(
        "{:02}{:02}{day:02}{hour:02}{minute:02}{second:02}Z",
        year.rem_euclid(100),
        u8::from(month)
    )
}

fn parse_date(text: &str) -> Result<time::Date, String> {
    let wrong = || format!("{text:?} is not a valid date. Use the format YYYY-MM-DD");
    let mut parts = text.splitn(3, '-').map(|part| part.parse::<u16>().ok());
    let (Some(year), Some(month), Some(day)) = (parts.next().flatten(), parts.next().flatten(), parts.next().flatten())
    else {
        return Err(wrong());
    };
    let month = u8::try_from(month)
        .ok()
        .and_then(|month| time::Month::try_from(month).ok())
        .ok_or_else(wrong)?;
    if !(1950..2050).contains(&year) {
        return Err(format!("{text:?} must be between 1950 and 2049"));
    }
    time::Date::from_calendar_date(year.into(), month, u8::try_from(day).unwrap_or(0)).map_err(|_| wrong())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_converted_to_utc_time() {
        let validity = ValidityArgs {
            days: Some(90),
            from: Some(parse_date("2026-02-03").unwrap()),
        };
        let at = |date: &str| parse_date(date).unwrap().midnight().assume_utc().unix_timestamp();
        let arguments = validity.arguments_at(at("2026-02-10"), None).unwrap();
        assert_eq!(
            arguments,
            json!({"valid_from": "260203000000Z", "validity_period_days": 90})
        );
        for (now, says) in [("2026-02-02", "in the future"), ("2026-05-04", "already have expired")] {
            assert!(
                validity
                    .arguments_at(at(now), None)
                    .unwrap_err()
                    .to_string()
                    .contains(says),
                "{now}"
            );
        }
        let at = OffsetDateTime::from_unix_timestamp(1_700_000_000).unwrap();
        assert_eq!(utc_time(at), "231114221320Z");
        for bad in ["2026-02-30", "2026-13-01", "2026-2", "x", "2051-01-01", "2026-01-999"] {
            assert!(parse_date(bad).is_err(), "{bad}");
        }
    }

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
        assert_eq!(
            (one.name.as_str(), &one.args.unwrap()["node_id"]),
            ("set_node_certificate_validity", &json!("ab"))
        );
        assert_eq!(action(None).name, "set_all_nodes_certificate_validity");
    }
}
